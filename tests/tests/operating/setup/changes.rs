//! Changes the topology of a running installation.

mod defaults;
mod fields;
mod growth;
mod site;

use self::site::{APPLY, SETUP, Site};
use super::WITHIN;
use anyhow::ensure;
use kms_harness::wait::until;
use std::fs;

const ONE_NODE: &str = "regions.us-east-1.1 = 'localhost:PORT1'";
const INSTALL: &str = "install_node us-east-1/node-1";
const READY: &str = "The installation is ready";

/// Waits until `topology_differs` has this text in the status of `folder`, or is absent.
async fn expect_status(site: &Site, folder: &str, text: Option<&str>) -> anyhow::Result<()> {
    let command = format!("kmsctl --config {folder}/kmsctl.toml status -o json");
    until("the status", WITHIN, || async {
        let status = site.run(&command).await?;
        ensure!(status.contains("topology_differs") == text.is_some(), "{status}");
        ensure!(status.contains(text.unwrap_or_default()), "{status}");
        Ok(())
    })
    .await
}

async fn expect_not_ready(site: &Site, text: &str) -> anyhow::Result<()> {
    let printed = site.run(&format!("{APPLY} 2>&1 || echo exit status $?")).await?;
    assert!(
        printed.contains(text) && printed.contains("exit status 5") && !printed.contains(READY),
        "{printed}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn apply_and_status_follow_a_change_until_it_is_in_force() -> anyhow::Result<()> {
    let mut site = Site::start(ONE_NODE).await?;
    let alice = "prod/operators/alice";
    site.run("cp -Rp prod/operators/bob bob").await?;
    site.run("cp -Rp prod old").await?;

    // New certificates do not outdate the copy that Bob has.
    site.run(&format!(
        "rm prod/us-east-1/node-1/tls/raft-key.pem\n{SETUP}\n{INSTALL}"
    ))
    .await?;
    expect_status(&site, "bob", None).await?;

    site.edit("backup = { folder = 'HERE/backups', required = true }")?;
    assert_eq!(site.differences().await?[0]["Action"], "Generate");
    site.run(SETUP).await?;
    site.expect_actions(&["Install", "Manual"]).await?;
    expect_not_ready(&site, "does not require backups").await?;
    expect_status(&site, alice, Some("lacks the current kmsd.toml (backup)")).await?;

    site.run(INSTALL).await?;
    site.expect_actions(&["Restart", "Manual"]).await?;
    expect_status(&site, alice, Some("Restart kmsd")).await?;
    expect_status(&site, "bob", Some("a later run of `kmsctl setup`")).await?;

    let outdated = APPLY.replace("--out prod", "--out old");
    let refusal = site.run(&format!("! {outdated} 2>&1")).await?;
    assert!(refusal.contains("than this folder"), "{refusal}");

    site.restart()?;
    site.expect_actions(&["Apply"]).await?;
    let printed = site.run(APPLY).await?;
    assert!(
        printed.contains("required backups") && printed.contains(READY),
        "{printed}"
    );
    expect_status(&site, alice, None).await?;

    // Without the field, the region keeps its state.
    site.topology.remove("backup");
    site.change("backup = { folder = 'HERE/backups', create_folder = false }")
        .await?;
    let printed = site.run(&format!("{APPLY} --yes")).await?;
    assert!(printed.contains("keeps required = true"), "{printed}");

    // A new address and a weaker protection both need confirmation.
    site.change("backup.required = false\nregions.us-east-1.1 = '127.0.0.1:PORT2'")
        .await?;
    site.run(INSTALL).await?;
    site.restart()?;
    assert!(!site.run(APPLY).await?.contains(READY));
    site.expect_actions(&["Apply", "Apply"]).await?;
    let printed = site.run(&format!("{APPLY} --yes")).await?;
    for text in ["moved node 1", "stopped requiring backups", READY] {
        assert!(printed.contains(text), "{printed}");
    }

    site.change("approvals = true").await?;
    expect_not_ready(&site, "approvals are not in force").await?;
    site.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn folders_of_earlier_releases_work_and_keep_their_defaults() -> anyhow::Result<()> {
    for release in ["2e288734", "5ec3c94d"] {
        let mut site = Site::new()?;
        let source = format!("{}/releases/{release}/setup", env!("CARGO_MANIFEST_DIR"));
        site.topology = toml::from_str(&fs::read_to_string(format!("{source}/topology.toml"))?)?;
        site.run(&format!("cp -R '{source}/out' prod && chmod -R go= prod"))
            .await?;
        let printed = site.change("").await?;
        assert!(
            !printed.contains("node-1/kmsd.toml") && !printed.contains(".new"),
            "{printed}"
        );

        site.change(&format!("data_dir = 'data'\n{ONE_NODE}")).await?;
        site.start_new_nodes().await?;
        site.run(APPLY).await?;
        site.expect_actions(&[]).await?;

        // Apply also works before setup has run again.
        let printed = site
            .run(&format!(
                "rm prod/generated.toml machines/*/*/stamp.toml\n{APPLY}"
            ))
            .await?;
        assert!(
            printed.contains("were not compared") && printed.contains(READY),
            "{printed}"
        );

        // Only a new production installation requires backups by default, also in later runs.
        site.edit("mode = 'production'\nbackup.folder = 'HERE/backups'")?;
        site.run(SETUP).await?;
        site.edit("seal.provider = 'file'\naudit.archive = false")?;
        for (out, is_new) in [("prod", false), ("new", true), ("new", true)] {
            let script = format!(
                "kmsctl setup topology.toml --out {out}
                cat {out}/us-east-1/node-1/kmsd.toml {out}/operators/operator/expected.toml"
            );
            let files = site.run(&script).await?;
            for setting in ["create_folder = false", "backup_required = true"] {
                assert_eq!(files.contains(setting), is_new, "{files}");
            }
        }
        site.passed();
    }
    Ok(())
}
