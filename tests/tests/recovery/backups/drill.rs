//! The drill of docs/operations/backups.md: a region among others loses its disks, and is brought back.

use super::*;

/// What is done in the region before its disks are gone.
struct Work {
    alone: (String, Vec<u8>),
    shared: (String, Vec<u8>),
    moved: String,
    /// A replica, and a key that has its primary here.
    deleted: [String; 2],
}

async fn work(cluster: &Cluster) -> anyhow::Result<Work> {
    let mut kms = any_kms(cluster, LOST)?;
    let alone = create_key(&mut kms, false).await?;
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
    Ok(Work {
        alone: (alone.clone(), encrypt(&mut kms, &alone, b"alone").await?),
        shared: (shared.clone(), encrypt(&mut kms, &shared, b"shared").await?),
        moved,
        deleted: [deleted, create_key(&mut kms, true).await?],
    })
}

/// What happens after the backup, and others know of: a rotation, a move, a deletion, a new key, an access key that is disabled.
async fn go_on(cluster: &Cluster, work: &Work) -> anyhow::Result<(Vec<u8>, (String, Vec<u8>))> {
    let mut kms = any_kms(cluster, LOST)?;
    let (shared, _) = &work.shared;
    rotate(cluster, LOST, shared).await?;
    let rotated = encrypt(&mut kms, shared, b"rotated").await?;
    cluster.kmsctl(&["--context", LOST, "promote", &work.moved, OTHER, "--wait=60s"])?;
    let made = create_key(&mut kms, true).await?;
    replicate(cluster, LOST, OTHER, &made).await?;
    let since = encrypt(&mut kms, &made, b"since").await?;
    let id = status_of_access_key(cluster, LOST)?["AccessKeyId"].clone();
    cluster.kmsctl(&[
        "--context",
        LOST,
        "access-keys",
        "disable",
        id.as_str().context("an id")?,
    ])?;
    for key in &work.deleted {
        let request = ScheduleKeyDeletionRequest {
            key_id: key.clone(),
            pending_window_in_days: Some(7),
        };
        kms.schedule_key_deletion(within(request, CALL)).await?;
    }
    let began = Instant::now();
    until("the other region to know of all that", SETTLED, || async {
        // The waiting period begins when the region's clock next ticks: the jump that ends it is one after that.
        // The clock advances with real time rather than with each poll, so a slow machine gets there too.
        let ahead = PAST_DELETION_MS + began.elapsed().as_secs() * 8 * HOUR_MS;
        for node in cluster.nodes_of(LOST) {
            std::fs::write(
                cluster.node(&node).data().join("fault-clock-offset-ms"),
                ahead.to_string(),
            )?;
        }
        let key = status_of_access_key(cluster, OTHER)?;
        anyhow::ensure!(key["Status"] == "Inactive", "{key}");
        let copies = describe(&mut any_kms(cluster, OTHER)?, &work.deleted[0]).await?;
        let replicas = copies
            .multi_region_configuration
            .context("multi-Region")?
            .replica_keys;
        anyhow::ensure!(replicas.is_empty(), "{replicas:?}");
        let primary = describe(&mut any_kms(cluster, LOST)?, &work.deleted[1]).await;
        anyhow::ensure!(primary.is_err(), "the primary is still there");
        let told = json(cluster, LOST, &["replication", "status"])?;
        let mut peers = told["Peers"].as_array().context("a list")?.iter();
        anyhow::ensure!(peers.all(|peer| peer["OutboxDepth"] == 0), "{told}");
        Ok(())
    })
    .await?;
    Ok((rotated, (made, since)))
}

