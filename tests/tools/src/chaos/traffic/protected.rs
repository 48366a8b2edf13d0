//! The callers of a protected account in the first two regions. They use each new key, and disable some or schedule and
//! cancel their deletion. At the end, the [oracle](kms_oracle) judges what each of the two regions serves.

use crate::chaos::history::Finding;
use crate::chaos::roster::Roster;
use anyhow::{Context, ensure};
use kms_harness::aws_client::{AwsClient, Credentials, signer};
use kms_harness::calls::SETTLED;
use kms_harness::cluster::Cluster;
use kms_harness::wait::until;
use kms_oracle::{Access, MaterialId, Oracle, Report, Told};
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

/// Stands for the material of a key's only ciphertext.
const MATERIAL: MaterialId = [0; 32];

/// A key, and what its callers were told. The oracle's site 0 is the key's owner.
struct Message {
    owner: String,
    key: Value,
    ciphertext: Value,
    oracle: Oracle,
    /// Whether its deletion was scheduled, and definitely cancelled.
    is_cancelled: bool,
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

        let mut oracle = Oracle::new(2);
        for told in [
            Told::Given(Access::Existence),
            Told::Given(Access::Use),
            Told::Encrypted(MATERIAL),
        ] {
            oracle.tell(0, told);
        }

        let mut is_cancelled = false;
        for (operation, effects) in later_calls(round) {
            let is_acknowledged = call(operation, json!({ "KeyId": key })).await.is_ok();
            if !is_acknowledged {
                effects.iter().for_each(|told| oracle.may_have_told(0, *told));
                break;
            }
            effects.iter().for_each(|told| oracle.tell(0, *told));
            is_cancelled = *operation == "CancelKeyDeletion";
        }

        // A fault may have moved the clocks past the end of a waiting period.
        oracle.wait();
        self.messages.lock().await.push(Message {
            owner: owner.to_owned(),
            key,
            ciphertext,
            oracle,
            is_cancelled,
        });
        Ok(())
    }

    /// Returns the number of keys, and the first one that a region does not serve as promised.
    pub async fn check(&self) -> (usize, Option<Finding>) {
        let mut messages = self.messages.lock().await;
        for (turn, message) in messages.iter_mut().enumerate() {
            if let Err(error) = self.check_key(message, turn).await {
                return (
                    turn,
                    Some(Finding::broken("both partners serve a protected key", &error)),
                );
            }
        }
        (messages.len(), None)
    }

    async fn check_key(&self, message: &mut Message, turn: usize) -> anyhow::Result<()> {
        self.await_promises(message, turn).await?;
        if !message.is_cancelled {
            return Ok(());
        }

        // Only an enabled key shows that both regions still have its material.
        until("EnableKey", SETTLED, || async {
            let (owner, request) = (&message.owner, json!({"KeyId": message.key}));
            let response = self.send((owner, turn), owner, "EnableKey", request).await?;
            ensure!(response["__type"].is_null(), "{response}");
            Ok(())
        })
        .await?;
        message.oracle.tell(0, Told::Given(Access::Use));
        self.await_promises(message, turn).await
    }

    async fn await_promises(&self, message: &Message, turn: usize) -> anyhow::Result<()> {
        until("the promises to hold", SETTLED, || async {
            let reports = self.reports(message, turn).await?;
            let verdict = message.oracle.judge(&reports);
            verdict.with_context(|| format!("{}: {reports:?}", message.key))
        })
        .await
    }

    /// Returns what a caller can learn of the key in each region. Only its owner describes a key that is not enabled, and
    /// missing material shows as an unexpected refusal.
    async fn reports(&self, message: &Message, turn: usize) -> anyhow::Result<Vec<(usize, Report)>> {
        let owner = &message.owner;
        let described = self
            .send((owner, turn), owner, "DescribeKey", json!({"KeyId": message.key}))
            .await?;
        if described["__type"] == "NotFoundException" {
            return Ok(vec![(0, Report::default())]);
        }
        let state = described["KeyMetadata"]["KeyState"]
            .as_str()
            .with_context(|| described.to_string())?;

        let mut reports = Vec::new();
        for region in &self.regions {
            let request = json!({"CiphertextBlob": message.ciphertext});
            let response = self.send((region, turn), owner, "Decrypt", request).await?;
            let refusal = match state {
                // A successor refuses as the owner does.
                _ if region != owner && response["__type"] == "DependencyTimeoutException" => {
                    "is standing in"
                }
                "PendingDeletion" => "KMSInvalidStateException",
                _ => "DisabledException",
            };
            let is_usable = response["Plaintext"] == PLAINTEXT;
            ensure!(
                is_usable || response.to_string().contains(refusal),
                "{region} for {owner}: {response}"
            );

            let access = [
                is_usable.then_some(Access::Use),
                (state != "PendingDeletion").then_some(Access::Existence),
            ];
            let report = Report {
                accepts_changes: true,
                given: Some(access.into_iter().flatten().collect()),
                materials: vec![MATERIAL],
                ..Report::default()
            };
            reports.push((usize::from(region != owner), report));
        }
        Ok(reports)
    }
}

/// The calls that follow the encryption in this round, and what each tells its caller.
const fn later_calls(round: usize) -> &'static [(&'static str, &'static [Told])] {
    const DISABLED: Told = Told::Revoked(Access::Use);
    match round % 4 {
        1 => &[
            (
                "ScheduleKeyDeletion",
                &[DISABLED, Told::Revoked(Access::Existence)],
            ),
            ("CancelKeyDeletion", &[Told::Given(Access::Existence)]),
        ],
        3 => &[("DisableKey", &[DISABLED])],
        _ => &[],
    }
}
