//! Key lookup, encryption and decryption, shared by Encrypt, Decrypt, ReEncrypt and the data key operations.
//!
//! Symmetric keys produce this service's ciphertext format. RSA keys produce plain RSA-OAEP.
//! The calls to custom key stores are boxed, so that they do not enlarge the future of every other call.

use crate::errors::OperationError;
use crate::key_stores::hsm::HsmKey;
use crate::service::authorization::{AuthorizedKey, Authorizer};
use crate::service::call::Call;
use crate::service::usable_key::CheckedKey;
use crate::service::validation::{ECHO_CHARS_MAX, KeyForms, blob_within, one_of, stop_if_dry_run};
use crate::service::{Service, material_name};
use kms_crypto::{CryptoError, KeyMaterial, MaterialName, SecretBytes, rsa_oaep, symmetric};
use kms_domain::KmsError;
use kms_domain::limits::CIPHERTEXT_BYTES_MAX;
use kms_domain::model::key::KeyName;
use kms_domain::multi_region::may_hold_more;
use kms_domain::vocabulary::ids::KeyIdKind;
use kms_domain::vocabulary::{
    EncryptionAlgorithm, EncryptionContext, KeyId, KeyOrigin, KeyReference, KeyUsage, MaterialId, RegionName,
};
use std::sync::Arc;
use tokio::time::Instant;

const FOREIGN_CIPHERTEXT: &str = "The ciphertext refers to a customer master key that does not exist, does not exist in this \
                                  region, or you are not allowed to access.";

/// The only valid value in `DryRunModifiers`.
const IGNORE_CIPHERTEXT: &str = "IGNORE_CIPHERTEXT";

/// A new ciphertext and the key that encrypted it.
pub(super) struct Encrypted {
    pub(super) ciphertext: Vec<u8>,
    pub(super) key: KeyName,
    pub(super) key_arn: String,
    /// Present only for symmetric keys.
    pub(super) material_id: Option<MaterialId>,
}

/// An authorized, usable key and the means to use it. It may outlive the view that authorized it, because
/// the service authorizes again if an operation takes too long.
pub(super) struct EncryptionKey {
    pub(super) key: KeyName,
    pub(super) key_arn: String,
    algorithm: EncryptionAlgorithm,
    name: MaterialName,
    holder: Holder,
}

/// Where a key's cryptographic operations run.
enum Holder {
    /// In this process.
    Local(Arc<KeyMaterial>),
    /// In an HSM.
    Hsm(Box<HsmKey>),
    /// The inner layer in this process, and the outer layer behind an XKS proxy.
    External(Arc<KeyMaterial>, Box<CheckedKey>),
}

impl EncryptionKey {
    /// The key in its HSMs, if it is an HSM key.
    pub(super) fn in_hsm(&self) -> Option<&HsmKey> {
        match &self.holder {
            Holder::Hsm(key) => Some(key),
            Holder::Local(_) | Holder::External(..) => None,
        }
    }

    /// The id of the material in use. Responses include it only for symmetric keys.
    pub(super) fn material_id(&self) -> Option<MaterialId> {
        (self.algorithm == EncryptionAlgorithm::SymmetricDefault).then_some(self.name.material_id)
    }
}

/// The key for a ciphertext, or `Err` if this region does not have the material that the ciphertext refers
/// to.
pub(super) type DecryptionKeyLookup = Result<EncryptionKey, Box<UnknownMaterial>>;

/// A material id in a ciphertext that this region's copy of the authorized key does not have.
pub(super) struct UnknownMaterial {
    key: CheckedKey,
    id: MaterialId,
}

/// A ciphertext and the request parameters needed to decrypt it.
pub(super) struct DecryptionInput<'a> {
    pub(super) ciphertext: &'a [u8],
    pub(super) algorithm: EncryptionAlgorithm,
    pub(super) context: &'a EncryptionContext,
    pub(super) key_member: &'static str,
    pub(super) key_id: Option<&'a str>,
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

impl Service {
    /// Loads the current material of a key that has been checked for use with `algorithm`.
    pub(super) fn encryption_key(
        &self,
        key: CheckedKey,
        algorithm: EncryptionAlgorithm,
    ) -> Result<EncryptionKey, OperationError> {
        if key.row().origin == KeyOrigin::AwsCloudHsm {
            self.key_stores.hsm.check_may_encrypt(&key)?;
        }
        let unavailable = |key: &CheckedKey| KmsError::KeyUnavailable(key.arn().clone());
        let current = key.row().current_material.ok_or_else(|| unavailable(&key))?;
        self.load_key(key, algorithm, current)?
            .map_err(|unknown| unavailable(&unknown.key).into())
    }

