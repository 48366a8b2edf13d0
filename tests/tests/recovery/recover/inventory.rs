//! The inventory and the record of rehearsals, with a site down, after a failback and after a restore.

use super::{EU, GONE, Scene, US};
use anyhow::{Context, ensure};
use kms_harness::calls::SETTLED;
use kms_harness::wait::until;
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::fs;

async fn report(scene: &Scene, command: &str) -> anyhow::Result<Value> {
    let printed = scene.run(&format!("kmsctl -o json {command}")).await?;
    Ok(serde_json::from_str(&printed)?)
}

/// Waits until the report has a row whose `member` has this value, and its gaps mention `gap` or there are none.
async fn row(
    scene: &Scene,
    (command, rows): (&str, &str),
    (member, value): (&str, &str),
    gap: Option<&str>,
) -> anyhow::Result<Value> {
    until(command, SETTLED, || async {
        let report = report(scene, command).await?;
        match gap {
            Some(gap) => ensure!(report["Gaps"].to_string().contains(gap), "{report}"),
            None => ensure!(report["Gaps"] == json!([]), "{report}"),
        }
        let mut rows = report[rows].as_array().into_iter().flatten();
        rows.find(|row| row[member] == value)
            .cloned()
            .with_context(|| format!("no {value} in {report}"))
    })
    .await
}

async fn assert_used(scene: &Scene, key: &str, gap: Option<&str>) -> anyhow::Result<()> {
    let listed = row(scene, ("keys inventory", "Keys"), ("KeyArn", key), gap).await?;
    ensure!(listed["LastOperation"] == "Decrypt", "{listed}");
    ensure!(listed["LastUseComplete"] == gap.is_none(), "{listed}");

    let usage = report(scene, &format!("keys last-usage {key}")).await?;
    ensure!(usage["KeyLastUsage"]["Operation"] == "Decrypt", "{usage}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn last_use_and_rehearsals_survive_an_outage_and_a_restore() -> anyhow::Result<()> {
    const REHEARSALS: (&str, &str) = ("backup rehearsals", "Rehearsals");
    let Some(scene) = Scene::two_sites(1).await? else {
        return Ok(());
    };
    let key = fs::read_to_string(scene.folder().join("used-1.arn"))?;
    let key = key.trim();

    let first = row(&scene, REHEARSALS, ("Region", US), None).await?;
    let first = ("EventId", first["EventId"].as_str().context("no id")?);
    let archived = format!(
        "kmsctl audit search --archive archive/prod/{US} --event RehearseRestore --lines | grep {}",
        first.1
    );
    scene.retry(&archived).await?;

    // The site is down, and the stand-in serves the key's last use.
    scene.kill(US, &[1])?;
    scene.retry("kmsctl decrypt < 1.ciphertext").await?;
    scene.plans("fail_over").await?;
    scene.expect("recover --yes", 0, "done     Fail over").await?;
    assert_used(&scene, key, Some("only the protected keys of us-east-1")).await?;
    row(&scene, REHEARSALS, first, Some(US)).await?;

    // `Scene::recover` would use the key again.
    scene.start_nodes()?;
    scene.plans("fail_back").await?;
    scene.expect("recover --yes", 0, "\nOK").await?;
    assert_used(&scene, key, None).await?;
    row(&scene, REHEARSALS, first, None).await?;

    // The owner has copied the use, so it still knows it without the stand-in.
    let log = scene.node(US, 1).log();
    scene
        .retry(&format!("grep 'last uses of protected keys' {}", log.display()))
        .await?;

    // A crash would lose the uses of the last 30 seconds, which the restore below must find here.
    let stand_in = scene.node(EU, 1);
    stand_in.signal(Signal::SIGTERM)?;
    stand_in.wait_gone(SETTLED)?;
    assert_used(&scene, key, Some("eu-west-1 did not report")).await?;
    scene.start_nodes()?;
    scene.all_respond().await?;

    scene.lose_disks(US, &[1]).await?;
    scene.plans("restore").await?;
    scene.expect(&format!("recover --yes {GONE}"), 0, "\nOK").await?;
    assert_used(&scene, key, None).await?;
    until("the rehearsal from before the restore", SETTLED, || async {
        let listed = report(&scene, REHEARSALS.0).await?;
        ensure!(listed["Rehearsals"].to_string().contains(first.1), "{listed}");
        Ok(())
    })
    .await?;

    scene.passed();
    Ok(())
}
