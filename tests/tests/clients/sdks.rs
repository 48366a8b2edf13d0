//! The AWS SDKs for C++, Go, Java, .NET, PHP and Ruby work. CI imitates their requests, and the long tier
//! runs those that can be installed.

use anyhow::Context;
use kms_harness::cluster::ACCOUNT;
use kms_harness::programs::{self, run_python};
use kms_harness::summary::{figure, skipped};
use kms_harness::test_cluster::TestCluster;
use std::time::Duration;

/// The region differs from `us-east-1`, which SDKs use as the default for STS and IAM.
const REGION: &str = "eu-west-1";

/// The limit includes the time to compile a program and, for Go, its SDK.
const DONE_WITHIN: Duration = Duration::from_secs(600);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_in_the_form_of_each_sdk_are_served() -> anyhow::Result<()> {
    let label = "imitated AWS SDKs";
    let cluster = TestCluster::start("sdk-forms", &[REGION], 1).await?;
    cluster.create_aws_profiles().await?;
    match run_python(&cluster, "sdk_request_forms.py", &[REGION], DONE_WITHIN).await? {
        Some(forms) => figure(label, &format!("{} forms passed", forms.lines().count())),
        None => skipped(label, "CONCORD_PYTHON is not set"),
    }
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn cpp_sdk_works_unmodified() -> anyhow::Result<()> {
    run_sdk("cpp", "CONCORD_SDK_CPP").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn go_v1_sdk_works_unmodified() -> anyhow::Result<()> {
    run_sdk("go_v1", "CONCORD_SDK_GO").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn go_v2_sdk_works_unmodified() -> anyhow::Result<()> {
    run_sdk("go_v2", "CONCORD_SDK_GO").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn java_v1_sdk_works_unmodified() -> anyhow::Result<()> {
    run_sdk("java_v1", "CONCORD_SDK_JAVA").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn ruby_sdk_works_unmodified() -> anyhow::Result<()> {
    run_sdk("ruby", "CONCORD_SDK_RUBY").await
}

/// Lints, builds and runs one program in `tests/interop/sdks`. `variable` names the SDK's installation.
async fn run_sdk(sdk: &str, variable: &str) -> anyhow::Result<()> {
    let label = format!("AWS SDK {sdk}");
    if std::env::var_os(variable).is_none() {
        let reason = format!("{variable} is not set; scripts/test --long installs the SDK");
        skipped(&label, &reason);
        return Ok(());
    }
    let cluster = TestCluster::start(sdk, &[REGION], 1).await?;
    let signer = cluster.create_administrator(ACCOUNT).await?;
    let endpoint = cluster
        .http_endpoint(REGION)
        .context("the region has no endpoint")?;
    let mut command = programs::command(concat!(env!("CARGO_MANIFEST_DIR"), "/interop/sdks/run"));
    command
        .arg(sdk)
        .current_dir(cluster.folder())
        .env("AWS_ENDPOINT_URL", &endpoint)
        .env("AWS_REGION", REGION)
        .env("AWS_ACCESS_KEY_ID", &signer.access_key_id)
        .env("AWS_SECRET_ACCESS_KEY", &signer.secret_access_key);
    let done = programs::run(&label, &mut command, DONE_WITHIN).await?;
    figure(&label, &format!("version {} passed", done.output.trim()));
    cluster.passed();
    Ok(())
}
