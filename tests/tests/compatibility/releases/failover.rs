//! An installation that release cede5b97 stopped in the middle of a disaster. The council has declared us-east-1
//! lost, and eu-west-1 has changed its protected keys. us-east-1 knows of neither.

use super::expected::{array, assert_contains, decrypt_outcome, keyed_by, object, same, text};
use super::{EAST, WEST, check_level, clock_offset_ms, read_expected, stores_folder};
use anyhow::Context;
use kms_harness::aws_client::{AwsClient, Credentials};
use kms_harness::calls::{SETTLED, kmsctl_json};
use kms_harness::cluster::{Cluster, Endpoint};
use kms_harness::failover::disaster;
use kms_harness::faults;
use kms_harness::names::NodeName;
use kms_harness::test_cluster::{TestCluster, append_config};
use kms_harness::wait::until;
use serde_json::{Value, json};
use std::fs;

const FOLDER: &str = "cede5b97/failover";
const WITNESS: &str = "witness-1";

/// The ports that the state has for each region's Raft and replication listeners.
const STORED_PORTS: [(&str, u16, u16); 3] = [
    (EAST, 25_503, 25_504),
    (WEST, 25_513, 25_514),
    (WITNESS, 25_523, 25_524),
];

/// When the clocks resume. The disk of us-east-1 has a deletion that was due the day before, and that the
/// successor has cancelled.
const RESUMED_AT: &str = "2027-01-13T12:00:00Z";

struct Disaster {
    cluster: TestCluster,
    /// The contents of `expected.json`.
    expected: Value,
    clock_offset_ms: i64,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failover_of_release_cede5b97_fails_back() -> anyhow::Result<()> {
    let stored = Disaster::copy().await?;
    let cluster = &stored.cluster;
    let unseen = &stored.expected["unseen"];

    stored.start(&[WEST, WITNESS]).await?;
    stored.check_site(WEST, "lost").await?;
    stored.check_policy(WEST, &unseen["lost"]).await?;

    // The owner learns of the failover, and the successor learns of the Deny that only the owner had.
    stored.start(&[EAST]).await?;
    until("the owner's Deny to be disputed", SETTLED, || async {
        let review = disaster(cluster, WEST, &["review"])?;
        let disputed: Vec<&Value> = array(&review["Disputes"])?
            .iter()
            .map(|row| &row["Arn"])
            .collect();
        anyhow::ensure!(disputed == [&unseen["key"]], "{review}");
        Ok(())
    })
    .await?;

    until("the keys to move back", SETTLED, || async {
        disaster(cluster, WEST, &["give-back", EAST, "--yes"])
    })
    .await?;
    stored.check_site(EAST, "returned").await?;
    stored.check_access_keys(WEST)?;

    stored.check_policy(EAST, &unseen["lost"]).await?;
    disaster(cluster, EAST, &["adopt", &text(&unseen["key"])])?;
    stored.check_policy(EAST, &unseen["returned"]).await?;
    stored.check_calls(EAST, "returned").await?;
    until("the status to pass", SETTLED, || async {
        cluster.kmsctl(&["status"])
    })
    .await?;

    stored.cluster.passed();
    Ok(())
}

impl Disaster {
    /// Creates a cluster from a copy of the store, but does not start it.
    async fn copy() -> anyhow::Result<Self> {
        let folder = stores_folder().join(FOLDER);
        let cluster = TestCluster::from_release(&folder, &[EAST, WEST, WITNESS]).await?;
        let clock_offset_ms = clock_offset_ms(RESUMED_AT.parse()?)?;

        for (region, raft, replication) in STORED_PORTS {
            let node = NodeName::new(region, 1);
            faults::move_clock(&cluster, &node, clock_offset_ms)?;
            move_listener(&cluster, &node, Endpoint::Raft, raft)?;
            move_listener(&cluster, &node, Endpoint::Replication, replication)?;
            append_config(&cluster, &node, "[audit]\nkeep_days = 3650")?;

            if region == WITNESS {
                let config = cluster.node(&node).config();
                fs::write(
                    &config,
                    format!("witness = true\n{}", fs::read_to_string(&config)?),
                )?;
            } else {
                append_config(
                    &cluster,
                    &node,
                    &format!("[stand_in]\nregions = {:?}", [EAST, WEST]),
                )?;
            }
        }

        Ok(Self {
            cluster,
            expected: read_expected(&folder)?,
            clock_offset_ms,
        })
    }

