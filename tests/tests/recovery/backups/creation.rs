//! Manual and scheduled backups, taken while the region serves requests.

use super::*;
use kms_harness::calls::start_with_stable_leader;
use kms_harness::replacement::wait_for_leader;
use kms_harness::test_cluster::{long, rounds};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::process::Stdio;
use std::sync::atomic::AtomicBool;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn follower_writes_no_scheduled_backup() -> anyhow::Result<()> {
    let cluster = start_with_stable_leader("follower", LOST).await?;
    let leader = wait_for_leader(&cluster, LOST).await?;
    let follower = cluster
        .nodes_of(LOST)
        .into_iter()
        .find(|node| *node != leader)
        .unwrap();
    let folder = keep_backups(&cluster, &follower, "")?;
    until("two checks of the backup schedule", SETTLED, || async {
        anyhow::ensure!(gauge(&cluster, &follower, "kms_uptime_seconds")? > 6.0, "not yet");
        Ok(())
    })
    .await?;
    assert!(!folder.exists());
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn missing_backup_folder_is_created_only_if_allowed() -> anyhow::Result<()> {
    let cluster = TestCluster::start("missing-folder", &[LOST], 1).await?;
    let node = cluster.nodes_of(LOST)[0].clone();
    let config = cluster.node(&node).config().display().to_string();
    let check = || kmsd(&cluster, &["check-config", "--files", "--config", &config]);
    let logged = async |text: &str| {
        until(text, SETTLED, || async {
            anyhow::ensure!(
                !kms_harness::calls::log_lines(&cluster, &node, text)?.is_empty(),
                "not logged"
            );
            Ok(())
        })
        .await
    };
    let folder = keep_backups(&cluster, &node, "create_folder = false")?;
    logged("backup.create_folder is false").await?;
    let age_s = until("the age of the backups to be measured", SETTLED, || async {
        gauge(&cluster, &node, "kms_backup_age_seconds")
    })
    .await?;
    assert!(age_s.is_infinite());
    assert!(!folder.exists());
    let error = check().unwrap_err().to_string();
    assert!(error.contains("backup.create_folder is false"), "{error}");

    cluster.stop(&node)?;
    std::fs::write(
        &config,
        std::fs::read_to_string(&config)?.replace("create_folder = false", ""),
    )?;
    assert!(check()?.contains("warning: backup: the folder"));
    cluster.start(&node)?;
    logged("creating the missing backup folder").await?;
    logged("the region was backed up").await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn scheduled_backups_delete_the_oldest_file() -> anyhow::Result<()> {
    let cluster = TestCluster::start("kept", &[LOST], 1).await?;
    let node = cluster.nodes_of(LOST)[0].clone();
    let folder = keep_backups(&cluster, &node, "every_h = 1\nkeep = 2")?;
    let found = || -> anyhow::Result<BTreeSet<PathBuf>> {
        Ok(std::fs::read_dir(&folder)?
            .filter(|entry| !entry.as_ref().is_ok_and(|entry| entry.path().is_dir()))
            .map(|entry| Ok(entry?.path()))
            .collect::<std::io::Result<_>>()?)
    };
    let mut seen = BTreeSet::new();
    for count in 1..=3 {
        // The leader reads a backup's age from its name, so backdating the names makes the next one due.
        let age = |file: &PathBuf| -> anyhow::Result<PathBuf> {
            let name = file
                .file_name()
                .and_then(|name| name.to_str())
                .context("a name")?;
            let (region, time) = name.rsplit_once('-').context("it ends in a time")?;
            let (year, rest) = time.split_at(4);
            let older = folder.join(format!("{region}-{}{rest}", year.parse::<u32>()? - 4));
            std::fs::rename(file, &older)?;
            Ok(older)
        };
        seen = seen.iter().map(age).collect::<anyhow::Result<BTreeSet<_>>>()?;
        let newest = until("the next backup", SETTLED, || async {
            let now = found()?;
            let new = now
                .iter()
                .find(|file| !seen.contains(*file))
                .context("there is none yet")?;
            anyhow::ensure!(
                new.extension().is_some_and(|name| name == "backup"),
                "it is being written"
            );
            anyhow::ensure!(now.len() == count.min(2), "{now:?}");
            anyhow::ensure!(
                gauge(&cluster, &node, "kms_backup_age_seconds")? < 600.0,
                "the metric is outdated"
            );
            Ok(new.clone())
        })
        .await?;
        cluster.kmsctl(&["backup", "verify", &newest.display().to_string()])?;
        seen = found()?;
    }
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn backups_under_load_match_the_state_at_their_index() -> anyhow::Result<()> {
    let cluster = TestCluster::start("fifty", &[LOST], 3).await?;
    let nodes = cluster.nodes_of(LOST);
    let node = cluster.node(&nodes[0]).config().display().to_string();
    let (states, mut backups) = (RefCell::new(BTreeMap::new()), Vec::new());
    let wanted = rounds(10, 50);
    let is_done = AtomicBool::new(false);
    // Backups have a lower priority than requests, and take minutes unless the load leaves idle time.
    let pace = Duration::from_millis(if long() { 0 } else { 20 });
    let change = async {
        let mut kms = any_kms(&cluster, LOST)?;
        while !is_done.load(Ordering::Relaxed) {
            create_key(&mut kms, false).await?;
            tokio::time::sleep(pace).await;
        }
        anyhow::Ok(())
    };
    // All nodes have the same state at a log index, so any node's hash serves as the reference.
    let watch = async {
        while !is_done.load(Ordering::Relaxed) {
            for node in &nodes {
                let status = status(&cluster, node).await?;
                states
                    .borrow_mut()
                    .insert(status.state_hash_index, status.state_hash);
            }
            tokio::time::sleep(pace / 2).await;
        }
        anyhow::Ok(())
    };
    let back_up = async {
        // The watcher misses some indexes, so some backups cannot be compared.
        let mut seen = 0;
        while seen < wanted && backups.len() < 500 {
            let file = cluster.folder().join(format!("{}.backup", backups.len()));
            let mut child = Command::new(&cluster.binaries().kmsctl)
                .arg("--config")
                .arg(cluster.kmsctl_config())
                .args(["--context", LOST, "--output", "json", "backup", "create", "--out"])
                .arg(&file)
                .stdout(Stdio::piped())
                .spawn()?;
            while child.try_wait()?.is_none() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            let created: Value = serde_json::from_slice(&child.wait_with_output()?.stdout)?;
            let index = created["Backup"]["LogIndex"]
                .as_u64()
                .context("it has an index")?;
            seen += usize::from(states.borrow().contains_key(&index));
            backups.push((file, created["Backup"].clone()));
        }
        is_done.store(true, Ordering::Relaxed);
        anyhow::Ok(())
    };
    tokio::try_join!(change, watch, back_up)?;
    let mut compared = 0;
    for (file, created) in &backups {
        // This checks that the rows match the state hash in the backup's header.
        kmsd(
            &cluster,
            &["verify-backup", "--config", &node, &file.display().to_string()],
        )?;
        let index = created["LogIndex"].as_u64().context("it has an index")?;
        if let Some(hash) = states.borrow().get(&index) {
            assert_eq!(created["StateHash"], hash.as_str(), "at {index}");
            compared += 1;
        }
    }
    figure(
        "backups under load",
        &format!(
            "{compared} of {} compared with the nodes' state at their index",
            backups.len()
        ),
    );
    assert!(compared >= wanted, "only {compared} could be compared");
    cluster.passed();
    Ok(())
}
