//! Batches with HSM keys. Slow HSMs make a batch outlast its authorization decision and its deadline.

use kms_harness::batches::{numbered, outcomes, round_trip};
use kms_harness::calls::{CALL, SETTLED, create_key};
use kms_harness::hsm_region::HsmRegion;
use kms_harness::ledger::within;
use kms_harness::softhsm::Fault;
use kms_harness::wait::until;
use kms_proto::kms::v1::{BatchEncryptResponse, CreateAliasRequest, DisableKeyRequest, UpdateAliasRequest};
use std::time::Duration;

const ALIAS: &str = "alias/moving";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn slow_batch_obeys_revocation_deadline_and_encryption_limit() -> anyhow::Result<()> {
    let Some(mut region) = HsmRegion::start("hsm-batches", 1).await? else {
        return Ok(());
    };
    let mut kms = region.kms()?;
    let (key, ordinary) = (region.create_key().await?, create_key(&mut kms, false).await?);
    round_trip(&mut kms, &key, &key, 40).await?;
    round_trip(&mut kms, &ordinary, &key, 5).await?;

    region.hsms.a.inject(Fault::Slow(Duration::from_millis(100)));
    region.hsms.b.inject(Fault::Slow(Duration::from_millis(100)));
    let partial = during_slow_batch(&region, &key, async { Ok(()) }).await?;
    let kinds: Vec<&str> = outcomes(&partial).into_keys().collect();
    assert_eq!(kinds, ["DependencyTimeoutException", "ok"]);

    // The items that were already encrypted under the alias's former key are encrypted again.
    let alias = CreateAliasRequest {
        alias_name: ALIAS.to_owned(),
        target_key_id: key.clone(),
    };
    kms.create_alias(within(alias, CALL)).await?;
    let update = UpdateAliasRequest {
        alias_name: ALIAS.to_owned(),
        target_key_id: ordinary.clone(),
    };
    let update = async { Ok(kms.update_alias(within(update, CALL)).await.map(drop)?) };
    let moved = during_slow_batch(&region, ALIAS, update).await?;
    assert_eq!(outcomes(&moved), [("ok", 1_000)].into());
    let is_ordinary = |ciphertext: &[u8]| ciphertext[1] == 1;
    assert!(
        moved
            .results
            .iter()
            .all(|result| is_ordinary(result.ciphertext_blob()))
    );
    assert!(moved.key_id().ends_with(&ordinary));

    let disable = DisableKeyRequest { key_id: key.clone() };
    let disable = async { Ok(kms.disable_key(within(disable, CALL)).await.map(drop)?) };
    let revoked = during_slow_batch(&region, &key, disable).await?;
    assert_eq!(outcomes(&revoked), [("DisabledException", 1_000)].into());

    // A key can then encrypt 100 times. Like concurrent calls, the items in progress may exceed that.
    region.hsms.a.heal();
    region.hsms.b.heal();
    region.plant_fault("low-hsm-limits");
    region.restart(&region.cluster.nodes()).await?;
    region.wait_for_hsms(["UP", "UP"]).await?;
    let (limited, before) = (region.create_key().await?, encryptions(&region));
    let response = region
        .kms()?
        .batch_encrypt(within(numbered(&limited, 200, 1), CALL))
        .await?;
    assert!(outcomes(response.get_ref())["KMSInvalidStateException"] > 90);
    assert!((100..110).contains(&(encryptions(&region) - before)));
    region.passed();
    Ok(())
}

fn encryptions(region: &HsmRegion) -> usize {
    region.hsms.a.encryptions() + region.hsms.b.encryptions()
}

/// Sends 1,000 items, and runs `change` once the HSMs have encrypted some of them.
async fn during_slow_batch(
    region: &HsmRegion,
    key: &str,
    change: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<BatchEncryptResponse> {
    let (mut kms, before) = (region.kms()?, encryptions(region));
    let change = async {
        // Up to 8 items of the previous batch may still be in the HSMs.
        until("the batch to start", SETTLED, || async {
            anyhow::ensure!(encryptions(region) > before + 8, "it has not");
            Ok(())
        })
        .await?;
        change.await
    };
    let (response, changed) = tokio::join!(kms.batch_encrypt(within(numbered(key, 1_000, 2), CALL)), change);
    changed?;
    Ok(response?.into_inner())
}
