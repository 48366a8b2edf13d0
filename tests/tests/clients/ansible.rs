//! Ansible's modules for users, roles, policies and keys are idempotent against the cluster.

use anyhow::Context;
use kms_harness::cluster::ACCOUNT;
use kms_harness::programs;
use kms_harness::summary::{figure, skipped};
use kms_harness::test_cluster::TestCluster;
use std::path::Path;
use std::time::Duration;

const REGION: &str = "us-east-1";
const GUARANTEE: &str = "Ansible";
const DONE_WITHIN: Duration = Duration::from_secs(300);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn second_playbook_run_changes_nothing() -> anyhow::Result<()> {
    // The path of `ansible-playbook`, installed with the amazon.aws collection.
    let Some(ansible) = std::env::var_os("CONCORD_ANSIBLE") else {
        skipped(
            GUARANTEE,
            "CONCORD_ANSIBLE names no ansible-playbook; scripts/test --long installs it",
        );
        return Ok(());
    };
    let cluster = TestCluster::start("ansible", &[REGION], 1).await?;
    let signer = cluster.create_administrator(ACCOUNT).await?;
    let endpoint = cluster
        .http_endpoint(REGION)
        .context("the region has an endpoint")?;
    let python = Path::new(&ansible).with_file_name("python");
    for (playbook, run, changes) in [
        ("site.yml", "the first run", true),
        ("site.yml", "the second run", false),
        ("gone.yml", "the first teardown", true),
        ("gone.yml", "the second teardown", false),
    ] {
        let mut command = programs::command(&ansible);
        command
            .arg(
                Path::new(env!("CARGO_MANIFEST_DIR"))
                    .join("ansible")
                    .join(playbook),
            )
            .env("ANSIBLE_PYTHON_INTERPRETER", &python)
            .env("AWS_ENDPOINT_URL", &endpoint)
            .env("AWS_ACCESS_KEY_ID", &signer.access_key_id)
            .env("AWS_SECRET_ACCESS_KEY", &signer.secret_access_key);
        let done = programs::run(playbook, &mut command, DONE_WITHIN).await?;
        let is_changed = !done.output.contains("changed=0");
        anyhow::ensure!(is_changed == changes, "{run}: {}", done.output);
    }
    figure(
        GUARANTEE,
        "8 resources created, unchanged by a second run, and removed",
    );
    cluster.passed();
    Ok(())
}
