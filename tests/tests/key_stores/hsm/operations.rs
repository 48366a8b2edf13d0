//! The cryptographic operations with HSM keys, and ReEncrypt between all kinds of key.

use anyhow::{Context, ensure};
use kms_harness::calls::{CALL, SETTLED, create_key, encrypt};
use kms_harness::hsm_region::{HsmRegion, refusal};
use kms_harness::ledger::{decrypt, within};
use kms_harness::softhsm::{Fault, PIN};
use kms_harness::wait::until;
use kms_harness::xks_proxy::{ACCESS_KEY_ID, PATH, SECRET, TestProxy};
use kms_proto::kms::v1::{
    ConnectCustomKeyStoreRequest, CreateCustomKeyStoreRequest, CreateKeyRequest, DecryptRequest,
    DisableKeyRequest, EnableKeyRequest, EncryptRequest, GenerateDataKeyRequest,
    GenerateDataKeyWithoutPlaintextRequest, GenerateRandomRequest, ReEncryptRequest,
    XksProxyAuthenticationCredential,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operations_run_in_the_hsms_and_reject_altered_input() -> anyhow::Result<()> {
    let Some(mut region) = HsmRegion::make("hsm-operations", 1, |_| ()).await? else {
        return Ok(());
    };
    let proxy = TestProxy::start(region.cluster.folder(), "xks.test").await?;
    region.append_config(&proxy.configuration())?;
    region.bring_up(PIN).await?;
    region.connect().await?;
    let key = region.create_key().await?;

    encryption_runs_in_an_hsm(&region, &key).await?;
    altered_ciphertexts_leave_the_hsms_in_service(&region, &key).await?;
    let external = external_key(&region, &proxy).await?;
    re_encrypt_between_all_kinds(&region, &key, &external.1).await?;
    random_bytes_come_from_an_hsm(&region, &key, &external.0).await?;
    stale_decision_is_made_again(&region, &key).await?;
    region.passed();
    Ok(())
}

fn context(value: &str) -> BTreeMap<String, String> {
    [("purpose".to_owned(), value.to_owned())].into()
}

fn encryptions(region: &HsmRegion) -> usize {
    region.hsms.a.encryptions() + region.hsms.b.encryptions()
}

async fn encryption_runs_in_an_hsm(region: &HsmRegion, key: &str) -> anyhow::Result<()> {
    let (mut kms, before) = (region.kms()?, encryptions(region));
    let mut ivs = BTreeSet::new();
    for length in [1, 32, 4_096] {
        let request = EncryptRequest {
            key_id: key.to_owned(),
            plaintext: vec![7; length],
            encryption_context: context("a"),
            ..Default::default()
        };
        let dry_run = EncryptRequest {
            dry_run: Some(true),
            ..request.clone()
        };
        assert_eq!(
            refusal(kms.encrypt(within(dry_run, CALL)).await),
            "DryRunOperationException"
        );
        let ciphertext = kms
            .encrypt(within(request, CALL))
            .await?
            .into_inner()
            .ciphertext_blob;
        assert_eq!((ciphertext[1], ciphertext.len()), (2, length + 80));
        assert!(ivs.insert(ciphertext[52..64].to_vec()));

        let decryption = |value: &str, dry_run| {
            let request = DecryptRequest {
                ciphertext_blob: Some(ciphertext.clone()),
                encryption_context: context(value),
                dry_run: Some(dry_run),
                ..Default::default()
            };
            within(request, CALL)
        };
        assert_eq!(
            kms.decrypt(decryption("a", false)).await?.into_inner().plaintext,
            vec![7; length]
        );
        assert_eq!(
            refusal(kms.decrypt(decryption("a", true)).await),
            "DryRunOperationException"
        );
        assert_eq!(
            refusal(kms.decrypt(decryption("b", false)).await),
            "InvalidCiphertextException"
        );
    }
    assert_eq!(encryptions(region) - before, 3, "a dry run encrypts nothing");

    let request = GenerateDataKeyRequest {
        key_id: key.to_owned(),
        number_of_bytes: Some(1_024),
        ..Default::default()
    };
    let generated = kms.generate_data_key(within(request, CALL)).await?.into_inner();
    assert_eq!(generated.plaintext.len(), 1_024);
    assert_eq!(
        decrypt(&mut kms, &generated.ciphertext_blob).await?,
        generated.plaintext
    );
    let request = GenerateDataKeyWithoutPlaintextRequest {
        key_id: key.to_owned(),
        key_spec: Some("AES_128".to_owned()),
        ..Default::default()
    };
    let generated = kms
        .generate_data_key_without_plaintext(within(request, CALL))
        .await?;
    assert_eq!(
        decrypt(&mut kms, &generated.into_inner().ciphertext_blob)
            .await?
            .len(),
        16
    );
    Ok(())
}

async fn altered_ciphertexts_leave_the_hsms_in_service(region: &HsmRegion, key: &str) -> anyhow::Result<()> {
    let (mut kms, node) = (region.kms()?, &region.cluster.nodes()[0]);
    let (ciphertext, workers) = (
        encrypt(&mut kms, key, b"attack at dawn").await?,
        region.workers(node)?,
    );
    for at in 0..ciphertext.len() {
        let mut flipped = ciphertext.clone();
        flipped[at] ^= 1 << (at % 8);
        for altered in [
            &flipped[..],
            &ciphertext[..at.max(1)],
            &[&ciphertext[..], &flipped[at..]].concat(),
        ] {
            assert_eq!(
                refusal(decrypt(&mut kms, altered).await),
                "InvalidCiphertextException",
                "byte {at}"
            );
        }
    }
    for suite in [1, 3] {
        let relabelled = [&[1, suite], &ciphertext[2..], &[0; 200]].concat();
        assert_eq!(
            refusal(decrypt(&mut kms, &relabelled).await),
            "InvalidCiphertextException"
        );
    }
    assert_eq!(region.workers(node)?, workers, "no worker was restarted");
    assert_eq!(decrypt(&mut kms, &ciphertext).await?, b"attack at dawn");
    Ok(())
}

/// Creates an external key store with one key, and returns both ids. A proxy has only 250 ms, which a busy
/// machine can exceed, so every call that reaches it is retried.
async fn external_key(region: &HsmRegion, proxy: &TestProxy) -> anyhow::Result<(String, String)> {
    let request = CreateCustomKeyStoreRequest {
        custom_key_store_name: "external".to_owned(),
        custom_key_store_type: Some("EXTERNAL_KEY_STORE".to_owned()),
        xks_proxy_connectivity: Some("PUBLIC_ENDPOINT".to_owned()),
        xks_proxy_uri_endpoint: Some(proxy.uri()),
        xks_proxy_uri_path: Some(PATH.to_owned()),
        xks_proxy_authentication_credential: Some(XksProxyAuthenticationCredential {
            access_key_id: ACCESS_KEY_ID.to_owned(),
            raw_secret_access_key: SECRET.to_owned(),
        }),
        ..Default::default()
    };
    let created = until("the external key store", SETTLED, || async {
        Ok(region
            .kms()?
            .create_custom_key_store(within(request.clone(), CALL))
            .await?)
    });
    let store = created.await?.into_inner().custom_key_store_id;
    let connect = ConnectCustomKeyStoreRequest {
        custom_key_store_id: store.clone(),
    };
    region
        .kms()?
        .connect_custom_key_store(within(connect, CALL))
        .await?;
    let request = CreateKeyRequest {
        origin: Some("EXTERNAL_KEY_STORE".to_owned()),
        custom_key_store_id: Some(store.clone()),
        xks_key_id: Some("key-1".to_owned()),
        ..Default::default()
    };
    let created = until("the external key", SETTLED, || async {
        Ok(region.kms()?.create_key(within(request.clone(), CALL)).await?)
    });
    Ok((
        store,
        created
            .await?
            .into_inner()
            .key_metadata
            .context("no metadata")?
            .key_id,
    ))
}

async fn re_encrypt_between_all_kinds(region: &HsmRegion, key: &str, external: &str) -> anyhow::Result<()> {
    let ordinary = create_key(&mut region.kms()?, false).await?;
    let keys = [(ordinary.as_str(), 1), (key, 2), (external, 3)];
    for (source, _) in keys {
        for (destination, suite) in keys {
            until("ReEncrypt to succeed", SETTLED, || async {
                let mut kms = region.kms()?;
                let request = ReEncryptRequest {
                    ciphertext_blob: Some(encrypt(&mut kms, source, &[9; 4_096]).await?),
                    destination_key_id: destination.to_owned(),
                    ..Default::default()
                };
                let dry_run = ReEncryptRequest {
                    dry_run: Some(true),
                    ..request.clone()
                };
                ensure!(refusal(kms.re_encrypt(within(dry_run, CALL)).await) == "DryRunOperationException");
                let response = kms.re_encrypt(within(request, CALL)).await?.into_inner();
                assert!(response.source_key_id.ends_with(source) && response.key_id.ends_with(destination));
                assert_eq!(response.ciphertext_blob[1], suite);
                assert_eq!(decrypt(&mut kms, &response.ciphertext_blob).await?, [9; 4_096]);
                Ok(())
            })
            .await?;
        }
    }
    Ok(())
}

async fn random_bytes_come_from_an_hsm(
    region: &HsmRegion,
    key: &str,
    external_store: &str,
) -> anyhow::Result<()> {
    let random = async |store: &str| {
        let request = GenerateRandomRequest {
            number_of_bytes: Some(1_024),
            custom_key_store_id: Some(store.to_owned()),
            ..Default::default()
        };
        anyhow::Ok(
            region
                .kms()?
                .generate_random(within(request, CALL))
                .await?
                .into_inner()
                .plaintext,
        )
    };
    let first = random(&region.store).await?;
    assert!(first.len() == 1_024 && first != random(&region.store).await?);
    assert_eq!(
        refusal(random(external_store).await),
        "UnsupportedOperationException"
    );
    assert_eq!(
        refusal(random("cks-00000000000000000").await),
        "CustomKeyStoreNotFoundException"
    );

    region.hsms.a.inject(Fault::LostToken);
    region.hsms.b.inject(Fault::LostToken);
    region.wait_for_hsms(["DOWN", "DOWN"]).await?;
    assert_eq!(refusal(random(&region.store).await), "DependencyTimeoutException");
    assert_eq!(
        refusal(encrypt(&mut region.kms()?, key, b"x").await),
        "KeyUnavailableException"
    );
    region.disconnect().await?;
    assert_eq!(
        refusal(random(&region.store).await),
        "CustomKeyStoreInvalidStateException"
    );
    region.hsms.a.heal();
    region.hsms.b.heal();
    region.connect().await
}

/// GenerateDataKey needs two operations in the HSMs, which together take longer than a decision lasts. The key
/// is disabled in between, which may take several attempts on a busy machine.
async fn stale_decision_is_made_again(region: &HsmRegion, key: &str) -> anyhow::Result<()> {
    until("DisableKey to stop a running call", SETTLED, || {
        disable_during_call(region, key)
    })
    .await
}

async fn disable_during_call(region: &HsmRegion, key: &str) -> anyhow::Result<()> {
    let (mut kms, mut other) = (region.kms()?, region.kms()?);
    region.hsms.a.heal();
    region.hsms.b.heal();
    let enable = EnableKeyRequest {
        key_id: key.to_owned(),
    };
    kms.enable_key(within(enable, CALL)).await?;
    for _ in 0..4 {
        encrypt(&mut kms, key, b"loads the key in both workers").await?;
    }
    let before = encryptions(region);
    region.hsms.a.inject(Fault::Slow(Duration::from_millis(600)));
    region.hsms.b.inject(Fault::Slow(Duration::from_millis(600)));
    let generate = GenerateDataKeyRequest {
        key_id: key.to_owned(),
        number_of_bytes: Some(32),
        ..Default::default()
    };
    let disable = async {
        tokio::time::sleep(Duration::from_millis(400)).await;
        let request = DisableKeyRequest {
            key_id: key.to_owned(),
        };
        other.disable_key(within(request, CALL)).await
    };
    let (generated, disabled) = tokio::join!(kms.generate_data_key(within(generate, CALL)), disable);
    disabled?;
    anyhow::ensure!(generated.is_err(), "the call succeeded");
    let refusal = refusal(generated);
    anyhow::ensure!(refusal == "DisabledException", "{refusal}");
    anyhow::ensure!(
        encryptions(region) > before,
        "the key was disabled before the first decision"
    );
    Ok(())
}
