//! Unmodified AWS clients work against two regions. They run in turn on one shared cluster.

mod any_credentials;
mod examples;
mod external_key_store;
mod revocation;
mod workplace;

use kms_harness::summary::{figure, skipped};
use kms_harness::test_cluster::TestCluster;
use workplace::{Runtime, Workplace};

const REGIONS: [&str; 2] = ["us-east-1", "eu-west-1"];

/// The programs in `tests/interop`, with the client that each one tests. A program prints one line for each
/// check that passes.
const PROGRAMS: [(Runtime, &str, &str); 10] = [
    (Runtime::Python, "boto3_calls.py", "boto3"),
    (
        Runtime::Python,
        "iam_calls.py",
        "boto3 for users, policies and grants",
    ),
    (
        Runtime::Python,
        "decisions_calls.py",
        "boto3 for what AWS documents of policies",
    ),
    (
        Runtime::Python,
        "nobody_raises_himself.py",
        "boto3 within a permissions boundary",
    ),
    (Runtime::Python, "model_calls.py", "boto3 by the service model"),
    (
        Runtime::Python,
        "encryption_sdk_calls.py",
        "Encryption SDK for Python",
    ),
    (Runtime::Node, "client_kms_calls.mjs", "@aws-sdk/client-kms"),
    (
        Runtime::Node,
        "client_iam_calls.mjs",
        "JavaScript for users, policies and grants",
    ),
    (
        Runtime::Node,
        "encryption_sdk_calls.mjs",
        "Encryption SDK for JavaScript",
    ),
    (Runtime::Node, "sdk_v2_calls.mjs", "SDK for JavaScript, version 2"),
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn unmodified_aws_clients_work_against_two_regions() -> anyhow::Result<()> {
    let cluster = TestCluster::start("aws_clients", &REGIONS, 1).await?;
    cluster.create_aws_profiles().await?;
    let place = Workplace::new(&cluster)?;
    for (runtime, program, client) in PROGRAMS {
        run_program(&place, runtime, program, client).await?;
    }
    cluster.passed();
    Ok(())
}

/// Each call starts the AWS CLI again, which takes most of the time.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn aws_cli_and_the_examples_of_the_guides_work() -> anyhow::Result<()> {
    let cluster = TestCluster::start("aws_cli", &REGIONS, 1).await?;
    cluster.create_aws_profiles().await?;
    let place = Workplace::new(&cluster)?;
    run_program(&place, Runtime::Python, "aws_cli_calls.py", "AWS CLI").await?;
    examples::run(&place).await?;
    cluster.passed();
    Ok(())
}

async fn run_program(
    place: &Workplace<'_>,
    runtime: Runtime,
    program: &str,
    client: &str,
) -> anyhow::Result<()> {
    let label = format!("AWS clients, {client}");
    let Some(mut command) = place.program(runtime, program) else {
        skipped(&label, runtime.absent());
        return Ok(());
    };
    let finished = place.run(program, command.args(REGIONS)).await?;
    anyhow::ensure!(finished.errors.is_empty(), "{program} warns: {}", finished.errors);
    let (checks, seconds) = (finished.output.lines().count(), finished.took.as_secs_f32());
    anyhow::ensure!(checks > 0, "{program} ran no check");
    figure(&label, &format!("{checks} checks passed in {seconds:.1} s"));
    Ok(())
}
