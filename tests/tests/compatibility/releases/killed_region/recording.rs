//! Records the killed region of a release, with that release's own `kmsd`.

use super::super::{EAST, stored_releases};
use super::{FOLLOWER, LAGGING, LEADER, files, folder_of, node, three_nodes};
use anyhow::{Context, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use kms_harness::calls::{CALL, create_key, encrypt, same_state_hash, status};
use kms_harness::cluster::Cluster;
use kms_harness::imports::rotate_now;
use kms_harness::ledger::{Ledger, Writers, within};
use kms_harness::releases::{released_binary, unpack};
use kms_harness::replacement::make_leader;
use kms_harness::scratch::Scratch;
use kms_proto::admin::v1::TriggerSnapshotRequest;
use kms_proto::kms::v1::DisableKeyRequest;
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use std::time::SystemTime;

/// One writer calls the leader and one the follower, so that no call waits for the frozen node.
const WRITERS: usize = 2;

/// The rounds of writes between two steps of the recording.
const ROUNDS: u64 = 8;

/// Everything that the region has acknowledged.
#[derive(Default)]
struct Acknowledged {
    ledgers: Vec<Ledger>,
    /// Each disabled key with a ciphertext, in the form of `expected.json`.
    disabled: Vec<Value>,
}

/// Records a region for each stored release that has none.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "writes the fixture with the binaries of a release; see tests/releases/README.md"]
async fn write_killed_region_fixture() -> anyhow::Result<()> {
    for release in stored_releases()? {
        let target = folder_of(&release);
        if !target.exists() {
            let packed = released_binary(&release).with_context(|| format!("no kmsd of {release}"))?;
            record(&packed, &target).await.context(release)?;
        }
    }
    Ok(())
}

async fn record(packed_kmsd: &Path, target: &Path) -> anyhow::Result<()> {
    let mut empty = Scratch::new("empty")?;
    empty.passed();
    let cluster = three_nodes(empty.path()).await?;
    let kmsd = cluster.folder().join("released-kmsd");
    unpack(packed_kmsd, &kmsd)?;
    for node in cluster.nodes() {
        cluster.node(&node).start(&kmsd, &[])?;
    }
    cluster.bring_up().await?;
    make_leader(&cluster, &node(LEADER)).await?;

    let mut acknowledged = Acknowledged::default();
    let mut expected = json!({});
    for id in [LEADER, LAGGING] {
        acknowledged.write(&cluster).await?;
        expected["nodes"][id.to_string()] = take_snapshot(&cluster, id).await?;
    }

    // The lagging node gets entries after its snapshot, but none of those that follow.
    acknowledged.write(&cluster).await?;
    same_state_hash(&cluster, EAST).await?;
    cluster.node(&node(LAGGING)).signal(Signal::SIGSTOP)?;
    acknowledged.write(&cluster).await?;
    expected["nodes"][FOLLOWER.to_string()] = take_snapshot(&cluster, FOLLOWER).await?;

    let last = status(&cluster, &node(LEADER)).await?;
    ensure!(last.leader_id == Some(LEADER), "the leader has changed");
    acknowledged.kill_during_writes(&cluster).await?;

    expected["feature_level"] = last.feature_level.into();
    expected["killed_at"] = Timestamp::try_from(SystemTime::now())?.to_string().into();
    expected["ledgers"] = acknowledged.ledgers.iter().map(ledger_json).collect();
    expected["disabled"] = acknowledged.disabled.into();
    save(&cluster, target, &expected)?;
    cluster.passed();
    Ok(())
}

impl Acknowledged {
    async fn write(&mut self, cluster: &Cluster) -> anyhow::Result<()> {
        let writers = self.start_writers(cluster).await?;
        self.ledgers.extend(writers.stop().await?);
        Ok(())
    }

    async fn kill_during_writes(&mut self, cluster: &Cluster) -> anyhow::Result<()> {
        let writers = self.start_writers(cluster).await?;
        cluster.kill_all(&cluster.nodes())?;
        self.ledgers.extend(writers.stop().await?);
        Ok(())
    }

    /// Starts writers, and rotates and disables a key while they run. Returns right after the DisableKey.
    async fn start_writers(&mut self, cluster: &Cluster) -> anyhow::Result<Writers> {
        let mut kms = cluster.kms(&node(LEADER))?;
        let key_id = create_key(&mut kms, false).await?;
        let ciphertext = encrypt(&mut kms, &key_id, b"kept").await?;
        self.disabled
            .push(json!({ "key": key_id, "blob": STANDARD.encode(ciphertext) }));

        let mut writers = Writers::start(cluster, EAST, WRITERS).await?;
        // The earlier writer's ciphertexts then need a material that is no longer the current one.
        if let Some(earlier) = self.ledgers.last() {
            rotate_now(&mut kms, &earlier.key_id).await?;
        }
        writers.complete_rounds(ROUNDS).await?;

        kms.disable_key(within(DisableKeyRequest { key_id }, CALL))
            .await?;
        Ok(writers)
    }
}

/// Makes a node build a snapshot and purge its log, and returns both indexes.
async fn take_snapshot(cluster: &Cluster, id: u64) -> anyhow::Result<Value> {
    let request = within(TriggerSnapshotRequest {}, CALL);
    let taken = cluster
        .admin(&node(id))?
        .trigger_snapshot(request)
        .await?
        .into_inner();
    ensure!(taken.purged_index > 0, "node {id} has not purged its log");
    Ok(json!({ "snapshot_index": taken.snapshot_index, "purged_index": taken.purged_index }))
}

fn ledger_json(ledger: &Ledger) -> Value {
    let ciphertexts: Value = ledger
        .ciphertexts
        .iter()
        .map(|(blob, plain)| json!({ "blob": STANDARD.encode(blob), "plain": STANDARD.encode(plain) }))
        .collect();
    json!({
        "key": ledger.key_id, "acknowledged": ledger.acknowledged, "attempted": ledger.attempted,
        "created": ledger.created, "ciphertexts": ciphertexts,
    })
}

fn save(cluster: &Cluster, target: &Path, expected: &Value) -> anyhow::Result<()> {
    for node in cluster.nodes() {
        let data = cluster.node(&node).data();
        files::compress(&data, &target.join(data.strip_prefix(cluster.folder())?))?;
    }

    let root_key = Path::new(EAST).join("root.key");
    fs::copy(cluster.folder().join(&root_key), target.join(root_key))?;
    Ok(fs::write(
        target.join("expected.json"),
        format!("{expected:#}\n"),
    )?)
}
