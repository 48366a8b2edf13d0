//! Problems between regions: outages, failover, restore, partitions and split brain.

use super::{
    AT_MOST_WARNINGS, EU, FAILING, US, expect_problem, expect_problem_where, expect_resolved, find, kmsctl,
    run_printed_commands, status, status_with,
};
use anyhow::{Context, ensure};
use kms_harness::calls::{SETTLED, any_kms, create_key, encrypt, replicate};
use kms_harness::cluster::{Cluster, Endpoint};
use kms_harness::failover::primary;
use kms_harness::faults::move_clock;
use kms_harness::ledger::decrypt;
use kms_harness::metrics::gauge;
use kms_harness::names::NodeName;
use kms_harness::operators::add_operator;
use kms_harness::region_links::RegionLinks;
use kms_harness::restore::{kmsd, plan_first};
use kms_harness::test_cluster::{THREE_REGIONS, TestCluster};
use kms_harness::wait::until;
use serde_json::Value;
use std::path::PathBuf;

const AP: &str = "ap-southeast-1";

/// Writes a changed copy of the cluster's `kmsctl.toml`.
fn changed_config(cluster: &Cluster, change: impl FnOnce(String) -> String) -> anyhow::Result<PathBuf> {
    let path = cluster.folder().join("changed-kmsctl.toml");
    std::fs::write(&path, change(std::fs::read_to_string(cluster.kmsctl_config())?))?;
    Ok(path)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn printed_commands_fail_over_and_readmit_a_lost_region() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("status-failover", &THREE_REGIONS, 1).await?;
    let problem = expect_problem(&cluster, "no_council", AP, AT_MOST_WARNINGS).await?;
    run_printed_commands(&cluster, &problem)?;
    expect_resolved(&cluster, "no_council", AP).await?;
    local_problems_are_not_outages(&cluster).await?;

    let mut kms = any_kms(&cluster, US)?;
    let (key, stranded) = (
        create_key(&mut kms, true).await?,
        create_key(&mut kms, true).await?,
    );
    for (region, key) in [(EU, &key), (AP, &key), (EU, &stranded)] {
        replicate(&cluster, US, region, key).await?;
    }
    let ciphertext = encrypt(&mut kms, &key, b"kept").await?;
    // A replica that is pending deletion cannot become primary.
    cluster.kmsctl(&["-c", EU, "keys", "schedule-deletion", &stranded, "--days", "7"])?;
    let backup = cluster.folder().join("us.backup").display().to_string();
    cluster.kmsctl(&["-c", US, "backup", "create", "--out", &backup])?;

    cluster.kill_all(&cluster.nodes_of(US))?;
    let fails_over = |problem: &Value| problem["Commands"].to_string().contains(" recover");
    let problem = expect_problem_where(&cluster, "region_unreachable", US, FAILING, fails_over).await?;
    assert!(problem["Summary"].to_string().contains("2 keys "), "{problem:#}");
    for command in ["region", "replication", "council", "disaster"] {
        let text = cluster.kmsctl(&["-c", AP, command, "status", "--timeout", "10s"])?;
        assert!(text.contains("FAILING us-east-1: region_unreachable"), "{text}");
    }
    run_printed_commands(&cluster, &problem)?;
    expect_resolved(&cluster, "region_unreachable", US).await?;
    assert_eq!(primary(&cluster, EU, &key).await?, EU);
    expect_problem(&cluster, "failed_over", US, AT_MOST_WARNINGS).await?;
    assert_eq!(gauge(&cluster, &NodeName::new(EU, 1), "kms_lost_regions")?, 1.0);

    let problem = expect_problem(&cluster, "keys_without_primary", EU, AT_MOST_WARNINGS).await?;
    assert!(run_printed_commands(&cluster, &problem)?.contains(&stranded));
    cluster.kmsctl(&["-c", EU, "keys", "cancel-deletion", &stranded])?;
    expect_resolved(&cluster, "keys_without_primary", EU).await?;

    let node = plan_first(&mut cluster, US)?;
    let config = cluster.node(&node).config().display().to_string();
    let address = format!("127.0.0.1:{}", cluster.port(&node, Endpoint::Raft));
    kmsd(
        &cluster,
        &[
            "restore",
            "--config",
            &config,
            "--raft-address",
            &address,
            "--from",
            &backup,
        ],
    )?;
    cluster.start(&node)?;
    cluster.region_ready(US).await?;
    let problem = expect_problem(&cluster, "fenced", US, FAILING).await?;
    run_printed_commands(&cluster, &problem)?;
    expect_resolved(&cluster, "fenced", US).await?;
    expect_resolved(&cluster, "failed_over", US).await?;
    assert_eq!(decrypt(&mut any_kms(&cluster, US)?, &ciphertext).await?, b"kept");
    cluster.passed();
    Ok(())
}

