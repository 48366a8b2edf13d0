//! Tests of the exceptions and statuses that errors map to.

use super::*;
use kms_domain::model::error::StateProblem;
use kms_domain::model::identity::IdentityId;
use kms_domain::vocabulary::AliasArn;
use kms_raft::{ProposeError, ReadError};

const KEY: &str = "arn:aws:kms:us-east-1:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab";

fn every_kms_error() -> Vec<(KmsError, &'static str, Code)> {
    let key = || KEY.parse().unwrap();
    let text = String::new;
    let alias = AliasArn {
        region: "us-east-1".parse().unwrap(),
        account: "111122223333".parse().unwrap(),
        alias: "alias/a".parse().unwrap(),
    };
    vec![
        (KmsError::KeyNotFound(key()), "NotFoundException", Code::NotFound),
        (
            KmsError::AliasNotFound(alias),
            "NotFoundException",
            Code::NotFound,
        ),
        (
            KmsError::InvalidKeyId(text()),
            "NotFoundException",
            Code::NotFound,
        ),
        (KmsError::ArnNotFound(text()), "NotFoundException", Code::NotFound),
        (KmsError::NotFound(text()), "NotFoundException", Code::NotFound),
        (
            KmsError::InvalidArn(text()),
            "InvalidArnException",
            Code::InvalidArgument,
        ),
        (
            KmsError::Disabled(key()),
            "DisabledException",
            Code::FailedPrecondition,
        ),
        (
            KmsError::InvalidState(key(), StateProblem::Creating),
            "KMSInvalidStateException",
            Code::FailedPrecondition,
        ),
        (
            KmsError::UnsupportedOperation(text()),
            "UnsupportedOperationException",
            Code::FailedPrecondition,
        ),
        (
            KmsError::AlreadyExists(text()),
            "AlreadyExistsException",
            Code::AlreadyExists,
        ),
        (
            KmsError::InvalidAliasName(text()),
            "InvalidAliasNameException",
            Code::InvalidArgument,
        ),
        (
            KmsError::LimitExceeded(text()),
            "LimitExceededException",
            Code::ResourceExhausted,
        ),
        (KmsError::Tag(text()), "TagException", Code::InvalidArgument),
        (
            KmsError::Validation(text()),
            "ValidationException",
            Code::InvalidArgument,
        ),
        (
            KmsError::MalformedPolicyDocument(text()),
            "MalformedPolicyDocumentException",
            Code::InvalidArgument,
        ),
        (
            KmsError::InvalidMarker,
            "InvalidMarkerException",
            Code::InvalidArgument,
        ),
        (
            KmsError::InvalidCiphertext,
            "InvalidCiphertextException",
            Code::InvalidArgument,
        ),
        (
            KmsError::IncorrectKey,
            "IncorrectKeyException",
            Code::InvalidArgument,
        ),
        (
            KmsError::InvalidKeyUsage(text()),
            "InvalidKeyUsageException",
            Code::InvalidArgument,
        ),
        (
            KmsError::IncorrectKeyMaterial(text()),
            "IncorrectKeyMaterialException",
            Code::InvalidArgument,
        ),
        (
            KmsError::InvalidImportToken,
            "InvalidImportTokenException",
            Code::InvalidArgument,
        ),
        (
            KmsError::ExpiredImportToken,
            "ExpiredImportTokenException",
            Code::FailedPrecondition,
        ),
        (
            KmsError::InvalidSignature,
            "KMSInvalidSignatureException",
            Code::InvalidArgument,
        ),
        (
            KmsError::InvalidMac,
            "KMSInvalidMacException",
            Code::InvalidArgument,
        ),
        (
            KmsError::KeyUnavailable(key()),
            "KeyUnavailableException",
            Code::Unavailable,
        ),
        (
            KmsError::AccessDenied(text()),
            "AccessDeniedException",
            Code::PermissionDenied,
        ),
        (
            KmsError::AccessKeyEnded,
            "UnrecognizedClientException",
            Code::Unauthenticated,
        ),
        (
            KmsError::IdentityNotFound(IdentityId::Account("111122223333".parse().unwrap())),
            "NotFoundException",
            Code::NotFound,
        ),
        (
            KmsError::NotHomeRegion(
                IdentityId::Account("111122223333".parse().unwrap()),
                "eu-west-1".parse().unwrap(),
            ),
            "ConflictException",
            Code::FailedPrecondition,
        ),
        (
            KmsError::IdentityConflict(text()),
            "ConflictException",
            Code::FailedPrecondition,
        ),
        (
            KmsError::DryRun,
            "DryRunOperationException",
            Code::FailedPrecondition,
        ),
        (
            KmsError::RequestIdReused,
            "ValidationException",
            Code::InvalidArgument,
        ),
        (
            KmsError::RegionNotPaired("eu-west-1".parse().unwrap()),
            "ValidationException",
            Code::FailedPrecondition,
        ),
        (KmsError::StaleGuard, "KMSInternalException", Code::Aborted),
        (
            KmsError::Bootstrap(text()),
            "ValidationException",
            Code::FailedPrecondition,
        ),
        (
            KmsError::DependencyTimeout(text()),
            "DependencyTimeoutException",
            Code::DeadlineExceeded,
        ),
        (KmsError::Internal(text()), "KMSInternalException", Code::Internal),
    ]
}

