//! A region is backed up while it works, loses all its disks, and begins anew from the backup. Until it has heard what it missed it uses
//! no key; what others know of the time since then holds.

mod drill;
mod old_disks;
mod released;

use crate::aws_rust::client;
use crate::disaster::{add_operator, two_operators};
use crate::logging::gauge;
use crate::printed::run;
use crate::replacement::copy_folder;
use crate::support::{CALL, SETTLED, any_kms, create_key, describe, enabled, encrypt, replicate};
use anyhow::Context;
use aws_sdk_kms::error::ProvideErrorMetadata;
use aws_sdk_kms::primitives::Blob;
use kms_proto::kms::v1::{RotateKeyOnDemandRequest, ScheduleKeyDeletionRequest};
use kms_tests::client::exception;
use kms_tests::cluster::{ACCOUNT, Cluster, Endpoint, Plan};
use kms_tests::ledger::{decrypt, within};
use kms_tests::names::NodeName;
use kms_tests::replacement::{add_node, start_newcomer};
use kms_tests::summary::figure;
use kms_tests::test_cluster::{THREE_REGIONS, TestCluster, long};
use kms_tests::wait::until;
use serde_json::Value;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

const PAGE: &str = include_str!("../../docs/BACKUP.md");

const LOST: &str = "us-east-1";
const OTHER: &str = "eu-west-1";

/// An account that has its home in the region that is lost.
const TENANT: &str = "444455556666";

/// Eight days.
const PAST_DELETION_MS: u64 = 8 * 24 * HOUR_MS;

const HOUR_MS: u64 = 3_600 * 1_000;

fn json(cluster: &Cluster, region: &str, arguments: &[&str]) -> anyhow::Result<Value> {
    eprintln!("$ kmsctl --context {region} {}", arguments.join(" "));
    let command = [&["--context", region, "--output", "json"], arguments].concat();
    Ok(serde_json::from_str(&cluster.kmsctl(&command)?)?)
}

fn back_up(cluster: &Cluster, region: &str, name: &str) -> anyhow::Result<(String, Value)> {
    let file = cluster.folder().join(name).display().to_string();
    let made = json(cluster, region, &["backup", "create", "--out", &file])?;
    Ok((file, made["Backup"].clone()))
}

pub(crate) fn kmsd(cluster: &Cluster, arguments: &[&str]) -> anyhow::Result<String> {
    eprintln!("$ kmsd {}", arguments.join(" "));
    let output = Command::new(&cluster.binaries().kmsd).args(arguments).output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "{errors}");
    Ok(String::from_utf8(output.stdout)?)
}

/// The region begins anew on one node with a new id, from what `source` names; its former nodes are gone.
async fn restore(cluster: &mut Cluster, region: &str, source: [&str; 2]) -> anyhow::Result<NodeName> {
    let first = plan_first(cluster, region)?;
    restore_on(cluster, region, &first, source).await?;
    Ok(first)
}

/// The configuration of the first node of a region that begins anew.
pub(crate) fn plan_first(cluster: &mut Cluster, region: &str) -> anyhow::Result<NodeName> {
    let old = cluster.nodes_of(region);
    let first = cluster.plan_node(region)?;
    // What others are told to call is what is there now.
    let config = cluster.node(&first).config();
    let text = std::fs::read_to_string(&config)?;
    let own = format!(
        "\"https://127.0.0.1:{}\"",
        cluster.port(&first, kms_tests::cluster::Endpoint::Replication)
    );
    let is_list = |line: &&str| line.starts_with("region_endpoints");
    let line = text
        .lines()
        .find(is_list)
        .context("a node says where its region is")?;
    std::fs::write(
        &config,
        text.replace(line, &format!("region_endpoints = [{own}]")),
    )?;
    for node in &old {
        cluster.forget_node(node)?;
    }
    Ok(first)
}

/// Lays down the region's state there, and starts the node.
pub(crate) async fn restore_on(
    cluster: &Cluster,
    region: &str,
    first: &NodeName,
    source: [&str; 2],
) -> anyhow::Result<()> {
    let config = cluster.node(first).config().display().to_string();
    let address = cluster.address(first, Endpoint::Raft);
    let address = address.trim_start_matches("https://");
    let told = kmsd(
        cluster,
        &[
            "restore",
            "--config",
            &config,
            "--raft-address",
            address,
            source[0],
            source[1],
        ],
    )?;
    assert!(told.contains("It is fenced"), "{told}");
    let again = kmsd(cluster, &["restore", "--config", &config, source[0], source[1]]).unwrap_err();
    assert!(again.to_string().contains("is not empty"), "{again}");
    cluster.start(first)?;
    cluster.region_ready(region).await
}

