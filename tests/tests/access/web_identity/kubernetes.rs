//! Service account tokens from a real kube-apiserver, which runs with its etcd on loopback.

use super::{DONE_WITHIN, REGIONS, allow_issuer};
use kms_harness::calls::{any_kms, create_key};
use kms_harness::guide::Guide;
use kms_harness::interop::python;
use kms_harness::kubernetes::{ApiServer, is_installed_or_skip};
use kms_harness::programs::run_python;
use kms_harness::summary::{figure, skipped};
use kms_harness::test_cluster::TestCluster;

const TOPIC: &str = "Kubernetes service accounts";
const PAGE: &str = include_str!("../../../../docs/guides/web-identity.md");

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn a_service_account_of_a_real_api_server_uses_a_key() -> anyhow::Result<()> {
    if python().is_none() {
        skipped(TOPIC, "CONCORD_PYTHON is not set");
        return Ok(());
    }
    if !is_installed_or_skip(TOPIC) {
        return Ok(());
    }
    let [region, _] = REGIONS;
    let cluster = TestCluster::make("kubernetes", &[region], 1, |_| ()).await?;
    let folder = cluster.folder().join("kubernetes");
    let server = ApiServer::start(&folder, &[]).await?;
    let port = server.port().to_string();
    // The JWKS URL uses the advertised address instead of the issuer's host, so allow both.
    allow_issuer(
        &cluster,
        &folder,
        &[format!("localhost:{port}"), format!("127.0.0.1:{port}")],
    )?;
    cluster.bring_up().await?;
    let key = create_key(&mut any_kms(&cluster, region)?, true).await?;
    cluster.kmsctl(&["aliases", "create", "alias/orders", &key])?;
    let page = PAGE.replace("kubernetes.example", &format!("localhost:{port}"));
    let guide = Guide::new(&cluster, &page).await?;
    guide
        .administer("## 1. Register the provider and create a role")
        .await?;

    let path = folder.display().to_string();
    let kmsctl = cluster.binaries().kmsctl.display().to_string();
    let config = cluster.kmsctl_config().display().to_string();
    let arguments = [path.as_str(), &port, region, &kmsctl, &config];
    let output = run_python(&cluster, "kubernetes_calls.py", &arguments, DONE_WITHIN).await?;
    let steps = output.unwrap_or_default().lines().count();
    figure(TOPIC, &format!("{steps} steps passed"));
    drop(server);
    cluster.passed();
    Ok(())
}
