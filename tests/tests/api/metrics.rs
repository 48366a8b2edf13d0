//! `kms_operations_total` counts the calls of every service.

use super::{REGION, pass_unless_panicked};
use aws_credential_types::Credentials;
use kms_harness::aws_client::AwsClient;
use kms_harness::calls::new_user;
use kms_harness::cluster::ACCOUNT;
use kms_harness::metrics::counted;
use kms_harness::test_cluster::TestCluster;
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn iam_sts_and_cloudtrail_calls_are_counted() -> anyhow::Result<()> {
    let cluster = TestCluster::start("api-metrics", &[REGION], 1).await?;
    cluster.create_administrator(ACCOUNT).await?;
    let user = new_user(&cluster, REGION, "nobody")?;
    let user = Credentials::from_keys(&user.access_key_id, &user.secret_access_key, None);
    let http = AwsClient::new(&cluster, REGION, 0)?;
    let role = format!("arn:aws:iam::{ACCOUNT}:role/absent");
    let parameters = [
        ("RoleArn", &*role),
        ("RoleSessionName", "test"),
        ("WebIdentityToken", "invalid"),
    ];
    assert!(
        http.sts(Some(&user), "AssumeRole", &parameters[..2])
            .await
            .is_err()
    );
    assert!(
        http.sts(None, "AssumeRoleWithWebIdentity", &parameters)
            .await
            .is_err()
    );
    http.lookup_events(&user, &json!({})).await?;
    for (operation, outcome, calls) in [
        ("iam:CreateUser", "ok", 1),
        ("sts:AssumeRole", "refused", 1),
        ("sts:AssumeRoleWithWebIdentity", "refused", 1),
        ("cloudtrail:LookupEvents", "refused", 1),
        ("operate:RegionStatus", "ok", 0),
    ] {
        assert_eq!(counted(&cluster, operation, outcome)?, calls, "{operation}");
    }
    pass_unless_panicked(cluster)
}
