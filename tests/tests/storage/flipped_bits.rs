//! A flipped bit in any of a node's files is either reported or harmless. It never changes a key or a
//! plaintext.

use anyhow::Context;
use kms_harness::calls::SETTLED;
use kms_harness::cluster::Cluster;
use kms_harness::ledger::{Ledger, Writers, decrypt, verify};
use kms_harness::names::NodeName;
use kms_harness::summary::figure;
use kms_harness::test_cluster::{TestCluster, rounds};
use kms_harness::wait::until;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const REGION: &str = "us-east-1";
/// Within this time a node must serve requests or report why it cannot.
const DECIDED_WITHIN: Duration = Duration::from_secs(30);

/// The files to corrupt, relative to the region's folder, each with a word that the error must contain.
const KINDS: [(&str, &str); 8] = [
    ("node-1/data/log.redb", "log.redb"),
    ("node-1/data/image/db", "image"),
    ("node-1/data/image/conf", "image"),
    ("node-1/data/image/snap", "image"),
    ("node-1/data/snapshots/", "snapshot"),
    ("root.key", "root key"),
    ("node-1/tls/raft.pem", "raft"),
    ("node-1/tls/client-key.pem", "client"),
];

/// Reads all files below `folder`, except the reserved space, the text log, and the pid and lock files.
fn files_of(folder: &Path) -> anyhow::Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(files_of(&path)?);
        } else if !["reserve", "kmsd.log", "kmsd.pid", "lock"]
            .iter()
            .any(|name| path.ends_with(name))
        {
            files.insert(path.clone(), fs::read(&path)?);
        }
    }
    Ok(files)
}

/// The outcome of starting a node with a flipped bit.
enum Outcome {
    Served,
    Refused(String),
}

async fn start(cluster: &Cluster, node: &NodeName, acknowledged: &[Ledger]) -> anyhow::Result<Outcome> {
    let log = cluster.node(node).log();
    fs::write(&log, "")?;
    if cluster.start(node).is_err() {
        return Ok(Outcome::Refused(fs::read_to_string(&log)?));
    }
    let begun = Instant::now();
    let (ciphertext, plaintext) = &acknowledged[0].ciphertexts[0];
    loop {
        if cluster.node(node).running().is_none() {
            return Ok(Outcome::Refused(fs::read_to_string(&log)?));
        }
        let decrypted = decrypt(&mut cluster.kms(node)?, ciphertext).await;
        match decrypted {
            Ok(decrypted) => {
                assert_eq!(decrypted, *plaintext);
                return Ok(Outcome::Served);
            }
            Err(error)
                if begun.elapsed() > DECIDED_WITHIN
                    || fs::read_to_string(&log)?.contains("reason=sealed: ") =>
            {
                let logged = fs::read_to_string(&log)?;
                return Ok(Outcome::Refused(format!("{error:#}\n{logged}")));
            }
            Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn flipped_bit_is_reported_or_harmless() -> anyhow::Result<()> {
    let cluster = TestCluster::start_with("flipped-bits", &[REGION], 1, |plan| {
        plan.snapshot_every_entries = Some(200);
    })
    .await?;
    let node = &cluster.nodes_of(REGION)[0];
    let writers = Writers::start(&cluster, REGION, 4).await?;
    let snapshots = cluster.node(node).data().join("snapshots");
    until("the load to cause a snapshot", SETTLED, || async {
        let mut files = files_of(&snapshots)?.into_keys();
        anyhow::ensure!(
            files.any(|file| file.extension().is_some_and(|e| e == "snapshot")),
            "there is none"
        );
        Ok(())
    })
    .await?;
    let acknowledged = writers.stop().await?;
    cluster.stop(node)?;
    let folder = cluster.folder().join(REGION);
    let kept = files_of(&folder)?;
    let mut counts = BTreeMap::new();
    for (kind, word) in KINDS {
        let whole = folder.join(kind).display().to_string();
        let of_kind: Vec<_> = kept
            .iter()
            .filter(|(path, _)| path.display().to_string().starts_with(&whole))
            .collect();
        anyhow::ensure!(!of_kind.is_empty(), "there is no {kind}");
        for _ in 0..rounds(1, 200) {
            for (path, bytes) in &kept {
                fs::write(path, bytes)?;
            }
            let (path, bytes) = of_kind[rand::random_range(0..of_kind.len())];
            let (at, bit) = (rand::random_range(0..bytes.len()), rand::random_range(0..8));
            let mut corrupted = bytes.clone();
            corrupted[at] ^= 1 << bit;
            fs::write(path, corrupted)?;
            let what = format!("bit {bit} of byte {at} of {}", path.display());
            let how = match start(&cluster, node, &acknowledged).await.context(what.clone())? {
                Outcome::Served => {
                    verify(&cluster, node, &acknowledged).await.context(what)?;
                    "served"
                }
                Outcome::Refused(logged) => {
                    assert!(
                        logged.contains(word) && !logged.contains("panicked"),
                        "{what}: {logged}"
                    );
                    "refused"
                }
            };
            *counts.entry((kind, how)).or_insert(0) += 1;
            cluster.kill(node)?;
        }
    }
    figure("flipped bits", &format!("{counts:?}"));
    cluster.passed();
    Ok(())
}
