//! Data files that are damaged, replaced or given to another user while their node runs.

use super::{FAILING, US, expect_problem, expect_resolved};
use anyhow::{Context, ensure};
use kms_harness::calls::{SETTLED, any_kms, create_key, encrypt, reported};
use kms_harness::cluster::Cluster;
use kms_harness::metrics::gauge;
use kms_harness::names::NodeName;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use std::fs::{self, File};
use std::os::unix::fs::{FileExt, chown};
use std::path::{Path, PathBuf};
use std::process::Command;

const NODE_USER: Option<u32> = Some(0);
const OTHER_USER: Option<u32> = Some(65_534);

/// Returns a command that runs a program without root's access to other users' files.
fn unprivileged(program: &Path) -> Command {
    let mut command = Command::new("setpriv");
    command.args([
        "--inh-caps=-all",
        "--bounding-set=-dac_override,-dac_read_search,-fowner",
    ]);
    command.arg(program);
    command
}

fn start_unprivileged(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    let files = cluster.node(node);
    let log = File::options().create(true).append(true).open(files.log())?;
    let mut command = unprivileged(&cluster.binaries().kmsd);
    command.stdout(log.try_clone()?).stderr(log);
    files.start_by(command).map(drop)
}

fn files_in(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(files_in(&path)?);
        } else {
            files.push(path);
        }
    }
    Ok(files)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn node_restarts_once_its_reported_files_are_corrected() -> anyhow::Result<()> {
    let trial = unprivileged(Path::new("true")).output();
    if !nix::unistd::geteuid().is_root() || !trial.is_ok_and(|output| output.status.success()) {
        skipped("files of another user", "they need root and setpriv");
        return Ok(());
    }
    let cluster = TestCluster::make("status-files", &[US], 1, |_| ()).await?;
    let node = NodeName::new(US, 1);
    start_unprivileged(&cluster, &node)?;
    cluster.bring_up().await?;
    let key_id = create_key(&mut any_kms(&cluster, US)?, false).await?;

    replace_the_log(&cluster, &node).await?;
    give_away_every_file(&cluster, &node).await?;
    damage_the_snapshot(&cluster, &node).await?;
    expect_resolved(&cluster, "restart_would_fail", US).await?;

    cluster.kill(&node)?;
    start_unprivileged(&cluster, &node)?;
    cluster.region_ready(US).await?;
    encrypt(&mut any_kms(&cluster, US)?, &key_id, b"x").await?;
    cluster.passed();
    Ok(())
}

async fn replace_the_log(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    let log = cluster.node(node).data().join("log.redb");
    let original = log.with_extension("original");
    fs::rename(&log, &original)?;
    fs::copy(&original, &log)?;

    reported(cluster, "restart_would_fail", "no longer the file").await?;
    Ok(fs::rename(&original, &log)?)
}

/// Only the files that the node reports are given back, so the restart fails if the check omits a needed one.
async fn give_away_every_file(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    let data = cluster.node(node).data();
    let mut files = files_in(&data)?;
    // The seals have their own problem code.
    files.retain(|path| !path.starts_with(data.join("seal")));
    for path in &files {
        chown(path, OTHER_USER, OTHER_USER)?;
    }
    reported(cluster, "restart_would_fail", "log.redb (Permission denied)").await?;

    until("the node to report no file", SETTLED, || async {
        let health = cluster.status(node).await?.health.context("no health")?;
        let problems = health.restart_problems.concat();
        for path in &files {
            if problems.contains(&format!("{} (", path.display())) {
                chown(path, NODE_USER, None)?;
            }
        }
        ensure!(problems.is_empty(), "{problems}");
        Ok(())
    })
    .await
}

/// The node cannot repair the snapshot while its folder belongs to another user.
async fn damage_the_snapshot(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    cluster.kmsctl(&["region", "snapshot"])?;
    let folder = cluster.node(node).data().join("snapshots");
    chown(&folder, OTHER_USER, OTHER_USER)?;
    for path in files_in(&folder)? {
        let file = File::options().write(true).open(path)?;
        file.write_all_at(&[0; 64], file.metadata()?.len() / 2)?;
    }
    expect_problem(cluster, "snapshot_damaged", US, FAILING).await?;
    assert_eq!(gauge(cluster, node, "kms_snapshot_damaged")?, 1.0);

    chown(&folder, NODE_USER, None)?;
    expect_resolved(cluster, "snapshot_damaged", US).await?;
    assert_eq!(gauge(cluster, node, "kms_snapshot_damaged")?, 0.0);
    assert_eq!(gauge(cluster, node, "kms_snapshot_failures_total")?, 1.0);
    Ok(())
}

/// A file in the place of the folder stops even root.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn status_warns_until_a_snapshot_can_be_written() -> anyhow::Result<()> {
    let every_entries = 200;
    let cluster = TestCluster::start_with("snapshot-failing", &[US], 1, |plan| {
        plan.snapshot_every_entries = Some(every_entries);
    })
    .await?;
    let node = NodeName::new(US, 1);
    let folder = cluster.node(&node).data().join("snapshots");
    fs::remove_dir(&folder)?;
    fs::write(&folder, "")?;

    let mut kms = any_kms(&cluster, US)?;
    for _ in 0..every_entries {
        create_key(&mut kms, false).await?;
    }
    reported(&cluster, "snapshot_failing", "Not a directory").await?;
    assert_eq!(gauge(&cluster, &node, "kms_snapshot_failing")?, 1.0);

    fs::remove_file(&folder)?;
    fs::create_dir(&folder)?;
    expect_resolved(&cluster, "snapshot_failing", US).await?;
    assert!(cluster.status(&node).await?.snapshot_index > 0);
    cluster.passed();
    Ok(())
}
