//! `kmsctl replicate`: ReplicateKey.

use std::path::PathBuf;

use clap::Args;
use kms_proto::kms::v1::{KeyMetadata, ReplicateKeyRequest, ReplicateKeyResponse, Tag};

use crate::actions::keys::describe;
use crate::commands::multi_region::wait::{OtherRegion, Wait};
use crate::failure::Failure;
use crate::input::read_policy;
use crate::output::{self, keys};
use crate::session::Session;
use crate::{json, parse};

/// Arguments of `kmsctl replicate`.
#[derive(Args, Debug)]
#[command(after_help = "\
The policy, description and tags are not copied from the primary. --wait queries the replica, so it needs
a context with the same name as REGION.

Example:
  kmsctl -c us-east-1 replicate KEY eu-west-1 --wait")]
pub(crate) struct Replicate {
    /// Key ID or key ARN of a multi-Region primary key
    key: String,
    /// Paired region in which to create the replica
    region: String,
    /// Description of the replica
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// File with the replica's key policy (JSON)
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
    /// Accept a policy even if it prevents you from changing the policy again
    #[arg(long)]
    bypass_policy_lockout_safety_check: bool,
    /// Tag to add to the replica; may be repeated
    #[arg(long = "tag", value_name = "KEY=VALUE", value_parser = parse::tag)]
    tags: Vec<Tag>,
    #[command(flatten)]
    wait: Wait,
}

impl Replicate {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        // Fail on a missing context before the replica is created.
        let target = if self.wait.is_requested() {
            Some(session.kms_of(&self.region)?)
        } else {
            None
        };

        let request = ReplicateKeyRequest {
            key_id: self.key.clone(),
            replica_region: self.region.clone(),
            policy: read_policy(self.policy.as_ref())?,
            bypass_policy_lockout_safety_check: self.bypass_policy_lockout_safety_check.then_some(true),
            description: self.description.clone(),
            tags: self.tags.clone(),
        };
        let mut response = match session.kms()?.call(request).await {
            // The request is committed in this region. `--wait` shows whether the replica appears.
            Err(failure) if target.is_some() && failure.is_unconfirmed_change() => {
                ReplicateKeyResponse::default()
            }
            response => response?,
        };

        let replica = response.replica_key_metadata.as_ref();
        let given = self.key.rsplit('/').next().unwrap_or_default();
        let key_id = replica.map_or(given, |replica| &replica.key_id).to_owned();
        let other = OtherRegion {
            name: &self.region,
            key: &key_id,
            consequence: "The replica is created when the region is reachable. Until then the key can still \
                         be used and changed in this region",
        };
        let what = format!("the replica in {}", self.region);
        let waiting = async {
            let Some(target) = &target else { return Ok(()) };
            let settled = |key: &KeyMetadata| key.key_state == "Enabled";
            self.wait.for_key(target, &key_id, settled, &what).await
        };
        self.wait.for_region(&other, session, waiting).await?;

        if let Some(target) = target {
            response.replica_key_metadata = Some(describe(&target, &key_id).await?);
        }
        let value = json::of(&response);
        output::print(session.format(), &value, || {
            keys::table(&value["ReplicaKeyMetadata"])
        })
    }
}