#[test]
fn every_error_carries_its_aws_exception_in_error_info() {
    for (error, exception, code) in every_kms_error() {
        let status = status(&OperationError::Kms(error.clone()));
        let info = status.get_details_error_info().unwrap();
        assert_eq!(
            (status.code(), info.reason.as_str(), info.domain.as_str()),
            (code, exception, ERROR_DOMAIN)
        );
        assert_eq!(status.message(), error.to_string());
    }
}

#[test]
fn http_status_is_500_for_service_faults_and_400_otherwise() {
    for (error, exception, _) in every_kms_error() {
        let fault = matches!(
            error,
            KmsError::KeyUnavailable(_)
                | KmsError::StaleGuard
                | KmsError::DependencyTimeout(_)
                | KmsError::Internal(_)
        );
        let expected = if fault { 500 } else { 400 };
        assert_eq!(OperationError::Kms(error).http_status(), expected, "{exception}");
    }
    let text = || "no quorum".to_owned();
    for unanswered in [
        OperationError::Unavailable(text()),
        OperationError::Timeout(text()),
        OperationError::Unknown(text()),
    ] {
        assert_eq!(unanswered.http_status(), 500);
    }
    assert_eq!(OperationError::Throttled(text()).http_status(), 400);
}

#[test]
fn unknown_outcome_and_unavailable_have_distinct_grpc_codes() {
    let unknown = status(&OperationError::Unknown("it may still commit".to_owned()));
    let not_done = status(&OperationError::Unavailable("no leader".to_owned()));
    assert_eq!(unknown.code(), Code::Unknown);
    assert_eq!(not_done.code(), Code::Unavailable);
}

#[test]
fn unconfirmed_change_is_a_dependency_timeout_with_a_cause() {
    let text = || "the message".to_owned();
    let unconfirmed = OperationError::Unconfirmed(text());
    let timeout = OperationError::Kms(KmsError::DependencyTimeout(text()));
    let visible = |e: &OperationError| (e.exception(), e.code(), e.http_status(), e.message(), e.outcome());
    assert_eq!(visible(&unconfirmed), visible(&timeout));

    let metadata = |error| status(error).get_details_error_info().unwrap().metadata;
    assert_eq!(metadata(&unconfirmed)["cause"], "UNCONFIRMED_CHANGE");
    assert!(metadata(&timeout).is_empty());
}

#[test]
fn full_queue_is_reported_as_throttling() {
    let full = || "too many are waiting".to_owned();
    let errors: [OperationError; 2] = [
        ProposeError::Overloaded(full()).into(),
        ReadError::Overloaded(full()).into(),
    ];
    for error in errors {
        let status = status(&error);
        let info = status.get_details_error_info().unwrap();
        assert_eq!(
            (status.code(), info.reason.as_str()),
            (Code::ResourceExhausted, "ThrottlingException")
        );
    }
}

/// A full disk is not throttling: the caller's rate is not the cause, and backing off does not help.
#[test]
fn full_disk_is_reported_as_a_service_fault() {
    let reason = "disk full: /var/lib/kmsd of node 2";
    let error = OperationError::from(ProposeError::DiskFull(reason.to_owned()));
    assert_eq!(error, OperationError::Unavailable(reason.to_owned()));
    assert_eq!(error.http_status(), 500);
}

#[test]
fn invalid_ciphertext_signature_or_mac_has_no_message() {
    for error in [
        KmsError::InvalidCiphertext,
        KmsError::InvalidSignature,
        KmsError::InvalidMac,
    ] {
        let error = OperationError::from(error);
        assert_eq!((status(&error).message(), error.message()), ("", None));
    }
}

#[test]
fn unavailable_key_does_not_count_as_the_callers_error() {
    let error = KmsError::KeyStore(KeyStoreException::KeyUnavailable, String::new());
    assert_eq!(OperationError::from(error).outcome(), "unavailable");
}
