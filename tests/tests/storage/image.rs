//! If sled's folder is deleted or corrupted, on one node or on all, each node logs that and rebuilds the
//! image with the same state hash.

use kms_harness::calls::{SETTLED, log_lines, same_state_hash, status};
use kms_harness::cluster::Cluster;
use kms_harness::ledger::{Ledger, Writers, verify};
use kms_harness::names::NodeName;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use std::path::PathBuf;

const REGION: &str = "us-east-1";
/// A fragment of the line that a node logs when it rebuilds its image.
const REBUILD_LOG_TEXT: &str = "rebuil";

fn image_folder(cluster: &Cluster, node: &NodeName) -> PathBuf {
    cluster.node(node).data().join("image")
}

fn fill_with_rubbish(folder: &std::path::Path) -> anyhow::Result<()> {
    let mut corrupted = 0;
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_file() {
            let length = usize::try_from(std::fs::metadata(&path)?.len())?.max(4_096);
            let rubbish: Vec<u8> = (0..length).map(|_| rand::random::<u8>()).collect();
            std::fs::write(path, rubbish)?;
            corrupted += 1;
        }
    }
    anyhow::ensure!(
        corrupted > 0,
        "there was nothing to corrupt in {}",
        folder.display()
    );
    Ok(())
}

/// Attempts to compare the state before and after a rebuild. A pulse (about every ten seconds) or a flush of
/// last uses can change the state in between.
const ATTEMPTS: usize = 6;

/// Returns the log index and state hash that all nodes of the region agree on.
async fn current_state(cluster: &Cluster) -> anyhow::Result<(u64, String)> {
    let (index, hash) = same_state_hash(cluster, REGION).await?;
    let nodes = cluster.nodes_of(REGION);
    let seen = status(cluster, &nodes[0]).await?;
    anyhow::ensure!(seen.state_hash == hash, "the state changed meanwhile");
    Ok((index, hash))
}

/// Corrupts the victims' images, and checks that they are rebuilt to exactly the previous state.
async fn rebuilt(
    cluster: &Cluster,
    victims: &[NodeName],
    acknowledged: &[Ledger],
    corrupt: impl Fn(&std::path::Path) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    for _ in 0..ATTEMPTS {
        let before = until("a stable state", SETTLED, || current_state(cluster)).await?;
        corrupt_and_restart(cluster, victims, &corrupt).await?;
        let after = until("a stable state", SETTLED, || current_state(cluster)).await?;
        assert!(after.0 >= before.0);
        // There are no requests, and a new leader's empty entry changes no row. The hashes therefore match
        // unless a pulse or a flush of last uses happened in between.
        if after.1 == before.1 {
            for node in victims {
                verify(cluster, node, acknowledged).await?;
            }
            return Ok(());
        }
    }
    anyhow::bail!("rebuilt {ATTEMPTS} times, but the state hash always differed")
}

async fn corrupt_and_restart(
    cluster: &Cluster,
    victims: &[NodeName],
    corrupt: &impl Fn(&std::path::Path) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let counts: Vec<usize> = victims
        .iter()
        .map(|node| Ok(log_lines(cluster, node, REBUILD_LOG_TEXT)?.len()))
        .collect::<anyhow::Result<_>>()?;
    for node in victims {
        cluster.stop(node)?;
        corrupt(&image_folder(cluster, node))?;
    }
    for node in victims {
        cluster.start(node)?;
    }
    cluster.region_ready(REGION).await?;
    for (node, count_before) in victims.iter().zip(counts) {
        assert!(
            log_lines(cluster, node, REBUILD_LOG_TEXT)?.len() > count_before,
            "{node} did not log that it rebuilt its image"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn lost_or_corrupt_image_is_rebuilt_from_snapshot_and_log() -> anyhow::Result<()> {
    let cluster = TestCluster::start("image", &[REGION], 3).await?;
    let mut writers = Writers::start(&cluster, REGION, 4).await?;
    writers.complete_rounds(50).await?;
    let acknowledged = writers.stop().await?;
    let nodes = cluster.nodes_of(REGION);
    let delete = |folder: &std::path::Path| Ok(std::fs::remove_dir_all(folder)?);
    rebuilt(&cluster, &nodes[..1], &acknowledged, delete).await?;
    rebuilt(&cluster, &nodes[1..2], &acknowledged, fill_with_rubbish).await?;
    // Repeat after purging the log, so that most of the state comes from the snapshot.
    cluster.kmsctl(&["--context", REGION, "region", "snapshot"])?;
    rebuilt(&cluster, &nodes, &acknowledged, delete).await?;
    rebuilt(&cluster, &nodes, &acknowledged, fill_with_rubbish).await?;
    cluster.passed();
    Ok(())
}
