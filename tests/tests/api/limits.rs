//! Malformed input gets the right exception, and causes no panic.

use super::{REGION, on_one_node};
use kms_harness::calls::{CALL, create_key, encrypt};
use kms_harness::client::{Kms, exception};
use kms_harness::every_operation::{every_operation_once, key, tag};
use kms_harness::ledger::within;
use kms_proto::kms::v1::*;
use std::collections::BTreeMap;
use tonic::Code;

/// Runs a call that must fail, and returns the exception name.
macro_rules! refused {
    ($kms:expr, $method:ident, $request:expr) => {{
        let status = $kms
            .$method(within($request, CALL))
            .await
            .expect_err(stringify!($method));
        exception(&status)
    }};
}

pub(crate) use refused;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_operation_accepts_valid_input() -> anyhow::Result<()> {
    on_one_node(every_operation_once).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_key_identifiers_are_refused() -> anyhow::Result<()> {
    on_one_node(wrong_identifiers).await
}

pub(super) async fn wrong_identifiers(kms: &mut Kms) -> anyhow::Result<()> {
    let unknown = "11111111-2222-4333-8444-555555555555";
    let foreign_region = format!("arn:aws:kms:mars-1:111122223333:key/{unknown}");
    let foreign_account = format!("arn:aws:kms:{REGION}:999999999999:key/{unknown}");
    let huge = "k".repeat(100_000);
    let cases = [
        ("", "ValidationException"),
        (huge.as_str(), "ValidationException"),
        ("x", "NotFoundException"),
        ("12345678-1234-1234-1234-12345678901G", "NotFoundException"),
        ("mrk-zz", "NotFoundException"),
        ("\u{0}\u{1}\u{fffd}", "NotFoundException"),
        (unknown, "NotFoundException"),
        ("alias/unknown", "NotFoundException"),
        ("arn:", "InvalidArnException"),
        ("arn:aws:s3:::bucket", "InvalidArnException"),
        ("arn:aws:kms:us-east-1:1:key/x", "InvalidArnException"),
        (foreign_region.as_str(), "NotFoundException"),
        (foreign_account.as_str(), "AccessDeniedException"),
    ];
    for (text, expected) in cases {
        let request = DescribeKeyRequest {
            key_id: text.to_owned(),
            ..Default::default()
        };
        let shown: String = text.chars().take(60).collect();
        assert_eq!(
            refused!(kms, describe_key, request),
            expected,
            "DescribeKey of {shown:?}"
        );
        let request = EncryptRequest {
            key_id: text.to_owned(),
            plaintext: b"x".to_vec(),
            ..Default::default()
        };
        // The service model has no InvalidArnException for Encrypt.
        let expected = expected.replace("InvalidArnException", "NotFoundException");
        assert_eq!(
            refused!(kms, encrypt, request),
            expected,
            "Encrypt with {shown:?}"
        );
    }
    let request = EnableKeyRequest {
        key_id: "alias/unknown".to_owned(),
    };
    assert_eq!(refused!(kms, enable_key, request), "InvalidArnException");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_cryptographic_parameters_are_refused() -> anyhow::Result<()> {
    on_one_node(wrong_cryptographic_parameters).await
}

pub(super) async fn wrong_cryptographic_parameters(kms: &mut Kms) -> anyhow::Result<()> {
    let id = &create_key(kms, false).await?;
    let encrypt_of = |plaintext: usize| EncryptRequest {
        key_id: key(id),
        plaintext: vec![7; plaintext],
        ..Default::default()
    };
    assert_eq!(refused!(kms, encrypt, encrypt_of(0)), "ValidationException");
    assert_eq!(refused!(kms, encrypt, encrypt_of(4_097)), "ValidationException");
    assert!(
        kms.encrypt(within(encrypt_of(4_096), CALL))
            .await?
            .into_inner()
            .ciphertext_blob
            .len()
            <= 6_144
    );
    let long_context = BTreeMap::from([("k".to_owned(), "v".repeat(8_192))]);
    let request = EncryptRequest {
        encryption_context: long_context,
        ..encrypt_of(1)
    };
    assert_eq!(refused!(kms, encrypt, request), "ValidationException");
    let request = EncryptRequest {
        encryption_algorithm: Some("ROT13".to_owned()),
        ..encrypt_of(1)
    };
    assert_eq!(refused!(kms, encrypt, request), "ValidationException");
    let request = EncryptRequest {
        encryption_algorithm: Some("RSAES_OAEP_SHA_256".to_owned()),
        ..encrypt_of(1)
    };
    assert_eq!(refused!(kms, encrypt, request), "InvalidKeyUsageException");
    let request = EncryptRequest {
        dry_run: Some(true),
        ..encrypt_of(1)
    };
    assert_eq!(refused!(kms, encrypt, request), "DryRunOperationException");
    let request = EncryptRequest {
        grant_tokens: vec!["t".to_owned(); 11],
        ..encrypt_of(1)
    };
    assert_eq!(refused!(kms, encrypt, request), "ValidationException");
    for length in [0, 1, 130, 131, 200, 6_144] {
        let request = DecryptRequest {
            ciphertext_blob: Some(vec![7; length]),
            ..Default::default()
        };
        let expected = if length == 0 {
            "ValidationException"
        } else {
            "InvalidCiphertextException"
        };
        assert_eq!(refused!(kms, decrypt, request), expected, "{length} bytes");
    }
    let request = DecryptRequest {
        ciphertext_blob: Some(vec![1; 6_145]),
        ..Default::default()
    };
    assert_eq!(refused!(kms, decrypt, request), "ValidationException");
    let random = |n| GenerateRandomRequest {
        number_of_bytes: n,
        ..Default::default()
    };
    for number in [
        None,
        Some(0),
        Some(-1),
        Some(1_025),
        Some(i32::MIN),
        Some(i32::MAX),
    ] {
        assert_eq!(
            refused!(kms, generate_random, random(number)),
            "ValidationException",
            "{number:?}"
        );
    }
    let data_key = |number_of_bytes, key_spec: Option<&str>| GenerateDataKeyRequest {
        key_id: key(id),
        number_of_bytes,
        key_spec: key_spec.map(str::to_owned),
        ..Default::default()
    };
    for request in [
        data_key(None, None),
        data_key(Some(32), Some("AES_256")),
        data_key(None, Some("DES")),
    ] {
        assert_eq!(refused!(kms, generate_data_key, request), "ValidationException");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn foreign_and_altered_ciphertexts_are_refused() -> anyhow::Result<()> {
    on_one_node(foreign_and_altered_ciphertexts).await
}

pub(super) async fn foreign_and_altered_ciphertexts(kms: &mut Kms) -> anyhow::Result<()> {
    let id = &create_key(kms, false).await?;
    let other = &create_key(kms, false).await?;
    let ciphertext = encrypt(kms, id, b"secret").await?;
    let decrypt_of = |blob: Vec<u8>, key_id: Option<&str>| DecryptRequest {
        ciphertext_blob: Some(blob),
        key_id: key_id.map(str::to_owned),
        ..Default::default()
    };
    assert_eq!(
        refused!(kms, decrypt, decrypt_of(ciphertext.clone(), Some(other))),
        "IncorrectKeyException"
    );
    for position in (0..ciphertext.len()).step_by(7) {
        let mut altered = ciphertext.clone();
        altered[position] ^= 1;
        assert_eq!(
            refused!(kms, decrypt, decrypt_of(altered, None)),
            "InvalidCiphertextException",
            "{position}"
        );
    }
    let context = BTreeMap::from([("k".to_owned(), "v".to_owned())]);
    let request = DecryptRequest {
        encryption_context: context,
        ..decrypt_of(ciphertext, None)
    };
    let status = kms.decrypt(within(request, CALL)).await.unwrap_err();
    assert_eq!(
        (exception(&status).as_str(), status.message()),
        ("InvalidCiphertextException", "")
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_management_parameters_are_refused() -> anyhow::Result<()> {
    on_one_node(wrong_management_parameters).await
}

pub(super) async fn wrong_management_parameters(kms: &mut Kms) -> anyhow::Result<()> {
    let id = &create_key(kms, false).await?;
    let create = |change: fn(&mut CreateKeyRequest)| {
        let mut request = CreateKeyRequest::default();
        change(&mut request);
        request
    };
    let cases: [(CreateKeyRequest, &str); 8] = [
        (
            create(|r| r.description = Some("d".repeat(8_193))),
            "ValidationException",
        ),
        (
            create(|r| r.key_spec = Some("AES_512".into())),
            "ValidationException",
        ),
        (
            create(|r| r.key_spec = Some("SM2".into())),
            "UnsupportedOperationException",
        ),
        (
            create(|r| r.key_usage = Some("SIGN_VERIFY".into())),
            "ValidationException",
        ),
        (create(|r| r.origin = Some("MOON".into())), "ValidationException"),
        (create(|r| r.tags = vec![tag("a"), tag("a")]), "TagException"),
        (create(|r| r.tags = vec![tag("aWs:x")]), "TagException"),
        (
            create(|r| r.tags = (0..51).map(|i| tag(&i.to_string())).collect()),
            "TagException",
        ),
    ];
    for (request, expected) in cases {
        let shown = format!("{request:?}").chars().take(120).collect::<String>();
        assert_eq!(refused!(kms, create_key, request), expected, "{shown}");
    }
    for days in [6, 31, -1, i32::MAX] {
        let request = ScheduleKeyDeletionRequest {
            key_id: key(id),
            pending_window_in_days: Some(days),
        };
        assert_eq!(
            refused!(kms, schedule_key_deletion, request),
            "ValidationException",
            "{days} days"
        );
    }
    for days in [89, 2_561, 0, -1] {
        let request = EnableKeyRotationRequest {
            key_id: key(id),
            rotation_period_in_days: Some(days),
        };
        assert_eq!(
            refused!(kms, enable_key_rotation, request),
            "ValidationException",
            "{days} days"
        );
    }
    let long_alias = format!("alias/{}", "a".repeat(300));
    let aliases = [
        ("", "ValidationException"),
        ("no-prefix", "ValidationException"),
        ("alias/", "ValidationException"),
        ("alias/with space", "ValidationException"),
        (long_alias.as_str(), "ValidationException"),
        ("alias/aws/s3", "InvalidAliasNameException"),
    ];
    for (name, expected) in aliases {
        let request = CreateAliasRequest {
            alias_name: name.to_owned(),
            target_key_id: key(id),
        };
        let actual = refused!(kms, create_alias, request);
        let reserved = name == "alias/aws/s3" && actual == "NotAuthorizedException";
        assert!(actual == expected || reserved, "{name}: {actual}");
    }
    let request = UpdateKeyDescriptionRequest {
        key_id: key(id),
        description: "d".repeat(8_193),
    };
    assert_eq!(
        refused!(kms, update_key_description, request),
        "ValidationException"
    );
    let request = ReplicateKeyRequest {
        key_id: key(id),
        replica_region: "mars-1".into(),
        ..Default::default()
    };
    assert_eq!(
        refused!(kms, replicate_key, request),
        "UnsupportedOperationException"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_markers_and_key_states_are_refused() -> anyhow::Result<()> {
    on_one_node(wrong_markers_and_states).await
}

pub(super) async fn wrong_markers_and_states(kms: &mut Kms) -> anyhow::Result<()> {
    let id = &create_key(kms, false).await?;
    for marker in ["", "x", "AAAA", &"A".repeat(5_000)] {
        let request = ListKeysRequest {
            marker: Some(marker.to_owned()),
            ..Default::default()
        };
        let actual = refused!(kms, list_keys, request);
        assert!(
            actual == "InvalidMarkerException" || actual == "ValidationException",
            "{marker}: {actual}"
        );
    }
    for limit in [0, -1, 1_001] {
        let request = ListKeysRequest {
            limit: Some(limit),
            ..Default::default()
        };
        assert_eq!(refused!(kms, list_keys, request), "ValidationException");
    }
    kms.disable_key(within(DisableKeyRequest { key_id: key(id) }, CALL))
        .await?;
    let request = EncryptRequest {
        key_id: key(id),
        plaintext: b"x".to_vec(),
        ..Default::default()
    };
    assert_eq!(refused!(kms, encrypt, request), "DisabledException");
    let request = ScheduleKeyDeletionRequest {
        key_id: key(id),
        pending_window_in_days: None,
    };
    kms.schedule_key_deletion(within(request.clone(), CALL)).await?;
    assert_eq!(
        refused!(kms, schedule_key_deletion, request),
        "KMSInvalidStateException"
    );
    let request = EncryptRequest {
        key_id: key(id),
        plaintext: b"x".to_vec(),
        ..Default::default()
    };
    assert_eq!(refused!(kms, encrypt, request), "KMSInvalidStateException");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_request_takes_effect_once() -> anyhow::Result<()> {
    on_one_node(requests_that_are_repeated).await
}

pub(super) async fn requests_that_are_repeated(kms: &mut Kms) -> anyhow::Result<()> {
    let id = "repeated";
    let with_id = |id: &str| {
        let mut request = within(CreateKeyRequest::default(), CALL);
        request
            .metadata_mut()
            .insert("amz-sdk-invocation-id", id.parse().unwrap());
        request
    };
    let first = kms
        .create_key(with_id(id))
        .await?
        .into_inner()
        .key_metadata
        .unwrap()
        .key_id;
    let second = kms
        .create_key(with_id(id))
        .await?
        .into_inner()
        .key_metadata
        .unwrap()
        .key_id;
    assert_eq!(first, second, "a repeated CreateKey must not create a second key");
    let mut other = with_id(id);
    other.get_mut().description = Some("another".to_owned());
    let status = kms.create_key(other).await.unwrap_err();
    assert_eq!(
        (status.code(), exception(&status).as_str()),
        (Code::InvalidArgument, "ValidationException")
    );
    Ok(())
}
