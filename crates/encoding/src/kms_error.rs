//! The encoding of `KmsError`, which a leader returns to the follower that forwarded a proposal.

use kms_domain::KmsError;
use kms_proto::internal::state::v1 as pb;
use pb::kms_error::Error;

use super::DecodeError;
use super::wire::{Field, Wire, message_in_message};

impl Wire for KmsError {
    type Message = pb::KmsError;
    message_in_message!();

    fn to_message(&self) -> pb::KmsError {
        let nothing = pb::Nothing {};
        let error = match self {
            Self::KeyNotFound(arn) => Error::KeyNotFound(arn.to_message()),
            Self::AliasNotFound(arn) => Error::AliasNotFound(arn.to_message()),
            Self::InvalidKeyId(text) => Error::InvalidKeyId(text.clone()),
            Self::InvalidArn(text) => Error::InvalidArn(text.clone()),
            Self::Disabled(arn) => Error::Disabled(arn.to_message()),
            Self::InvalidState(arn, problem) => Error::InvalidState(pb::kms_error::InvalidState {
                key: arn.to_field(),
                problem: problem.to_field(),
            }),
            Self::UnsupportedOperation(text) => Error::UnsupportedOperation(text.clone()),
            Self::AlreadyExists(text) => Error::AlreadyExists(text.clone()),
            Self::InvalidAliasName(text) => Error::InvalidAliasName(text.clone()),
            Self::LimitExceeded(text) => Error::LimitExceeded(text.clone()),
            Self::Tag(text) => Error::Tag(text.clone()),
            Self::Validation(text) => Error::Validation(text.clone()),
            Self::MalformedPolicyDocument(text) => Error::MalformedPolicyDocument(text.clone()),
            Self::InvalidMarker => Error::InvalidMarker(nothing),
            Self::InvalidCiphertext => Error::InvalidCiphertext(nothing),
            Self::IncorrectKey => Error::IncorrectKey(nothing),
            Self::InvalidKeyUsage(text) => Error::InvalidKeyUsage(text.clone()),
            Self::KeyUnavailable(arn) => Error::KeyUnavailable(arn.to_message()),
            Self::AccessDenied(text) => Error::AccessDenied(text.clone()),
            Self::Fenced(region) => Error::Fenced(region.to_string()),
            Self::KeyStore(exception, text) => Error::KeyStore(pb::KeyStoreError {
                exception: exception.to_field(),
                text: text.clone(),
            }),
            Self::DryRun => Error::DryRun(nothing),
            Self::RequestIdReused => Error::RequestIdReused(nothing),
            Self::RegionNotPaired(region) => Error::RegionNotPaired(region.to_string()),
            Self::StaleGuard => Error::StaleGuard(nothing),
            Self::Bootstrap(text) => Error::Bootstrap(text.clone()),
            Self::DependencyTimeout(text) => Error::DependencyTimeout(text.clone()),
            Self::Internal(text) => Error::Internal(text.clone()),
            Self::IncorrectKeyMaterial(text) => Error::IncorrectKeyMaterial(text.clone()),
            Self::InvalidImportToken => Error::InvalidImportToken(nothing),
            Self::ExpiredImportToken => Error::ExpiredImportToken(nothing),
            Self::InvalidSignature => Error::InvalidSignature(nothing),
            Self::InvalidMac => Error::InvalidMac(nothing),
            Self::AccessKeyEnded => Error::AccessKeyEnded(nothing),
            Self::IdentityConflict(text) => Error::IdentityConflict(text.clone()),
            Self::ArnNotFound(text) => Error::ArnNotFound(text.clone()),
            Self::NotFound(text) => Error::NotFound(text.clone()),
            Self::IdentityNotFound(id) => Error::IdentityNotFound(id.to_message()),
            Self::NotHomeRegion(id, home) => Error::NotHomeRegion(pb::kms_error::NotHomeRegion {
                identity: id.to_field(),
                home: home.to_string(),
            }),
        };
        pb::KmsError { error: Some(error) }
    }

    fn from_message(message: pb::KmsError, name: &'static str) -> Result<Self, DecodeError> {
        Ok(match message.error.ok_or(DecodeError::Missing("error"))? {
            Error::KeyNotFound(arn) => Self::KeyNotFound(Wire::from_message(arn, name)?),
            Error::AliasNotFound(arn) => Self::AliasNotFound(Wire::from_message(arn, name)?),
            Error::InvalidKeyId(text) => Self::InvalidKeyId(text),
            Error::InvalidArn(text) => Self::InvalidArn(text),
            Error::Disabled(arn) => Self::Disabled(Wire::from_message(arn, name)?),
            Error::InvalidState(state) => Self::InvalidState(
                Field::from_field(state.key, name)?,
                Field::from_field(state.problem, name)?,
            ),
            Error::UnsupportedOperation(text) => Self::UnsupportedOperation(text),
            Error::AlreadyExists(text) => Self::AlreadyExists(text),
            Error::InvalidAliasName(text) => Self::InvalidAliasName(text),
            Error::LimitExceeded(text) => Self::LimitExceeded(text),
            Error::Tag(text) => Self::Tag(text),
            Error::Validation(text) => Self::Validation(text),
            Error::MalformedPolicyDocument(text) => Self::MalformedPolicyDocument(text),
            Error::InvalidMarker(_) => Self::InvalidMarker,
            Error::InvalidCiphertext(_) => Self::InvalidCiphertext,
            Error::IncorrectKey(_) => Self::IncorrectKey,
            Error::InvalidKeyUsage(text) => Self::InvalidKeyUsage(text),
            Error::KeyUnavailable(arn) => Self::KeyUnavailable(Wire::from_message(arn, name)?),
            Error::AccessDenied(text) => Self::AccessDenied(text),
            Error::Fenced(region) => Self::Fenced(Wire::from_message(region, name)?),
            Error::KeyStore(error) => Self::KeyStore(Field::from_field(error.exception, name)?, error.text),
            Error::DryRun(_) => Self::DryRun,
            Error::RequestIdReused(_) => Self::RequestIdReused,
            Error::RegionNotPaired(region) => Self::RegionNotPaired(Wire::from_message(region, name)?),
            Error::StaleGuard(_) => Self::StaleGuard,
            Error::Bootstrap(text) => Self::Bootstrap(text),
            Error::DependencyTimeout(text) => Self::DependencyTimeout(text),
            Error::Internal(text) => Self::Internal(text),
            Error::IncorrectKeyMaterial(text) => Self::IncorrectKeyMaterial(text),
            Error::InvalidImportToken(_) => Self::InvalidImportToken,
            Error::ExpiredImportToken(_) => Self::ExpiredImportToken,
            Error::InvalidSignature(_) => Self::InvalidSignature,
            Error::InvalidMac(_) => Self::InvalidMac,
            Error::AccessKeyEnded(_) => Self::AccessKeyEnded,
            Error::IdentityConflict(text) => Self::IdentityConflict(text),
            Error::ArnNotFound(text) => Self::ArnNotFound(text),
            Error::NotFound(text) => Self::NotFound(text),
            Error::IdentityNotFound(id) => Self::IdentityNotFound(Wire::from_message(id, name)?),
            Error::NotHomeRegion(other) => Self::NotHomeRegion(
                Field::from_field(other.identity, name)?,
                Field::from_field(other.home, name)?,
            ),
        })
    }
}
