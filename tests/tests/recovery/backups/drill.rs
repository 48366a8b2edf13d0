//! One of three regions loses its disks, is restored by docs/operations/recovery-steps.md, and recovers later
//! changes from its peers. `scripts/restore-drill` runs the first test.

use super::*;
use kms_harness::calls::ensure_deleted;
use kms_harness::documented_commands::run_line;
use kms_harness::failover::wait_until_unreachable;

/// The keys that exist before the backup. A pair is a key id and a ciphertext under that key.
struct Keys {
    single_region: (String, Vec<u8>),
    shared: (String, Vec<u8>),
    moved: String,
    /// Two keys that are deleted after the backup: a replica, and a primary without replicas.
    deleted: [String; 2],
}

async fn create_keys(cluster: &Cluster) -> anyhow::Result<Keys> {
    let mut kms = any_kms(cluster, LOST)?;
    let single_region = create_key(&mut kms, false).await?;
    let shared = create_key(&mut kms, true).await?;
    let moved = create_key(&mut kms, true).await?;
    for key in [&shared, &moved] {
        replicate(cluster, LOST, OTHER, key).await?;
    }
    let deleted = create_key(&mut any_kms(cluster, OTHER)?, true).await?;
    replicate(cluster, OTHER, LOST, &deleted).await?;
    json(cluster, LOST, &["accounts", "create", TENANT, "--name", "tenant"])?;
    json(
        cluster,
        LOST,
        &["access-keys", "create", TENANT, "app", "--secret-out", "-"],
    )?;
    Ok(Keys {
        single_region: (
            single_region.clone(),
            encrypt(&mut kms, &single_region, b"alone").await?,
        ),
        shared: (shared.clone(), encrypt(&mut kms, &shared, b"shared").await?),
        moved,
        deleted: [deleted, create_key(&mut kms, true).await?],
    })
}

/// Makes changes after the backup and waits until the peers have them: a rotation, a move, a new key, a
/// disabled access key and two deletions. Returns a ciphertext under the rotated material, and the new key
/// with a ciphertext.
async fn change_after_backup(cluster: &Cluster, keys: &Keys) -> anyhow::Result<(Vec<u8>, (String, Vec<u8>))> {
    let mut kms = any_kms(cluster, LOST)?;
    let (shared, _) = &keys.shared;
    rotate(cluster, LOST, shared).await?;
    let rotated = encrypt(&mut kms, shared, b"rotated").await?;
    cluster.kmsctl(&["--context", LOST, "promote", &keys.moved, OTHER, "--wait=60s"])?;
    let new_key = create_key(&mut kms, true).await?;
    replicate(cluster, LOST, OTHER, &new_key).await?;
    let new_ciphertext = encrypt(&mut kms, &new_key, b"since").await?;
    let id = status_of_access_key(cluster, LOST)?["AccessKeyId"].clone();
    cluster.kmsctl(&[
        "--context",
        LOST,
        "access-keys",
        "disable",
        id.as_str().context("an id")?,
    ])?;
    for key in &keys.deleted {
        let request = ScheduleKeyDeletionRequest {
            key_id: key.clone(),
            pending_window_in_days: Some(7),
        };
        kms.schedule_key_deletion(within(request, CALL)).await?;
    }
    let started = Instant::now();
    until("the peer to have all changes", SETTLED, || async {
        // The waiting period starts at the next pulse, so the clock must keep moving to end it. The offset
        // grows with real time rather than with each poll, so that a slow machine gets there too.
        let ahead = PAST_DELETION_MS + started.elapsed().as_secs() * 8 * HOUR_MS;
        for node in cluster.nodes_of(LOST) {
            faults::move_clock(cluster, &node, ahead.try_into()?)?;
        }
        let key = status_of_access_key(cluster, OTHER)?;
        anyhow::ensure!(key["Status"] == "Inactive", "{key}");
        let copies = describe(&mut any_kms(cluster, OTHER)?, &keys.deleted[0]).await?;
        let replicas = copies
            .multi_region_configuration
            .context("multi-Region")?
            .replica_keys;
        anyhow::ensure!(replicas.is_empty(), "{replicas:?}");
        ensure_deleted(&mut any_kms(cluster, LOST)?, &keys.deleted[1]).await?;
        let output = json(cluster, LOST, &["replication", "status"])?;
        let mut peers = output["Peers"].as_array().context("a list")?.iter();
        anyhow::ensure!(peers.all(|peer| peer["OutboxDepth"] == 0), "{output}");
        Ok(())
    })
    .await?;
    Ok((rotated, (new_key, new_ciphertext)))
}

