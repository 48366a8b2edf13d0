//! The specs, usages and origins that CreateKey accepts.

use super::{Keys, quick_specs};
use kms_harness::calls::CALL;
use kms_harness::client::Kms;
use kms_harness::crypto_calls::{expected_refusal, external, key_of, refusal, refused_with};
use kms_harness::ledger::within;
use kms_harness::service_model::{
    AGREEMENT, Algorithm, ENCAPSULATION, ENCRYPT, ENCRYPTION, MACS, SIGN, SPECS, SYMMETRIC, USAGES,
    can_be_imported, signing_algorithms,
};
use kms_proto::kms::v1::*;
use std::collections::BTreeSet;
use tonic::{Response, Status};

const VALIDATION: &str = "ValidationException";
const UNSUPPORTED: &str = "UnsupportedOperationException";

async fn try_to_create(
    kms: &mut Kms,
    request: CreateKeyRequest,
) -> Result<Response<CreateKeyResponse>, Status> {
    kms.create_key(within(request, CALL)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn usage_that_does_not_suit_the_spec_is_refused() -> anyhow::Result<()> {
    let keys = Keys::of(&[]).await?;
    let mut kms = keys.kms()?;
    let (mut valid, mut refused) = (0, 0);
    for (spec, usages) in SPECS {
        for usage in USAGES {
            if usages.contains(usage) {
                valid += 1;
                continue;
            }
            let response = try_to_create(&mut kms, key_of(spec, usage)).await;
            let text = format!("KeyUsage {usage} is not compatible with KeySpec {spec}");
            assert_eq!(refusal(response), expected_refusal(VALIDATION, text));
            refused += 1;
        }
        if *spec != SYMMETRIC {
            let request = CreateKeyRequest {
                key_usage: None,
                ..key_of(spec, "")
            };
            let response = try_to_create(&mut kms, request).await;
            let text =
                "You must specify a KeyUsage value for all KMS keys except for symmetric encryption keys.";
            assert_eq!(refusal(response), expected_refusal(VALIDATION, text));
        }
    }
    assert_eq!((valid, refused), (25, 70), "19 specs and 5 usages");
    keys.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_keys_are_enabled_and_list_their_algorithms() -> anyhow::Result<()> {
    let keys = Keys::of(&quick_specs()).await?;
    check_metadata(&keys);
    keys.cluster.passed();
    Ok(())
}

pub(super) fn check_metadata(keys: &Keys) {
    for subject in &keys.subjects {
        let key = &subject.key;
        let (spec, usage) = (key.key_spec.as_str(), key.key_usage.as_str());
        let what = format!("{spec} for {usage}");
        assert_eq!(key.key_state, "Enabled", "{what}");
        let signing: BTreeSet<&str> = signing_algorithms(spec).map(|algorithm| algorithm.name).collect();
        let signing = if usage == SIGN { signing } else { BTreeSet::new() };
        assert_eq!(as_set(&key.signing_algorithms), signing, "{what}");
        let encryption = if usage == ENCRYPT {
            of(ENCRYPTION, spec)
        } else {
            BTreeSet::new()
        };
        assert_eq!(as_set(&key.encryption_algorithms), encryption, "{what}");
        assert_eq!(as_set(&key.mac_algorithms), of(MACS, spec), "{what}");
        let agreement = if usage == SIGN {
            BTreeSet::new()
        } else {
            of(AGREEMENT, spec)
        };
        assert_eq!(as_set(&key.key_agreement_algorithms), agreement, "{what}");
        assert_eq!(
            as_set(&key.encapsulation_algorithms),
            of(ENCAPSULATION, spec),
            "{what}"
        );
        assert_eq!(key.origin, "AWS_KMS", "{what}");
        assert_eq!(key.current_key_material_id.is_some(), spec == SYMMETRIC, "{what}");
    }
}

fn as_set(names: &[String]) -> BTreeSet<&str> {
    names.iter().map(String::as_str).collect()
}

fn of(algorithms: &'static [Algorithm], spec: &str) -> BTreeSet<&'static str> {
    let of_spec = algorithms
        .iter()
        .filter(|algorithm| algorithm.specs.contains(&spec));
    of_spec.map(|algorithm| algorithm.name).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unsupported_origins_and_specs_are_refused() -> anyhow::Result<()> {
    let keys = Keys::of(&[]).await?;
    let mut kms = keys.kms()?;
    for (spec, usages) in SPECS {
        let response = try_to_create(&mut kms, external(spec, usages[0])).await;
        if can_be_imported(spec) {
            let key = response?.into_inner().key_metadata.unwrap_or_default();
            assert_eq!(
                (key.key_state.as_str(), key.origin.as_str()),
                ("PendingImport", "EXTERNAL"),
                "{spec}"
            );
            continue;
        }
        let text = format!("KeySpec {spec} is not supported for Origin EXTERNAL.");
        assert_eq!(refusal(response), expected_refusal(UNSUPPORTED, text));
    }
    for origin in ["AWS_CLOUDHSM", "EXTERNAL_KEY_STORE"] {
        let request = CreateKeyRequest {
            origin: Some(origin.to_owned()),
            ..Default::default()
        };
        let response = try_to_create(&mut kms, request).await;
        assert_eq!(
            refusal(response),
            expected_refusal(
                VALIDATION,
                format!("CustomKeyStoreId is required for Origin {origin}.")
            )
        );
    }
    keys.cluster.passed();
    Ok(())
}

/// AWS supports SM2 only in its China Regions.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sm2_is_refused() -> anyhow::Result<()> {
    let keys = Keys::of(&["ECC_NIST_P256"]).await?;
    let mut kms = keys.kms()?;
    for usage in USAGES {
        let response = try_to_create(&mut kms, key_of("SM2", usage)).await;
        assert_eq!(
            refusal(response),
            expected_refusal(UNSUPPORTED, "KeySpec SM2 is not supported in this region.")
        );
    }
    let symmetric = keys.with_spec(SYMMETRIC, ENCRYPT)?;
    let pair = GenerateDataKeyPairRequest {
        key_id: symmetric.id().to_owned(),
        key_pair_spec: "SM2".to_owned(),
        ..Default::default()
    };
    let response = kms.generate_data_key_pair(within(pair, CALL)).await;
    let refused = expected_refusal(UNSUPPORTED, "KeyPairSpec SM2 is not supported in this region.");
    assert_eq!(refusal(response), refused);
    let sign = SignRequest {
        key_id: keys.with_spec("ECC_NIST_P256", SIGN)?.id().to_owned(),
        message: vec![7],
        signing_algorithm: "SM2DSA".to_owned(),
        ..Default::default()
    };
    assert_eq!(refused_with(kms.sign(within(sign, CALL)).await), VALIDATION);
    let encrypt = EncryptRequest {
        key_id: symmetric.id().to_owned(),
        plaintext: vec![7],
        encryption_algorithm: Some("SM2PKE".to_owned()),
        ..Default::default()
    };
    assert_eq!(refused_with(kms.encrypt(within(encrypt, CALL)).await), VALIDATION);
    keys.cluster.passed();
    Ok(())
}
