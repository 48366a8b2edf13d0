//! Background writers that record every acknowledged write, and a check that none of those writes was lost.
//!
//! Each writer owns one key and stores an increasing counter in its description. A request without a response
//! may still have taken effect, so the description must lie between the last acknowledged and the last
//! attempted value. Writers also create keys and encrypt messages, and record the results.

use crate::calls::create_key;
pub use crate::client::within;
use crate::client::{Kms, exception};
use crate::cluster::Cluster;
use crate::names::NodeName;
use crate::test_cluster::long;
use crate::wait::{until, until_true};
use anyhow::Context;
use kms_proto::kms::v1::{
    CreateKeyRequest, DecryptRequest, DescribeKeyRequest, EncryptRequest, UpdateKeyDescriptionRequest,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;

/// The deadline of a call that is expected to get a response. It is far above a node's own limit of five
/// seconds, so that the node's response arrives first even on a busy machine.
pub const CALL_WITHIN: Duration = Duration::from_secs(20);

const PROGRESS_WITHIN: Duration = Duration::from_secs(60);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(20);
const PACED_PAUSE: Duration = Duration::from_millis(200);

/// The ledger of one writer: everything that the cluster acknowledged to it.
#[derive(Debug, Clone, Default)]
pub struct Ledger {
    /// The id of the writer's own key.
    pub key_id: String,
    /// The last counter value that was acknowledged.
    pub acknowledged: u64,
    /// The last counter value that was sent.
    pub attempted: u64,
    /// The ids of other keys whose creation was acknowledged.
    pub created: Vec<String>,
    /// Each ciphertext that Encrypt returned, with its plaintext.
    pub ciphertexts: Vec<(Vec<u8>, Vec<u8>)>,
}

/// A set of running writers.
#[derive(Debug)]
pub struct Writers {
    progress: Arc<Progress>,
    tasks: JoinSet<anyhow::Result<Ledger>>,
}

/// The state that all writers of a set share.
#[derive(Debug, Default)]
struct Progress {
    stop: AtomicBool,
    is_paced: AtomicBool,
    rounds: AtomicU64,
}

impl Writers {
    /// Starts `count` writers, spread over the region's nodes. A writer moves to the next node after a
    /// failure.
    ///
    /// # Errors
    /// Fails if a writer's own key cannot be created.
    pub async fn start(cluster: &Cluster, region: &str, count: usize) -> anyhow::Result<Self> {
        let progress = Arc::<Progress>::default();
        let mut tasks = JoinSet::new();
        for i in 0..count {
            let mut clients = clients_of(cluster, region)?;
            let turn = i % clients.len();
            clients.rotate_left(turn);
            let first = clients.first_mut().context("the region has no nodes")?;
            let key_id = create_key(first, false)
                .await
                .context("cannot create the writer's key")?;
            let ledger = Ledger {
                key_id,
                ..Ledger::default()
            };
            tasks.spawn(write(clients, ledger, Arc::clone(&progress)));
        }
        Ok(Self { progress, tasks })
    }

    /// Makes the writers pause between rounds, except in the long tier. This suits a long procedure that needs
    /// writes throughout, but none in flight at a particular moment.
    #[must_use]
    pub fn paced(self) -> Self {
        self.progress.is_paced.store(!long(), Ordering::Relaxed);
        self
    }

    /// Waits until the writers together have completed `count` more rounds. A round is an acknowledged
    /// change and an Encrypt.
    ///
    /// # Errors
    /// Fails on timeout, and like [`Writers::stop`].
    pub async fn complete_rounds(&mut self, count: u64) -> anyhow::Result<()> {
        let rounds = || self.progress.rounds.load(Ordering::Relaxed);
        let wanted = rounds() + count;
        tokio::select! {
            reached = until_true("more writes", PROGRESS_WITHIN, || async { rounds() >= wanted }) => reached,
            Some(failed) = self.tasks.join_next() => failed?.map(drop),
        }
    }

    /// Stops the writers and returns their ledgers.
    ///
    /// # Errors
    /// Fails if a writer received an exception other than a timeout or an internal error.
    pub async fn stop(mut self) -> anyhow::Result<Vec<Ledger>> {
        self.progress.stop.store(true, Ordering::Relaxed);
        let mut ledgers = Vec::new();
        while let Some(done) = self.tasks.join_next().await {
            ledgers.push(done??);
        }
        Ok(ledgers)
    }
}

pub fn clients_of(cluster: &Cluster, region: &str) -> anyhow::Result<Vec<Kms>> {
    cluster
        .nodes_of(region)
        .iter()
        .map(|node| cluster.kms(node))
        .collect()
}

async fn write(mut clients: Vec<Kms>, mut ledger: Ledger, progress: Arc<Progress>) -> anyhow::Result<Ledger> {
    while !progress.stop.load(Ordering::Relaxed) {
        let Some(kms) = clients.first_mut() else { break };
        if let Err(status) = one_round(kms, &mut ledger).await {
            let refused = exception(&status);
            anyhow::ensure!(
                refused.is_empty() || refused.contains("Timeout") || refused.contains("Internal"),
                "a writer's request was rejected: {refused}: {}",
                status.message()
            );
            clients.rotate_left(1);
            tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
        } else {
            progress.rounds.fetch_add(1, Ordering::Relaxed);
            if progress.is_paced.load(Ordering::Relaxed) {
                tokio::time::sleep(PACED_PAUSE).await;
            }
        }
    }
    Ok(ledger)
}

async fn one_round(kms: &mut Kms, ledger: &mut Ledger) -> Result<(), tonic::Status> {
    ledger.attempted += 1;
    let request = UpdateKeyDescriptionRequest {
        key_id: ledger.key_id.clone(),
        description: ledger.attempted.to_string(),
    };
    kms.update_key_description(within(request, CALL_WITHIN)).await?;
    ledger.acknowledged = ledger.attempted;

    let plaintext = format!("{}:{}", ledger.key_id, ledger.attempted).into_bytes();
    let request = EncryptRequest {
        key_id: ledger.key_id.clone(),
        plaintext: plaintext.clone(),
        ..Default::default()
    };
    let encrypted = kms.encrypt(within(request, CALL_WITHIN)).await?.into_inner();
    ledger.ciphertexts.push((encrypted.ciphertext_blob, plaintext));

    if ledger.attempted.is_multiple_of(4) {
        let response = kms
            .create_key(within(CreateKeyRequest::default(), CALL_WITHIN))
            .await?
            .into_inner();
        ledger
            .created
            .extend(response.key_metadata.map(|metadata| metadata.key_id));
    }
    Ok(())
}

/// Waits until a change and an Encrypt with the key have succeeded through each of `nodes`.
///
/// # Errors
/// Fails on timeout.
pub async fn wait_until_working(cluster: &Cluster, nodes: &[NodeName], key_id: &str) -> anyhow::Result<()> {
    for node in nodes {
        until(&format!("{node} to serve again"), PROGRESS_WITHIN, || async {
            let mut ledger = Ledger {
                key_id: key_id.to_owned(),
                ..Ledger::default()
            };
            Ok(one_round(&mut cluster.kms(node)?, &mut ledger).await?)
        })
        .await?;
    }
    Ok(())
}

/// Checks that `node` has every write in the ledgers.
///
/// # Errors
/// Fails at the first write that is missing or wrong.
pub async fn verify(cluster: &Cluster, node: &NodeName, ledgers: &[Ledger]) -> anyhow::Result<()> {
    let mut kms = cluster.kms(node)?;
    for ledger in ledgers {
        let shown: u64 = description(&mut kms, &ledger.key_id).await?.parse().unwrap_or(0);
        anyhow::ensure!(
            (ledger.acknowledged..=ledger.attempted).contains(&shown),
            "{node}: key {} has description {shown}; expected {} (last acknowledged) to {} (last attempted)",
            ledger.key_id,
            ledger.acknowledged,
            ledger.attempted
        );
        for key in &ledger.created {
            description(&mut kms, key)
                .await
                .with_context(|| format!("{node}: cannot read key {key}, whose creation was acknowledged"))?;
        }
        for (ciphertext, plaintext) in &ledger.ciphertexts {
            let decrypted = decrypt(&mut kms, ciphertext)
                .await
                .with_context(|| format!("{node}: cannot decrypt a ciphertext that Encrypt returned"))?;
            anyhow::ensure!(
                decrypted == *plaintext,
                "{node}: a ciphertext decrypted to the wrong plaintext"
            );
        }
    }
    Ok(())
}

/// Calls Encrypt and discards the ciphertext.
///
/// # Errors
/// Returns the node's error.
pub async fn encrypt(mut kms: Kms, key_id: String, deadline: Duration) -> Result<(), tonic::Status> {
    let request = EncryptRequest {
        key_id,
        plaintext: b"x".to_vec(),
        ..Default::default()
    };
    kms.encrypt(within(request, deadline)).await.map(drop)
}

/// Gives a key a random description.
///
/// # Errors
/// Returns the node's error.
pub async fn update_description(
    mut kms: Kms,
    key_id: String,
    deadline: Duration,
) -> Result<(), tonic::Status> {
    let description = rand::random::<u32>().to_string();
    let request = UpdateKeyDescriptionRequest { key_id, description };
    kms.update_key_description(within(request, deadline))
        .await
        .map(drop)
}

/// Decrypts a ciphertext.
///
/// # Errors
/// Returns the node's error.
pub async fn decrypt(kms: &mut Kms, ciphertext: &[u8]) -> anyhow::Result<Vec<u8>> {
    let request = DecryptRequest {
        ciphertext_blob: Some(ciphertext.to_vec()),
        ..Default::default()
    };
    Ok(kms
        .decrypt(within(request, CALL_WITHIN))
        .await?
        .into_inner()
        .plaintext)
}

async fn description(kms: &mut Kms, key_id: &str) -> anyhow::Result<String> {
    let request = DescribeKeyRequest {
        key_id: key_id.to_owned(),
        ..Default::default()
    };
    let response = kms.describe_key(within(request, CALL_WITHIN)).await?.into_inner();
    Ok(response
        .key_metadata
        .context("DescribeKey returned no metadata")?
        .description)
}

/// Counts the acknowledged updates, keys and ciphertexts in the ledgers.
pub fn count(ledgers: &[Ledger]) -> u64 {
    let of = |p: &Ledger| p.acknowledged + p.created.len() as u64 + p.ciphertexts.len() as u64;
    ledgers.iter().map(of).sum()
}
