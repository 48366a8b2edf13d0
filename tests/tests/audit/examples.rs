//! The examples in docs/operations/audit.md work as printed.

use super::{MANUAL, REGION, SKIP_LABEL, SOON};
use anyhow::Context;
use kms_harness::audit::only_segment;
use kms_harness::calls::{any_kms, create_key, encrypt};
use kms_harness::documented_commands::{fenced_blocks, run};
use kms_harness::ledger::decrypt;
use kms_harness::programs;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_proto::kms::v1::UpdateKeyDescriptionRequest;
use std::fs;

/// The data folder in the Fluent Bit example.
const DATA_FOLDER: &str = "/var/lib/concord";

/// Returns the block in `language` from the section on shipping.
fn example(language: &str) -> anyhow::Result<String> {
    let mut blocks = fenced_blocks(MANUAL, "## Shipping to a SIEM")?.into_iter();
    let block = blocks.find(|(found, _)| *found == language);
    Ok(block.with_context(|| format!("there is no {language} block"))?.1)
}

/// The systemd unit creates the data folder, and `kmsctl setup` writes it into each node's configuration.
#[test]
fn fluent_bit_example_tails_the_packaged_data_folder() -> anyhow::Result<()> {
    let unit = include_str!("../../../packaging/kmsd.service");
    let name = unit.lines().find_map(|line| line.strip_prefix("StateDirectory="));
    assert_eq!(
        format!("/var/lib/{}", name.context("no StateDirectory")?),
        DATA_FOLDER
    );

    let help = std::process::Command::new(kms_harness::test_cluster::binaries()?.kmsctl)
        .args(["setup", "--help"])
        .output()?;
    let help = String::from_utf8(help.stdout)?;
    assert!(help.contains(&format!("[default: {DATA_FOLDER}]")), "{help}");

    let config = example("ini")?;
    let input = config.lines().find_map(|line| line.trim().strip_prefix("Path"));
    assert_eq!(
        input.context("no Path")?.trim(),
        format!("{DATA_FOLDER}/audit/*.jsonl")
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn manual_examples_run_as_printed() -> anyhow::Result<()> {
    let cluster = TestCluster::start("audit_examples", &[REGION], 1).await?;
    let mut kms = any_kms(&cluster, REGION)?;
    let key_id = create_key(&mut kms, false).await?;
    // Produce a record that exceeds the default buffer of log shippers.
    let description = "\u{1f511}".repeat(8_192);
    kms.update_key_description(UpdateKeyDescriptionRequest {
        key_id: key_id.clone(),
        description,
    })
    .await?;
    let ciphertext = encrypt(&mut kms, &key_id, b"audited").await?;
    for _ in 0..3 {
        decrypt(&mut kms, &ciphertext).await?;
    }
    let found = run(&cluster, &MANUAL.replace("KEY_ID", &key_id), "## Searching").await?;
    assert!(
        found.contains("Decrypt") && found.contains("UpdateKeyDescription"),
        "{found}"
    );
    run(&cluster, MANUAL, "## Exporting").await?;
    let is_installed = |program: &str| {
        let found = std::process::Command::new(program).arg("--version").output();
        found
            .inspect_err(|_| {
                skipped(
                    SKIP_LABEL,
                    &format!("the example for {program}: it is not installed"),
                )
            })
            .is_ok()
    };
    if is_installed("jq") {
        let query = example("sh")?.replacen("kmsctl", &cluster.binaries().kmsctl.to_string_lossy(), 1);
        let mut shell = programs::command("bash");
        shell
            .args(["-euo", "pipefail", "-c", &query])
            .env("KMSCTL_CONFIG", cluster.kmsctl_config());
        let counted = programs::run("the query", &mut shell, SOON).await?.output;
        assert_eq!(counted.trim(), "3 arn:aws:iam::111122223333:user/administrator");
    }
    if is_installed("fluent-bit") {
        let (data, here) = (cluster.node(&cluster.nodes()[0]).data(), cluster.folder());
        let config = example("ini")?
            .replace(DATA_FOLDER, &data.to_string_lossy())
            .replace("/var/lib/fluent-bit", &here.to_string_lossy())
            .replace("/var/log/siem", &here.to_string_lossy());
        fs::write(here.join("fluent-bit.conf"), config)?;
        let _shipper = programs::command("fluent-bit")
            .arg("-qc")
            .arg(here.join("fluent-bit.conf"))
            .spawn()?;
        let written = fs::read_to_string(only_segment(&data.join("audit"))?)?;
        until("every line to be shipped as it is", SOON, || async {
            anyhow::ensure!(
                fs::read_to_string(here.join("kms.jsonl"))?.starts_with(&written),
                "not yet"
            );
            Ok(())
        })
        .await?;
    }
    cluster.passed();
    Ok(())
}
