//! A site is restored from before some revocations that only its partner's record of its keys still shows.

use super::{DISABLED, LOST, OWNER, SUCCESSOR, Sites, disputes, encrypt, grants, on};
use kms_harness::calls::reported;
use kms_harness::restore::restore_on;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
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

    // The removals apply by themselves. A policy can also grant, so the fence waits for a decision.
    sites
        .prints(&format!("-c {LOST} disaster revocations list"), "CAN GRANT")
        .await?;
    reported(&sites.cluster, "lost_revocations", LOST).await?;
    sites
        .refuses_key(OWNER, &denied, "KeyUnavailableException")
        .await?;
    sites.kmsctl(&format!("-c {LOST} disaster revocations apply --all"))?;

    sites.refuses_key(OWNER, &disabled, DISABLED).await?;
    sites.refuses_key(OWNER, &denied, "AccessDeniedException").await?;
    grants::ensure_listed(&sites, OWNER, &granted, &[&kept]).await?;
    sites.call(OWNER, "Encrypt", encrypt(&enabled)).await?;
    sites.cluster.passed();
    Ok(())
}
