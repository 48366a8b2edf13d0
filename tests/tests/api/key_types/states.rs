//! Errors for keys that are not Enabled. The domain crate tests the full state table. These tests check each
//! cryptographic operation through the API.

use super::Keys;
use kms_harness::attempts::{Attempt, REPRESENTATIVES, Subject, attempt};
use kms_harness::calls::CALL;
use kms_harness::crypto_calls::{create, expected_refusal, external, key_of, public_key, refusal};
use kms_harness::ledger::within;
use kms_harness::service_model::{ENCAPSULATE, ENCRYPT, SYMMETRIC};
use kms_proto::kms::v1::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_operation_refuses_keys_in_other_states() -> anyhow::Result<()> {
    let keys = Keys::of(&[]).await?;
    let mut kms = keys.kms()?;
    for (spec, usage) in REPRESENTATIVES {
        let key = create(&mut kms, key_of(spec, usage)).await?;
        let subject = Subject::of(&mut kms, key).await?;
        let key_id = subject.id().to_owned();
        let disable = DisableKeyRequest {
            key_id: key_id.clone(),
        };
        kms.disable_key(within(disable, CALL)).await?;
        refuses(&keys, &subject, "DisabledException", "is disabled.").await?;
        usage_error_precedes_state_error(&keys, &subject).await?;
        let schedule = ScheduleKeyDeletionRequest {
            key_id,
            pending_window_in_days: Some(7),
        };
        kms.schedule_key_deletion(within(schedule, CALL)).await?;
        refuses(
            &keys,
            &subject,
            "KMSInvalidStateException",
            "is pending deletion.",
        )
        .await?;
        // ML-KEM keys cannot be imported.
        if usage != ENCAPSULATE {
            let key = create(&mut kms, external(spec, usage)).await?;
            let subject = Subject::unused(key);
            refuses(&keys, &subject, "KMSInvalidStateException", "is pending import.").await?;
        }
    }
    keys.cluster.passed();
    Ok(())
}

/// Checks that every operation of the key's usage fails with this exception and message.
async fn refuses(keys: &Keys, subject: &Subject, exception: &str, text: &str) -> anyhow::Result<()> {
    let mut kms = keys.kms()?;
    let helper = keys.with_spec(SYMMETRIC, ENCRYPT)?;
    let refused = || expected_refusal(exception, format!("{} {text}", subject.key.arn));
    let mut tried = 0;
    for operation in Attempt::ALL.iter().filter(|a| a.usage() == subject.key.key_usage) {
        let response = attempt(&mut kms, *operation, subject, helper, None).await;
        assert_eq!(refusal(response), refused(), "{operation:?}");
        let response = attempt(&mut kms, *operation, subject, helper, Some(true)).await;
        assert_eq!(refusal(response), refused(), "{operation:?}, dry run");
        tried += 1;
    }
    assert!(tried > 0, "no operation for {}", subject.key.key_usage);
    if subject.spec().starts_with("ECC") || subject.spec().starts_with("ML") {
        let shown = public_key(&mut kms, subject.id()).await;
        match exception {
            "DisabledException" => assert!(shown.is_ok(), "GetPublicKey: {shown:?}"),
            _ => assert_eq!(refusal(shown), refused(), "GetPublicKey"),
        }
    }
    Ok(())
}

async fn usage_error_precedes_state_error(keys: &Keys, disabled: &Subject) -> anyhow::Result<()> {
    let mut kms = keys.kms()?;
    let helper = keys.with_spec(SYMMETRIC, ENCRYPT)?;
    let others = [Attempt::Sign, Attempt::GenerateMac];
    for operation in others
        .into_iter()
        .filter(|other| other.usage() != disabled.key.key_usage)
    {
        let response = attempt(&mut kms, operation, disabled, helper, None).await;
        let text = format!(
            "{} key usage is {} which is not valid for {}.",
            disabled.key.arn,
            disabled.key.key_usage,
            operation.operation()
        );
        assert_eq!(
            refusal(response),
            expected_refusal("InvalidKeyUsageException", text)
        );
    }
    Ok(())
}
