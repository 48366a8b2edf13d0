//! Service account tokens from a real kube-apiserver, which runs with its etcd on loopback.

use super::{DONE_WITHIN, REGIONS, allow_issuer};
use crate::security::hostile_http::run;
use anyhow::Context;
use kms_tests::interop::python;
use kms_tests::ports::PortBlock;
use kms_tests::programs;
use kms_tests::summary::{figure, skipped};
use kms_tests::test_cluster::TestCluster;
use std::fs::File;
use std::path::{Path, PathBuf};
use tokio::process::Child;

const TOPIC: &str = "Kubernetes service accounts";
const PROGRAM: &str = "kubernetes_calls.py";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_service_account_of_a_real_api_server_uses_a_key() -> anyhow::Result<()> {
    let binaries = std::env::var_os("CONCORD_KUBERNETES").map(PathBuf::from);
    let Some(binaries) = binaries.filter(|_| python().is_some()) else {
        skipped(TOPIC, "CONCORD_KUBERNETES or CONCORD_PYTHON is not set");
        return Ok(());
    };
    let [region, _] = REGIONS;
    let cluster = TestCluster::make("kubernetes", &[region], 1, |_| ()).await?;
    let ports = PortBlock::take()?;
    let [api, etcd, etcd_peer] = [0, 1, 2].map(|offset| ports.base() + offset);
    let folder = cluster.folder().join("kubernetes");
    std::fs::create_dir(&folder)?;
    let path = folder.display().to_string();
    run(&cluster, PROGRAM, &["prepare", &path], DONE_WITHIN).await?;

    let [etcd, etcd_peer] = [etcd, etcd_peer].map(|port| format!("http://127.0.0.1:{port}"));
    let etcd_flags = format!(
        "--data-dir etcd --listen-client-urls {etcd} --advertise-client-urls {etcd} --listen-peer-urls {etcd_peer} \
         --initial-advertise-peer-urls {etcd_peer} --initial-cluster default={etcd_peer}"
    );
    let api_flags = format!(
        "--etcd-servers {etcd} --bind-address 127.0.0.1 --advertise-address 127.0.0.1 --secure-port {api} \
         --endpoint-reconciler-type none --service-cluster-ip-range 10.96.0.0/24 --tls-cert-file tls.pem \
         --tls-private-key-file tls.pem --token-auth-file tokens.csv --authorization-mode RBAC \
         --service-account-issuer https://localhost:{api} --service-account-key-file service-accounts.key \
         --service-account-signing-key-file service-accounts.key"
    );
    let servers = [
        start(&binaries, "etcd", &etcd_flags, &folder)?,
        start(&binaries, "kube-apiserver", &api_flags, &folder)?,
    ];
    // The JWKS URL uses the advertised address instead of the issuer's host, so allow both.
    allow_issuer(
        &cluster,
        &folder,
        &[format!("localhost:{api}"), format!("127.0.0.1:{api}")],
    )?;
    cluster.bring_up().await?;
    cluster.create_aws_profiles().await?;

    let kmsctl = cluster.binaries().kmsctl.display().to_string();
    let config = cluster.kmsctl_config().display().to_string();
    let arguments = ["use", &path, &api.to_string(), region, &kmsctl, &config];
    let output = run(&cluster, PROGRAM, &arguments, 3 * DONE_WITHIN)
        .await?
        .unwrap_or_default();
    for mut server in servers {
        server.kill().await?;
    }
    figure(TOPIC, &format!("{} steps passed", output.lines().count()));
    cluster.passed();
    Ok(())
}

/// Starts a server in `folder`, where it also logs. It is killed when the handle is dropped.
fn start(binaries: &Path, name: &str, flags: &str, folder: &Path) -> anyhow::Result<Child> {
    let log = File::create(folder.join(format!("{name}.log")))?;
    let mut command = programs::command(binaries.join(name));
    command
        .env_clear()
        .args(flags.split_whitespace())
        .current_dir(folder);
    let child = command.stdout(log.try_clone()?).stderr(log).spawn();
    child.with_context(|| format!("cannot start {name}"))
}