    /// Loads one material of a key. The key's origin decides where it is used, never the ciphertext.
    fn load_key(
        &self,
        key: CheckedKey,
        algorithm: EncryptionAlgorithm,
        id: MaterialId,
    ) -> Result<DecryptionKeyLookup, OperationError> {
        let origin = key.row().origin;
        let found = match origin {
            KeyOrigin::AwsCloudHsm => match key.state().material(&key.name(), &id) {
                Some(row) => Some((
                    material_name(row),
                    Holder::Hsm(Box::new(self.key_stores.hsm.key(&key, row)?)),
                )),
                None => None,
            },
            _ => (self.material(&key, &id)?)
                .map(|(row, material)| (material_name(row), Holder::Local(material))),
        };
        let Some((name, holder)) = found else {
            return Ok(Err(Box::new(UnknownMaterial { key, id })));
        };
        Ok(Ok(EncryptionKey {
            key: key.name(),
            key_arn: key.arn().to_string(),
            algorithm,
            name,
            holder: match (origin, holder) {
                (KeyOrigin::ExternalKeyStore, Holder::Local(inner)) => Holder::External(inner, Box::new(key)),
                (_, holder) => holder,
            },
        }))
    }

    /// Encrypts `plaintext`. A dry run checks its length, but never reaches a custom key store.
    pub(super) async fn encrypt_bytes(
        &self,
        call: &Call,
        key: &EncryptionKey,
        context: &EncryptionContext,
        plaintext: &[u8],
        dry_run: Option<bool>,
    ) -> Result<Encrypted, OperationError> {
        let ciphertext = match &key.holder {
            Holder::Local(material) => {
                let ciphertext = self.encrypt_locally(key, material, context, plaintext)?;
                stop_if_dry_run(dry_run)?;
                ciphertext
            }
            Holder::Hsm(in_hsm) => {
                stop_if_dry_run(dry_run)?;
                Box::pin(self.key_stores.hsm.encrypt(in_hsm, context, plaintext)).await?
            }
            Holder::External(material, checked) => {
                stop_if_dry_run(dry_run)?;
                let inner = self.encrypt_locally(key, material, context, plaintext)?;
                let proxies = &self.key_stores.external;
                Box::pin(proxies.encrypt(call, checked, &key.name, context, &inner)).await?
            }
        };
        Ok(Encrypted {
            ciphertext,
            key: key.key,
            key_arn: key.key_arn.clone(),
            material_id: key.material_id(),
        })
    }

    /// Encrypts in this process. This runs inline, because the RSA public key operation is fast.
    fn encrypt_locally(
        &self,
        key: &EncryptionKey,
        material: &KeyMaterial,
        context: &EncryptionContext,
        plaintext: &[u8],
    ) -> Result<Vec<u8>, OperationError> {
        match material {
            KeyMaterial::Symmetric(symmetric) => Ok(self
                .keyring
                .with_rng(|rng| symmetric::encrypt(symmetric, &key.name, context, plaintext, rng))?),
            rsa => rsa_oaep::encrypt(rsa, key.algorithm, plaintext).map_err(|e| oaep_error(key, rsa, e)),
        }
    }

    /// Finds and authorizes the key that decrypts a ciphertext. Errors take precedence in this order:
    /// parsing, authorization, IncorrectKeyException, key state.
    pub(super) fn decryption_key(
        &self,
        authorizer: &Authorizer<'_>,
        request: &DecryptionInput<'_>,
    ) -> Result<DecryptionKeyLookup, OperationError> {
        let authorizer = authorizer.with_encryption_context(request.context);
        match request.algorithm {
            EncryptionAlgorithm::SymmetricDefault => self.symmetric_decryption_key(&authorizer, request),
            EncryptionAlgorithm::RsaesOaepSha1 | EncryptionAlgorithm::RsaesOaepSha256 => {
                self.rsa_decryption_key(&authorizer, request).map(Ok)
            }
        }
    }

