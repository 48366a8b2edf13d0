//! Disks that run low and fill up.

use super::{AT_MOST_WARNINGS, EU, FAILING, US, expect_problem, expect_resolved};
use kms_harness::block_device::{BlockDevice, Filler, available};
use kms_harness::calls::{any_kms, create_key};
use kms_harness::cluster::Cluster;
use kms_harness::disk_filling::{DISK_MIB, refused_by_disk};
use kms_harness::names::NodeName;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::TestCluster;
use std::fs;

/// In us-east-1 the data folder is on a small disk. In eu-west-1 only the audit trail is.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn low_disks_warn_and_a_full_disk_fails() -> anyhow::Result<()> {
    if !available() {
        skipped("full disks", "they need root and loop devices");
        return Ok(());
    }
    let cluster = TestCluster::make("status-disks", &[US, EU], 1, |_| ()).await?;
    let (us, eu) = (
        cluster.node(&NodeName::new(US, 1)),
        cluster.node(&NodeName::new(EU, 1)),
    );
    let trail = eu.folder.join("trail");
    let devices = [
        BlockDevice::with_size(DISK_MIB, us.folder.join("disk.ext4"), us.data())?,
        BlockDevice::with_size(16, eu.folder.join("trail.ext4"), trail.clone())?,
    ];
    let config = fs::read_to_string(eu.config())?;
    fs::write(
        eu.config(),
        format!("{config}\n[audit]\nfolder = {trail:?}\nsize_max_mib = 64\nreserve_mib = 1\n"),
    )?;
    let outcome = fill_and_free(&cluster).await;
    // The nodes must stop before their disks can be unmounted.
    cluster.kill_all(&cluster.nodes())?;
    drop(devices);
    outcome?;
    cluster.passed();
    Ok(())
}

async fn fill_and_free(cluster: &Cluster) -> anyhow::Result<()> {
    cluster.bring_up().await?;
    expect_problem(cluster, "disk_low", US, AT_MOST_WARNINGS).await?;
    expect_problem(cluster, "audit_disk_low", EU, AT_MOST_WARNINGS).await?;

    let mut kms = any_kms(cluster, US)?;
    let key_id = create_key(&mut kms, false).await?;
    let filler = Filler::start(&cluster.node(&NodeName::new(US, 1)).data())?;
    refused_by_disk(kms, &key_id).await?;
    expect_problem(cluster, "disk_full", US, FAILING).await?;
    drop(filler);
    expect_resolved(cluster, "disk_full", US).await
}
