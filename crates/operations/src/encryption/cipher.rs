//! Parameter checks and key lookup, shared by Encrypt, Decrypt, ReEncrypt and their batches.

use super::loaded_key::{DecryptionKeyLookup, EncryptionKey, encryption_key, load_key};
use super::read_through::{authorize_identified, previous_key};
use kms_crypto::symmetric;
use kms_domain::KmsError;
use kms_domain::limits::{CIPHERTEXT_BYTES_MAX, PLAINTEXT_BYTES_MAX};
use kms_domain::vocabulary::ids::KeyIdKind;
use kms_domain::vocabulary::{EncryptionAlgorithm, EncryptionContext, KeyId, KeyReference, KeyUsage};
use kms_platform::errors::OperationError;
use kms_service::Service;
use kms_service::authorization::{AuthorizedKey, Authorizer};
use kms_service::validation::{ECHO_CHARS_MAX, KeyForms, blob_within, one_of};

pub(super) const FOREIGN_CIPHERTEXT: &str = "The ciphertext refers to a customer master key that does not exist, does not exist in this \
                                  region, or you are not allowed to access.";

/// The only valid value in `DryRunModifiers`.
const IGNORE_CIPHERTEXT: &str = "IGNORE_CIPHERTEXT";

/// The request parameters that select how a plaintext is, or was, encrypted.
pub(super) struct EncryptionTarget<'a> {
    pub(super) key_id: &'a str,
    pub(super) algorithm: EncryptionAlgorithm,
    pub(super) context: &'a EncryptionContext,
}

/// A ciphertext and the request parameters needed to decrypt it.
pub(super) struct DecryptionInput<'a> {
    pub(super) ciphertext: &'a [u8],
    pub(super) algorithm: EncryptionAlgorithm,
    pub(super) context: &'a EncryptionContext,
    pub(super) key_member: &'static str,
    pub(super) key_id: Option<&'a str>,
    /// The ciphertext's position in the request, if it may come from a previous KMS.
    pub(super) foreign: Option<usize>,
}

/// Parses an encryption algorithm parameter, which defaults to SYMMETRIC_DEFAULT. Rejects an encryption
/// context with RSA, which cannot authenticate one.
pub(super) fn algorithm(
    member: &str,
    text: Option<&str>,
    context: &EncryptionContext,
) -> Result<EncryptionAlgorithm, KmsError> {
    let Some(text) = text else {
        return Ok(EncryptionAlgorithm::SymmetricDefault);
    };
    let algorithm = one_of(
        member,
        text,
        EncryptionAlgorithm::ALL,
        EncryptionAlgorithm::as_str,
    )?;
    if algorithm != EncryptionAlgorithm::SymmetricDefault && !context.is_empty() {
        return Err(KmsError::Validation(format!(
            "An encryption context is not supported with the algorithm {algorithm}."
        )));
    }
    Ok(algorithm)
}

/// Checks the length of `Plaintext`.
pub(super) fn plaintext_parameter(plaintext: &[u8]) -> Result<(), KmsError> {
    blob_within("plaintext", plaintext, 1, PLAINTEXT_BYTES_MAX)
}

/// Checks that `CiphertextBlob` is present and has a valid length.
pub(super) fn ciphertext_parameter(blob: Option<&[u8]>) -> Result<&[u8], KmsError> {
    let Some(blob) = blob else {
        return Err(KmsError::Validation(
            "1 validation error detected: Value null at 'ciphertextBlob' failed to satisfy constraint: \
             Member must not be null"
                .into(),
        ));
    };
    blob_within("ciphertextBlob", blob, 1, CIPHERTEXT_BYTES_MAX)?;
    Ok(blob)
}

/// Authorizes and loads the key in the request's `KeyId`, for encryption.
pub(super) fn target_key(
    service: &Service,
    authorizer: &Authorizer<'_>,
    target: &EncryptionTarget<'_>,
) -> Result<EncryptionKey, OperationError> {
    let key = authorizer
        .with_encryption_context(target.context)
        .usable_key(target.key_id, target.algorithm)?;
    encryption_key(service, key, target.algorithm, target.context)
}

/// Finds and authorizes the key that decrypts a ciphertext. Errors take precedence in this order:
/// parsing, authorization, IncorrectKeyException, key state.
///
/// The items of a batch share the result, so it must depend on nothing of the ciphertext but its header.
/// A foreign ciphertext shares it with no other.
pub(super) fn decryption_key(
    service: &Service,
    authorizer: &Authorizer<'_>,
    request: &DecryptionInput<'_>,
) -> Result<DecryptionKeyLookup, OperationError> {
    let authorizer = authorizer.with_encryption_context(request.context);
    match request.algorithm {
        EncryptionAlgorithm::SymmetricDefault => symmetric_decryption_key(service, &authorizer, request),
        EncryptionAlgorithm::RsaesOaepSha1 | EncryptionAlgorithm::RsaesOaepSha256 => {
            rsa_decryption_key(service, &authorizer, request).map(Ok)
        }
    }
}

