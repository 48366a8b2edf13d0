//! Short histories in which one site acknowledges a call that the other does not hear of in time.

use super::{OWNER, PARTNER, STAND_IN, Sites, WITNESS, encrypt, on};
use anyhow::{Context, ensure};
use kms_harness::aws_client::{AwsClient, signer};
use kms_harness::calls::{self, CALL, SETTLED, any_kms, describe, new_user, reported};
use kms_harness::deleted_keys::{CLOCK_OFFSET_MS, move_clocks};
use kms_harness::failover::{LOST, SUCCESSOR};
use kms_harness::faults::DAY_MS;
use kms_harness::ledger::within;
use kms_harness::restore::restore_on;
use kms_harness::wait::until;
use kms_proto::kms::v1::{DecryptRequest, EnableKeyRequest};
use serde_json::json;

impl Sites {
    /// Creates a key, and waits until it is protected.
    async fn create_copied_key(&self) -> anyhow::Result<String> {
        self.protect(LOST).await?;
        self.protect(SUCCESSOR).await?;
        let key = self.create_key(OWNER, "alias/app", json!({})).await?;
        self.expect(STAND_IN, "Encrypt", encrypt(&key), "CiphertextBlob")
            .await?;
        Ok(key)
    }

    /// Schedules the key's deletion in seven days, and waits until the partner has that.
    async fn schedule_deletion(&self, key: &str) -> anyhow::Result<()> {
        let request = json!({"KeyId": key, "PendingWindowInDays": 7});
        self.call(OWNER, "ScheduleKeyDeletion", request).await?;
        self.await_delivery(LOST, SUCCESSOR).await
    }

    fn back_up_owner(&self) -> anyhow::Result<String> {
        let file = self.cluster.folder().join("owner.backup").display().to_string();
        self.cluster
            .kmsctl(&["-c", LOST, "backup", "create", "--out", &file])?;
        Ok(file)
    }

    async fn restore_owner(&mut self, backup: &str) -> anyhow::Result<()> {
        self.kill(LOST)?;
        let first = self.replace_owners_node()?;
        restore_on(&self.cluster, LOST, &first, ["--from", backup]).await
    }

