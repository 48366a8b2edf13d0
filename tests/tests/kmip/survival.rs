//! PyKMIP registers keys until their region dies at a random moment, and then fetches every acknowledged key.

use super::clients::{PYTHON, Scripts, has_tools};
use super::{REGION, start};
use kms_harness::aws_profiles::OTHER_ACCOUNT;
use kms_harness::calls::SETTLED;
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::continuous_backup::{configure, in_folder, wait_until_covered};
use kms_harness::kmip::{enable, port};
use kms_harness::restore::{kmsd, plan_first};
use kms_harness::summary::figure;
use kms_harness::test_cluster::{THREE_REGIONS, TestCluster, rounds};
use kms_harness::wait::{until, until_true};
use std::fs;
use std::pin::pin;
use std::time::Duration;

const KEYS_MIN: usize = 20;

/// Kills the first region under load, deletes its disks, and returns the number of acknowledged keys.
async fn lose_region_under_load(cluster: &Cluster, scripts: &Scripts) -> anyhow::Result<usize> {
    let count = || {
        anyhow::Ok(
            fs::read_to_string(scripts.folder.join("acknowledged.txt"))?
                .lines()
                .count(),
        )
    };
    let arguments = ["register".to_owned()];
    let mut load = pin!(scripts.run("survival.py", &arguments));
    let random_moment = async {
        let begun = until_true("the first keys", SETTLED, || async {
            count().is_ok_and(|keys| keys >= KEYS_MIN)
        })
        .await;
        tokio::time::sleep(Duration::from_millis(rand::random_range(0..1_000))).await;
        begun
    };
    let begun = tokio::select! {
        errors = &mut load => anyhow::bail!("the load ended early: {}", errors?),
        begun = random_moment => begun,
    };
    let nodes = cluster.nodes_of(REGION);
    cluster.kill_all(&nodes)?;
    let errors = load.await?;
    begun.map_err(|error| error.context(errors))?;
    for node in &nodes {
        fs::remove_dir_all(cluster.node(node).data())?;
    }
    count()
}

/// Checks that each acknowledged key is in at least one of these regions.
async fn get_all(cluster: &Cluster, scripts: &Scripts, regions: &[&str]) -> anyhow::Result<()> {
    let mut arguments = vec!["get".to_owned()];
    for region in regions {
        arguments.push(port(cluster, &cluster.nodes_of(region)[0]).to_string());
    }
    scripts.run("survival.py", &arguments).await.map(drop)
}

async fn fail_over() -> anyhow::Result<usize> {
    let [_, successor, third] = THREE_REGIONS;
    let cluster = start("kmip-failover", &THREE_REGIONS, 1).await?;
    cluster.kmsctl(&["--context", REGION, "council", "form"])?;
    let scripts = Scripts::new(&cluster, PYTHON)?;
    // This waits until the outbox is empty, so every region then knows the client's user.
    cluster.create_administrator(OTHER_ACCOUNT).await?;
    let keys = lose_region_under_load(&cluster, &scripts).await?;
    get_all(&cluster, &scripts, &[successor, third]).await?;

    let promote = format!(
        "--context {successor} disaster promote --lost {REGION} --to {successor} --yes --although-it-answers"
    );
    cluster.kmsctl(&promote.split(' ').collect::<Vec<_>>())?;
    for region in [successor, third] {
        until(&format!("{region} to have every key"), SETTLED, || async {
            get_all(&cluster, &scripts, &[region]).await
        })
        .await?;
    }
    cluster.passed();
    Ok(keys)
}

async fn restore() -> anyhow::Result<usize> {
    let mut cluster = TestCluster::make("kmip-restore", &[REGION], rounds(1, 3) as u64, |_| ()).await?;
    let backups = in_folder(&cluster.folder().join("backup-store"))?;
    configure(&cluster, &backups)?;
    enable(&cluster, &cluster.nodes()[0])?;
    cluster.bring_up().await?;
    cluster.create_administrator(ACCOUNT).await?;
    let scripts = Scripts::new(&cluster, PYTHON)?;
    wait_until_covered(&cluster, REGION).await?;
    cluster.kmsctl(&["backup", "require", "on"])?;
    let keys = lose_region_under_load(&cluster, &scripts).await?;

    let node = plan_first(&mut cluster, REGION)?;
    configure(&cluster, &backups)?;
    enable(&cluster, &node)?;
    let config = cluster.node(&node).config().display().to_string();
    kmsd(&cluster, &["restore", "--config", &config, "--from-newest"])?;
    cluster.start(&node)?;
    cluster.region_ready(REGION).await?;
    cluster.kmsctl(&["region", "unfence", "--yes"])?;
    get_all(&cluster, &scripts, &[REGION]).await?;
    cluster.passed();
    Ok(keys)
}

async fn repeat(label: &str, disaster: impl AsyncFn() -> anyhow::Result<usize>) -> anyhow::Result<()> {
    if !has_tools(label, &[PYTHON]) {
        return Ok(());
    }
    let rounds = rounds(1, 10);
    let mut keys = 0;
    for _ in 0..rounds {
        keys += Box::pin(disaster()).await?;
    }
    figure(
        &format!("KMIP, {label}"),
        &format!("{rounds}, with {keys} acknowledged keys"),
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn acknowledged_keys_survive_the_loss_of_their_region() -> anyhow::Result<()> {
    repeat("failovers", fail_over).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_keys_survive_the_loss_of_all_disks() -> anyhow::Result<()> {
    repeat("restores", restore).await
}
