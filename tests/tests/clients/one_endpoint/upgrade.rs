//! Two sites and a witness are upgraded from the previous release, as docs/operations/upgrades.md describes.

use super::caller::{ADMIN, Caller, encrypt, on_key};
use super::maintenance::without_failures;
use super::site::{Layout, Site};
use super::{Fault, isolated_with_tools};
use kms_harness::releases::{PREVIOUS, released_binary, unpack};
use nix::sys::signal::Signal;
use serde_json::json;
use std::path::Path;

const WITNESS: &str = "ap-southeast-1";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn upgrade_of_two_sites_and_a_witness_fails_no_call() -> anyhow::Result<()> {
    let Some(packed) = released_binary(PREVIOUS) else {
        return Ok(());
    };
    isolated_with_tools(async || Box::pin(run(&packed)).await).await
}

async fn run(packed: &Path) -> anyhow::Result<()> {
    let mut site = Site::generate_for(Layout {
        nodes: 3,
        ..Layout::TWO_SITES
    })
    .await?;
    let released = site.folder().join("released-kmsd");
    unpack(packed, &released)?;
    let current = std::mem::replace(&mut site.kmsd, released);
    site.add_protection().await?;
    site.apply().await?;
    site.start_haproxy("prod")?;
    site.heal().await?;

    let mut caller = Caller::start(&site)?;
    let key = site.create_key("").await?;
    let used = encrypt(ADMIN, &key);
    let changed = json!([ADMIN, "kms.update_key_description", {"KeyId": key, "Description": "upgraded"}]);
    site.kmsd = current;

    // The first site reaches the new level while its partner and the witness still run the release.
    without_failures("UpgradeOfASite", &mut caller, &[&used, &changed], async {
        for id in 1..=3 {
            site.retry(&format!("kmsctl -c us-east-1 region check-restart {id}"))
                .await?;
            site.restart(id).await?;
        }
        raise_level(&site, "us-east-1").await?;
        site.heal().await
    })
    .await?;

    // The partner has one node, so it could not confirm a change while it restarts.
    without_failures("UpgradeOfItsPeers", &mut caller, &[&used], async {
        for region in ["eu-west-1", WITNESS] {
            site.restart_peer(region).await?;
            raise_level(&site, region).await?;
        }
        Ok(())
    })
    .await?;
    site.retry("kmsctl status > status && ! grep version_skew status")
        .await?;
    site.reports("applications continue at eu-west-1").await?;

    // The upgraded partner stands in, and the upgraded witness completes the majority of a failover.
    without_failures("LossAfterTheUpgrade", &mut caller, &[&used], async {
        Fault::KilledRegion.inject(&site).await?;
        site.retry("kmsctl -c eu-west-1 disaster promote --lost us-east-1 --reason test --yes")
            .await
            .map(drop)
    })
    .await?;
    let described = caller.succeeds(&on_key("describe_key", &key)).await?;
    assert_eq!(described["KeyMetadata"]["Description"], "upgraded");
    site.passed();
    Ok(())
}

/// This release's `kmsctl` must read from the previous release's nodes that a step is due, and be able to take it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recover_fails_over_and_back_among_nodes_of_the_previous_release() -> anyhow::Result<()> {
    let Some(packed) = released_binary(PREVIOUS) else {
        return Ok(());
    };
    isolated_with_tools(async || Box::pin(recover_before_the_upgrade(&packed)).await).await
}

async fn recover_before_the_upgrade(packed: &Path) -> anyhow::Result<()> {
    let mut site = Site::generate_for(Layout::TWO_SITES).await?;
    site.kmsd = site.folder().join("released-kmsd");
    unpack(packed, &site.kmsd)?;
    site.add_protection().await?;
    site.apply().await?;
    site.start_haproxy("prod")?;
    site.heal().await?;

    let mut caller = Caller::start(&site)?;
    let key = site.create_key("").await?;

    Fault::KilledRegion.inject(&site).await?;
    site.retry("kmsctl recover --dry-run | grep 'Fail over from us-east-1'")
        .await?;
    // The command exits with 10, because the site is still down.
    site.run("kmsctl recover --yes > recovered || true; grep 'done  *Fail over from us-east-1' recovered")
        .await?;

    // Only the key's primary can change it, so this shows that the role has moved.
    let change =
        json!([ADMIN, "kms.update_key_description", {"KeyId": key, "Description": "at the successor"}]);
    caller.succeeds(&change).await?;

    site.heal().await?;
    site.retry("kmsctl recover --dry-run | grep 'Move back the keys and accounts'")
        .await?;
    site.run("kmsctl recover --yes").await?;
    site.run("kmsctl recover --dry-run | grep 'There is nothing to recover'")
        .await?;

    site.node("eu-west-1", 1).signal(Signal::SIGKILL)?;
    let described = caller.succeeds(&on_key("describe_key", &key)).await?;
    assert_eq!(described["KeyMetadata"]["Description"], "at the successor");
    site.passed();
    Ok(())
}

pub(super) async fn raise_level(site: &Site, region: &str) -> anyhow::Result<()> {
    site.retry(&format!("kmsctl -c {region} region raise-feature-level --yes"))
        .await
        .map(drop)
}
