//! Reads the keys of the source. It calls only List, Describe and Get operations.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use kms_client::{Error, KmsApi, aws_credentials_from_environment};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::Progress;
use super::plan::{Plan, PlannedKey, PublicKey};
use crate::failure::{Failure, usage};
use crate::{output, pages};

const KEYS_AT_ONCE: usize = 4;
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long one call is repeated while the source throttles it, and while the source cannot be reached.
const THROTTLED_FOR_MAX: Duration = Duration::from_secs(120);
const UNREACHABLE_FOR_MAX: Duration = Duration::from_secs(15);
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// The rotation period of a key for which the source reports none.
const DEFAULT_PERIOD_DAYS: u32 = 365;
const SYMMETRIC: &str = "SYMMETRIC_DEFAULT";
const KEPT_FOR_REPLICAS: &str = "the source deletes this primary once its replicas are gone. It is adopted disabled, \
                                 because they need it, and you can schedule its deletion again afterwards";

pub(super) async fn read(region: &str, endpoint: Option<&str>, ca: Option<&Path>) -> Result<Plan, Failure> {
    aws_credentials_from_environment().map_err(usage)?;
    let source = Source(KmsApi::new(region, endpoint, ca).map_err(usage)?);
    let keys = source.keys().await.map_err(|error| {
        Failure::PartlyDone(format!("cannot read the source, so no plan was written: {error}"))
    })?;
    if keys.is_empty() {
        return Err(Failure::PartlyDone(format!(
            "the source has no keys in {region} for these credentials. To keep its ARNs, this region must have the name of the source's"
        )));
    }
    Ok(Plan { keys })
}

struct Source(KmsApi);

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

impl Source {
    async fn keys(&self) -> Result<Vec<PlannedKey>, Error> {
        let listed = self.list("ListKeys", "Keys", json!({})).await?;
        let arns = BTreeSet::from_iter(listed.iter().map(|key| text(&key["KeyArn"])));

        let mut aliases: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for alias in self.list("ListAliases", "Aliases", json!({})).await? {
            aliases
                .entry(key_id(&text(&alias["TargetKeyId"])).to_owned())
                .or_default()
                .push(text(&alias["AliasName"]));
        }

        let mut progress = Progress::start("Read", arns.len());
        let reads = arns
            .into_iter()
            .map(|arn| self.key(aliases.remove(key_id(&arn)).unwrap_or_default(), arn));
        let mut reads = futures_util::stream::iter(reads).buffered(KEYS_AT_ONCE);
        let mut keys = Vec::new();
        while let Some(key) = reads.next().await {
            keys.push(key?);
            progress.advance(1);
        }
        Ok(keys)
    }

    async fn key(&self, aliases: Vec<String>, arn: String) -> Result<PlannedKey, Error> {
        let mut key = PlannedKey {
            arn,
            aliases,
            ..PlannedKey::default()
        };
        match self.read_settings(&mut key).await {
            Err(Error::Rejected { exception, text, .. })
                if ["AccessDeniedException", "NotFoundException"].contains(&exception.as_str()) =>
            {
                key.skip
                    .get_or_insert(format!("its settings cannot be read: {text}"));
            }
            other => other?,
        }
        Ok(key)
    }

