//! Compares changes to protected keys with the same changes to ordinary keys. Each caller changes a key of its own.

use super::wait_for_copies;
use crate::bench::operations::Connections;
use crate::bench::report::{Figure, Threshold};
use crate::bench::rounds::{Rounds, Sample};
use crate::bench::run::Settings;
use anyhow::Context;
use futures_util::future::try_join_all;
use kms_harness::calls::create_key;
use kms_harness::client::Kms;
use kms_harness::cluster::{ACCOUNT, Cluster, Endpoint};
use kms_harness::iam_calls::policy;
use kms_harness::load::{LoadResult, closed_loop};
use kms_harness::names::NodeName;
use kms_proto::kms::v1::{
    CreateAliasRequest, CreateGrantRequest, DeleteAliasRequest, DisableKeyRequest, EnableKeyRequest,
    EnableKeyRotationRequest, PutKeyPolicyRequest, RevokeGrantRequest, Tag, TagResourceRequest,
};
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tonic::Status;

const CALLERS: usize = 32;
const SMOKE_CALLERS: usize = 2;

/// A kind of change. Every second call undoes the one before, so that each changes the key and no quota is reached.
#[derive(Debug, Clone, Copy)]
enum Change {
    Alias,
    Tag,
    Policy,
    Grant,
    Rotation,
    State,
}

const CHANGES: [(&str, Change); 6] = [
    ("CreateAlias and DeleteAlias", Change::Alias),
    ("TagResource", Change::Tag),
    ("PutKeyPolicy", Change::Policy),
    ("CreateGrant and RevokeGrant", Change::Grant),
    ("EnableKeyRotation", Change::Rotation),
    ("DisableKey and EnableKey", Change::State),
];

/// Measures each kind of change with new keys. Those of `owner` are protected, and those of `partner` are not.
pub(super) async fn measure(
    cluster: &Cluster,
    [owner, partner]: [&NodeName; 2],
    settings: &Settings,
) -> anyhow::Result<Vec<Figure>> {
    let count = if settings.smoke { SMOKE_CALLERS } else { CALLERS };
    let mut figures = Vec::new();
    for (name, change) in CHANGES {
        let protected = Callers::connect(cluster, owner, count).await?;
        let ordinary = Callers::connect(cluster, partner, count).await?;

        // A change that does not wait for its copy is still charged with that copy's processor time.
        let sample = async |callers: &Callers| {
            let load = async {
                let result = callers.load(change, settings.load).await?;
                wait_for_copies(cluster, owner).await?;
                Ok(result)
            };
            Sample::of(cluster, load).await
        };
        let rounds = Rounds::alternate([&protected, &ordinary], settings, sample)
            .await
            .context(name)?;

        let name = format!("{name}, protected");
        let baseline = "ordinary keys";
        figures.push(
            rounds
                .rate(&name, baseline)
                .ratio_must_be(Threshold::AtLeast(0.45)),
        );
        figures.push(rounds.cost(&name, baseline));
    }
    Ok(figures)
}

/// The callers of one region.
struct Callers(Arc<[Mutex<Caller>]>);

impl Callers {
    async fn connect(cluster: &Cluster, node: &NodeName, count: usize) -> anyhow::Result<Self> {
        let connections = Connections::open(cluster, &cluster.address(node, Endpoint::Client))?;
        let callers = (0..count).map(async |number| {
            let mut kms = connections.client(number);
            anyhow::Ok(Mutex::new(Caller {
                key_id: create_key(&mut kms, false).await?,
                kms,
                must_undo: false,
                grant_id: String::new(),
            }))
        });
        Ok(Self(try_join_all(callers).await?.into()))
    }

    async fn load(&self, change: Change, duration: Duration) -> anyhow::Result<LoadResult> {
        let callers = Arc::clone(&self.0);
        closed_loop(callers.len(), duration, move |number, _| {
            let callers = Arc::clone(&callers);
            async move {
                let mut caller = callers[number].lock().await;
                Box::pin(caller.call(change))
                    .await
                    .map_err(|status| status.to_string())
            }
        })
        .await
    }
}

struct Caller {
    kms: Kms,
    key_id: String,
    must_undo: bool,
    /// The grant that the last call has created.
    grant_id: String,
}

impl Caller {
    async fn call(&mut self, change: Change) -> Result<(), Status> {
        let undoes = self.must_undo;
        self.must_undo = !undoes;
        let kms = &mut self.kms;
        let key_id = self.key_id.clone();

        match change {
            Change::Alias if undoes => {
                let alias_name = format!("alias/{key_id}");
                kms.delete_alias(DeleteAliasRequest { alias_name }).await?;
            }
            Change::Alias => {
                let request = CreateAliasRequest {
                    alias_name: format!("alias/{key_id}"),
                    target_key_id: key_id,
                };
                kms.create_alias(request).await?;
            }
            Change::Tag => {
                let tags = vec![Tag {
                    tag_key: "undone".to_owned(),
                    tag_value: undoes.to_string(),
                }];
                kms.tag_resource(TagResourceRequest { key_id, tags }).await?;
            }
            Change::Policy => {
                let statement = json!({
                    "Sid": undoes.to_string(),
                    "Effect": "Allow",
                    "Principal": {"AWS": ACCOUNT},
                    "Action": "kms:*",
                    "Resource": "*",
                });
                let request = PutKeyPolicyRequest {
                    key_id,
                    policy: policy(&statement),
                    ..Default::default()
                };
                kms.put_key_policy(request).await?;
            }
            Change::Grant if undoes => {
                let request = RevokeGrantRequest {
                    key_id,
                    grant_id: std::mem::take(&mut self.grant_id),
                    ..Default::default()
                };
                kms.revoke_grant(request).await?;
            }
            Change::Grant => {
                let request = CreateGrantRequest {
                    key_id,
                    grantee_principal: format!("arn:aws:iam::{ACCOUNT}:root"),
                    operations: vec!["Decrypt".to_owned()],
                    ..Default::default()
                };
                self.grant_id = kms.create_grant(request).await?.into_inner().grant_id;
            }
            Change::Rotation => {
                let request = EnableKeyRotationRequest {
                    key_id,
                    rotation_period_in_days: Some(if undoes { 365 } else { 90 }),
                };
                kms.enable_key_rotation(request).await?;
            }
            Change::State if undoes => drop(kms.enable_key(EnableKeyRequest { key_id }).await?),
            Change::State => drop(kms.disable_key(DisableKeyRequest { key_id }).await?),
        }
        Ok(())
    }
}
