//! The requests that callers send during a burst.

use super::REGIONS;
use crate::bench::scale::replicated_key;
use anyhow::Context;
use kms_harness::client::Kms;
use kms_harness::cluster::Cluster;
use kms_harness::ledger::{decrypt, within};
use kms_harness::names::NodeName;
use kms_proto::kms::v1::{
    CreateKeyRequest, EnableKeyRotationRequest, EncryptRequest, ScheduleKeyDeletionRequest,
};
use std::fmt;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The number of concurrent callers per node.
const CALLERS_PER_NODE: usize = 40;

/// The number of multi-Region keys that all bursts use and change.
const SHARED_KEYS: usize = 8;

/// How often a caller encrypts and decrypts before it opens another connection.
const USES_PER_CONNECTION: usize = 10;

/// The maximum plaintext size, so that requests are as large as possible.
const PLAINTEXT_BYTES: usize = 4_096;

const CALL_WITHIN: Duration = Duration::from_secs(10);

/// Counts of what one burst did.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct BurstStats {
    keys: u64,
    connections: u64,
    uses: u64,
    /// The number of failed operations, whose effect is unknown. Timeouts are expected under this load and do
    /// not fail the test.
    pub(super) failed: u64,
}

impl BurstStats {
    fn record(&mut self, outcome: anyhow::Result<()>) {
        self.failed += u64::from(outcome.is_err());
    }
}

impl fmt::Display for BurstStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            keys,
            connections,
            uses,
            failed,
        } = self;
        write!(
            f,
            "{keys} keys created and deleted, {connections} connections, {uses} round trips, {failed} failures"
        )
    }
}

/// State shared by all bursts.
pub(super) struct Load {
    shared_keys: Vec<String>,
}

impl Load {
    /// Creates the multi-Region keys and replicates them to the second region.
    pub(super) async fn new(cluster: &Cluster) -> anyhow::Result<Self> {
        let mut here = cluster.kms(&NodeName::new(REGIONS[0], 1))?;
        let there = cluster.kms(&NodeName::new(REGIONS[1], 1))?;
        let mut shared_keys = Vec::new();
        for _ in 0..SHARED_KEYS {
            shared_keys.push(replicated_key(&mut here, &there, REGIONS[1]).await?);
        }
        Ok(Self { shared_keys })
    }

    /// Starts the callers of one burst. Each creates up to `keys` keys.
    pub(super) fn start(&self, cluster: &Cluster, lasts: Duration, keys: u64) -> RunningBurst {
        let ends = Instant::now() + lasts;
        let mut callers = JoinSet::new();
        for node in cluster.nodes_of(REGIONS[0]) {
            for shared_key in self.shared_keys.iter().cycle().take(CALLERS_PER_NODE) {
                let (cluster, node, shared_key) = (cluster.clone(), node.clone(), shared_key.clone());
                callers.spawn(async move { call(&cluster, &node, &shared_key, keys, ends).await });
            }
        }
        RunningBurst {
            callers,
            done: BurstStats::default(),
        }
    }
}

/// The callers of a running burst.
pub(super) struct RunningBurst {
    callers: JoinSet<anyhow::Result<BurstStats>>,
    done: BurstStats,
}

impl RunningBurst {
    /// Waits for all callers to finish. This is cancellation safe.
    pub(super) async fn join(&mut self) -> anyhow::Result<BurstStats> {
        while let Some(caller) = self.callers.join_next().await {
            let done = caller??;
            self.done.keys += done.keys;
            self.done.connections += done.connections;
            self.done.uses += done.uses;
            self.done.failed += done.failed;
        }
        Ok(self.done)
    }
}

/// Runs one caller, which opens one connection after another until `ends`.
async fn call(
    cluster: &Cluster,
    node: &NodeName,
    shared_key: &str,
    keys: u64,
    ends: Instant,
) -> anyhow::Result<BurstStats> {
    let mut done = BurstStats::default();
    while Instant::now() < ends {
        let mut kms = cluster.kms(node)?;
        done.connections += 1;
        if done.keys < keys {
            done.keys += 1;
            done.record(create_use_and_delete_key(&mut kms).await);
        }
        for _ in 0..USES_PER_CONNECTION {
            done.uses += 1;
            done.record(encrypt_and_decrypt(&mut kms, shared_key).await);
        }
        let days = 90 + i32::try_from(done.connections % 1_000)?;
        done.record(rotate_every(&mut kms, shared_key, days).await);
    }
    Ok(done)
}

async fn create_use_and_delete_key(kms: &mut Kms) -> anyhow::Result<()> {
    let request = CreateKeyRequest::default();
    let created = kms.create_key(within(request, CALL_WITHIN)).await?.into_inner();
    let key_id = created
        .key_metadata
        .context("CreateKey returned no metadata")?
        .key_id;
    encrypt_and_decrypt(kms, &key_id).await?;
    let request = ScheduleKeyDeletionRequest {
        key_id,
        pending_window_in_days: Some(7),
    };
    kms.schedule_key_deletion(within(request, CALL_WITHIN)).await?;
    Ok(())
}

async fn encrypt_and_decrypt(kms: &mut Kms, key_id: &str) -> anyhow::Result<()> {
    let request = EncryptRequest {
        key_id: key_id.to_owned(),
        plaintext: vec![7; PLAINTEXT_BYTES],
        ..Default::default()
    };
    let encrypted = kms.encrypt(within(request, CALL_WITHIN)).await?.into_inner();
    decrypt(kms, &encrypted.ciphertext_blob).await?;
    Ok(())
}

async fn rotate_every(kms: &mut Kms, key_id: &str, days: i32) -> anyhow::Result<()> {
    let request = EnableKeyRotationRequest {
        key_id: key_id.to_owned(),
        rotation_period_in_days: Some(days),
    };
    kms.enable_key_rotation(within(request, CALL_WITHIN)).await?;
    Ok(())
}