/// A copy that was destroyed after the backup is nobody's to use or to have back, but by an operator's leave.
async fn stays_deleted(cluster: &Cluster, key: &str) -> anyhow::Result<()> {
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
async fn the_drill() -> anyhow::Result<()> {
    drill("--from", async |cluster| {
        Ok(back_up(cluster, LOST, "drill.backup")?.0)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_same_from_one_disk_that_had_fallen_behind() -> anyhow::Result<()> {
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
    // The others need no three nodes to be there.
    let few = |plan: &mut Plan| {
        for region in &THREE_REGIONS[1..] {
            plan.regions.insert((*region).to_owned(), BTreeSet::from([1]));
        }
    };
    let mut cluster = TestCluster::start_with("drill", &THREE_REGIONS, 3, few).await?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    let work = work(&cluster).await?;
    let file = save(&cluster).await?;
    let (rotated, (made, since)) = go_on(&cluster, &work).await?;

    let old = cluster.nodes_of(LOST);
    cluster.kill_all(&old)?;
    let began = Instant::now();
    run(&cluster, PAGE, "**1. Let the others take over**").await?;
    restore(&mut cluster, LOST, [from, &file]).await?;
    is_refused(&cluster, LOST, &work.alone.0).await?;
    for _ in 0..2 {
        let node = start_newcomer(&mut cluster, LOST).await?;
        add_node(&cluster, &node).await?;
    }
    run(&cluster, PAGE, "**3. Take it back.**").await?;
    until("the region to serve again", SETTLED, || async {
        let fence = json(&cluster, LOST, &["region", "unfence", "--dry-run"])?;
        anyhow::ensure!(fence["Fenced"] == false, "{fence}");
        Ok(())
    })
    .await?;
    figure("a region of three restored", &format!("{:?}", began.elapsed()));

    let mut kms = any_kms(&cluster, LOST)?;
    for (ciphertext, plaintext) in [
        (&work.alone.1, &b"alone"[..]),
        (&work.shared.1, b"shared"),
        (&rotated, b"rotated"),
    ] {
        assert_eq!(decrypt(&mut kms, ciphertext).await?, plaintext);
    }
    for key in [&work.moved, &work.shared.0] {
        let copy = describe(&mut kms, key).await?.multi_region_configuration;
        let primary = copy.and_then(|copy| copy.primary_key).context("a primary")?;
        assert_eq!(primary.region, OTHER);
    }
    for key in &work.deleted {
        stays_deleted(&cluster, key).await?;
    }
    assert_eq!(status_of_access_key(&cluster, LOST)?["Status"], "Inactive");
    // What was made since lives on elsewhere, and its replica is made again when somebody asks for it.
    assert_eq!(decrypt(&mut any_kms(&cluster, OTHER)?, &since).await?, b"since");
    // What its primary's policy forbids by the key's ARN is forbidden there, too.
    let arn = describe(&mut any_kms(&cluster, OTHER)?, &made).await?.arn;
    let policy = serde_json::json!({"Statement": [
        {"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "kms:*", "Resource": "*"},
        {"Effect": "Deny", "Principal": "*", "Action": "kms:Encrypt", "Resource": arn},
    ]});
    let given = cluster.folder().join("policy.json").display().to_string();
    std::fs::write(&given, policy.to_string())?;
    cluster.kmsctl(&["--context", OTHER, "policy", "put", &made, &given])?;
    until("its replica to be known as lost", SETTLED, || async {
        let asked = json(&cluster, OTHER, &["replication", "remake", LOST, "--as-primary"])?;
        anyhow::ensure!(asked["AskedFor"] == 1, "{asked}");
        Ok(())
    })
    .await?;
    enabled(&cluster, LOST, &made).await?;
    assert_eq!(decrypt(&mut kms, &since).await?, b"since");
    let refused = encrypt(&mut kms, &made, b"x").await.unwrap_err();
    assert!(refused.to_string().contains("explicit deny"), "{refused}");

    // Two of the old nodes are a majority of what the region was.
    for node in &old[1..] {
        cluster.node(node).start(&cluster.binaries().kmsd, &[])?;
    }
    until("the old nodes to use no key", SETTLED, || async {
        for node in &old[1..] {
            let told = cluster.status(node).await?.fenced_reason.unwrap_or_default();
            anyhow::ensure!(told.contains("old copies"), "{node}: {told:?}");
        }
        Ok(())
    })
    .await?;
    let refused = encrypt(&mut cluster.kms(&old[1])?, &work.alone.0, b"x").await;
    assert!(refused.unwrap_err().to_string().contains("fenced"));
    for node in &old[1..] {
        cluster.kill(node)?;
    }
    assert!(Path::new(&file).exists());
    cluster.passed();
    Ok(())
}