    /// The policy comes last, so that a key whose other restrictions are unknown has none, and cannot be adopted.
    async fn read_settings(&self, key: &mut PlannedKey) -> Result<(), Error> {
        let named = json!({ "KeyId": key.arn });
        let metadata = &self.call("DescribeKey", &named).await?["KeyMetadata"];
        let member = |name: &str, default| metadata[name].as_str().unwrap_or(default).to_owned();
        let state = member("KeyState", "");
        key.key_spec = member(
            "KeySpec",
            metadata["CustomerMasterKeySpec"].as_str().unwrap_or(SYMMETRIC),
        );
        key.key_usage = member("KeyUsage", "ENCRYPT_DECRYPT");
        key.origin = member("Origin", "AWS_KMS");
        key.description = member("Description", "");
        // AWS enables a key when its material is imported.
        key.enabled = metadata["Enabled"] == true || state == "PendingImport";

        let regions = &metadata["MultiRegionConfiguration"];
        let is_replica = regions["MultiRegionKeyType"] == "REPLICA";
        key.primary_region = regions["PrimaryKey"]["Region"].as_str().map(str::to_owned);
        if !is_replica {
            key.replica_regions = pages::rows(regions, "ReplicaKeys")
                .iter()
                .map(|replica| text(&replica["Region"]))
                .collect();
        }

        let is_managed = metadata["KeyManager"] == "AWS"
            || key.aliases.iter().any(|alias| alias.starts_with("alias/aws/"));
        let skip = match key.origin.as_str() {
            _ if is_managed => Some("AWS manages it for one of its services"),
            _ if state == "PendingDeletion" && is_replica => Some(
                "it is pending deletion. Remove this region from ReplicaRegions in its primary's plan. If that plan is \
                 already applied, remove Skip to adopt the replica disabled",
            ),
            _ if state == "PendingDeletion" => Some("it is pending deletion"),
            "AWS_KMS" if key.key_spec != SYMMETRIC => {
                Some("AWS does not release the material of asymmetric and HMAC keys")
            }
            "AWS_KMS" | "EXTERNAL" => None,
            _ => Some(
                "it is in a custom key store. To adopt it as an ordinary key, set its Origin to AWS_KMS \
                 and remove Skip",
            ),
        };
        key.skip = skip.map(str::to_owned);

        // Its replicas still work, and can arrive only from a primary.
        let awaits_deletion = state == "PendingReplicaDeletion";
        key.note = awaits_deletion.then(|| KEPT_FOR_REPLICAS.to_owned());

        if key.skip.is_none() && key.origin == "AWS_KMS" && !is_replica && !awaits_deletion {
            let rotation = self.call("GetKeyRotationStatus", &named).await?;
            let period = rotation["RotationPeriodInDays"]
                .as_u64()
                .and_then(|days| days.try_into().ok());
            key.rotation_period_in_days =
                (rotation["KeyRotationEnabled"] == true).then(|| period.unwrap_or(DEFAULT_PERIOD_DAYS));
        }
        if key.skip.is_none() && key.is_asymmetric() {
            key.public_key = self.public_key(&named).await?;
        }
        let tags = self.list("ListResourceTags", "Tags", named.clone()).await?;
        key.tags = tags
            .iter()
            .map(|tag| (text(&tag["TagKey"]), text(&tag["TagValue"])))
            .collect();
        let grants = self.list("ListGrants", "Grants", named).await?;
        key.grantees = grants
            .iter()
            .map(|grant| text(&grant["GranteePrincipal"]))
            .collect();
        let policy = self
            .call(
                "GetKeyPolicy",
                &json!({ "KeyId": key.arn, "PolicyName": "default" }),
            )
            .await?;
        key.policy = RawValue::from_string(text(&policy["Policy"])).ok();
        Ok(())
    }

    /// Returns `None` if the key's state or policy withholds its public key. `apply` then warns.
    async fn public_key(&self, named: &Value) -> Result<Option<PublicKey>, Error> {
        match self.call("GetPublicKey", named).await {
            Ok(response) => PublicKey::try_from(text(&response["PublicKey"]))
                .map(Some)
                .map_err(|problem| Error::Call(format!("GetPublicKey: {problem}"))),
            Err(Error::Rejected {
                is_temporary: false, ..
            }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Collects `member` from every page.
    async fn list(&self, operation: &str, member: &str, mut request: Value) -> Result<Vec<Value>, Error> {
        let mut rows = Vec::new();
        loop {
            let page = self.call(operation, &request).await?;
            rows.extend_from_slice(pages::rows(&page, member));
            match page["NextMarker"].as_str().filter(|marker| !marker.is_empty()) {
                None if page["Truncated"] != true => return Ok(rows),
                Some(marker) if request["Marker"] != marker => request["Marker"] = marker.into(),
                _ => {
                    return Err(Error::Call(format!(
                        "{operation} is truncated, but has no new marker"
                    )));
                }
            }
        }
    }

    async fn call(&self, operation: &str, request: &Value) -> Result<Value, Error> {
        let started_at = Instant::now();
        let mut pause = FIRST_PAUSE;
        loop {
            let result = self
                .0
                .call(
                    aws_credentials_from_environment()?,
                    operation,
                    request,
                    CALL_TIMEOUT,
                )
                .await;
            let error = match result {
                Err(
                    error @ Error::Rejected {
                        is_temporary: true, ..
                    },
                ) if started_at.elapsed() < THROTTLED_FOR_MAX => error,
                Err(error @ Error::Call(_)) if started_at.elapsed() < UNREACHABLE_FOR_MAX => error,
                result => return result,
            };
            if pause == LONGEST_PAUSE {
                output::print_stderr(&format!("Retrying {error}"));
            }
            tokio::time::sleep(pause).await;
            pause = LONGEST_PAUSE.min(pause * 2);
        }
    }
}

/// Returns the id in a key's id or ARN.
fn key_id(key: &str) -> &str {
    key.rsplit('/').next().unwrap_or(key)
}
