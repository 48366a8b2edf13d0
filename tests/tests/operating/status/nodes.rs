//! Problems within one region of three nodes.

use super::{AT_MOST_WARNINGS, FAILING, US, expect_problem, expect_resolved, kmsctl};
use anyhow::Context;
use kms_harness::calls::create_key;
use kms_harness::certificates::Subject;
use kms_harness::cluster::{Cluster, Endpoint};
use kms_harness::fault_proxy::FaultProxy;
use kms_harness::faults;
use kms_harness::faults::move_clock;
use kms_harness::names::NodeName;
use kms_harness::replacement::start_new_node;
use kms_harness::restore::keep_backups;
use kms_harness::test_cluster::{TestCluster, binaries};
use nix::sys::signal::Signal;
use serde_json::Value;
use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_problems_are_reported_with_their_severity() -> anyhow::Result<()> {
    let mut cluster = TestCluster::make("status-nodes", &[US], 3, |_| ()).await?;
    cluster.start_all()?;
    expect_problem(&cluster, "not_bootstrapped", US, FAILING).await?;
    cluster.bring_up().await?;
    expect_problem(&cluster, "backup_not_configured", US, AT_MOST_WARNINGS).await?;
    watch_repeats_until_its_reader_leaves(&cluster)?;

    let nodes = cluster.nodes_of(US);
    move_clock(&cluster, &nodes[0], 3_600_000)?;
    expect_problem(&cluster, "clock_skew", US, AT_MOST_WARNINGS).await?;
    move_clock(&cluster, &nodes[0], 0)?;
    expect_resolved(&cluster, "clock_skew", US).await?;
    certificate_expires(&cluster, &nodes[0]).await?;
    audit_trail_breaks(&cluster, &nodes[0]).await?;

    cluster.kill(&nodes[2])?;
    expect_problem(&cluster, "node_down", US, AT_MOST_WARNINGS).await?;
    for (command, id, reason) in [
        ("check-restart", "1", "would lose its quorum"),
        ("wait-for-node", "3", "node 3 does not respond"),
    ] {
        let error = cluster
            .kmsctl(&["region", command, id, "--wait", "2s"])
            .unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }
    cluster.kill(&nodes[1])?;
    expect_problem(&cluster, "no_quorum", US, FAILING).await?;
    cluster.start(&nodes[1])?;
    expect_resolved(&cluster, "no_quorum", US).await?;

    // Node 3 returns as a follower with a newer version. Only a leader writes backups, so its folder stays as
    // the test leaves it.
    let level = cluster.status(&nodes[0]).await?.newest_feature_level + 1;
    faults::set(&cluster, &nodes[2], faults::NEWEST_LEVEL, level)?;
    let folder = keep_backups(&cluster, &nodes[2], "create_folder = false")?;
    expect_problem(&cluster, "version_skew", US, AT_MOST_WARNINGS).await?;
    expect_problem(&cluster, "backup_missing", US, AT_MOST_WARNINGS).await?;
    fs::create_dir(&folder)?;
    let old_backup = format!("{}-{US}-20200101T000000Z.backup", cluster.plan().cluster);
    fs::write(folder.join(old_backup), "")?;
    expect_problem(&cluster, "backup_old", US, AT_MOST_WARNINGS).await?;

    expect_resolved(&cluster, "node_not_serving", US).await?;
    start_new_node(&mut cluster, US).await?;
    expect_problem(&cluster, "node_not_serving", US, AT_MOST_WARNINGS).await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn builds_of_the_same_feature_level_are_reported_as_mixed() -> anyhow::Result<()> {
    const OTHER_COMMIT: &str = "0123456789ab";
    let mut cluster = TestCluster::make("status-builds", &[US], 3, |_| ()).await?;
    let nodes = cluster.nodes_of(US);
    faults::set_variable(&mut cluster, &nodes[2], "COMMIT", OTHER_COMMIT)?;
    cluster.bring_up().await?;

    let commit = cluster.status(&nodes[0]).await?.software_commit;
    let binaries = binaries()?;
    for (name, program) in [("kmsd", binaries.kmsd), ("kmsctl", binaries.kmsctl)] {
        let printed = String::from_utf8(Command::new(program).arg("--version").output()?.stdout)?;
        let version = env!("CARGO_PKG_VERSION");
        assert_eq!(printed, format!("{name} {version} (commit {commit})\n"));
    }

    expect_problem(&cluster, "version_skew", US, AT_MOST_WARNINGS).await?;
    let output = kmsctl(&cluster, &cluster.kmsctl_config())
        .arg("status")
        .output()?;
    let text = String::from_utf8(output.stdout)?;
    assert!(text.contains(" MIXED\n"), "{text}");
    for commit in [commit.as_str(), OTHER_COMMIT] {
        assert!(text.contains(&format!("commit {commit}: {US}\n")), "{text}");
    }

    let installed = format!("kmsd {} (commit {commit})", env!("CARGO_PKG_VERSION"));
    for (id, verdict) in [("1", "needs no restart"), ("3", "can be restarted")] {
        cluster.kmsctl(&["region", "wait-for-node", id])?;
        let printed = cluster.kmsctl(&["region", "check-restart", id, "--if-outdated", &installed])?;
        assert!(printed.contains(verdict), "{printed}");
    }
    cluster.passed();
    Ok(())
}

/// With this delay, the TLS handshake and the call take 1.6 seconds each.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_region_is_not_reported_as_unreachable() -> anyhow::Result<()> {
    let cluster = TestCluster::start("status-slow", &[US], 1).await?;
    let port = cluster.port(&cluster.nodes()[0], Endpoint::Admin);
    let link = FaultProxy::open(([127, 0, 0, 1], port).into()).await?;
    link.delay(Duration::from_millis(800));
    let output = kmsctl(&cluster, &cluster.kmsctl_config())
        .args([
            "status",
            "--context",
            US,
            "--endpoint",
            &format!("https://localhost:{}", link.address().port()),
        ])
        .output()?;
    assert!(output.status.success(), "{output:?}");
    cluster.passed();
    Ok(())
}

