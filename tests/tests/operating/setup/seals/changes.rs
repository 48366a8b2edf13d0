//! Changes the seals of a running installation, and restores a backup that still carries a removed seal.

use super::site::{Site, config};
use super::{WITHIN, hsm_section};
use anyhow::ensure;
use kms_harness::continuous_backup::in_folder;
use kms_harness::softhsm::{PIN, SoftHsm};
use kms_harness::wait::until;
use std::fs;

const APPLY: &str = "kmsctl setup apply topology.toml --out out";
const BACKUP: &str = "--from before.backup --although-behind";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn move_to_an_hsm_survives_restarts_and_restores() -> anyhow::Result<()> {
    let Some(hsm) = SoftHsm::new("hsm-a") else {
        return Ok(());
    };
    let mut site = Site::new("seal-changes")?;
    site.section = in_folder(&site.path("backups"))?;
    site.generate(&[1])?;
    site.start()?;
    site.apply("").await?;
    site.encrypt()?;

    Box::pin(move_to_hsm(&mut site, &hsm)).await?;
    Box::pin(restore_after_removing_the_hsm(&mut site)).await?;
    site.passed();
    Ok(())
}

/// Follows the printed instructions, with a restart after each step.
async fn move_to_hsm(site: &mut Site, hsm: &SoftHsm) -> anyhow::Result<()> {
    let section = hsm_section(hsm, &site.path("pin"));
    site.section += &section;
    let printed = site.generate(&[1])?;
    assert!(
        printed.contains("keeps the settings of seal \"file\""),
        "{printed}"
    );
    assert!(!printed.contains("no longer needs"), "{printed}");
    site.restart().await?;

    // The PIN file does not exist yet.
    site.assert_fails(APPLY, "the installation is not ready");
    site.write("pin", PIN)?;
    let applied = site.apply("").await?;
    assert!(applied.contains("seal remove file"), "{applied}");
    site.restart().await?;

    site.retry("kmsctl seal remove file --yes").await?;
    assert!(!site.generate(&[1])?.contains("no longer needs"));
    assert!(!site.path("out/us-east-1/node-1/root.key").exists());
    site.restart().await?;

    site.apply("").await?;
    assert!(site.generate(&[1])?.contains("no longer needs"));
    assert!(!fs::read_to_string(site.path(&config(1)))?.contains("root.key"));
    fs::remove_file(site.path("out/us-east-1/root.key"))?;
    site.restart().await
}

async fn restore_after_removing_the_hsm(site: &mut Site) -> anyhow::Result<()> {
    site.run("kmsctl seal add recovery --provider shamir --shares-out shares")?;
    site.back_up("before.backup")?;
    site.run("kmsctl seal remove hsm --yes")?;
    site.assert_fails(APPLY, "lacks seal \"hsm\"");

    // With the shares, the removed seal is not needed. A damaged record casts doubt on the other seals.
    let node = site.lose_nodes()?;
    let damaged = site.write("backups/paper-us-east-1-seals/damaged", "")?;
    let shares = site.shares("shares", 3)?;
    let printed = site.run(&format!(
        "kmsd restore --config {} {BACKUP} {shares}",
        config(node)
    ))?;
    for fragment in [
        "seal \"hsm\" had been removed, so it was not installed",
        "seal \"recovery\": it may have been removed",
    ] {
        assert!(printed.contains(fragment), "{printed}");
    }
    fs::remove_file(damaged)?;

    // Without them, only the removed seal opens.
    site.lose_nodes()?;
    site.restore(BACKUP, "").await?;
    site.run("kmsctl seal add hsm")?;
    site.assert_fails("kmsctl status --output json", "seal_reinstated");

    site.run("kmsctl seal add hsm --keep")?;
    until("status to accept the kept seal", WITHIN, || async {
        let status = site
            .run("kmsctl status --output json")
            .unwrap_or_else(|error| error.to_string());
        ensure!(
            status.contains("seal_untested") && !status.contains("seal_reinstated"),
            "{status}"
        );
        Ok(())
    })
    .await
}
