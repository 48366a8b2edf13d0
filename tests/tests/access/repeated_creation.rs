//! A repeated CreateAccessKey leaves no active key whose secret nobody has.

use kms_harness::cluster::{ACCOUNT, Endpoint};
use kms_harness::programs::shell;
use kms_harness::seals::assert_fails;
use kms_harness::test_cluster::TestCluster;
use serde_json::Value;

const REGION: &str = "us-east-1";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_request_gets_the_secret_only_with_the_same_credentials() -> anyhow::Result<()> {
    let cluster = TestCluster::start("repeated-creation", &[REGION], 1).await?;
    cluster.create_administrator(ACCOUNT).await?;
    let as_operator = |request_id: &str| {
        let line = format!(
            "--invocation-id {request_id} -o json access-keys create {ACCOUNT} owner --new-administrator --secret-out -"
        );
        let printed = cluster.kmsctl(&Vec::from_iter(line.split(' ')))?;
        anyhow::Ok(serde_json::from_str::<Value>(&printed)?)
    };

    let (first, second) = (as_operator("first")?, as_operator("second")?);
    assert_eq!(as_operator("first")?, first);
    assert_ne!(first["SecretAccessKey"], second["SecretAccessKey"]);

    // Both access keys belong to one user, whose stored replies they share.
    let node = &cluster.nodes()[0];
    let context = format!(
        "[contexts.{REGION}]\nendpoints = ['{}']\nserver_ca = {:?}\nhttp_endpoint = '{}'\n",
        cluster.address(node, Endpoint::Client),
        cluster.client_ca(),
        cluster.address(node, Endpoint::Http)
    );
    std::fs::write(cluster.folder().join("signed.toml"), context)?;
    let iam = async |key: &Value, arguments: &str| {
        let script = format!(
            "AWS_ACCESS_KEY_ID={} AWS_SECRET_ACCESS_KEY={} kmsctl --config signed.toml -c {REGION} -o json {arguments}",
            key["AccessKey"]["AccessKeyId"], key["SecretAccessKey"]
        );
        shell(cluster.folder(), &script).await
    };
    let create = "--invocation-id third iam CreateAccessKey UserName=app";
    iam(&first, "iam CreateUser UserName=app").await?;

    let created = iam(&first, create).await?;
    assert!(created.contains("SecretAccessKey"), "{created}");
    assert_eq!(iam(&first, create).await?, created);
    assert_fails(iam(&second, create).await, &["with other credentials"]);

    let id = first["AccessKey"]["AccessKeyId"].as_str().unwrap();
    cluster.kmsctl(&["access-keys", "disable", id])?;
    let error = as_operator("first").unwrap_err().to_string();
    assert!(error.contains("no longer active"), "{error}");
    cluster.passed();
    Ok(())
}
