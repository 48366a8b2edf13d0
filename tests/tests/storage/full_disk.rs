//! Nodes on full or failing disks.
//!
//! Each node's data folder is a file system of a fixed size. The test fills it to the last block, and refills
//! it whenever a block is freed.

mod policy_flood;
mod revocations;

use anyhow::Context;
use kms_harness::block_device::{BlockDevice, Filler, available};
use kms_harness::calls::{CALL, SETTLED, any_kms, create_key, describe, encrypt, log_lines, same_state_hash};
use kms_harness::client::Kms;
use kms_harness::cluster::Cluster;
use kms_harness::disk_filling::{DISK_MIB, REFUSED_WITHIN, change, refused_by_disk};
use kms_harness::faults;
use kms_harness::ledger::{Writers, count, decrypt, verify, within};
use kms_harness::restore::{keep_backups, kmsd, plan_first, restore_on};
use kms_harness::summary::{figure, skipped};
use kms_harness::test_cluster::{TestCluster, rounds};
use kms_harness::wait::until;
use kms_proto::kms::v1::DisableKeyRequest;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;

const REGION: &str = "us-east-1";
const GUARANTEE: &str = "full disks";
const RESERVE_BYTES: u64 = 64 << 20;

/// How much each filling adds to a node's own files. The audit trail keeps its records, and the log file keeps
/// most of the space that it took from the reserve.
const GROWTH_MIB: u64 = 12;

/// Background callers that each repeat one call until they are stopped. Any failed call fails the test.
struct Callers {
    stop: Arc<AtomicBool>,
    tasks: JoinSet<anyhow::Result<u64>>,
}