/// Checks that a copy that was deleted after the backup is pending deletion, and that its owner can cancel
/// that only after `disaster reprieve`.
async fn check_stays_deleted(cluster: &Cluster, key: &str) -> anyhow::Result<()> {
    let copy = describe(&mut any_kms(cluster, LOST)?, key).await?;
    assert_eq!(copy.key_state, "PendingDeletion");
    let fence = json(cluster, LOST, &["region", "unfence", "--dry-run"])?;
    assert!(fence["DestroyedKeys"].to_string().contains(&copy.arn), "{fence}");
    let cancel = || cluster.kmsctl(&["--context", LOST, "keys", "cancel-deletion", key]);
    let refused = cancel().unwrap_err().to_string();
    assert!(refused.contains("was deleted after the backup"), "{refused}");
    cluster.kmsctl(&[
        "--context",
        LOST,
        "disaster",
        "reprieve",
        &copy.arn,
        "--reason",
        "INC-4211",
    ])?;
    cancel().map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn restore_from_backup_catches_up_with_peers() -> anyhow::Result<()> {
    drill("--from", async |cluster| {
        Ok(back_up(cluster, LOST, "drill.backup")?.0)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn restore_from_stale_disk_catches_up_with_peers() -> anyhow::Result<()> {
    let survivor = async |cluster: &Cluster| {
        let (node, left) = (NodeName::new(LOST, 3), cluster.folder().join("left"));
        cluster.same_state_hash(LOST, SETTLED).await?;
        cluster.kill(&node)?;
        copy_folder(&cluster.node(&node).data(), &left)?;
        cluster.start(&node)?;
        cluster.region_ready(LOST).await?;
        Ok(left.display().to_string())
    };
    drill("--from-survivor", survivor).await
}

async fn drill(from: &str, save: impl AsyncFnOnce(&Cluster) -> anyhow::Result<String>) -> anyhow::Result<()> {
    // One node is enough for each peer region.
    let one_node_peers = |plan: &mut Plan| {
        for region in &THREE_REGIONS[1..] {
            plan.regions.insert((*region).to_owned(), BTreeSet::from([1]));
        }
    };
    let mut cluster = TestCluster::start_with("drill", &THREE_REGIONS, 3, one_node_peers).await?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    let keys = create_keys(&cluster).await?;
    enable_approvals(&cluster).await?;
    let file = save(&cluster).await?;
    let (rotated, (new_key, new_ciphertext)) = change_after_backup(&cluster, &keys).await?;

    let old = cluster.nodes_of(LOST);
    cluster.kill_all(&old)?;
    let started = Instant::now();
    wait_until_unreachable(&cluster).await?;
    run(&cluster, RUNBOOK, "### Fail over").await?;
    restore(&mut cluster, LOST, [from, &file]).await?;
    check_fenced(&cluster, LOST, &keys.single_region.0).await?;
    for _ in 0..2 {
        let node = start_new_node(&mut cluster, LOST).await?;
        add_node(&cluster, &node).await?;
    }
    run(&cluster, RUNBOOK, "### Readmit one of three regions").await?;
    wait_until_unfenced(&cluster, LOST).await?;
    figure("a region of three restored", &format!("{:?}", started.elapsed()));

    let mut kms = any_kms(&cluster, LOST)?;
    for (ciphertext, plaintext) in [
        (&keys.single_region.1, &b"alone"[..]),
        (&keys.shared.1, b"shared"),
        (&rotated, b"rotated"),
    ] {
        assert_eq!(decrypt(&mut kms, ciphertext).await?, plaintext);
    }
    for key in [&keys.moved, &keys.shared.0] {
        let copy = describe(&mut kms, key).await?.multi_region_configuration;
        let primary = copy.and_then(|copy| copy.primary_key).context("a primary")?;
        assert_eq!(primary.region, OTHER);
    }
    for key in &keys.deleted {
        check_stays_deleted(&cluster, key).await?;
    }
    assert_eq!(status_of_access_key(&cluster, LOST)?["Status"], "Inactive");
    // A key that was created after the backup survives in the peer, and `replication remake` recreates its
    // replica.
    assert_eq!(
        decrypt(&mut any_kms(&cluster, OTHER)?, &new_ciphertext).await?,
        b"since"
    );
    // A Deny that names the primary's ARN must also apply to the recreated replica.
    let arn = describe(&mut any_kms(&cluster, OTHER)?, &new_key).await?.arn;
    let policy = serde_json::json!({"Statement": [
        {"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "kms:*", "Resource": "*"},
        {"Effect": "Deny", "Principal": "*", "Action": "kms:Encrypt", "Resource": arn},
    ]});
    let given = cluster.folder().join("policy.json").display().to_string();
    std::fs::write(&given, policy.to_string())?;
    cluster.kmsctl(&["--context", OTHER, "policy", "put", &new_key, &given])?;
    until("its replica to be known as lost", SETTLED, || async {
        let line = format!("kmsctl -c {OTHER} replication remake {LOST} --as-primary");
        let output = run_line(&cluster, &line, "", "")?;
        anyhow::ensure!(output.contains("re-creating 1 replica"), "{output}");
        Ok(())
    })
    .await?;
    enabled(&cluster, LOST, &new_key).await?;
    assert_eq!(decrypt(&mut kms, &new_ciphertext).await?, b"since");
    let refused = encrypt(&mut kms, &new_key, b"x").await.unwrap_err();
    assert!(refused.to_string().contains("explicit deny"), "{refused}");

    // Two old nodes have a quorum of the former incarnation, but must still fence themselves.
    for node in &old[1..] {
        cluster.node(node).start(&cluster.binaries().kmsd, &[])?;
    }
    until("the old nodes to be fenced", SETTLED, || async {
        for node in &old[1..] {
            let output = cluster.status(node).await?.fenced_reason.unwrap_or_default();
            anyhow::ensure!(output.contains("old copies"), "{node}: {output:?}");
        }
        Ok(())
    })
    .await?;
    let refused = encrypt(&mut cluster.kms(&old[1])?, &keys.single_region.0, b"x").await;
    assert!(refused.unwrap_err().to_string().contains("fenced"));
    for node in &old[1..] {
        cluster.kill(node)?;
    }
    assert!(Path::new(&file).exists());
    cluster.passed();
    Ok(())
}
