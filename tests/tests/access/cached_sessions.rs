//! A node's cache of session tokens never supplies permission.

use kms_harness::aws_client::{AwsClient, signer};
use kms_harness::calls::iam;
use kms_harness::cluster::ACCOUNT;
use kms_harness::test_cluster::TestCluster;
use serde_json::json;

const REGION: &str = "us-east-1";
const REFUSED: &str = "UnrecognizedClientException";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cached_session_is_refused_once_its_role_is_blocked_or_deleted() -> anyhow::Result<()> {
    let cluster = TestCluster::start("cached-sessions", &[REGION], 1).await?;
    let administrator = signer(cluster.create_administrator(ACCOUNT).await?);
    let client = AwsClient::new(&cluster, REGION, 0)?;

    let role = format!("arn:aws:iam::{ACCOUNT}:role/app");
    let trust =
        json!({"Statement": {"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "sts:AssumeRole"}});
    let trust = format!("AssumeRolePolicyDocument={trust}");
    iam(&cluster, REGION, &["CreateRole", "RoleName=app", &trust])?;

    // The key policy gives the permission, because a role that has policies cannot be deleted.
    let policy = json!({"Statement": {"Effect": "Allow", "Principal": {"AWS": [ACCOUNT, role]}, "Action": "kms:*", "Resource": "*"}});
    let request = json!({"Policy": policy.to_string()});
    let created = client.kms(&administrator, "CreateKey", &request).await?;
    let encrypt = json!({"KeyId": created["KeyMetadata"]["Arn"], "Plaintext": "eA=="});

    let parameters = [("RoleArn", role.as_str()), ("RoleSessionName", "cached")];
    let session = client
        .sts(Some(&administrator), "AssumeRole", &parameters)
        .await?;
    let expect_error = async |error: Option<&str>| {
        let response = client.kms(&session, "Encrypt", &encrypt).await?;
        assert_eq!(response["__type"].as_str(), error, "{response}");
        anyhow::Ok(())
    };

    // The first call fills the cache, and the second is served from it.
    expect_error(None).await?;
    expect_error(None).await?;
    cluster.kmsctl(&["blocks", "add", &role, "--reason", "test"])?;
    expect_error(Some(REFUSED)).await?;

    cluster.kmsctl(&["blocks", "remove", &role])?;
    expect_error(None).await?;
    iam(&cluster, REGION, &["DeleteRole", "RoleName=app"])?;
    expect_error(Some(REFUSED)).await?;

    cluster.passed();
    Ok(())
}
