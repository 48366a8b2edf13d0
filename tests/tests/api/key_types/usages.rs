//! The key usages that each operation accepts.

use super::{Keys, quick_specs};
use kms_harness::attempts::{Attempt, attempt};
use kms_harness::calls::CALL;
use kms_harness::crypto_calls::{Refusal, expected_refusal, refusal};
use kms_harness::ledger::within;
use kms_harness::service_model::{ENCRYPT, HMAC, SYMMETRIC};
use kms_proto::kms::v1::*;
use std::collections::BTreeSet;

const UNSUPPORTED: &str = "UnsupportedOperationException";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_operation_refuses_keys_of_other_usages() -> anyhow::Result<()> {
    let keys = Keys::of(&quick_specs()).await?;
    assert_eq!(
        check_usages(&keys).await?,
        14 * 5,
        "every operation with every usage"
    );
    keys.cluster.passed();
    Ok(())
}

/// Returns the number of pairs of operation and usage that it has tried.
pub(super) async fn check_usages(keys: &Keys) -> anyhow::Result<usize> {
    let mut kms = keys.kms()?;
    let helper = keys.with_spec(SYMMETRIC, ENCRYPT)?;
    let mut pairs = BTreeSet::new();
    for tried in Attempt::ALL {
        for subject in &keys.subjects {
            let (key, operation) = (&subject.key, tried.operation());
            let response = attempt(&mut kms, *tried, subject, helper, None).await;
            pairs.insert((operation, key.key_usage.as_str()));
            let invalid = |text: String| expected_refusal("InvalidKeyUsageException", text);
            if key.key_usage != tried.usage() {
                let text = format!(
                    "{} key usage is {} which is not valid for {operation}.",
                    key.arn, key.key_usage
                );
                assert_eq!(refusal(response), invalid(text), "{tried:?}");
            } else if tried.makes_data_keys() && key.key_spec != SYMMETRIC {
                let text = format!(
                    "Algorithm {SYMMETRIC} is incompatible with key spec {}.",
                    key.key_spec
                );
                assert_eq!(refusal(response), invalid(text), "{tried:?}");
            } else {
                assert!(response.is_ok(), "{tried:?} with {}: {response:?}", key.key_spec);
            }
        }
    }
    Ok(pairs.len())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn public_keys_and_rotation_depend_on_the_spec() -> anyhow::Result<()> {
    let keys = Keys::of(&quick_specs()).await?;
    check_public_keys_and_rotation(&keys).await?;
    keys.cluster.passed();
    Ok(())
}

pub(super) async fn check_public_keys_and_rotation(keys: &Keys) -> anyhow::Result<()> {
    let mut kms = keys.kms()?;
    for subject in &keys.subjects {
        let (spec, arn) = (subject.spec(), &subject.key.arn);
        let request = GetPublicKeyRequest {
            key_id: arn.clone(),
            ..Default::default()
        };
        let response = kms.get_public_key(within(request, CALL)).await;
        if spec == SYMMETRIC || HMAC.contains(&spec) {
            let text = format!("{arn} key spec is {spec} which is not valid for GetPublicKey.");
            assert_eq!(refusal(response), expected_refusal(UNSUPPORTED, text));
        } else {
            let shown = response?.into_inner();
            let key = &subject.key;
            assert!(!shown.public_key.is_empty(), "{spec}");
            assert_eq!(
                (shown.key_spec.as_str(), &shown.key_usage),
                (spec, &key.key_usage)
            );
            assert_eq!(shown.signing_algorithms, key.signing_algorithms, "{spec}");
            assert_eq!(shown.encryption_algorithms, key.encryption_algorithms, "{spec}");
            assert_eq!(
                shown.key_agreement_algorithms, key.key_agreement_algorithms,
                "{spec}"
            );
            assert_eq!(
                shown.encapsulation_algorithms, key.encapsulation_algorithms,
                "{spec}"
            );
        }
        if spec != SYMMETRIC {
            let status = GetKeyRotationStatusRequest { key_id: arn.clone() };
            let status = kms.get_key_rotation_status(within(status, CALL)).await?;
            assert!(!status.into_inner().key_rotation_enabled, "{spec}");
            for (operation, refused) in rotation(keys, arn).await? {
                assert_eq!(refused, expected_refusal(UNSUPPORTED, ""), "{operation}");
            }
        }
    }
    Ok(())
}

/// Calls each rotation operation and returns its error.
async fn rotation(keys: &Keys, arn: &str) -> anyhow::Result<[(&'static str, Refusal); 4]> {
    let mut kms = keys.kms()?;
    let key_id = arn.to_owned();
    let enable = EnableKeyRotationRequest {
        key_id: key_id.clone(),
        ..Default::default()
    };
    let disable = DisableKeyRotationRequest {
        key_id: key_id.clone(),
    };
    let rotate = RotateKeyOnDemandRequest {
        key_id: key_id.clone(),
    };
    let list = ListKeyRotationsRequest {
        key_id,
        ..Default::default()
    };
    Ok([
        (
            "EnableKeyRotation",
            refusal(kms.enable_key_rotation(within(enable, CALL)).await),
        ),
        (
            "DisableKeyRotation",
            refusal(kms.disable_key_rotation(within(disable, CALL)).await),
        ),
        (
            "RotateKeyOnDemand",
            refusal(kms.rotate_key_on_demand(within(rotate, CALL)).await),
        ),
        (
            "ListKeyRotations",
            refusal(kms.list_key_rotations(within(list, CALL)).await),
        ),
    ])
}
