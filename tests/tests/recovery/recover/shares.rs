//! The key shares of one site never reach the nodes of another.

use super::GONE;
use super::scene::{EU, Scene, US};
use anyhow::ensure;

/// An operator repeats the command for a site after that site's restore, so that only the other one is still empty.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shares_for_a_named_site_are_not_sent_to_another() -> anyhow::Result<()> {
    let mut scene = Scene::generate(&[(US, 1), (EU, 1)], "seal.provider = 'shamir'").await?;
    for site in [US, EU] {
        scene
            .run(&format!(
                "kmsd seal init --config prod/{site}/node-1/kmsd.toml --shares-out shares-{site}
                cat shares-{site}/* > {site}.txt"
            ))
            .await?;
    }
    scene.start_nodes()?;
    for site in [US, EU] {
        scene
            .retry(&format!("kmsctl -c {site} seal unseal --share-file {site}.txt"))
            .await?;
    }
    scene.apply().await?;

    scene.lose_disks(EU, &[1]).await?;
    scene.plans("restore").await?;
    let status = scene.expect("status", 10, "Restore eu-west-1").await?;
    ensure!(!status.contains("do not bootstrap"), "{status}");

    let dry_run = |site| format!("-c {site} recover --dry-run {GONE} --share-file {site}.txt");
    scene
        .expect(&dry_run(US), 5, "eu-west-1 needs its own secret")
        .await?;
    scene.expect(&dry_run(EU), 0, "source   eu-west-1").await?;
    scene.passed();
    Ok(())
}