/// Faults on the operator's side: an endpoint that hangs, a wrong certificate, and no operator credentials.
async fn local_problems_are_not_outages(cluster: &Cluster) -> anyhow::Result<()> {
    let hanging = std::net::TcpListener::bind("127.0.0.1:0")?;
    let hanging_url = format!("https://127.0.0.1:{}", hanging.local_addr()?.port());
    let admin_url = cluster.address(&NodeName::new(US, 1), Endpoint::Admin);
    let config = changed_config(cluster, |text| text.replace(&admin_url, &hanging_url))?;
    until("the peers to vouch for the region", SETTLED, || async {
        let (exit, report) = status_with(cluster, &config, "1s")?;
        ensure!(find(&report, "unreachable_from_here", US).is_some(), "{report:#}");
        ensure!(
            exit == AT_MOST_WARNINGS && !report.to_string().contains("fail_over"),
            "{report:#}"
        );
        Ok(())
    })
    .await?;

    let config = changed_config(cluster, |text| text.replace("/operator", "/administrator"))?;
    let (exit, report) = status_with(cluster, &config, "10s")?;
    assert!(
        exit == FAILING && find(&report, "access_denied", US).is_some(),
        "{report:#}"
    );
    assert!(!report.to_string().contains("unreachable"), "{report:#}");

    let config = changed_config(cluster, |text| {
        text.replace(&format!("admin_endpoints = [\"{admin_url}\"]\n"), "")
    })?;
    let (exit, report) = status_with(cluster, &config, "10s")?;
    assert!(
        exit == AT_MOST_WARNINGS && find(&report, "access_denied", US).is_some(),
        "{report:#}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn printed_command_settles_a_split_brain() -> anyhow::Result<()> {
    let cluster = TestCluster::start("status-split", &[US, EU], 1).await?;
    let links = RegionLinks::between(&cluster).await?;
    cluster.kmsctl(&["-c", US, "council", "form"])?;
    let key = create_key(&mut any_kms(&cluster, US)?, true).await?;
    until("the replica", SETTLED, || replicate(&cluster, US, EU, &key)).await?;

    // This change never reaches eu-west-1, so it causes the lag, and the failover rolls it back.
    links.cut_off(US);
    cluster.kmsctl(&["-c", US, "rotation", "enable", &key, "--days", "100"])?;
    move_clock(&cluster, &NodeName::new(US, 1), 120_000)?;
    expect_problem(&cluster, "peer_link_down", US, FAILING).await?;
    until("the lag to be reported", SETTLED, || async {
        let (_, report) = status(&cluster)?;
        let problem = find(&report, "replication_lag", US);
        ensure!(
            problem.is_some_and(|problem| problem["Severity"] == "warning"),
            "{report:#}"
        );
        Ok(())
    })
    .await?;

    break_glass(&cluster)?;
    // The operator reaches both sides, so the split brain is visible even before they reach each other.
    expect_problem(&cluster, "split_brain", US, FAILING).await?;
    links.repair(US);
    let split_brain_peers = async |expected: f64| {
        until("the metric to follow", SETTLED, || async {
            let peers = gauge(&cluster, &NodeName::new(EU, 1), "kms_split_brain_peers")?;
            ensure!(peers == expected, "it is {peers}");
            Ok(())
        })
        .await
    };
    split_brain_peers(1.0).await?;
    let problem = expect_problem(&cluster, "split_brain", US, FAILING).await?;
    run_printed_commands(&cluster, &problem)?;
    expect_resolved(&cluster, "split_brain", US).await?;
    split_brain_peers(0.0).await?;

    let problem = expect_problem(&cluster, "rolled_back_changes", US, AT_MOST_WARNINGS).await?;
    assert!(run_printed_commands(&cluster, &problem)?.contains(&key));
    assert_eq!(primary(&cluster, US, &key).await?, EU);
    expect_problem(&cluster, "region_clock_skew", US, AT_MOST_WARNINGS).await?;
    cluster.passed();
    Ok(())
}

/// Has two operators declare us-east-1 lost in eu-west-1.
fn break_glass(cluster: &Cluster) -> anyhow::Result<()> {
    add_operator(cluster)?;
    let promote = [
        "-c",
        EU,
        "-o",
        "json",
        "disaster",
        "promote",
        "--lost",
        US,
        "--yes",
        "--break-glass",
    ];
    let first: Value = serde_json::from_str(&cluster.kmsctl(&promote)?)?;
    let approval = first["Approval"].as_str().context("no approval")?;
    let config = changed_config(cluster, |text| text.replace("/operator", "/olga"))?;
    let second = kmsctl(cluster, &config).args(promote).arg(approval).output()?;
    ensure!(second.status.success(), "{second:?}");
    Ok(())
}