    async fn start(&self, regions: &[&str]) -> anyhow::Result<()> {
        let level = self.expected["feature_level"]
            .as_u64()
            .context("no feature level")?;
        for region in regions {
            self.cluster.start(&NodeName::new(region, 1))?;
        }
        for region in regions {
            self.cluster.region_ready(region).await?;
            check_level(&self.cluster, &NodeName::new(region, 1), level.try_into()?).await?;
        }
        Ok(())
    }

    /// Sends a call that is signed for us-east-1 to `site`.
    async fn call(&self, site: &str, who: &str, operation: &str, request: Value) -> anyhow::Result<Value> {
        let client = AwsClient::new(&self.cluster, site, self.clock_offset_ms)?.signing_for(EAST);
        let access_key = &self.expected["callers"][who];
        let caller = Credentials::from_keys(text(&access_key[0]), text(&access_key[1]), None);
        client.kms(&caller, operation, &request).await
    }

    /// Calls an operation on a key, as the account's administrator.
    async fn read(&self, site: &str, operation: &str, key: &Value) -> anyhow::Result<Value> {
        let response = self
            .call(site, "administrator", operation, json!({ "KeyId": key }))
            .await?;
        anyhow::ensure!(response["__type"].is_null(), "{operation} of {key}: {response}");
        Ok(response)
    }

    /// Checks the site that manages the keys. `phase` names the member of each call that has its outcome.
    async fn check_site(&self, site: &str, phase: &str) -> anyhow::Result<()> {
        self.check_calls(site, phase).await?;
        for (name, key) in object(&self.expected["keys"])? {
            assert_contains(name, key, &self.describe(site, key).await?)?;
        }
        self.check_access_keys(site)
    }

    async fn check_calls(&self, site: &str, phase: &str) -> anyhow::Result<()> {
        for call in array(&self.expected["calls"])? {
            let request = json!({ "KeyId": call["key"], "CiphertextBlob": call["blob"] });
            let response = self.call(site, &text(&call["who"]), "Decrypt", request).await?;

            // The release's successor made its refusals retryable. They are now those that the owner gives.
            let is_refusal = call[phase] == "DependencyTimeoutException";
            let expected = &call[if is_refusal { "returned" } else { phase }];
            anyhow::ensure!(
                expected == decrypt_outcome(&response),
                "{phase}: {call}: {response}"
            );
        }
        Ok(())
    }

    /// Describes a key in the form of `expected`.
    async fn describe(&self, site: &str, expected: &Value) -> anyhow::Result<Value> {
        let arn = &expected["Arn"];
        let mut shown = self.read(site, "DescribeKey", arn).await?["KeyMetadata"].take();
        // The release recorded nothing else about the multi-Region key.
        if expected["MultiRegion"] == true {
            return Ok(shown);
        }

        for (member, operation, list, name) in [
            ("aliases", "ListAliases", "Aliases", "AliasName"),
            ("grants", "ListGrants", "Grants", "GrantId"),
        ] {
            let listed = self.read(site, operation, arn).await?;
            let rows = listed[list]
                .as_array()
                .with_context(|| format!("{operation}: {listed}"))?;
            shown[member] = rows.iter().map(|row| row[name].clone()).collect();
        }

        let listed = self.read(site, "ListResourceTags", arn).await?;
        let tags = array(&listed["Tags"])?.iter();
        shown["tags"] = tags
            .map(|tag| (text(&tag["TagKey"]), tag["TagValue"].clone()))
            .collect();
        Ok(shown)
    }

    fn check_access_keys(&self, site: &str) -> anyhow::Result<()> {
        let listed = kmsctl_json(&self.cluster, site, &["access-keys", "list"])?;
        let shown = keyed_by("AccessKeyId", &listed["AccessKeys"]);
        let statuses = object(&shown)?
            .iter()
            .map(|(id, key)| (id, key["Status"].clone()));
        same("access keys", &self.expected["access_keys"], &statuses.collect())
    }

    /// Checks the policy of the key that the owner changed last.
    async fn check_policy(&self, site: &str, expected: &Value) -> anyhow::Result<()> {
        let shown = self
            .read(site, "GetKeyPolicy", &self.expected["unseen"]["key"])
            .await?;
        same(
            "the policy",
            expected,
            &serde_json::from_str(&text(&shown["Policy"]))?,
        )
    }
}

fn move_listener(cluster: &Cluster, node: &NodeName, endpoint: Endpoint, port: u16) -> anyhow::Result<()> {
    let path = cluster.node(node).config();
    let planned = format!("127.0.0.1:{}", cluster.port(node, endpoint));
    let config = fs::read_to_string(&path)?.replace(&planned, &format!("127.0.0.1:{port}"));
    Ok(fs::write(path, config)?)
}
