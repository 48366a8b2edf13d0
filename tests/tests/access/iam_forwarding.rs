//! After a failover, IAM changes work at the endpoint of the account's first home, before and after the failback.

use anyhow::Context;
use aws_sdk_kms::primitives::Blob;
use kms_harness::aws_profiles::AwsCredentials;
use kms_harness::aws_sdk::client_for;
use kms_harness::calls::{SETTLED, any_kms, create_key, iam, replicate};
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::failover::{LOST, SUCCESSOR, disaster, enable_stand_in, kill_and_promote};
use kms_harness::programs::run_python;
use kms_harness::summary::skipped;
use kms_harness::terraform::{Terraform, provider_mirror};
use kms_harness::test_cluster::{THREE_REGIONS, TestCluster};
use kms_harness::wait::until;
use std::time::Duration;

const DONE_WITHIN: Duration = Duration::from_secs(180);

async fn start(test: &str) -> anyhow::Result<(TestCluster, AwsCredentials)> {
    let cluster = TestCluster::make(test, &THREE_REGIONS, 1, |_| ()).await?;
    enable_stand_in(&cluster)?;
    cluster.bring_up().await?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    cluster.create_aws_profiles().await?;
    let signer = cluster.create_administrator(ACCOUNT).await?;
    Ok((cluster, signer))
}

async fn fail_over_and_return(cluster: &Cluster, signer: &AwsCredentials) -> anyhow::Result<()> {
    let key = create_key(&mut any_kms(cluster, LOST)?, true).await?;
    replicate(cluster, LOST, SUCCESSOR, &key).await?;
    kill_and_promote(cluster)?;
    until("the successor to become the home", SETTLED, || async {
        iam(cluster, SUCCESSOR, &["CreateUser", "UserName=marker"])
    })
    .await?;
    // The successor still stands in once it is the key's primary.
    let diverted = client_for(cluster, LOST, SUCCESSOR, signer)?;
    diverted
        .encrypt()
        .key_id(&key)
        .plaintext(Blob::new("x"))
        .send()
        .await?;

    cluster.start_all()?;
    cluster.region_ready(LOST).await?;
    until("the first home to catch up", SETTLED, || async {
        iam(cluster, LOST, &["GetUser", "UserName=marker"]).map(drop)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn former_home_forwards_changes_and_shows_them_at_once() -> anyhow::Result<()> {
    let (cluster, signer) = start("iam_forwarding").await?;
    fail_over_and_return(&cluster, &signer).await?;
    if run_python(&cluster, "iam_forwarding.py", &[LOST, SUCCESSOR], DONE_WITHIN)
        .await?
        .is_none()
    {
        skipped("forwarded IAM changes", "CONCORD_PYTHON is not set");
    }
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn terraform_plans_and_applies_after_a_failback() -> anyhow::Result<()> {
    let Some(providers) = provider_mirror() else {
        return Ok(());
    };
    let (cluster, signer) = start("terraform_failback").await?;
    let folder = cluster.folder().join("terraform");
    let variables = vec![
        (
            "TF_VAR_one",
            cluster.http_endpoint(LOST).context("a region has an endpoint")?,
        ),
        ("AWS_ACCESS_KEY_ID", signer.access_key_id.clone()),
        ("AWS_SECRET_ACCESS_KEY", signer.secret_access_key.clone()),
    ];
    let terraform = Terraform::init(
        &folder,
        &providers,
        &["one_endpoint/main.tf", "iam.tf"],
        variables,
    )?;
    terraform.succeed(&["apply", "-auto-approve"])?;
    fail_over_and_return(&cluster, &signer).await?;
    until("the failback", SETTLED, || async {
        disaster(&cluster, SUCCESSOR, &["failback", LOST, "--yes"])
    })
    .await?;
    terraform.assert_empty_plan()?;
    let changed = terraform.succeed(&["apply", "-auto-approve", "-var", r#"actions=["kms:Encrypt"]"#])?;
    assert!(changed.contains("0 added, 2 changed, 0 destroyed"), "{changed}");
    terraform.succeed(&["destroy", "-auto-approve"])?;
    terraform.succeed(&["apply", "-auto-approve"])?;
    terraform.assert_empty_plan()?;
    cluster.passed();
    Ok(())
}
