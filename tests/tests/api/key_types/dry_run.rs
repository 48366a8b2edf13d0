//! Dry runs.

use super::{Keys, quick_specs};
use kms_harness::attempts::{Attempt, Subject, attempt};
use kms_harness::crypto_calls::{expected_refusal, refusal};
use kms_harness::service_model::{ENCRYPT, SYMMETRIC};
use kms_proto::kms::v1::KeyMetadata;
use std::collections::BTreeSet;

/// The supported operations that have a `DryRun` parameter in the service model.
const OPERATIONS: [&str; 14] = [
    "Decapsulate",
    "Decrypt",
    "DeriveSharedSecret",
    "Encapsulate",
    "Encrypt",
    "GenerateDataKey",
    "GenerateDataKeyPair",
    "GenerateDataKeyPairWithoutPlaintext",
    "GenerateDataKeyWithoutPlaintext",
    "GenerateMac",
    "ReEncrypt",
    "Sign",
    "Verify",
    "VerifyMac",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dry_run_validates_every_operation_without_effect() -> anyhow::Result<()> {
    let keys = Keys::of(&quick_specs()).await?;
    check_dry_runs(&keys).await?;
    keys.cluster.passed();
    Ok(())
}

pub(super) async fn check_dry_runs(keys: &Keys) -> anyhow::Result<()> {
    let mut kms = keys.kms()?;
    let helper = keys.with_spec(SYMMETRIC, ENCRYPT)?;
    let text = "The request would have succeeded, but the DryRun option is set.";
    let mut tried = BTreeSet::new();
    for operation in Attempt::ALL {
        let able = |s: &&Subject| !operation.makes_data_keys() || s.spec() == SYMMETRIC;
        for subject in keys.with_usage(operation.usage()).filter(able) {
            let response = attempt(&mut kms, *operation, subject, helper, Some(true)).await;
            let refused = expected_refusal("DryRunOperationException", text);
            assert_eq!(
                refusal(response),
                refused,
                "{operation:?} with {}",
                subject.spec()
            );
            let response = attempt(&mut kms, *operation, subject, helper, Some(false)).await;
            assert!(
                response.is_ok(),
                "{operation:?} with {}: {response:?}",
                subject.spec()
            );
        }
        let other = keys
            .subjects
            .iter()
            .find(|s| s.key.key_usage != operation.usage());
        if let Some(other) = other {
            let response = attempt(&mut kms, *operation, other, helper, Some(true)).await;
            let (key, name) = (&other.key, operation.operation());
            let text = format!(
                "{} key usage is {} which is not valid for {name}.",
                key.arn, key.key_usage
            );
            assert_eq!(
                refusal(response),
                expected_refusal("InvalidKeyUsageException", text),
                "{operation:?}"
            );
        }
        tried.insert(operation.operation());
    }
    assert_eq!(tried, BTreeSet::from(OPERATIONS));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dry_run_fails_like_the_real_call() -> anyhow::Result<()> {
    let keys = Keys::of(&quick_specs()).await?;
    check_failing_dry_runs(&keys).await?;
    keys.cluster.passed();
    Ok(())
}

/// A dry run fails if verification or decryption would fail.
pub(super) async fn check_failing_dry_runs(keys: &Keys) -> anyhow::Result<()> {
    let mut kms = keys.kms()?;
    let helper = keys.with_spec(SYMMETRIC, ENCRYPT)?;
    let cases = [
        (Attempt::Verify, "KMSInvalidSignatureException"),
        (Attempt::VerifyMac, "KMSInvalidMacException"),
        (Attempt::Decrypt, "InvalidCiphertextException"),
        (Attempt::ReEncryptFrom, "InvalidCiphertextException"),
    ];
    for (operation, exception) in cases {
        for subject in keys.with_usage(operation.usage()) {
            let wrong = Subject::unused(KeyMetadata::clone(&subject.key));
            let response = attempt(&mut kms, operation, &wrong, helper, Some(true)).await;
            assert_eq!(
                refusal(response),
                expected_refusal(exception, ""),
                "{operation:?} with {}",
                subject.spec()
            );
        }
    }
    Ok(())
}