/// What a fenced region says to those who want to use a key.
async fn is_refused(cluster: &Cluster, region: &str, key: &str) -> anyhow::Result<()> {
    let refused = encrypt(&mut any_kms(cluster, region)?, key, b"x")
        .await
        .unwrap_err();
    let status = refused
        .downcast_ref::<tonic::Status>()
        .context("the service answers")?;
    assert_eq!(exception(status), "KeyUnavailableException");
    assert!(
        status
            .message()
            .contains("restored from an older state, and is fenced"),
        "{status}"
    );
    let changed = cluster.kmsctl(&["--context", region, "--timeout", "2s", "rotation", "enable", key]);
    assert!(changed.unwrap_err().to_string().contains("is fenced"));
    assert_eq!(
        gauge(cluster, &cluster.leader(region).await?, "kms_region_fenced")?,
        1.0
    );
    Ok(())
}

/// The same to callers with an AWS client: by the exception that AWS has for it, with the reason.
async fn is_refused_over_http(kms: &aws_sdk_kms::Client, key: &str, ciphertext: &[u8]) -> anyhow::Result<()> {
    let (text, ciphertext) = (Blob::new("x"), Blob::new(ciphertext));
    let (encrypted, decrypted, rotated, made) = tokio::join!(
        kms.encrypt().key_id(key).plaintext(text).send(),
        kms.decrypt().ciphertext_blob(ciphertext).send(),
        kms.enable_key_rotation().key_id(key).send(),
        kms.create_key().send(),
    );
    let meta = |error: &dyn ProvideErrorMetadata| error.meta().clone();
    let refusals = [
        encrypted.err().map(|error| meta(&error)),
        decrypted.err().map(|error| meta(&error)),
        rotated.err().map(|error| meta(&error)),
        made.err().map(|error| meta(&error)),
    ];
    for refused in refusals {
        let refused = refused.context("a fenced region serves")?;
        assert_eq!(refused.code(), Some("KeyUnavailableException"), "{refused:?}");
        let reason = refused.message().unwrap_or_default();
        assert!(
            reason.contains("restored from an older state, and is fenced"),
            "{reason}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_begins_anew_from_a_backup_that_was_made_while_it_worked() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("backup", &[LOST], 3).await?;
    let credentials = cluster.make_administrator(ACCOUNT).await?;
    let mut kms = any_kms(&cluster, LOST)?;
    let (key, deleted, disabled) = (
        create_key(&mut kms, false).await?,
        create_key(&mut kms, false).await?,
        create_key(&mut kms, true).await?,
    );
    let kept = encrypt(&mut kms, &key, b"kept").await?;
    let request = ScheduleKeyDeletionRequest {
        key_id: deleted.clone(),
        pending_window_in_days: Some(7),
    };
    kms.schedule_key_deletion(within(request, CALL)).await?;
    cluster.kmsctl(&["--context", LOST, "keys", "disable", &disabled])?;

    // Each is the state of all nodes at its index, whoever is asked while others change it.
    let before = cluster.same_state_hash(LOST, SETTLED).await?;
    let (file, made) = back_up(&cluster, LOST, "first.backup")?;
    if made["LogIndex"] == before.0 {
        assert_eq!(made["StateHash"], before.1.as_str());
    }
    assert_eq!(
        (&made["Region"], &made["Keys"]),
        (&Value::from(LOST), &Value::from(3))
    );
    let taken = cluster.kmsctl(&["--context", LOST, "backup", "create", "--out", &file]);
    assert!(taken.unwrap_err().to_string().contains("it is not overwritten"));
    let node = cluster.nodes_of(LOST)[0].clone();
    let config = cluster.node(&node).config().display().to_string();
    let opened = kmsd(&cluster, &["verify-backup", "--config", &config, &file])?;
    assert!(opened.contains("all 3 keys"), "{opened}");
    // One flipped bit has a place.
    let mut bytes = std::fs::read(&file)?;
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    let damaged = format!("{file}.damaged");
    std::fs::write(&damaged, bytes)?;
    let found = cluster
        .kmsctl(&["backup", "verify", &damaged])
        .unwrap_err()
        .to_string();
    assert!(
        found.contains("frame") && found.contains("exit status: 8"),
        "{found}"
    );

    let late = create_key(&mut kms, false).await?;
    // Nobody may lose a key because time has passed since the backup: waiting periods begin anew.
    cluster.kill_all(&cluster.nodes_of(LOST))?;
    let began = Instant::now();
    let wrong = kmsd(&cluster, &["restore", "--config", &config, "--from", &file]).unwrap_err();
    assert!(
        wrong
            .to_string()
            .contains("give this node the id 4 or a higher one"),
        "{wrong}"
    );
    let first = restore(&mut cluster, LOST, ["--from", &file]).await?;
    std::fs::write(
        cluster.node(&first).data().join("fault-clock-offset-ms"),
        PAST_DELETION_MS.to_string(),
    )?;
    is_refused(&cluster, LOST, &key).await?;
    let aws = client(&cluster, LOST, &credentials)?;
    Box::pin(is_refused_over_http(&aws, &key, &kept)).await?;
    let shown = json(&cluster, LOST, &["region", "unfence", "--dry-run"])?;
    assert!(
        shown["WaitsFor"]
            .as_str()
            .is_some_and(|text| text.contains("kmsctl region unfence")),
        "{shown}"
    );
    json(&cluster, LOST, &["region", "unfence", "--yes"])?;
    let mut kms = any_kms(&cluster, LOST)?;
    assert_eq!(decrypt(&mut kms, &kept).await?, b"kept");
    figure("a region of one restored", &format!("{:?}", began.elapsed()));
    for (key, state) in [(&deleted, "PendingDeletion"), (&disabled, "Disabled")] {
        assert_eq!(describe(&mut kms, key).await?.key_state, state);
    }
    assert!(
        describe(&mut kms, &late).await.is_err(),
        "the backup did not have it"
    );

    // It grows again, and the former nodes are told that they are none of it.
    let second = start_newcomer(&mut cluster, LOST).await?;
    add_node(&cluster, &second).await?;
    assert_eq!(cluster.status(&second).await?.members.len(), 2);
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_begins_anew_from_the_one_disk_that_is_left() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("survivor", &[LOST], 3).await?;
    let mut kms = any_kms(&cluster, LOST)?;
    let key = create_key(&mut kms, false).await?;
    let kept = encrypt(&mut kms, &key, b"kept").await?;
    cluster.same_state_hash(LOST, SETTLED).await?;
    let nodes = cluster.nodes_of(LOST);
    let left = cluster.node(&nodes[2]).data().display().to_string();
    let [other, own] = [1, 2].map(|node| cluster.node(&nodes[node]).config().display().to_string());
    let refusal = |config| {
        let refused = kmsd(
            &cluster,
            &["restore", "--config", config, "--from-survivor", &left],
        );
        refused.unwrap_err().to_string()
    };
    assert!(refusal(&other).contains("in use"));
    assert!(refusal(&own).contains("must be another one"));
    cluster.kill_all(&nodes)?;
    for gone in &nodes[..2] {
        std::fs::remove_dir_all(cluster.node(gone).data())?;
    }
    restore(&mut cluster, LOST, ["--from-survivor", &left]).await?;
    is_refused(&cluster, LOST, &key).await?;
    json(&cluster, LOST, &["region", "unfence", "--yes"])?;
    assert_eq!(decrypt(&mut any_kms(&cluster, LOST)?, &kept).await?, b"kept");
    cluster.passed();
    Ok(())
}

/// Has a node keep backups in a folder.
pub(crate) fn keep_backups(cluster: &Cluster, node: &NodeName, settings: &str) -> anyhow::Result<PathBuf> {
    let (config, folder) = (cluster.node(node).config(), cluster.folder().join("backups"));
    let text = std::fs::read_to_string(&config)?;
    std::fs::write(
        &config,
        format!("{text}\n[backup]\nfolder = {folder:?}\n{settings}\n"),
    )?;
    cluster.stop(node)?;
    cluster.start(node)?;
    Ok(folder)
}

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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn where_no_majority_is_left_two_operators_bring_regions_back() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("few", &[LOST, OTHER], 1).await?;
    add_operator(&cluster)?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    let mut kms = any_kms(&cluster, LOST)?;
    let (alone, shared) = (
        create_key(&mut kms, false).await?,
        create_key(&mut kms, true).await?,
    );
    replicate(&cluster, LOST, OTHER, &shared).await?;
    enabled(&cluster, OTHER, &shared).await?;
    let (file, _) = back_up(&cluster, LOST, "one.backup")?;
    rotate(&cluster, LOST, &shared).await?;
    let ciphertexts = [
        (LOST, encrypt(&mut kms, &alone, b"text").await?),
        (LOST, encrypt(&mut kms, &shared, b"text").await?),
        (
            OTHER,
            encrypt(&mut any_kms(&cluster, OTHER)?, &shared, b"text").await?,
        ),
    ];

    // One of two regions is no majority.
    cluster.kill_all(&cluster.nodes_of(LOST))?;
    restore(&mut cluster, LOST, ["--from", &file]).await?;
    json(
        &cluster,
        OTHER,
        &["region", "pair", "--with", LOST, "--mutual", "--yes"],
    )?;
    let few = cluster.kmsctl(&["--context", OTHER, "disaster", "readmit", LOST, "--yes"]);
    assert!(few.unwrap_err().to_string().contains("no majority"));
    two_operators(&cluster, OTHER, &["disaster", "readmit", LOST])?;
    until("the region to serve again", SETTLED, || async {
        let fence = json(&cluster, LOST, &["region", "unfence", "--dry-run"])?;
        anyhow::ensure!(fence["Fenced"] == false, "{fence}");
        Ok(())
    })
    .await?;
    for (region, ciphertext) in &ciphertexts {
        assert_eq!(
            decrypt(&mut any_kms(&cluster, region)?, ciphertext).await?,
            b"text"
        );
    }

    // Nobody is left who knows more than the backups.
    let files = [LOST, OTHER].map(|region| back_up(&cluster, region, &format!("{region}.backup")));
    cluster.kill_all(&cluster.nodes())?;
    for (region, file) in [LOST, OTHER].into_iter().zip(files) {
        restore(&mut cluster, region, ["--from", &file?.0]).await?;
        is_refused(&cluster, region, &shared).await?;
        two_operators(&cluster, region, &["region", "unfence"])?;
    }
    for (region, ciphertext) in &ciphertexts {
        assert_eq!(
            decrypt(&mut any_kms(&cluster, region)?, ciphertext).await?,
            b"text"
        );
    }
    // Those that serve already found the council anew like those that wait.
    refound(&cluster, &[LOST, OTHER], &[]).await?;
    rotate(&cluster, LOST, &shared).await?;
    cluster.passed();
    Ok(())
}

/// Restored regions are paired anew, and two operators have them found the council; until all of them serve.
async fn refound(cluster: &Cluster, regions: &[&str], more: &[&str]) -> anyhow::Result<()> {
    for (place, region) in regions.iter().enumerate() {
        for other in &regions[place + 1..] {
            let pair = ["region", "pair", "--with", other, "--mutual", "--yes"];
            json(cluster, region, &pair)?;
        }
    }
    let (first, last) = (regions[0], regions[regions.len() - 1]);
    until(
        "the regions to hear each other in their new lives",
        SETTLED,
        || async {
            let foretold = json(
                cluster,
                last,
                &[&["council", "refound", "--dry-run"], more].concat(),
            )?;
            let all = foretold["Regions"].as_array().context("a list")?.iter();
            anyhow::ensure!(
                all.filter(|region| region["Restored"] == true).count() == regions.len(),
                "{foretold}"
            );
            Ok(())
        },
    )
    .await?;
    two_operators(
        cluster,
        last,
        &[
            &["council", "refound", "--reason", "INC-4211", "--to", first],
            more,
        ]
        .concat(),
    )?;
    until("all regions to serve", SETTLED, || async {
        for region in regions {
            let fence = json(cluster, region, &["region", "unfence", "--dry-run"])?;
            anyhow::ensure!(fence["Fenced"] == false, "{region}: {fence}");
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn regions_that_were_all_restored_found_their_council_anew_and_go_on() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("all", &THREE_REGIONS, 1).await?;
    add_operator(&cluster)?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    let mut kms = any_kms(&cluster, LOST)?;
    let (alone, shared) = (
        create_key(&mut kms, false).await?,
        create_key(&mut kms, true).await?,
    );
    replicate(&cluster, LOST, OTHER, &shared).await?;
    enabled(&cluster, OTHER, &shared).await?;
    let mut ciphertexts = vec![(LOST, encrypt(&mut kms, &alone, b"text").await?)];
    let everywhere = encrypt(&mut kms, &shared, b"text").await?;
    // The first backup is older than what the others have: a rotation, and a role that has moved.
    let mut files = vec![back_up(&cluster, LOST, "first.backup")?.0];
    rotate(&cluster, LOST, &shared).await?;
    cluster.kmsctl(&["--context", LOST, "promote", &shared, OTHER, "--wait=60s"])?;
    let rotated = encrypt(&mut any_kms(&cluster, OTHER)?, &shared, b"text").await?;
    for region in [LOST, OTHER] {
        ciphertexts.extend([(region, everywhere.clone()), (region, rotated.clone())]);
    }
    for region in &THREE_REGIONS[1..] {
        files.push(back_up(&cluster, region, &format!("{region}.backup"))?.0);
    }

    cluster.kill_all(&cluster.nodes())?;
    let began = Instant::now();
    for (region, file) in THREE_REGIONS.iter().zip(&files) {
        restore(&mut cluster, region, ["--from", file]).await?;
    }
    let early = cluster.kmsctl(&["--context", LOST, "council", "refound", "--dry-run"]);
    let early = early.unwrap_err().to_string();
    assert!(
        early.contains("pair them again") || early.contains("was not restored yet"),
        "{early}"
    );
    refound(&cluster, &THREE_REGIONS, &[]).await?;
    figure("all of three regions restored", &format!("{:?}", began.elapsed()));
    for (region, ciphertext) in &ciphertexts {
        let opened = decrypt(&mut any_kms(&cluster, region)?, ciphertext).await;
        assert_eq!(opened.with_context(|| format!("in {region}"))?, b"text");
    }

    // What regions share changes as before: a rotation, a new replica, a move to it, and a rotation there.
    let third = THREE_REGIONS[2];
    let copy = describe(&mut any_kms(&cluster, LOST)?, &shared).await?;
    let primary = copy.multi_region_configuration.and_then(|copy| copy.primary_key);
    let primary = primary.context("a primary")?.region;
    rotate(&cluster, &primary, &shared).await?;
    replicate(&cluster, &primary, third, &shared).await?;
    enabled(&cluster, third, &shared).await?;
    cluster.kmsctl(&["--context", &primary, "promote", &shared, third, "--wait=60s"])?;
    rotate(&cluster, third, &shared).await?;
    let last = encrypt(&mut any_kms(&cluster, third)?, &shared, b"text").await?;
    for region in THREE_REGIONS {
        for ciphertext in [&everywhere, &rotated, &last] {
            assert_eq!(
                decrypt(&mut any_kms(&cluster, region)?, ciphertext).await?,
                b"text"
            );
        }
    }
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_council_is_founded_anew_without_a_region_that_has_no_backup() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("without", &THREE_REGIONS, 1).await?;
    let (left, gone) = ([LOST, OTHER], THREE_REGIONS[2]);
    add_operator(&cluster)?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    let key = create_key(&mut any_kms(&cluster, gone)?, true).await?;
    let kept = encrypt(&mut any_kms(&cluster, gone)?, &key, b"kept").await?;
    let mut files = Vec::new();
    for region in left {
        replicate(&cluster, gone, region, &key).await?;
        files.push(back_up(&cluster, region, &format!("{region}.backup"))?.0);
    }
    cluster.kill_all(&cluster.nodes())?;
    for (region, file) in left.iter().zip(&files) {
        restore(&mut cluster, region, ["--from", file]).await?;
    }
    refound(&cluster, &left, &["--without", gone]).await?;
    for region in left {
        assert_eq!(decrypt(&mut any_kms(&cluster, region)?, &kept).await?, b"kept");
    }
    rotate(&cluster, LOST, &key).await?;
    cluster.passed();
    Ok(())
}

fn status_of_access_key(cluster: &Cluster, region: &str) -> anyhow::Result<Value> {
    let listed = json(cluster, region, &["access-keys", "list", "--account", TENANT])?;
    Ok(listed["AccessKeys"][0].clone())
}

async fn rotate(cluster: &Cluster, region: &str, key: &str) -> anyhow::Result<()> {
    let rotations = || -> anyhow::Result<usize> {
        let shown = cluster.kmsctl(&["--context", region, "--output", "json", "rotation", "list", key])?;
        Ok(shown.matches("ON_DEMAND").count())
    };
    let before = rotations()?;
    let request = RotateKeyOnDemandRequest {
        key_id: key.to_owned(),
    };
    any_kms(cluster, region)?
        .rotate_key_on_demand(within(request, CALL))
        .await?;
    until("the rotation to complete", SETTLED, || async {
        anyhow::ensure!(rotations()? > before, "it has not");
        Ok(())
    })
    .await
}
