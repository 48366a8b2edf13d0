//! A region that was down receives the revocations it missed before it serves.

use super::*;
use aws_sdk_kms::config::retry::RetryConfig;
use aws_sdk_kms::error::ProvideErrorMetadata;
use kms_harness::aws_profiles::AwsCredentials;
use kms_harness::calls::{iam, new_user};

/// An outage after which the peer retries only every few seconds.
const OUTAGE: Duration = Duration::from_secs(8);

/// Calls repeatedly until the region authenticates or rejects the access key. Returns whether it was
/// recognized.
async fn first_verdict(cluster: &TestCluster, caller: &AwsCredentials) -> anyhow::Result<bool> {
    let config = client(cluster, SUCCESSOR, caller)?.config().to_builder();
    let kms = aws_sdk_kms::Client::from_conf(config.retry_config(RetryConfig::disabled()).build());
    let deadline = Instant::now() + SETTLED;
    loop {
        let error = Box::pin(kms.list_keys().send()).await.err();
        match error.as_ref().and_then(ProvideErrorMetadata::code) {
            Some("AccessDeniedException") => return Ok(true),
            Some("UnrecognizedClientException") => return Ok(false),
            _ => anyhow::ensure!(Instant::now() < deadline, "the region does not serve: {error:?}"),
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn returning_region_never_accepts_a_deleted_access_key() -> anyhow::Result<()> {
    let cluster = TestCluster::start("returning", &[LOST, SUCCESSOR], 1).await?;
    cluster.create_administrator(ACCOUNT).await?;
    let (deleted, kept) = (
        new_user(&cluster, LOST, "deleted")?,
        new_user(&cluster, LOST, "kept")?,
    );
    until("the access keys to arrive", SETTLED, || async {
        anyhow::ensure!(
            first_verdict(&cluster, &deleted).await? && first_verdict(&cluster, &kept).await?,
            "not yet"
        );
        Ok(())
    })
    .await?;
    let node = NodeName::new(SUCCESSOR, 1);
    cluster.kill(&node)?;
    let id = format!("AccessKeyId={}", deleted.access_key_id);
    iam(&cluster, LOST, &["DeleteAccessKey", "UserName=deleted", &id])?;
    tokio::time::sleep(OUTAGE).await;
    cluster.start(&node)?;
    assert!(
        !first_verdict(&cluster, &deleted).await?,
        "the deleted access key was recognized"
    );

    // An unreachable peer does not keep the region from serving.
    let links = RegionLinks::between(&cluster).await?;
    links.cut_off(SUCCESSOR);
    cluster.kill(&node)?;
    cluster.start(&node)?;
    assert!(first_verdict(&cluster, &kept).await?);
    cluster.passed();
    Ok(())
}