    /// Readmits the restored owner, and gives its keys back.
    async fn readmit_owner(&self) -> anyhow::Result<()> {
        self.pair_with_owner().await?;
        self.prints(
            &format!("-c {SUCCESSOR} disaster readmit {LOST} --reason test --yes"),
            "",
        )
        .await?;
        self.expect(OWNER, "GenerateRandom", json!({"NumberOfBytes": 1}), "Plaintext")
            .await?;
        self.prints(&format!("-c {SUCCESSOR} disaster give-back {LOST} --yes"), "")
            .await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn second_failover_keeps_a_key_whose_deletion_was_cancelled() -> anyhow::Result<()> {
    let sites = Sites::start("cancelled_at_successor").await?;
    let key = sites.create_copied_key().await?;
    let mut kms = any_kms(&sites.cluster, LOST)?;
    let ciphertext_blob = calls::encrypt(&mut kms, &key, b"kept").await?;
    sites.schedule_deletion(&key).await?;

    // The witness is down during the cancellation, because it would keep it for the owner.
    sites.fail_over().await?;
    sites.kill(WITNESS)?;
    sites
        .expect(STAND_IN, "CancelKeyDeletion", on(&key), &key)
        .await?;
    sites.call(STAND_IN, "EnableKey", on(&key)).await?;
    sites.call(STAND_IN, "Encrypt", encrypt(&key)).await?;

    sites.kill(SUCCESSOR)?;
    sites.cluster.bring_up_region(WITNESS).await?;
    sites.cluster.bring_up_region(LOST).await?;
    let promote = format!("-c {LOST} disaster promote --lost {SUCCESSOR} --reason test --yes");
    sites.prints(&promote, "").await?;

    // From here on the calls use gRPC, because a signature would be too old for the moved clocks.
    move_clocks(&sites.cluster, LOST, DAY_MS).await?;
    move_clocks(&sites.cluster, LOST, CLOCK_OFFSET_MS).await?;
    reported(
        &sites.cluster,
        "protection_incomplete",
        &format!("waits for {SUCCESSOR}"),
    )
    .await?;
    let mut kms = any_kms(&sites.cluster, LOST)?;
    assert_eq!(describe(&mut kms, &key).await?.key_state, "PendingDeletion");

    sites.cluster.bring_up_region(SUCCESSOR).await?;
    until("the cancellation to arrive", SETTLED, || async {
        let state = describe(&mut kms.clone(), &key).await?.key_state;
        ensure!(state == "Disabled", "the key is {state}");
        Ok(())
    })
    .await?;
    sites
        .prints(&format!("-c {SUCCESSOR} disaster review"), "enabled state")
        .await?;

    kms.enable_key(within(EnableKeyRequest { key_id: key }, CALL))
        .await?;
    let request = DecryptRequest {
        ciphertext_blob: Some(ciphertext_blob),
        ..Default::default()
    };
    let decrypted = kms.decrypt(within(request, CALL)).await?.into_inner();
    assert_eq!(decrypted.plaintext, b"kept");
    sites.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn cancellation_outlasts_the_dismissal_of_its_site() -> anyhow::Result<()> {
    let sites = Sites::start("cancelled_at_owner").await?;
    let key = sites.create_copied_key().await?;
    sites.schedule_deletion(&key).await?;

    sites.leave_owner_alone()?;
    sites.call(OWNER, "CancelKeyDeletion", on(&key)).await?;
    sites.swap_owner_for_others().await?;
    sites.promote().await?;
    sites
        .expect(STAND_IN, "DescribeKey", on(&key), "PendingDeletion")
        .await?;

    sites.cluster.bring_up_region(LOST).await?;
    sites
        .prints(
            &format!("-c {SUCCESSOR} disaster status -o json"),
            r#""Returned": true"#,
        )
        .await?;
    sites
        .prints(
            &format!("-c {SUCCESSOR} council dismiss {LOST} --reason test --yes"),
            "",
        )
        .await?;

    sites
        .expect(STAND_IN, "DescribeKey", on(&key), r#""KeyState":"Disabled""#)
        .await?;
    sites.call(STAND_IN, "EnableKey", on(&key)).await?;
    sites.call(STAND_IN, "Encrypt", encrypt(&key)).await?;
    sites.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn readmission_keeps_a_disable_from_behind_the_fence() -> anyhow::Result<()> {
    let mut sites = Sites::start("disabled_while_fenced").await?;
    let revoked = sites.create_key(OWNER, "alias/revoked", json!({})).await?;
    let enabled = sites.create_key(OWNER, "alias/enabled", json!({})).await?;
    sites.call(OWNER, "DisableKey", on(&enabled)).await?;
    let backup = sites.back_up_owner()?;

    sites.call(OWNER, "EnableKey", on(&enabled)).await?;
    sites.create_copied_key().await?;
    for key in [&revoked, &enabled] {
        sites
            .expect(STAND_IN, "Encrypt", encrypt(key), "CiphertextBlob")
            .await?;
    }

    sites.restore_owner(&backup).await?;
    sites.kmsctl(&format!("-c {LOST} keys disable {revoked}"))?;
    sites.readmit_owner().await?;

    // A key that was merely disabled in the backup follows the partner.
    sites
        .expect(OWNER, "Encrypt", encrypt(&enabled), "CiphertextBlob")
        .await?;
    let refused = sites.send(OWNER, "Encrypt", &encrypt(&revoked)).await?;
    assert_eq!(refused["__type"], "DisabledException");
    sites.await_delivery(LOST, SUCCESSOR).await?;
    assert!(sites.call(STAND_IN, "Encrypt", encrypt(&revoked)).await.is_err());
    sites.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn returning_site_deactivates_only_what_its_successor_has_not_seen() -> anyhow::Result<()> {
    let sites = Sites::start("enabled_at_successor").await?;
    let enabled = signer(new_user(&sites.cluster, LOST, "enabled")?);
    let revoked = signer(new_user(&sites.cluster, LOST, "revoked")?);
    let set = async |region: &str, verb: &str, id: &str| {
        sites
            .prints(&format!("-c {region} access-keys {verb} {id}"), "")
            .await
    };
    set(LOST, "disable", enabled.access_key_id()).await?;
    sites.await_delivery(LOST, SUCCESSOR).await?;

    sites.leave_owner_alone()?;
    set(LOST, "disable", revoked.access_key_id()).await?;
    sites.swap_owner_for_others().await?;
    sites.promote().await?;
    set(SUCCESSOR, "enable", enabled.access_key_id()).await?;

    sites.cluster.bring_up_region(LOST).await?;
    sites
        .prints(
            &format!("-c {SUCCESSOR} disaster status -o json"),
            r#""Returned": true"#,
        )
        .await?;
    sites.await_delivery(LOST, SUCCESSOR).await?;
    sites.await_delivery(SUCCESSOR, LOST).await?;

    // The users have no permissions, so a valid access key gets as far as the authorization.
    for (region, _) in [OWNER, PARTNER] {
        for (caller, expected) in [
            (&enabled, "AccessDeniedException"),
            (&revoked, "UnrecognizedClientException"),
        ] {
            let client = AwsClient::new(&sites.cluster, region, 0)?;
            let response = client.kms(caller, "ListKeys", &json!({})).await?;
            assert_eq!(
                response["__type"].as_str().context("the call succeeded")?,
                expected,
                "{region}"
            );
        }
    }
    sites.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deletion_that_a_restore_drops_is_listed() -> anyhow::Result<()> {
    let mut sites = Sites::start("deletion_dropped").await?;
    let key = sites.create_copied_key().await?;
    let backup = sites.back_up_owner()?;
    sites.schedule_deletion(&key).await?;

    sites.restore_owner(&backup).await?;
    sites.readmit_owner().await?;

    sites
        .expect(OWNER, "DescribeKey", on(&key), r#""KeyState":"Disabled""#)
        .await?;
    let review = format!("-c {LOST} disaster review");
    sites.prints(&review, "scheduled deletion").await?;

    sites
        .expect(OWNER, "ScheduleKeyDeletion", on(&key), "PendingDeletion")
        .await?;
    assert!(!sites.kmsctl(&review)?.contains("scheduled deletion"));
    sites.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn access_key_that_a_lost_site_enabled_waits_for_an_operator() -> anyhow::Result<()> {
    let sites = Sites::start("enabled_at_lost_site").await?;
    let callers = [
        signer(new_user(&sites.cluster, LOST, "adopted")?),
        signer(new_user(&sites.cluster, LOST, "discarded")?),
    ];
    let set_all = |verb: &str| {
        let mut ids = callers.iter().map(|caller| caller.access_key_id());
        ids.try_for_each(|id| {
            sites
                .kmsctl(&format!("-c {LOST} access-keys {verb} {id}"))
                .map(drop)
        })
    };
    set_all("disable")?;
    sites.await_delivery(LOST, SUCCESSOR).await?;

    sites.leave_owner_alone()?;
    set_all("enable")?;
    sites.swap_owner_for_others().await?;
    sites.promote().await?;
    sites.cluster.bring_up_region(LOST).await?;
    reported(&sites.cluster, "settings_disputed", "2 resources").await?;

    // The users have no permissions, so a valid access key gets as far as the authorization.
    let review = format!("-c {SUCCESSOR} disaster review");
    let client = AwsClient::new(&sites.cluster, SUCCESSOR, 0)?;
    let outcomes = [
        ("adopt", "AccessDeniedException"),
        ("discard --yes", "UnrecognizedClientException"),
    ];
    for (caller, (decision, expected)) in callers.iter().zip(outcomes) {
        let refused = client.kms(caller, "ListKeys", &json!({})).await?;
        assert_eq!(refused["__type"], "UnrecognizedClientException");

        let listed = sites.kmsctl(&review)?;
        let mut words = listed.split_whitespace();
        let arn = words
            .find(|word| word.ends_with(caller.access_key_id()))
            .context(listed.clone())?;
        sites.kmsctl(&format!("-c {SUCCESSOR} disaster {decision} {arn}"))?;
        assert_eq!(
            client.kms(caller, "ListKeys", &json!({})).await?["__type"],
            expected
        );
    }
    assert!(!sites.kmsctl(&review)?.contains("disputed"));
    sites.cluster.passed();
    Ok(())
}