impl Callers {
    fn start<Calling>(clients: Vec<Kms>, call: impl Fn(Kms) -> Calling + Clone + Send + 'static) -> Self
    where
        Calling: Future<Output = anyhow::Result<()>> + Send,
    {
        let stop = Arc::new(AtomicBool::new(false));
        let mut tasks = JoinSet::new();
        for kms in clients {
            let (stop, call) = (Arc::clone(&stop), call.clone());
            tasks.spawn(async move {
                let mut done = 0;
                while !stop.load(Ordering::Relaxed) {
                    call(kms.clone()).await?;
                    done += 1;
                }
                Ok(done)
            });
        }
        Self { stop, tasks }
    }

    /// Stops the callers and returns the number of calls.
    async fn end(mut self) -> anyhow::Result<u64> {
        self.stop.store(true, Ordering::Relaxed);
        let mut calls = 0;
        while let Some(done) = self.tasks.join_next().await {
            calls += done??;
        }
        Ok(calls)
    }
}

fn clients(cluster: &Cluster) -> anyhow::Result<Vec<Kms>> {
    let nodes = cluster.nodes_of(REGION);
    nodes.iter().map(|node| cluster.kms(node)).collect()
}

async fn disable(kms: &mut Kms, key_id: &str) -> anyhow::Result<()> {
    let request = DisableKeyRequest {
        key_id: key_id.to_owned(),
    };
    let disabled = kms.disable_key(within(request, CALL)).await;
    disabled.context("DisableKey on a full disk")?;
    let state = describe(kms, key_id).await?.key_state;
    anyhow::ensure!(state == "Disabled", "the key is {state}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn full_disks_allow_decrypt_and_disable_and_recover_automatically() -> anyhow::Result<()> {
    if !available() {
        skipped(GUARANTEE, "they need root and loop devices");
        return Ok(());
    }
    let cluster = TestCluster::make("full-disk", &[REGION], 3, |plan| {
        // Make snapshots fall due while the disks are full.
        plan.snapshot_every_entries = Some(500);
    })
    .await?;
    let nodes = cluster.nodes_of(REGION);
    let fillings = rounds(1, 20);
    let size = DISK_MIB + GROWTH_MIB * u64::try_from(fillings - 1)?;
    let mut devices = Vec::new();
    for node in &nodes {
        let files = cluster.node(node);
        let image = files.folder.join("disk.ext4");
        devices.push(BlockDevice::with_size(size, image, files.data())?);
    }
    let outcome = fill_repeatedly(&cluster, fillings).await;
    cluster.kill_all(&nodes)?;
    drop(devices);
    outcome?;
    cluster.passed();
    Ok(())
}

async fn fill_repeatedly(cluster: &TestCluster, fillings: usize) -> anyhow::Result<()> {
    let nodes = cluster.nodes_of(REGION);
    cluster.bring_up().await?;
    let processes = || -> Vec<_> { nodes.iter().map(|node| cluster.node(node).running()).collect() };
    let running = processes();
    let clients = clients(cluster)?;
    let mut kms = clients[0].clone();
    let key_id = create_key(&mut kms, false).await?;
    let ciphertext = encrypt(&mut kms, &key_id, b"kept").await?;
    for round in 0..fillings {
        let doomed = create_key(&mut kms, false).await?;
        let writers = Writers::start(cluster, REGION, 4).await?;
        let ciphertext = ciphertext.clone();
        let decrypters = Callers::start(clients.clone(), move |mut kms| {
            let ciphertext = ciphertext.clone();
            async move {
                let decrypted = decrypt(&mut kms, &ciphertext)
                    .await
                    .context("Decrypt on a full disk")?;
                anyhow::ensure!(decrypted == b"kept", "the plaintext differs");
                tokio::time::sleep(Duration::from_millis(10)).await;
                Ok(())
            }
        });
        let folders = nodes.iter().map(|node| cluster.node(node).data());
        let fillers = folders.clone().map(|folder| Filler::start(&folder));
        let fillers: Vec<Filler> = fillers.collect::<anyhow::Result<_>>()?;
        let mut message = String::new();
        for kms in &clients {
            message = refused_by_disk(kms.clone(), &key_id).await?;
        }
        let named = folders.filter(|folder| message.contains(&folder.display().to_string()));
        anyhow::ensure!(named.count() >= 2, "it does not name the disks: {message}");
        disable(&mut clients[round % 3].clone(), &doomed).await?;
        // Keep the load running while snapshots, image writes and pulses fall due.
        tokio::time::sleep(Duration::from_secs(5)).await;
        drop(fillers);
        until("changes to resume", SETTLED, || async {
            Ok(change(&mut clients[round % 3].clone(), &key_id).await?)
        })
        .await?;
        // Changes need only a majority, so they do not show that every node has recovered.
        until("every reserve to be refilled", SETTLED, || async {
            for node in &nodes {
                let held = std::fs::metadata(cluster.node(node).data().join("reserve"))?.len();
                anyhow::ensure!(held == RESERVE_BYTES, "{node} has reserved {held} bytes");
            }
            Ok(())
        })
        .await?;
        let acknowledged = writers.stop().await?;
        let decrypted = decrypters.end().await?;
        for node in &nodes {
            verify(cluster, node, &acknowledged).await?;
        }
        same_state_hash(cluster, REGION).await?;
        anyhow::ensure!(processes() == running, "a node has restarted");
        let kept = count(&acknowledged);
        figure(
            GUARANTEE,
            &format!("filling {round}: {decrypted} Decrypts without a failure, {kept} writes kept"),
        );
    }
    Ok(())
}

/// Lists a folder, omitting `lost+found` and the filler's file.
fn files_in(folder: &Path) -> anyhow::Result<Vec<String>> {
    let names = std::fs::read_dir(folder)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let names: Vec<String> = names.collect::<std::io::Result<_>>()?;
    let is_own = |name: &String| name != "lost+found" && name != "somebody-elses-file";
    Ok(names.into_iter().filter(is_own).collect())
}

async fn is_full(folder: &Path) -> anyhow::Result<()> {
    until("the disk to be full", REFUSED_WITHIN, || async {
        // A file system reserves some blocks, so treat it as full when the free count stops changing.
        let free = || anyhow::Ok(nix::sys::statvfs::statvfs(folder)?.blocks_free());
        let before = free()?;
        tokio::time::sleep(Duration::from_millis(300)).await;
        let left = free()?;
        anyhow::ensure!(left == before, "{left} of {before} blocks are free");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn backup_and_restore_fail_cleanly_on_a_full_disk() -> anyhow::Result<()> {
    if !available() {
        skipped(GUARANTEE, "they need root and loop devices");
        return Ok(());
    }
    let mut cluster = TestCluster::start("no-room", &[REGION], 1).await?;
    let folder = cluster.folder().join("backups");
    let device = BlockDevice::with_size(16, cluster.folder().join("backups.ext4"), folder.clone())?;
    let ciphertext = back_up_to_full_disk(&cluster, &folder).await;
    let outcome = match ciphertext {
        Ok(ciphertext) => restore_to_full_disk(&mut cluster, &folder, &ciphertext).await,
        Err(error) => Err(error),
    };
    cluster.kill_all(&cluster.nodes())?;
    drop(device);
    outcome?;
    cluster.passed();
    Ok(())
}

/// Checks manual and scheduled backups on a full disk. Returns a ciphertext that predates the backups.
async fn back_up_to_full_disk(cluster: &TestCluster, folder: &Path) -> anyhow::Result<Vec<u8>> {
    let mut kms = any_kms(cluster, REGION)?;
    let key_id = create_key(&mut kms, false).await?;
    let ciphertext = encrypt(&mut kms, &key_id, b"kept").await?;
    // Make the backup larger than the space that a full file system still has in reserve.
    for _ in 0..16 {
        let large = create_key(&mut kms, false).await?;
        change(&mut kms, &large).await?;
    }
    let by_hand = folder.join("by-hand").display().to_string();
    let create = ["--context", REGION, "backup", "create", "--out", &by_hand];
    let filler = Filler::start(folder)?;
    is_full(folder).await?;
    let refused = cluster
        .kmsctl(&create)
        .err()
        .context("the command succeeded on a full disk")?;
    anyhow::ensure!(refused.to_string().contains("No space left"), "{refused}");
    let node = cluster.nodes_of(REGION)[0].clone();
    keep_backups(cluster, &node, "every_h = 1\nkeep = 2")?;
    until("the node to log the failed backup", REFUSED_WITHIN, || async {
        let message = log_lines(cluster, &node, "the scheduled backup failed")?;
        let message = message.first().context("nothing is logged")?;
        anyhow::ensure!(message.contains("No space left"), "{message}");
        Ok(())
    })
    .await?;
    let mut left = files_in(folder)?;
    // The store's marker is small enough to fit.
    left.retain(|name| !name.ends_with("-log"));
    anyhow::ensure!(left.is_empty(), "files were left behind: {left:?}");
    drop(filler);
    cluster.kmsctl(&create)?;
    until("a scheduled backup to succeed", REFUSED_WITHIN, || async {
        let there = files_in(folder)?;
        anyhow::ensure!(there.iter().any(|name| name.ends_with(".backup")), "{there:?}");
        Ok(())
    })
    .await?;
    Ok(ciphertext)
}

async fn restore_to_full_disk(
    cluster: &mut TestCluster,
    folder: &Path,
    ciphertext: &[u8],
) -> anyhow::Result<()> {
    let backup = folder.join("by-hand").display().to_string();
    cluster.kill_all(&cluster.nodes())?;
    let first = plan_first(cluster, REGION)?;
    let files = cluster.node(&first);
    let (config, data) = (files.config().display().to_string(), files.data());
    let device = BlockDevice::with_size(DISK_MIB, files.folder.join("disk.ext4"), data.clone())?;
    let outcome = async {
        // A restore requires a data folder that is empty apart from `lost+found`.
        let filler = Filler::start(&data.join("lost+found"))?;
        is_full(&data).await?;
        let refused = kmsd(
            cluster,
            &[
                "restore",
                "--config",
                &config,
                "--from",
                &backup,
                "--although-behind",
            ],
        );
        let refused = refused
            .err()
            .context("the command succeeded on a full disk")?
            .to_string();
        anyhow::ensure!(refused.contains("No space left"), "{refused}");
        drop(filler);
        restore_on(cluster, REGION, &first, ["--from", &backup, "--although-behind"]).await?;
        cluster.kmsctl(&["--context", REGION, "region", "unfence", "--yes"])?;
        anyhow::ensure!(decrypt(&mut any_kms(cluster, REGION)?, ciphertext).await? == b"kept");
        Ok(())
    }
    .await;
    cluster.kill_all(&cluster.nodes())?;
    drop(device);
    outcome
}

/// The region keeps accepting changes even if the node with the full disk leads it and exhausts its reserve.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn one_full_disk_of_three_does_not_stop_the_region() -> anyhow::Result<()> {
    if !available() {
        skipped(GUARANTEE, "they need root and loop devices");
        return Ok(());
    }
    let cluster = TestCluster::make("one-full-disk", &[REGION], 3, |_| ()).await?;
    let nodes = cluster.nodes_of(REGION);
    let files = cluster.node(&nodes[0]);
    let device = BlockDevice::with_size(DISK_MIB, files.folder.join("disk.ext4"), files.data())?;
    let outcome = fill_one(&cluster).await;
    cluster.kill_all(&nodes)?;
    drop(device);
    outcome?;
    cluster.passed();
    Ok(())
}

async fn fill_one(cluster: &TestCluster) -> anyhow::Result<()> {
    let nodes = cluster.nodes_of(REGION);
    cluster.bring_up().await?;
    let full = cluster.node(&nodes[0]);
    let running = full.running();
    cluster.kmsctl(&["--context", REGION, "region", "transfer-leader", "--to", "1"])?;
    let filler = Filler::start(&full.data())?;
    let mut others = clients(cluster)?.split_off(1);
    others.extend_from_within(..);
    let changers = Callers::start(others, |mut kms| async move {
        let key_id = create_key(&mut kms, false).await?;
        for _ in 0..50 {
            // A leader change leaves some calls with an unknown outcome, so retry them.
            until("a change", SETTLED, || async {
                Ok(change(&mut kms.clone(), &key_id).await?)
            })
            .await?;
        }
        Ok(())
    });
    let reserve = full.data().join("reserve");
    until("the node to use up its reserve", REFUSED_WITHIN, || async {
        let left = std::fs::metadata(&reserve)?.len();
        anyhow::ensure!(left < 4 << 20, "{left} bytes are left");
        Ok(())
    })
    .await?;
    tokio::time::sleep(Duration::from_secs(2)).await;
    let calls = changers.end().await?;
    anyhow::ensure!(
        full.running() == running,
        "the node with the full disk has exited"
    );
    drop(filler);
    same_state_hash(cluster, REGION).await?;
    figure(
        GUARANTEE,
        &format!("one of three: {} changes, none failed", calls * 50),
    );
    Ok(())
}

/// Simulates a thin volume whose pool is full. After a failed sync, the contents of the disk are unknown.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn node_exits_on_failed_sync_and_rejoins_after_restart() -> anyhow::Result<()> {
    let cluster = TestCluster::start("failing-sync", &[REGION], 3).await?;
    let nodes = cluster.nodes_of(REGION);
    for node in &nodes {
        let mut writers = Writers::start(&cluster, REGION, 3).await?;
        writers.complete_rounds(10).await?;
        let files = cluster.node(node);
        let fault = faults::set(&cluster, node, faults::FAILING_SYNC, "")?;
        until("the node to exit", SETTLED, || async {
            anyhow::ensure!(files.running().is_none(), "it is still running");
            // The lock is released shortly after the process disappears.
            Ok(File::open(files.data().join("lock"))?.try_lock()?)
        })
        .await?;
        let message = log_lines(&cluster, node, "the log cannot be written; aborting the process")?;
        anyhow::ensure!(message.len() == 1, "expected one error line: {message:?}");
        std::fs::remove_file(&fault)?;
        cluster.start(node)?;
        cluster.region_ready(REGION).await?;
        let acknowledged = writers.stop().await?;
        for node in &nodes {
            verify(&cluster, node, &acknowledged).await?;
        }
    }
    same_state_hash(&cluster, REGION).await?;
    cluster.passed();
    Ok(())
}
