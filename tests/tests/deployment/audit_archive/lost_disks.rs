//! A region loses every disk, and is restored from its bucket.

use super::{Auditor, LABEL, Load, REGION, TAMPERED, now_ms};
use anyhow::Context;
use kms_harness::calls::{SETTLED, any_kms, create_key, kmsctl_json, new_user};
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::restore::{kmsd, plan_first, raft_address};
use kms_harness::s3::S3Server;
use kms_harness::summary::figure;
use kms_harness::test_cluster::{TestCluster, append_config};
use kms_harness::wait::until;
use kms_object_store::Store;
use serde_json::Value;

/// The interval between uploads, and the time that a busy test machine may add to it.
const EVERY_MS: u128 = 1_000;
const SLACK_MS: u128 = 10_000;

fn ms_of(time: &Value) -> anyhow::Result<u128> {
    let time: jiff::Timestamp = time.as_str().context("a time is missing")?.parse()?;
    Ok(time.as_millisecond().try_into()?)
}

fn kmsctl(cluster: &Cluster, arguments: &[&str]) -> anyhow::Result<Value> {
    kmsctl_json(cluster, REGION, arguments)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn history_outlives_every_disk_of_the_region() -> anyhow::Result<()> {
    let Some(s3) = S3Server::start(LABEL).await? else {
        return Ok(());
    };
    let sections = format!(
        "{}\n[backup]\nurl = \"{}\"\n[audit]\narchive = \"{}\"\narchive_every_s = 1\n",
        s3.section(),
        s3.url("backups"),
        s3.url("audit")
    );
    let mut cluster = TestCluster::make("archive_disks", &[REGION], 3, |_| ()).await?;
    let nodes = cluster.nodes();
    for node in &nodes {
        append_config(&cluster, node, &sections)?;
    }
    cluster.bring_up().await?;
    let mut kms = any_kms(&cluster, REGION)?;
    let (used, early, late, mistaken) = (
        create_key(&mut kms, false).await?,
        create_key(&mut kms, false).await?,
        create_key(&mut kms, false).await?,
        create_key(&mut kms, false).await?,
    );
    cluster.create_administrator(ACCOUNT).await?;
    new_user(&cluster, REGION, "thief")?;
    let thief = format!("arn:aws:iam::{ACCOUNT}:user/thief");
    let grant = kmsctl(
        &cluster,
        &[
            "grants",
            "create",
            &used,
            "--to",
            &thief,
            "--operation",
            "Decrypt",
        ],
    )?;
    let grant = grant["GrantId"].as_str().context("the grant has no id")?;
    let clients = nodes.iter().map(|node| cluster.kms(node));
    let load = Load::start(clients.collect::<Result<_, _>>()?, &used);

    let backups = s3.store("backups")?;
    until("the scheduled backup", SETTLED, || async {
        anyhow::ensure!(!backups.list("", None, 1).await?.is_empty(), "there is none");
        Ok(())
    })
    .await?;

    // The first revocation is in the backup, although it is later than the backup's log time.
    kmsctl(&cluster, &["keys", "disable", &early])?;
    let back_up = || async { kmsctl(&cluster, &["backup", "create", "--to-store"]) };
    let stored = until("a newer backup", SETTLED, back_up).await?;
    kmsctl(&cluster, &["keys", "disable", &late])?;
    kmsctl(&cluster, &["grants", "revoke", &used, grant])?;
    assert!(kmsctl(&cluster, &["grants", "revoke", &used, grant]).is_err());
    kmsctl(&cluster, &["keys", "disable", &mistaken])?;
    kmsctl(&cluster, &["keys", "enable", &mistaken])?;
    kmsctl(&cluster, &["blocks", "add", &thief, "--reason", "INC-4211"])?;
    let through = Auditor::through(&cluster);
    through.wait_for(&["--event", "BlockIdentity"]).await?;
    let blocked_ms = now_ms();
    until("every node to upload", SETTLED, || async {
        let streams = through.intact(&[])?;
        let ends = streams.iter().map(|stream| ms_of(&stream["Until"]));
        let ends: Vec<u128> = ends.collect::<Result<_, _>>()?;
        anyhow::ensure!(
            ends.len() == 3 && ends.iter().all(|ms| *ms > blocked_ms),
            "{streams:?}"
        );
        Ok(())
    })
    .await?;

    let killed_ms = now_ms();
    cluster.kill(&nodes[2])?;
    // The archive of a member that is down can still be verified through the others.
    let key = through.intact(&[])?[2]["SignedBy"].clone();
    cluster.kill_all(&nodes[..2])?;
    let (answered, _) = load.end().await?;
    for node in &nodes {
        std::fs::remove_dir_all(cluster.node(node).data())?;
    }

    // Without any region, the history is found and verified up to the delay.
    let (url, settings) = (s3.url("audit/test/us-east-1"), s3.settings_file());
    let location = [url.as_str(), "--object-store", &settings.to_string_lossy()].map(str::to_owned);
    let auditor = Auditor::without_region(&cluster, &location.each_ref().map(String::as_str));
    let streams = auditor.intact(&["--signed-by", key.as_str().context("there is no key")?])?;
    let ends = streams.iter().map(|stream| ms_of(&stream["Until"]));
    let until_ms = ends.collect::<Result<Vec<_>, _>>()?.into_iter().min();
    let until_ms = until_ms.context("there is no stream")?;
    let delay_ms = killed_ms.saturating_sub(until_ms);
    assert!(delay_ms <= EVERY_MS + SLACK_MS, "{streams:?}");
    let found = auditor.encryptions()?;
    let due: Vec<_> = answered.iter().filter(|(_, ms)| *ms < until_ms).collect();
    assert!(
        !due.is_empty() && due.iter().all(|(id, _)| found.contains(id)),
        "{due:?} {found:?}"
    );
    assert_eq!(auditor.run(&["verify", "--signed-by", "00"])?.status, TAMPERED);
    figure(
        LABEL,
        &format!("with uploads every second, it reached until {delay_ms} ms before a node was killed"),
    );

    let first = plan_first(&mut cluster, REGION)?;
    append_config(&cluster, &first, &sections)?;
    let config = cluster.node(&first).config().display().to_string();
    let address = raft_address(&cluster, &first);
    kmsd(
        &cluster,
        &[
            "restore",
            "--config",
            &config,
            "--raft-address",
            &address,
            // Without the archived log, the later revocations are lost.
            "--from",
            stored["Backup"]["Location"]
                .as_str()
                .context("the backup has no location")?,
        ],
    )?;
    cluster.start(&first)?;
    cluster.region_ready(REGION).await?;

    let archive = kmsctl(&cluster, &["region", "unfence", "--dry-run"])?["Archive"].take();
    let listed = archive["Revocations"]
        .as_array()
        .context("no revocations are listed")?;
    let expected = [
        ("DisableKey", late.as_str(), Value::Null),
        ("RevokeGrant", grant, Value::Null),
        ("DisableKey", mistaken.as_str(), "EnableKey".into()),
        ("BlockIdentity", thief.as_str(), Value::Null),
    ];
    assert_eq!(listed.len(), expected.len(), "{archive:#}");
    for (row, (name, target, reversal)) in listed.iter().zip(expected) {
        let is_of_target = row["Target"].as_str().is_some_and(|text| text.contains(target));
        assert!(
            row["EventName"] == name && is_of_target && row["ReversedBy"] == reversal,
            "{row:#}"
        );
    }
    assert_eq!(archive["Problems"], serde_json::json!([]));
    assert_eq!(ms_of(&archive["CompleteUntil"])?, until_ms);
    let printed = cluster.kmsctl(&["region", "unfence", "--dry-run"])?;
    eprintln!("{printed}");
    assert!(printed.contains("has 4 revocations") && printed.contains("is complete until"));

    // The stored list has them too, whether they came from the archived log or from the audit archive.
    let stored = cluster.kmsctl(&["disaster", "revocations", "list"])?;
    assert!(stored.contains(&late) && stored.contains(grant), "{stored}");
    assert!(!stored.contains("could not check"), "{stored}");

    // The restored region trusts the key that it had before.
    through.wait_for(&["--event", "RegionRestored"]).await?;
    assert_eq!(through.intact(&[])?.len(), 4);
    assert_eq!(through.encryptions()?, found);
    let incarnation = streams[0]["Incarnation"]
        .as_str()
        .context("there is no incarnation")?;
    let stream = s3.store(&format!("audit/test/us-east-1/{incarnation}/node-2"))?;
    tamper(&cluster, &stream, [&through, &auditor]).await?;
    cluster.passed();
    Ok(())
}

/// Alters, replaces and deletes the second object of a stream.
async fn tamper(cluster: &Cluster, stream: &Store, auditors: [&Auditor; 2]) -> anyhow::Result<()> {
    let mut paths = Vec::new();
    for hour in stream.folders("").await? {
        let objects = stream.list(&hour, None, 1_000).await?;
        paths.extend(objects.iter().map(|object| format!("{hour}/{}", object.name)));
    }
    let [first, second, _, ..] = paths.as_slice() else {
        anyhow::bail!("the stream has too few objects: {paths:?}");
    };
    let finds = |finding: &str| auditors.iter().try_for_each(|auditor| auditor.finds(finding));
    let original = stream.get(second, u64::MAX).await?;
    let mut altered = original.to_vec();
    altered[original.len() / 2] ^= 1;
    stream.put(second, altered.into()).await?;
    finds(&format!("{second}: the object was altered"))?;

    stream.put(second, stream.get(first, u64::MAX).await?).await?;
    finds(&format!("{second}: the object was moved or replaced"))?;

    stream.delete(second).await?;
    finds("node-2: object 2 is missing")?;
    let printed = cluster.kmsctl(&["region", "unfence", "--dry-run"])?;
    assert!(
        printed.contains("warning: ") && !printed.contains("is complete until"),
        "{printed}"
    );

    stream.put(second, original).await?;
    let newest = auditors[0].intact(&[])?.pop().unwrap_or_default();
    let signer = newest["SignedBy"].as_str().context("there is no key")?;
    auditors[1].intact(&["--signed-by", signer]).map(drop)
}
