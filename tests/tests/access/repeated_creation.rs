//! A repeated CreateAccessKey leaves no active key whose secret nobody has.

use kms_harness::aws_client::{AwsClient, signer};
use kms_harness::calls::{SETTLED, iam};
use kms_harness::cluster::{ACCOUNT, Endpoint};
use kms_harness::programs::shell;
use kms_harness::region_links::RegionLinks;
use kms_harness::seals::assert_fails;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until_true;
use kms_proto::admin::v1::ListAccessKeysRequest;
use serde_json::Value;
use std::time::Duration;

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

/// The home has one endpoint, and the other region has not forwarded anything yet.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn forwarded_request_gets_the_secret_after_a_lost_response() -> anyhow::Result<()> {
    const OTHER: &str = "eu-west-1";
    let cluster = TestCluster::start("forwarded-creation", &[REGION, OTHER], 1).await?;
    let links = RegionLinks::between(&cluster).await?;
    let caller = signer(cluster.create_administrator(ACCOUNT).await?);
    iam(&cluster, REGION, &["CreateUser", "UserName=app"])?;

    let admin = cluster.admin(&cluster.nodes_of(REGION)[0])?;
    let count_keys = async || {
        let listed = admin
            .clone()
            .list_access_keys(ListAccessKeysRequest::default())
            .await?;
        anyhow::Ok(listed.into_inner().access_keys.len())
    };
    let before = count_keys().await?;

    // The delay holds the response in the link, which breaks as soon as the key exists.
    let link = &links.from_to(OTHER, REGION)?[0];
    link.delay(Duration::from_millis(500));
    let lose_response = async {
        let created = until_true("the key to exist", SETTLED, || async {
            count_keys().await.is_ok_and(|count| count > before)
        });
        // On a busy machine, the first attempt may time out instead.
        drop(tokio::time::timeout(Duration::from_millis(2_200), created).await);
        link.break_connections();
        link.repair();
    };
    let client = AwsClient::new(&cluster, OTHER, 0)?;
    let headers = [
        ("content-type", "application/x-www-form-urlencoded"),
        ("amz-sdk-invocation-id", "sent-once"),
    ];
    let form = "Action=CreateAccessKey&Version=2010-05-08&UserName=app";
    let (created, ()) = tokio::join!(client.raw(&caller, "iam", &headers, form), lose_response);

    let created = created?;
    assert!(created.contains("<SecretAccessKey>"), "{created}");
    assert_eq!(count_keys().await?, before + 1);
    cluster.passed();
    Ok(())
}
