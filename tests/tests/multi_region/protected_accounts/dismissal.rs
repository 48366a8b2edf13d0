//! Dismissing a site that still runs.

use super::{LOST, OWNER, PARTNER, STAND_IN, SUCCESSOR, Sites, WITNESS, encrypt, on};
use kms_harness::aws_client::AwsClient;
use kms_harness::calls::reported;
use kms_harness::continuous_backup::use_region_store;
use kms_harness::deleted_keys::{CLOCK_OFFSET_MS, move_clocks};
use kms_harness::faults::DAY_MS;
use serde_json::{Value, json};

fn assert_refused(sites: &Sites, line: &str, reason: &str) {
    let outcome = format!("{:?}", sites.kmsctl(line));
    assert!(
        outcome.starts_with("Err") && outcome.contains(reason),
        "{line}: {outcome}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn home_is_dismissed_only_after_a_failover_and_can_then_be_unpaired() -> anyhow::Result<()> {
    let cluster = Sites::configure("dismiss_running", &[LOST, SUCCESSOR, WITNESS]).await?;
    use_region_store(&cluster, &cluster.nodes_of(SUCCESSOR)[0])?;
    cluster.bring_up().await?;
    let sites = Sites::form_council(cluster).await?;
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

    Box::pin(delete_and_recover(&sites, &key, &encrypted["CiphertextBlob"])).await?;
    sites.cluster.passed();
    Ok(())
}

/// The successor recovers a protected key of the retired region, under that region's ARN.
async fn delete_and_recover(sites: &Sites, key: &str, ciphertext: &Value) -> anyhow::Result<()> {
    let for_owner = format!("-c {SUCCESSOR} --for-region {LOST}");
    sites.kmsctl(&format!("{for_owner} keys schedule-deletion {key} --days 7"))?;
    for offset_ms in [DAY_MS, CLOCK_OFFSET_MS] {
        move_clocks(&sites.cluster, SUCCESSOR, offset_ms).await?;
    }

    let recovery = |arn: &str| format!("-c {SUCCESSOR} backup recover-key {arn} --reason test");
    sites
        .prints(&format!("{} --dry-run", recovery(key)), "can be recovered")
        .await?;
    assert_refused(sites, &recovery(&key.replace(LOST, SUCCESSOR)), "does not exist");
    assert!(sites.kmsctl(&recovery(key))?.contains("alias/app"));
    assert!(sites.kmsctl(&recovery(key))?.contains("recovered already"));
    sites.kmsctl(&format!("{for_owner} keys enable {key}"))?;

    let client = AwsClient::new(&sites.cluster, SUCCESSOR, CLOCK_OFFSET_MS)?.signing_for(LOST);
    let request = json!({ "CiphertextBlob": ciphertext });
    let decrypted = client.kms(&sites.caller, "Decrypt", &request).await?;
    assert_eq!(decrypted["KeyId"], key, "{decrypted}");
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
