//! A site is restored from before some revocations that only its partner's record of its keys still shows.

use super::{DISABLED, LOST, OWNER, SUCCESSOR, Sites, WITNESS, disputes, encrypt, grants, on};
use kms_harness::calls::reported;
use kms_harness::continuous_backup::{in_folder, wait_until_covered};
use kms_harness::names::NodeName;
use kms_harness::restore::restore_on;
use kms_harness::scratch::copy_folder;
use kms_harness::test_cluster::append_config;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn restored_site_takes_revocations_from_its_partners_record() -> anyhow::Result<()> {
    let mut sites = Sites::start("record_after_restore").await?;
    let disabled = sites.create_replicated_key("alias/disabled").await?;
    let denied = sites.create_replicated_key("alias/denied").await?;
    let granted = sites.create_replicated_key("alias/granted").await?;
    let enabled = sites.create_replicated_key("alias/enabled").await?;
    let revoked = grants::create(&sites, OWNER, &granted, grants::ROOT).await?;
    let kept = grants::create(&sites, OWNER, &granted, grants::ROOT).await?;

    // This revocation was reversed before the backup, so it must not return.
    sites.call(OWNER, "DisableKey", on(&enabled)).await?;
    sites.call(OWNER, "EnableKey", on(&enabled)).await?;
    let backup = sites.cluster.folder().join("early.backup").display().to_string();
    sites.kmsctl(&format!("-c {LOST} backup create --out {backup}"))?;

    sites.call(OWNER, "DisableKey", on(&disabled)).await?;
    sites.call(OWNER, "RevokeGrant", revoked.named()).await?;
    disputes::deny(&sites, OWNER, &denied, "kms:Encrypt").await?;
    sites.kill(LOST)?;

    let first = sites.replace_owners_node()?;
    restore_on(&sites.cluster, LOST, &first, ["--from", &backup]).await?;
    sites.pair_with_owner().await?;
    let readmit = format!("-c {SUCCESSOR} disaster readmit {LOST} --reason test --yes");
    sites.prints(&readmit, "").await?;

    // An older source may be meant to undo any of them, so the fence waits for a decision about each.
    sites
        .prints(&format!("-c {LOST} disaster revocations list"), "CAN GRANT")
        .await?;
    reported(&sites.cluster, "lost_revocations", LOST).await?;
    sites
        .refuses_key(OWNER, &denied, "KeyUnavailableException")
        .await?;
    sites
        .prints(&format!("-c {LOST} disaster revocations list"), &revoked.id)
        .await?;
    sites.kmsctl(&format!("-c {LOST} disaster revocations apply --all"))?;

    sites.refuses_key(OWNER, &disabled, DISABLED).await?;
    sites.refuses_key(OWNER, &denied, "AccessDeniedException").await?;
    grants::ensure_listed(&sites, OWNER, &granted, &[&kept]).await?;
    sites.call(OWNER, "Encrypt", encrypt(&enabled)).await?;
    sites.cluster.passed();
    Ok(())
}

/// The site loses its disks before its last change has reached the backup store.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn restore_from_the_newest_source_applies_a_recorded_disable_itself() -> anyhow::Result<()> {
    let cluster = Sites::configure("record_after_newest", &[LOST, SUCCESSOR, WITNESS]).await?;
    let (store, earlier) = (cluster.folder().join("backups"), cluster.folder().join("earlier"));
    append_config(&cluster, &NodeName::new(LOST, 1), &in_folder(&store)?)?;
    cluster.bring_up().await?;
    let mut sites = Sites::form_council(cluster).await?;
    let key = sites.create_replicated_key("alias/app").await?;
    wait_until_covered(&sites.cluster, LOST).await?;

    sites.kill(LOST)?;
    copy_folder(&store, &earlier)?;
    sites.launch(LOST)?;
    sites.expect(OWNER, "DisableKey", on(&key), "{}").await?;
    sites.stand_in_refuses(&key).await?;
    sites.kill(LOST)?;

    let first = sites.replace_owners_node()?;
    append_config(&sites.cluster, &first, &in_folder(&earlier)?)?;
    restore_on(&sites.cluster, LOST, &first, ["--from-newest"]).await?;
    sites.pair_with_owner().await?;
    let readmit = format!("-c {SUCCESSOR} disaster readmit {LOST} --reason test --yes");
    sites.prints(&readmit, "").await?;

    sites.refuses_key(OWNER, &key, DISABLED).await?;
    sites.cluster.passed();
    Ok(())
}