    fn symmetric_decryption_key(
        &self,
        authorizer: &Authorizer<'_>,
        request: &DecryptionInput<'_>,
    ) -> Result<DecryptionKeyLookup, OperationError> {
        let named = request
            .key_id
            .map(|text| authorizer.key(request.key_member, text, KeyForms::Any))
            .transpose()?;
        let header = symmetric::CiphertextHeader::parse(request.ciphertext).ok();
        let key = match (named, header) {
            (Some(key), Some(header)) if key.name().key_id != header.key_id => {
                // Material ids are random, so if the named key has this material, the key id in the header is
                // corrupt.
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
        self.load_key(key, request.algorithm, header.material_id)
    }

    /// Returns the key from `lookup`, or the error for missing material. The ciphertext is invalid only if no
    /// other region has the material either. If another region has it or does not respond, the error is
    /// KeyUnavailableException, so that the caller retries.
    pub(super) async fn require_material(
        &self,
        call: &Call,
        lookup: DecryptionKeyLookup,
    ) -> Result<EncryptionKey, OperationError> {
        let UnknownMaterial { key, id } = match lookup {
            Ok(found) => return Ok(found),
            Err(unknown) => *unknown,
        };
        let others: Vec<RegionName> = may_hold_more(key.state(), key.row())
            .into_iter()
            .cloned()
            .collect();
        // Wait at most half of the remaining time, so that the caller receives the error before its deadline.
        let max_wait = call.deadline.saturating_duration_since(Instant::now()) / 2;
        // Box this rarely used future, which would otherwise enlarge the future of every decryption.
        match others.is_empty()
            || Box::pin(
                self.replication
                    .all_lack_material(&others, &key.name(), &id, max_wait),
            )
            .await
        {
            true => Err(KmsError::InvalidCiphertext.into()),
            false => Err(KmsError::KeyUnavailable(key.arn().clone()).into()),
        }
    }

    /// An RSA ciphertext does not identify its key, so the request must.
    fn rsa_decryption_key(
        &self,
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
        self.encryption_key(key, request.algorithm)
    }

    /// Decrypts the ciphertext. Every cryptographic failure becomes the same InvalidCiphertextException, except
    /// those that the XKS specification assigns another error.
    pub(super) async fn decrypt_bytes(
        &self,
        call: &Call,
        key: &EncryptionKey,
        request: &DecryptionInput<'_>,
    ) -> Result<SecretBytes, OperationError> {
        let (context, ciphertext) = (request.context, request.ciphertext);
        let material = match &key.holder {
            Holder::Local(material) => material,
            Holder::Hsm(in_hsm) => return Box::pin(in_hsm.decrypt(context, ciphertext)).await,
            Holder::External(material, checked) => {
                let proxies = &self.key_stores.external;
                let inner = Box::pin(proxies.decrypt(call, checked, &key.name, context, ciphertext)).await?;
                return (material.as_symmetric())
                    .and_then(|material| symmetric::decrypt(material, &key.name, context, &inner).ok())
                    .ok_or_else(|| proxies.invalid_inner_ciphertext(checked));
            }
        };
        let decrypted = match &**material {
            KeyMaterial::Symmetric(symmetric) => {
                symmetric::decrypt(symmetric, &key.name, context, ciphertext)
            }
            _ => {
                let (algorithm, ciphertext) = (key.algorithm, ciphertext.to_vec());
                self.private_operation(call, material, move |rsa| {
                    rsa_oaep::decrypt(rsa, algorithm, &ciphertext)
                })
                .await?
            }
        };
        decrypted.map_err(|_: CryptoError| KmsError::InvalidCiphertext.into())
    }
}

/// Converts an RSA-OAEP error. As in AWS KMS, the message for an oversized plaintext gives the limit.
fn oaep_error(key: &EncryptionKey, material: &KeyMaterial, error: CryptoError) -> OperationError {
    match error {
        CryptoError::OaepPlaintextLength { max_bytes } => KmsError::Validation(format!(
            "Algorithm {} and key spec {} cannot encrypt data larger than {max_bytes} bytes.",
            key.algorithm,
            material.spec()
        ))
        .into(),
        other => other.into(),
    }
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
        Err(OperationError::Kms(KmsError::KeyNotFound(_) | KmsError::AccessDenied(_))) if !is_own => {
            match authorizer.may_use_key_with_material(one_bit_away(header.key_id), &header.material_id) {
                true => Err(KmsError::InvalidCiphertext.into()),
                false => Err(KmsError::AccessDenied(FOREIGN_CIPHERTEXT.into()).into()),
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
