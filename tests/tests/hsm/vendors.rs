//! Tokens that differ from SoftHSM: the real NSS softoken, and imitations of other vendors' restrictions.

use super::{AAD, start, wait_for};
use kms_harness::seals::{REGION, Witness, add_pkcs11, remove, restart_all};
use kms_harness::softhsm::{Fault, HsmPair, PIN, SoftHsm, worker};
use kms_harness::test_cluster::TestCluster;
use kms_hsm::{Cause, HsmError, check_connection};

/// NSS generates the transfer key and the key. Each implementation then decrypts the other's ciphertexts.
#[tokio::test(flavor = "multi_thread")]
async fn nss_and_softhsm_form_a_cluster() -> anyhow::Result<()> {
    let (Some(nss), Some(other)) = (
        SoftHsm::new("nss").and_then(SoftHsm::into_nss),
        SoftHsm::new("other"),
    ) else {
        return Ok(());
    };
    let pair = HsmPair::of(nss, other);
    pair.prepare();
    let config = pair.config(&[]);
    let wrong = check_connection(&config, &worker(), "wrong-password").await;
    assert_eq!(wrong.unwrap_err().cause, Cause::PinRejected);
    check_connection(&config, &worker(), PIN).await?;
    let both = start(&config, &[]);
    wait_for(&both, &[None, None]).await?;
    let key = both.create_key("key").await?;

    let [nss, other] = [&pair.a, &pair.b].map(|token| {
        let mut alone = config.clone();
        alone.members = vec![token.member()];
        start(&alone, &[])
    });
    wait_for(&nss, &[None]).await?;
    wait_for(&other, &[None]).await?;
    for (from, to) in [(&nss, &other), (&other, &nss)] {
        for bytes in [1, 16, 4096] {
            let plaintext = from.random(bytes).await?;
            let sent = from.encrypt(&key, AAD, &plaintext).await?;
            assert_eq!(to.decrypt(&key, AAD, &sent.iv, &sent.body).await?, plaintext);
            let altered = to.decrypt(&key, &[0; 32], &sent.iv, &sent.body).await;
            assert!(matches!(altered, Err(HsmError::InvalidCiphertext)), "{altered:?}");
        }
    }
    assert!(nss.list_keys().await.remove(0).1?.contains("key"));
    both.delete_key("key").await?;
    assert!(nss.list_keys().await.remove(0).1?.is_empty());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nss_that_forbids_public_objects_seals_a_node() -> anyhow::Result<()> {
    let Some(nss) = SoftHsm::new("nss").and_then(SoftHsm::into_nss) else {
        return Ok(());
    };
    nss.inject(Fault::OnlyPrivateObjects);
    let cluster = TestCluster::start("seal-nss", &[REGION], 1).await?;
    let witness = Witness::create(&cluster, REGION).await?;
    add_pkcs11(&cluster, REGION, "nss", &nss)?;
    remove(&cluster, REGION, "file")?;
    restart_all(&cluster, REGION)?;
    witness.check(&cluster).await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn unusable_gcm_is_not_blamed_on_gcm_iv() {
    let Some(pair) = HsmPair::unprepared() else { return };
    for (fault, reason) in [
        (Fault::NoGcm, "does not support AES-GCM"),
        (Fault::ShortOutputSize, "understates the size"),
    ] {
        pair.a.inject(fault);
        let error = check_connection(&pair.config(&[]), &worker(), PIN)
            .await
            .unwrap_err();
        assert!(
            error.cause == Cause::Refused && error.detail.contains(reason),
            "{error:?}"
        );
    }
}
