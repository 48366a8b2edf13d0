//! The callers of a protected account in the first two regions. At the end, each of the two must decrypt everything for
//! the other, except under the keys that were disabled.

use crate::chaos::history::Finding;
use crate::chaos::roster::Roster;
use anyhow::{Context, ensure};
use kms_harness::aws_client::{AwsClient, Credentials, signer};
use kms_harness::calls::SETTLED;
use kms_harness::cluster::Cluster;
use kms_harness::wait::until;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const ACCOUNT: &str = "444455556666";
const PLAINTEXT: &str = "Y2hhb3M=";
const FIRST_PAUSE: Duration = Duration::from_millis(500);
/// New keys come ever less often, so that a failover late in a long run can move them all within its deadline.
const PAUSE_GROWTH: Duration = Duration::from_millis(30);
const CALL_WITHIN: Duration = Duration::from_secs(5);

struct Message {
    owner: String,
    ciphertext: Value,
    is_revoked: bool,
}

/// The callers' credentials, and what they have been promised.
pub struct ProtectedLoad {
    caller: Credentials,
    regions: Vec<String>,
    roster: Roster,
    messages: Mutex<Vec<Message>>,
}

impl ProtectedLoad {
    /// Protects an account that already has keys, and starts its callers. Dropping the tasks stops them.
    ///
    /// # Errors
    /// Fails if the cluster does not serve.
    pub async fn start(cluster: &Cluster, roster: &Roster) -> anyhow::Result<(Arc<Self>, JoinSet<()>)> {
        let load = Arc::new(Self {
            caller: signer(cluster.create_administrator(ACCOUNT).await?),
            // A single region has no partner.
            regions: cluster.regions().get(..2).unwrap_or_default().to_vec(),
            roster: roster.clone(),
            messages: Mutex::default(),
        });
        let mut tasks = JoinSet::new();
        for region in load.regions.clone() {
            until("the first protected key", SETTLED, || async {
                load.use_new_key(&region, 0).await?;
                cluster.kmsctl(&["--context", &region, "accounts", "protect", ACCOUNT])
            })
            .await?;
            let load = Arc::clone(&load);
            tasks.spawn(async move {
                let mut pause = FIRST_PAUSE;
                for round in 1..usize::MAX {
                    // Any call may fail during a fault.
                    drop(load.use_new_key(&region, round).await);
                    sleep(pause).await;
                    pause += PAUSE_GROWTH;
                }
            });
        }
        Ok((load, tasks))
    }

    async fn send(
        &self,
        (region, turn): (&str, usize),
        owner: &str,
        operation: &str,
        request: Value,
    ) -> anyhow::Result<Value> {
        let nodes = self.roster.nodes(region);
        let node = nodes
            .iter()
            .cycle()
            .nth(turn)
            .context("the region has no nodes")?;
        timeout(
            CALL_WITHIN,
            AwsClient::at_port(node.http_port, owner).kms(&self.caller, operation, &request),
        )
        .await?
    }

    async fn use_new_key(&self, owner: &str, round: usize) -> anyhow::Result<()> {
        let call = |operation: &'static str, request| async move {
            let response = self.send((owner, round), owner, operation, request).await?;
            ensure!(response["__type"].is_null(), "{operation}: {response}");
            Ok(response)
        };
        let key = call("CreateKey", json!({})).await?["KeyMetadata"]["Arn"].take();
        call("RotateKeyOnDemand", json!({ "KeyId": key })).await?;
        let ciphertext =
            call("Encrypt", json!({"KeyId": key, "Plaintext": PLAINTEXT})).await?["CiphertextBlob"].take();
        let is_revoked = round % 4 == 3;
        if is_revoked {
            call("DisableKey", json!({ "KeyId": key })).await?;
        }
        self.messages.lock().await.push(Message {
            owner: owner.to_owned(),
            ciphertext,
            is_revoked,
        });
        Ok(())
    }

    /// Returns the number of keys, and the first one that a region does not serve as promised.
    pub async fn check(&self) -> (usize, Option<Finding>) {
        let messages = self.messages.lock().await;
        for (turn, message) in messages.iter().enumerate() {
            for region in &self.regions {
                let expected = if !message.is_revoked {
                    PLAINTEXT
                } else if *region == message.owner {
                    "DisabledException"
                } else {
                    "is standing in"
                };
                let checked = until(expected, SETTLED, || async {
                    let response = self
                        .send(
                            (region, turn),
                            &message.owner,
                            "Decrypt",
                            json!({"CiphertextBlob": message.ciphertext}),
                        )
                        .await?;
                    ensure!(
                        response.to_string().contains(expected),
                        "{region} for {}: {response}",
                        message.owner
                    );
                    Ok(())
                });
                if let Err(error) = checked.await {
                    return (
                        turn,
                        Some(Finding::broken("both partners serve a protected key", &error)),
                    );
                }
            }
        }
        (messages.len(), None)
    }
}
