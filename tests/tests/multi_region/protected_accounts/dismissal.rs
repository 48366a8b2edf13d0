//! Dismissing a site that still runs.

use super::{LOST, OWNER, PARTNER, STAND_IN, SUCCESSOR, Sites, WITNESS, encrypt, on};
use kms_harness::calls::reported;
use serde_json::json;

fn assert_refused(sites: &Sites, line: &str, reason: &str) {
    let outcome = format!("{:?}", sites.kmsctl(line));
    assert!(
        outcome.starts_with("Err") && outcome.contains(reason),
        "{line}: {outcome}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn home_is_dismissed_only_after_a_failover_and_can_then_be_unpaired() -> anyhow::Result<()> {
    let sites = Sites::start("dismiss_running").await?;
    sites.protect(LOST).await?;
    let key = sites.create_key(OWNER, "alias/app", json!({})).await?;
    sites.create_imported_key(OWNER, "alias/imported").await?;
    sites
        .expect(STAND_IN, "Encrypt", encrypt("alias/app"), &key)
        .await?;
    sites.await_delivery(LOST, SUCCESSOR).await?;

    let dismiss = |region: &str| format!("-c {region} council dismiss {LOST} --yes");
    for region in [LOST, SUCCESSOR] {
        assert_refused(&sites, &dismiss(region), "still manages 2 keys and 1 account");
    }
    assert_refused(&sites, &dismiss(WITNESS), "is a witness");

    sites.kmsctl(&format!(
        "-c {SUCCESSOR} disaster promote --lost {LOST} --although-it-answers --yes"
    ))?;
    sites
        .prints(
            &format!("-c {SUCCESSOR} disaster status -o json"),
            r#""Returned": true"#,
        )
        .await?;
    sites
        .prints(&format!("-c {SUCCESSOR} accounts list"), SUCCESSOR)
        .await?;
    sites.await_delivery(SUCCESSOR, LOST).await?;
    assert_refused(&sites, &dismiss(SUCCESSOR), "1 key would be lost");
    assert_refused(&sites, &dismiss(LOST), "cannot dismiss itself");

    // A copy that awaits its deletion does not replace the site's.
    let shared = sites
        .create_key(PARTNER, "alias/shared", json!({"MultiRegion": true}))
        .await?;
    sites.kmsctl(&format!("-c {SUCCESSOR} replicate {shared} {LOST} --wait"))?;
    sites.call(PARTNER, "ScheduleKeyDeletion", on(&shared)).await?;
    assert_refused(&sites, &dismiss(SUCCESSOR), "2 keys would be lost");

    sites
        .prints(&format!("{} --accept-loss", dismiss(SUCCESSOR)), "")
        .await?;

    // The refusals changed nothing, and the site stopped creating keys before it was dismissed.
    for (subject, resolution) in [("disaster", 3), ("council", 4)] {
        let status = sites.kmsctl(&format!("-c {SUCCESSOR} {subject} status -o json"))?;
        assert!(
            status.contains(&format!(r#""Resolution": {resolution}"#)),
            "{status}"
        );
    }

    for region in [SUCCESSOR, WITNESS] {
        sites
            .prints(&format!("-c {region} region unpair {LOST} --yes"), "")
            .await?;
    }

    let encrypted = sites.call(STAND_IN, "Encrypt", encrypt("alias/app")).await?;
    assert_eq!(encrypted["KeyId"], key);
    reported(&sites.cluster, "fenced", "dismissed").await?;
    sites.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn former_member_that_runs_is_retired_only_as_a_member() -> anyhow::Result<()> {
    let sites = Sites::start("dismiss_former").await?;
    sites.create_key(PARTNER, "alias/own", json!({})).await?;
    let dismiss = format!("-c {LOST} council dismiss {SUCCESSOR} --yes");
    sites.prints(&dismiss, "").await?;

    let promote = format!("-c {LOST} disaster promote --lost {SUCCESSOR} --although-it-answers --yes");
    assert_refused(&sites, &promote, "still runs");
    sites.call(PARTNER, "Encrypt", encrypt("alias/own")).await?;

    sites
        .prints(&format!("-c {LOST} council admit {SUCCESSOR}"), "")
        .await?;
    sites.prints(&promote, "").await?;
    sites.cluster.passed();
    Ok(())
}
