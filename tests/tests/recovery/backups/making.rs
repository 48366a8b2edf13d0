//! Backups are made while the region works: by hand, and from time to time by its leader.

use super::*;
use kms_tests::test_cluster::long;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::process::Stdio;
use std::sync::atomic::AtomicBool;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_does_not_lead_makes_no_backup() -> anyhow::Result<()> {
    let cluster = TestCluster::start("follower", &[LOST], 3).await?;
    let leader = cluster.leader(LOST).await?;
    let follower = cluster
        .nodes_of(LOST)
        .into_iter()
        .find(|node| *node != leader)
        .unwrap();
    let folder = keep_backups(&cluster, &follower, "")?;
    until("it to have looked twice", SETTLED, || async {
        anyhow::ensure!(gauge(&cluster, &follower, "kms_uptime_seconds")? > 6.0, "not yet");
        Ok(())
    })
    .await?;
    assert!(!folder.exists() || cluster.leader(LOST).await? == follower);
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_backup_folder_is_reported_and_created_only_if_allowed() -> anyhow::Result<()> {
    let cluster = TestCluster::start("missing-folder", &[LOST], 1).await?;
    let node = cluster.nodes_of(LOST)[0].clone();
    let config = cluster.node(&node).config().display().to_string();
    let check = || kmsd(&cluster, &["check-config", "--files", "--config", &config]);
    let logged = async |text: &str| {
        until(text, SETTLED, || async {
            anyhow::ensure!(
                !crate::support::log_lines(&cluster, &node, text)?.is_empty(),
                "not logged"
            );
            Ok(())
        })
        .await
    };
    let folder = keep_backups(&cluster, &node, "create_folder = false")?;
    logged("backup.create_folder is false").await?;
    assert!(!folder.exists());
    assert!(gauge(&cluster, &node, "kms_backup_age_seconds")?.is_infinite());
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
async fn a_region_backs_itself_up_and_lets_the_oldest_go() -> anyhow::Result<()> {
    let cluster = TestCluster::start("kept", &[LOST], 1).await?;
    let node = cluster.nodes_of(LOST)[0].clone();
    let folder = keep_backups(&cluster, &node, "every_h = 1\nkeep = 2")?;
    let found = || -> anyhow::Result<BTreeSet<PathBuf>> {
        Ok(std::fs::read_dir(&folder)?
            .map(|entry| Ok(entry?.path()))
            .collect::<std::io::Result<_>>()?)
    };
    let mut seen = BTreeSet::new();
    for count in 1..=3 {
        // The others are older than they may get: their names say so.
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
                "it is not told"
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
async fn each_of_fifty_backups_under_load_is_the_state_at_one_index() -> anyhow::Result<()> {
    let cluster = TestCluster::start("fifty", &[LOST], 3).await?;
    let nodes = cluster.nodes_of(LOST);
    let node = cluster.node(&nodes[0]).config().display().to_string();
    let (states, mut backups) = (RefCell::new(BTreeMap::new()), Vec::new());
    let is_done = AtomicBool::new(false);
    // Backups give way to callers, and take minutes on a machine that these leave no time.
    let pace = Duration::from_millis(if long() { 0 } else { 20 });
    let change = async {
        let mut kms = any_kms(&cluster, LOST)?;
        while !is_done.load(Ordering::Relaxed) {
            create_key(&mut kms, false).await?;
            tokio::time::sleep(pace).await;
        }
        anyhow::Ok(())
    };
    // All nodes have the same state at an index, so any of them tells what it was.
    let watch = async {
        while !is_done.load(Ordering::Relaxed) {
            for node in &nodes {
                let status = cluster.status(node).await?;
                states
                    .borrow_mut()
                    .insert(status.state_hash_index, status.state_hash);
            }
            tokio::time::sleep(pace / 2).await;
        }
        anyhow::Ok(())
    };
    let back_up = async {
        // Of some indexes no node has been asked in time.
        let mut seen = 0;
        while seen < 50 && backups.len() < 500 {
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
            let made: Value = serde_json::from_slice(&child.wait_with_output()?.stdout)?;
            let index = made["Backup"]["LogIndex"].as_u64().context("it has an index")?;
            seen += usize::from(states.borrow().contains_key(&index));
            backups.push((file, made["Backup"].clone()));
        }
        is_done.store(true, Ordering::Relaxed);
        anyhow::Ok(())
    };
    tokio::try_join!(change, watch, back_up)?;
    let mut compared = 0;
    for (file, made) in &backups {
        // Its rows have the hash that its head names.
        kmsd(
            &cluster,
            &["verify-backup", "--config", &node, &file.display().to_string()],
        )?;
        let index = made["LogIndex"].as_u64().context("it has an index")?;
        if let Some(hash) = states.borrow().get(&index) {
            assert_eq!(made["StateHash"], hash.as_str(), "at {index}");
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
    assert!(compared >= 50, "only {compared} could be compared");
    cluster.passed();
    Ok(())
}