fn watch_repeats_until_its_reader_leaves(cluster: &Cluster) -> anyhow::Result<()> {
    let mut watch = kmsctl(cluster, &cluster.kmsctl_config())
        .args(["status", "--watch", "100ms", "--output", "json"])
        .stdout(Stdio::piped())
        .spawn()?;
    let output = BufReader::new(watch.stdout.take().context("standard output is a pipe")?);
    let lines: Vec<String> = output.lines().take(2).collect::<Result<_, _>>()?;
    assert!(watch.wait()?.success() && lines.len() == 2, "{lines:?}");
    for line in lines {
        let report: Value = serde_json::from_str(&line)?;
        assert_eq!(report["Regions"][0]["Region"], US, "{report:#}");
    }
    Ok(())
}

async fn certificate_expires(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    let expires_soon = Subject {
        dns: "localhost",
        uri: format!("spiffe://{}/region/{US}/node/{}", cluster.plan().cluster, node.id),
        valid_for: Duration::from_secs(3 * 86_400),
    };
    let files = cluster.node(node);
    cluster
        .authority("client")?
        .issue(&files.folder.join("tls"), "client", &expires_soon)?;
    files.signal(Signal::SIGHUP)?;
    expect_problem(cluster, "certificate_expiry", US, AT_MOST_WARNINGS).await?;
    Ok(())
}

async fn audit_trail_breaks(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    let folder = cluster.node(node).data().join("audit");
    faults::ensure_hooks(cluster)?;
    let fault = folder.join(faults::FAILING_SYNC);
    fs::write(&fault, "")?;
    assert!(create_key(&mut cluster.kms(node)?, false).await.is_err());
    expect_problem(cluster, "audit_failing", US, FAILING).await?;
    fs::remove_file(&fault)?;
    expect_resolved(cluster, "audit_failing", US).await?;

    let files = folder.read_dir()?.flatten().map(|entry| entry.path());
    let segments = files.filter(|path| path.extension().is_some_and(|extension| extension == "jsonl"));
    fs::remove_file(segments.max().context("the trail has no segment")?)?;
    expect_problem(cluster, "audit_damaged", US, AT_MOST_WARNINGS).await?;
    Ok(())
}
