//! Every response has an audit record, even when nodes crash or the trail's disk fills up or fails.

use super::{REGION, SKIP_LABEL, SOON, export_and_verify};
use anyhow::Context;
use kms_harness::audit_callers::{Callers, complete, send_request};
use kms_harness::block_device::{BlockDevice, Filler, available};
use kms_harness::calls::{any_kms, create_key, encrypt, status};
use kms_harness::client::Kms;
use kms_harness::cluster::Cluster;
use kms_harness::faults;
use kms_harness::metrics::gauge;
use kms_harness::names::NodeName;
use kms_harness::summary::{figure, skipped};
use kms_harness::test_cluster::{TestCluster, append_config, rounds};
use kms_harness::wait::until;
use std::fs;
use std::path::Path;
use std::time::Duration;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_response_has_one_record_despite_crashes() -> anyhow::Result<()> {
    let cluster = TestCluster::start("audit_complete", &[REGION], 3).await?;
    let nodes = cluster.nodes_of(REGION);
    let clients: Vec<Kms> = nodes
        .iter()
        .map(|node| cluster.kms(node))
        .collect::<anyhow::Result<_>>()?;
    let key_id = create_key(&mut clients[0].clone(), false).await?;
    let callers = Callers::start(&clients, &key_id, 9);
    for round in 0..rounds(3, 30) {
        callers.receive(100).await?;
        let node = &nodes[round % nodes.len()];
        cluster.kill(node)?;
        callers.receive(20).await?;
        cluster.start(node)?;
        cluster.region_ready(REGION).await?;
    }
    // Cancel requests at many different moments, including while the intent is being written.
    for wait_us in (0..20_000).step_by(200) {
        let (mut kms, id) = (clients[0].clone(), format!("left-{wait_us}"));
        drop(
            tokio::time::timeout(
                Duration::from_micros(wait_us),
                send_request(&mut kms, &key_id, &id, 0),
            )
            .await,
        );
    }
    let answered = callers.end().await?;
    complete(&export_and_verify(&cluster, "all.jsonl")?, &answered)?;
    figure(
        SKIP_LABEL,
        &format!("{} answered calls, each with its record", answered.len()),
    );
    cluster.passed();
    Ok(())
}

/// Configures the node to keep its trail in `folder`, with a small reserve.
fn configure_audit_disk(cluster: &Cluster, node: &NodeName, folder: &Path) -> anyhow::Result<()> {
    append_config(
        cluster,
        node,
        &format!("[audit]\nfolder = {folder:?}\nsize_max_mib = 64\nreserve_mib = 1"),
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn unwritable_trail_rejects_requests_until_it_recovers() -> anyhow::Result<()> {
    if !available() {
        skipped(SKIP_LABEL, "full disks need root and loop devices");
        return Ok(());
    }
    let cluster = TestCluster::make("audit_full", &[REGION], 1, |_| ()).await?;
    let node = cluster.nodes_of(REGION)[0].clone();
    let folder = cluster.folder().join("trail");
    let device = BlockDevice::with_size(16, cluster.folder().join("trail.ext4"), folder.clone())?;
    configure_audit_disk(&cluster, &node, &folder)?;
    cluster.bring_up().await?;
    let outcome = fill_and_fail(&cluster, &node, &folder).await;
    cluster.kill_all(&cluster.nodes())?;
    drop(device);
    outcome?;
    cluster.passed();
    Ok(())
}

async fn fill_and_fail(cluster: &Cluster, node: &NodeName, folder: &Path) -> anyhow::Result<()> {
    let mut kms = any_kms(cluster, REGION)?;
    let key_id = create_key(&mut kms, false).await?;
    let doomed = create_key(&mut kms, false).await?;
    let leaked = cluster
        .create_administrator(kms_harness::cluster::ACCOUNT)
        .await?
        .access_key_id;
    let callers = Callers::start(std::slice::from_ref(&kms), &key_id, 3);
    let refused = async |what: &str| {
        until(what, SOON, || async {
            let refused = encrypt(&mut any_kms(cluster, REGION)?, &key_id, b"x").await;
            let refused = refused.err().context("the request succeeded")?.to_string();
            anyhow::ensure!(refused.contains("the audit trail cannot be written"), "{refused}");
            // RegionStatus is not audited, so it can still report the reason.
            let status = status(cluster, node).await?;
            let reason = status
                .not_serving_reason
                .context("the node reports that it is serving")?;
            anyhow::ensure!(reason.contains("the audit trail cannot be written"), "{reason}");
            anyhow::ensure!(
                gauge(cluster, node, "kms_audit_refuses_calls")? == 1.0,
                "no alert would fire"
            );
            Ok(())
        })
        .await
    };
    let answered_again = async |what: &str| {
        until(what, SOON, || async {
            encrypt(&mut any_kms(cluster, REGION)?, &key_id, b"x").await?;
            let status = status(cluster, node).await?;
            anyhow::ensure!(
                status.not_serving_reason.is_none(),
                "{:?}",
                status.not_serving_reason
            );
            Ok(())
        })
        .await
    };
    let filler = Filler::start(folder)?;
    refused("requests to be rejected on a full disk").await?;
    cluster.kmsctl(&["keys", "disable", &doomed])?;
    // Revocations that are refused cannot use up the share either.
    let mut recorded = 0;
    for _ in 0..600 {
        let request = kms_proto::kms::v1::DisableKeyRequest {
            key_id: "missing".to_owned(),
        };
        let status = kms
            .disable_key(request)
            .await
            .err()
            .context("a missing key was disabled")?;
        recorded += usize::from(status.code() != tonic::Code::Unavailable);
    }
    anyhow::ensure!(recorded == 16, "{recorded} refused calls were recorded");
    cluster.kmsctl(&["blocks", "add", &leaked, "--reason", "leaked"])?;
    drop(filler);
    answered_again("requests to succeed once there is space").await?;
    faults::ensure_hooks(cluster)?;
    let fault = folder.join(faults::FAILING_SYNC);
    fs::write(&fault, "")?;
    refused("requests to be rejected on a failing disk").await?;
    fs::remove_file(&fault)?;
    answered_again("requests to succeed once the disk works").await?;
    let answered = callers.end().await?;
    let events = export_and_verify(cluster, "full.jsonl")?;
    complete(&events, &answered)?;
    figure(
        SKIP_LABEL,
        &format!(
            "{} requests answered while the disk filled up and failed",
            answered.len()
        ),
    );
    Ok(())
}
