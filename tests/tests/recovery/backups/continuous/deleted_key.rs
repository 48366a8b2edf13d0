//! Recovers a deleted key after a restore, and from the bucket of several nodes.

use super::{LOST, Scene, lose_all_disks, offline};
use kms_harness::calls::any_kms;
use kms_harness::cluster::Endpoint;
use kms_harness::continuous_backup::{in_bucket, wait_until_covered};
use kms_harness::deleted_keys::{CLOCK_OFFSET_MS, delete_for_good, new_key_arn};
use kms_harness::faults::move_clock;
use kms_harness::ledger::decrypt;
use kms_harness::replacement::lead;
use kms_harness::s3::S3Server;
use kms_harness::seals::assert_fails;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn deleted_key_is_found_in_the_log_of_an_ancestor() -> anyhow::Result<()> {
    let mut scene = Scene::plan("recover_key_restored", 1).await?;
    // No full backup ever has the key.
    scene.sections += "every_h = 1000\n";
    let mut scene = scene.start().await?;

    let key = new_key_arn(&scene.cluster, LOST).await?;
    scene.use_key(&key).await?;
    delete_for_good(&scene.cluster, LOST, &[&key]).await?;
    wait_until_covered(&scene.cluster, LOST).await?;

    lose_all_disks(&mut scene.cluster, &scene.sections)?;
    let cluster = scene.cluster;
    offline(&cluster, "restore", &["--from-newest"])?;
    move_clock(&cluster, &cluster.nodes()[0], CLOCK_OFFSET_MS)?;
    cluster.start_all()?;
    cluster.region_ready(LOST).await?;

    let recovery = ["backup", "recover-key", key.as_str(), "--reason", "test"];
    assert_fails(cluster.kmsctl(&recovery), &["is fenced"]);
    cluster.kmsctl(&["region", "unfence", "--yes"])?;
    wait_until_covered(&cluster, LOST).await?;
    let printed = cluster.kmsctl(&recovery)?;
    assert!(printed.starts_with("Recovered"), "{printed}");

    cluster.kmsctl(&["keys", "enable", &key])?;
    for ciphertext in &scene.ciphertexts {
        assert_eq!(decrypt(&mut any_kms(&cluster, LOST)?, ciphertext).await?, b"kept");
    }
    cluster.passed();
    Ok(())
}

/// The request goes to a follower, and the leader is not the one that archived the key.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn follower_recovers_a_key_from_the_bucket_for_every_node() -> anyhow::Result<()> {
    let Some(server) = S3Server::start("recovering a key from a bucket").await? else {
        return Ok(());
    };
    let mut scene = Scene::plan("recover_key_bucket", 3).await?;
    scene.sections = in_bucket(&server, "backups") + "every_h = 1000\n";
    let mut scene = scene.start().await?;
    let nodes = scene.cluster.nodes();
    lead(&scene.cluster, &nodes[0]).await?;

    let key = new_key_arn(&scene.cluster, LOST).await?;
    scene.use_key(&key).await?;
    let cluster = &scene.cluster;
    delete_for_good(cluster, LOST, &[&key]).await?;
    lead(cluster, &nodes[1]).await?;
    wait_until_covered(cluster, LOST).await?;

    let follower = cluster.address(&nodes[2], Endpoint::Admin);
    let printed = cluster.kmsctl(&[
        "--endpoint",
        &follower,
        "backup",
        "recover-key",
        &key,
        "--reason",
        "test",
    ])?;
    assert!(printed.starts_with("Recovered"), "{printed}");
    cluster.kmsctl(&["keys", "enable", &key])?;

    let ciphertext = scene.ciphertexts.last().unwrap();
    for node in &nodes {
        assert_eq!(decrypt(&mut cluster.kms(node)?, ciphertext).await?, b"kept");
    }
    scene.cluster.passed();
    Ok(())
}