fn symmetric_decryption_key(
    service: &Service,
    authorizer: &Authorizer<'_>,
    request: &DecryptionInput<'_>,
) -> Result<DecryptionKeyLookup, OperationError> {
    let named = match request.key_id {
        Some(text) => Some(authorizer.key(request.key_member, text, KeyForms::Any)?),
        None => authorize_identified(service, authorizer, request)?,
    };

    let previous = match &named {
        Some(key) => previous_key(service, authorizer.call(), key, request)?,
        None => None,
    };
    if let Some(previous) = previous
        && let Some(key) = named
    {
        return Ok(Ok(EncryptionKey::at_previous_kms(
            &key.into_usable_with(request.algorithm)?,
            previous,
        )));
    }

    let header = symmetric::CiphertextHeader::parse(request.ciphertext).ok();
    let key = match (named, header) {
        (Some(key), Some(header)) if key.name().key_id != header.key_id => {
            // No two keys share a material id, so if the named key has this material, the key id in the
            // header is corrupt.
            return Err(match key.state().material(&key.name(), &header.material_id) {
                Some(_) => KmsError::InvalidCiphertext.into(),
                None => KmsError::IncorrectKey.into(),
            });
        }
        (Some(key), _) => key,
        (None, Some(header)) => named_by_ciphertext(authorizer, &header)?,
        (None, None) => return Err(KmsError::InvalidCiphertext.into()),
    };

    // Probably an RSA ciphertext, for which the caller must specify the algorithm.
    let needs_algorithm = header.is_none() && key.row().spec.is_rsa();
    if needs_algorithm && key.row().usage == KeyUsage::EncryptDecrypt {
        return Err(KmsError::InvalidCiphertext.into());
    }

    let key = key.into_usable_with(request.algorithm)?;
    let header = header.ok_or(KmsError::InvalidCiphertext)?;
    load_key(
        service,
        key,
        request.algorithm,
        request.context,
        header.material_id,
    )
}

/// An RSA ciphertext does not identify its key, so the request must.
fn rsa_decryption_key(
    service: &Service,
    authorizer: &Authorizer<'_>,
    request: &DecryptionInput<'_>,
) -> Result<EncryptionKey, OperationError> {
    let Some(text) = request.key_id else {
        return Err(KmsError::Validation(format!(
            "You must specify a key with the algorithm {}.",
            request.algorithm
        ))
        .into());
    };
    let key = authorizer.key(request.key_member, text, KeyForms::Any)?;
    let key = key.into_usable_with(request.algorithm)?;
    encryption_key(service, key, request.algorithm, request.context)
}

/// Returns a reference to the key in the header of a symmetric ciphertext.
pub(super) fn key_of_ciphertext(authorizer: &Authorizer<'_>, ciphertext: &[u8]) -> Option<KeyReference> {
    let header = symmetric::CiphertextHeader::parse(ciphertext).ok()?;
    Some(authorizer.key_with_id(header.key_id).0)
}

/// Authorizes the key in a ciphertext's header, in whichever account it is. A missing key and a forbidden key
/// of another account give the same error. If the key id is one bit away from an accessible key that has the
/// material, the ciphertext is reported as invalid instead.
fn named_by_ciphertext(
    authorizer: &Authorizer<'_>,
    header: &symmetric::CiphertextHeader,
) -> Result<AuthorizedKey, OperationError> {
    let (reference, is_own) = authorizer.key_with_id(header.key_id);
    match authorizer.reference(&reference) {
        Err(
            OperationError::Kms(KmsError::KeyNotFound(_) | KmsError::AccessDenied(_))
            | OperationError::Caused(KmsError::AccessDenied(_), _),
        ) if !is_own => {
            if authorizer.may_use_key_with_material(one_bit_away(header.key_id), &header.material_id) {
                Err(KmsError::InvalidCiphertext.into())
            } else {
                Err(KmsError::AccessDenied(FOREIGN_CIPHERTEXT.into()).into())
            }
        }
        authorized => authorized,
    }
}

/// The key ids that differ from `key_id` by one bit in a ciphertext's header.
fn one_bit_away(key_id: KeyId) -> impl Iterator<Item = KeyId> {
    let kind = match key_id.kind {
        KeyIdKind::Uuid => KeyIdKind::MultiRegion,
        KeyIdKind::MultiRegion => KeyIdKind::Uuid,
    };
    let flipped = (0..u128::BITS).map(move |bit| KeyId {
        bytes: (u128::from_be_bytes(key_id.bytes) ^ (1 << bit)).to_be_bytes(),
        ..key_id
    });
    flipped.chain([KeyId { kind, ..key_id }])
}

/// Validates `DryRunModifiers` and returns whether the dry run checks only the keys, without a ciphertext.
pub(super) fn ignores_ciphertext(modifiers: &[String], dry_run: Option<bool>) -> Result<bool, KmsError> {
    if let Some(unknown) = modifiers.iter().find(|modifier| *modifier != IGNORE_CIPHERTEXT) {
        return Err(KmsError::Validation(format!(
            "1 validation error detected: Value '[{}]' at 'dryRunModifiers' failed to satisfy constraint: Member must satisfy \
             constraint: [Member must satisfy enum value set: [{IGNORE_CIPHERTEXT}]]",
            unknown.chars().take(ECHO_CHARS_MAX).collect::<String>()
        )));
    }
    match (modifiers.is_empty(), dry_run) {
        (true, _) => Ok(false),
        (false, Some(true)) => Ok(true),
        (false, _) => Err(KmsError::Validation(
            "DryRunModifiers can only be specified with DryRun.".into(),
        )),
    }
}

/// Requires a key id parameter, for a dry run that has no ciphertext to identify the key.
pub(super) fn named_key<'a>(member: &str, key_id: Option<&'a str>) -> Result<&'a str, KmsError> {
    let missing = || {
        KmsError::Validation(format!(
            "{member} is required with the dry run modifier {IGNORE_CIPHERTEXT}."
        ))
    };
    key_id.ok_or_else(missing)
}
