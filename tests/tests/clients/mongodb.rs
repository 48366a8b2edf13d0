//! MongoDB's field encryption works with its `aws` key provider.

use anyhow::Context;
use kms_harness::calls::kmsctl_json;
use kms_harness::cluster::Endpoint;
use kms_harness::ports::PortBlock;
use kms_harness::programs;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::TestCluster;
use std::env::var_os;
use std::fs;
use std::time::Duration;

const REGION: &str = "us-east-1";
const WITHIN: Duration = Duration::from_secs(300);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn aws_provider_encrypts_and_decrypts() -> anyhow::Result<()> {
    let (Some(python), Some(_)) = (var_os("CONCORD_KMIP_PYTHON"), var_os("CONCORD_MONGODB")) else {
        skipped(
            "MongoDB's aws provider",
            "scripts/install-test-tools has not installed MongoDB and PyMongo",
        );
        return Ok(());
    };
    let cluster = TestCluster::make("mongodb-aws", &[REGION], 1, |_| ()).await?;
    let name = &cluster.nodes()[0];
    let node = cluster.node(name);
    // libmongocrypt requires a dot in the host, and the cluster's own certificates name only `localhost`.
    let issue = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=kms \
                 -addext subjectAltName=IP:127.0.0.1 -keyout http-key.pem -out http.pem";
    let mut openssl = programs::command("openssl");
    programs::run(
        "openssl",
        openssl.args(issue.split(' ')).current_dir(&node.folder),
        WITHIN,
    )
    .await?;
    let with_tls = "[http]\ncertificate = \"http.pem\"\nkey = \"http-key.pem\"";
    fs::write(
        node.config(),
        fs::read_to_string(node.config())?.replace("[http]", with_tls),
    )?;
    cluster.bring_up().await?;
    cluster.create_aws_profiles().await?;
    let key = kmsctl_json(&cluster, REGION, &["keys", "create"])?;
    let ports = PortBlock::take()?;
    let mut command = programs::command(python);
    programs::with_profiles(&mut command, &cluster);
    command
        .args([
            "-B",
            concat!(env!("CARGO_MANIFEST_DIR"), "/interop/mongodb_aws_calls.py"),
        ])
        .arg(format!("127.0.0.1:{}", cluster.port(name, Endpoint::Http)))
        .arg(node.folder.join("http.pem"))
        .arg(key["KeyMetadata"]["Arn"].as_str().context("the key has no ARN")?)
        .arg(ports.base().to_string())
        .current_dir(cluster.folder());
    programs::run("mongodb_aws_calls.py", &mut command, WITHIN).await?;
    cluster.passed();
    Ok(())
}
