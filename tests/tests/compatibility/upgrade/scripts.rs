//! Follows the changelog's upgrade steps for scripts, on a region that the previous release has created.

use super::EAST;
use anyhow::{Context, ensure};
use kms_harness::calls::kmsctl_json;
use kms_harness::cluster::ACCOUNT;
use kms_harness::releases::{PREVIOUS, released_binary, restart_with_binary, start_released};
use kms_harness::test_cluster::TestCluster;

const CHANGELOG: &str = include_str!("../../../../CHANGELOG.md");

/// Returns the upgrade step of any release that names `command`, on one line.
fn step_for(command: &str) -> anyhow::Result<String> {
    CHANGELOG
        .split("\n### ")
        .filter(|section| section.starts_with("When you upgrade"))
        .flat_map(|steps| steps.split("\n- "))
        .map(|step| Vec::from_iter(step.split_whitespace()).join(" "))
        .find(|step| step.contains(command))
        .with_context(|| format!("no upgrade step names `{command}`"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn scripts_work_again_with_the_changelogs_options() -> anyhow::Result<()> {
    let Some(packed) = released_binary(PREVIOUS) else {
        return Ok(());
    };
    let cluster = TestCluster::make("upgrade-scripts", &[EAST], 1, |_| ()).await?;
    start_released(&cluster, &packed, &cluster.nodes())?;
    cluster.bring_up().await?;
    let leaked = cluster.create_administrator(ACCOUNT).await?.access_key_id;
    restart_with_binary(&cluster, &cluster.nodes()[0], &cluster.binaries().kmsd).await?;

    let export = cluster.folder().join("export.jsonl").display().to_string();
    let exported = kmsctl_json(&cluster, EAST, &["audit", "export", "--out", &export])?;
    let region_key = exported["Trails"][0]["SignedBy"][0].as_str().context("no key")?;
    let kmsctl = |line: String| cluster.kmsctl(&Vec::from_iter(line.split_whitespace()));

    // These fail without their option, and name it.
    for (command, arguments, option, value) in [
        ("region raise-feature-level", String::new(), "--yes", ""),
        ("audit verify", export, "--signed-by", region_key),
        (
            "access-keys create",
            format!("{ACCOUNT} second --yes --secret-out -"),
            "--new-administrator",
            "",
        ),
    ] {
        ensure!(step_for(command)?.contains(option), "{command} {option}");
        let refusal = kmsctl(format!("{command} {arguments}")).unwrap_err();
        ensure!(refusal.to_string().contains(option), "{refusal}");
        kmsctl(format!("{command} {arguments} {option} {value}"))?;
    }

    // These need their option to keep their former meaning.
    for (command, arguments, option, result) in [
        (
            "blocks add",
            format!("{leaked} --reason test"),
            "--this-region",
            leaked.as_str(),
        ),
        ("audit search", String::new(), "--local", "CreateAccessKey"),
    ] {
        ensure!(step_for(command)?.contains(option), "{command} {option}");
        let printed = kmsctl(format!("{command} {arguments} {option}"))?;
        ensure!(printed.contains(result), "{printed}");
    }
    cluster.passed();
    Ok(())
}
