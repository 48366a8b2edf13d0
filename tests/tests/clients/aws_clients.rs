//! Unmodified AWS clients work against two regions. They run in turn on one shared cluster.

mod examples;
mod external_key_store;
mod revocation;
mod workplace;

use kms_tests::summary::{figure, skipped};
use kms_tests::test_cluster::TestCluster;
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
    (Runtime::Python, "aws_cli_calls.py", "AWS CLI"),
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
];

#[tokio::test(flavor = "multi_thread")]
async fn unmodified_aws_clients_work_against_two_regions() -> anyhow::Result<()> {
    let cluster = TestCluster::start("aws_clients", &REGIONS, 1).await?;
    cluster.create_aws_profiles().await?;
    let place = Workplace::new(&cluster)?;
    for (runtime, program, client) in PROGRAMS {
        let label = format!("AWS clients, {client}");
        match place.program(runtime, program) {
            None => skipped(&label, runtime.absent()),
            Some(mut command) => {
                let finished = place.run(program, command.args(REGIONS)).await?;
                anyhow::ensure!(finished.errors.is_empty(), "{program} warns: {}", finished.errors);
                let (checks, seconds) = (finished.output.lines().count(), finished.took.as_secs_f32());
                anyhow::ensure!(checks > 0, "{program} ran no check");
                figure(&label, &format!("{checks} checks passed in {seconds:.1} s"));
            }
        }
    }
    examples::run(&place).await?;
    cluster.passed();
    Ok(())
}
