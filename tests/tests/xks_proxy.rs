//! Concord as the XKS proxy of another KMS.

use anyhow::{Context, ensure};
use kms_harness::calls::{any_kms, create_key};
use kms_harness::cluster::{ACCOUNT, Endpoint};
use kms_harness::documented_commands;
use kms_harness::faults;
use kms_harness::interop::python;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::TestCluster;
use kms_harness::xks_listener::{PATIENT, add_listener, port};
use serde_json::json;
use std::ffi::OsStr;
use std::os::unix::fs::PermissionsExt;
use std::path::absolute;

const REGION: &str = "us-east-1";
const GUARANTEE: &str = "XKS proxy";
const GUIDE: &str = include_str!("../../docs/guides/xks-proxy.md");

/// Runs a step of `xks_proxy_calls.py`, and returns its output.
async fn run_script(python: &OsStr, step: &str, argument: &str) -> anyhow::Result<()> {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/interop/xks_proxy_calls.py");
    let mut command = tokio::process::Command::new(python);
    let output = command
        .args(["-B", script, step, argument])
        .kill_on_drop(true)
        .output()
        .await?;
    let printed = String::from_utf8(output.stdout)?;
    ensure!(
        output.status.success(),
        "{printed}{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

/// The client is written from the specification alone. The script fails unless it has provoked each of the
/// specification's twelve errors.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn independent_client_gets_every_operation_and_error() -> anyhow::Result<()> {
    let Some(python) = python() else {
        skipped(
            GUARANTEE,
            "CONCORD_PYTHON is not set; run scripts/install-test-tools",
        );
        return Ok(());
    };
    let cluster = TestCluster::make("xks_proxy", &[REGION], 3, |_| ()).await?;
    let tls = absolute(cluster.folder().join("xks-tls"))?;
    run_script(&python, "certificates", &tls.to_string_lossy()).await?;
    let nodes = cluster.nodes();
    add_listener(&cluster, &nodes[0], PATIENT)?;
    add_listener(&cluster, &nodes[1], PATIENT)?;
    let strict = format!(
        "\n[xks]\nlisten = \"127.0.0.1:{}\"\ncertificate = {:?}\nkey = {:?}\nca = {:?}\n\
         client_names = [\"cks.kms.us-east-2.amazonaws.com\"]\n[rates]\nuses_per_caller = 2\n",
        port(&cluster, &nodes[2]),
        tls.join("server.pem"),
        tls.join("server-key.pem"),
        tls.join("ca.pem")
    );
    let config = cluster.node(&nodes[2]).config();
    std::fs::write(&config, std::fs::read_to_string(&config)? + strict.as_str())?;
    cluster.bring_up().await?;
    cluster.create_administrator(ACCOUNT).await?;

    let described = nodes.iter().map(|node| {
        let files = cluster.node(node);
        json!({
            "port": port(&cluster, node),
            "metrics": format!("{}/metrics", cluster.address(node, Endpoint::Metrics)),
            "pid": files.running(),
            "trail": files.data().join("audit"),
            "rate_clock": faults::file(&cluster, node, faults::RATE_CLOCK).unwrap(),
            "folder": files.folder,
        })
    });
    let policies = documented_commands::fenced_blocks(GUIDE, "## Restrict callers with the key policy")?;
    let settings = json!({
        "kmsctl": cluster.binaries().kmsctl,
        "config": cluster.kmsctl_config(),
        "account": ACCOUNT,
        "ca": cluster.client_ca(),
        "tls": tls,
        "policy": policies.first().context("the guide shows no policy")?.1,
        "nodes": described.collect::<Vec<_>>(),
    });
    run_script(&python, "calls", &settings.to_string()).await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_of_the_guide_run_as_printed() -> anyhow::Result<()> {
    let cluster = TestCluster::start("xks_guide", &[REGION], 1).await?;
    let key_id = create_key(&mut any_kms(&cluster, REGION)?, false).await?;
    cluster.kmsctl(&["aliases", "create", "alias/aws-root", &key_id])?;
    let printed = documented_commands::run(&cluster, GUIDE, "## 2. Create a proxy store").await?;
    let file = cluster.folder().join("payments.json");
    assert_eq!(file.metadata()?.permissions().mode() & 0o777, 0o600);
    let saved: serde_json::Value = serde_json::from_slice(&std::fs::read(file)?)?;
    let secret = saved["XksProxyAuthenticationCredential"]["RawSecretAccessKey"]
        .as_str()
        .context("no secret")?;
    assert!(
        printed.contains(&key_id) && !printed.contains(secret),
        "{printed}"
    );

    let refused = |arguments: &[&str]| cluster.kmsctl(arguments).unwrap_err().to_string();
    assert!(refused(&["keys", "schedule-deletion", &key_id]).contains("kmsctl xks withdraw"));
    assert!(refused(&["xks", "delete", "payments", "--yes"]).contains("still offers keys"));
    // The destination is checked first, so the second of the two credentials is still free afterwards.
    refused(&[
        "xks",
        "add-credential",
        "payments",
        "--out",
        "/no/such/folder/file",
    ]);
    let add = [
        "--invocation-id",
        "once",
        "xks",
        "add-credential",
        "payments",
        "--out",
        "-",
    ];
    let added = cluster.kmsctl(&add)?;
    assert!(added.contains("RawSecretAccessKey") && !added.contains(secret));
    assert_eq!(cluster.kmsctl(&add)?, added, "a repeated request");

    // The other credential's secret never takes the place of one that was removed.
    let added: serde_json::Value = serde_json::from_str(&added)?;
    let id = added["XksProxyAuthenticationCredential"]["AccessKeyId"].as_str();
    cluster.kmsctl(&[
        "xks",
        "remove-credential",
        "payments",
        id.context("no id")?,
        "--yes",
    ])?;
    assert!(refused(&add).contains("has been removed"));

    let printed = documented_commands::run(&cluster, GUIDE, "## Revoke access").await?;
    assert!(
        printed.contains("/kms/xks/v1"),
        "the store that offers the key is not listed:\n{printed}"
    );
    cluster.kmsctl(&["keys", "schedule-deletion", &key_id])?;
    let history = cluster.kmsctl(&["audit", "search", "--on", &key_id, "--changes"])?;
    assert!(
        history.contains("OfferKey") && history.contains("WithdrawKey"),
        "{history}"
    );
    cluster.passed();
    Ok(())
}
