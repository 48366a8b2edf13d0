//! A key that is ready for use with one encryption context, and encryption and decryption with it.
//!
//! Symmetric keys produce this service's ciphertext format. RSA keys produce plain RSA-OAEP.
//! The calls to custom key stores are boxed, so that they do not enlarge the future of every other call.

use super::read_through::PreviousKey;
use kms_crypto::data_key::{NumberOfBytes, generate_data_key};
use kms_crypto::symmetric::{Cipher, SALT_BYTES};
use kms_crypto::{CryptoError, CryptoRng, KeyMaterial, MaterialName, SecretBytes, rsa_oaep};
use kms_domain::KmsError;
use kms_domain::model::key::KeyName;
use kms_domain::multi_region::may_hold_more;
use kms_domain::vocabulary::{EncryptionAlgorithm, EncryptionContext, KeyOrigin, MaterialId, RegionName};
use kms_key_stores::hsm::HsmKey;
use kms_platform::errors::OperationError;
use kms_service::call::Call;
use kms_service::usable_key::CheckedKey;
use kms_service::validation::stop_if_dry_run;
use kms_service::{Service, material_name};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::OnceCell;
use tokio::time::Instant;

/// An authorized, usable key, bound to the encryption context for which it was authorized. It may outlive the
/// view that authorized it, because the service authorizes again if an operation takes too long.
pub(super) struct EncryptionKey {
    pub(super) key: KeyName,
    pub(super) key_arn: String,
    pub(super) name: MaterialName,
    algorithm: EncryptionAlgorithm,
    holder: Holder,
    /// See [`prepare_for_many`].
    rng: Option<Mutex<Box<dyn CryptoRng + Send>>>,
}

/// Where a key's cryptographic operations run.
enum Holder {
    /// In this process.
    Symmetric(Box<Cipher>),
    /// In this process, without an encryption context.
    Rsa(Arc<KeyMaterial>),
    /// In an HSM.
    Hsm(Box<InStore<HsmKey>>),
    /// The inner layer in this process, and the outer layer behind an XKS proxy.
    External(Box<InStore<Cipher>>),
    /// In the previous KMS, which only decrypts.
    Previous(Box<PreviousKey>),
}

/// A key in a custom key store, with what each call to the store needs.
struct InStore<T> {
    material: T,
    checked: CheckedKey,
    context: EncryptionContext,
}

impl<T> InStore<T> {
    fn new(material: T, checked: CheckedKey, context: &EncryptionContext) -> Box<Self> {
        Box::new(Self {
            material,
            checked,
            context: context.clone(),
        })
    }
}

impl EncryptionKey {
    /// A key for one ciphertext of the previous KMS. This region knows no id of that material.
    pub(super) fn at_previous_kms(key: &CheckedKey, previous: PreviousKey) -> Self {
        let KeyName { account, key_id } = key.name();
        Self {
            key: key.name(),
            key_arn: key.arn().to_text(),
            name: MaterialName {
                account,
                key_id,
                material_id: MaterialId([0; 32]),
            },
            algorithm: EncryptionAlgorithm::SymmetricDefault,
            holder: Holder::Previous(Box::new(previous)),
            rng: None,
        }
    }

    /// Whether operations with the key finish without waiting for a key store or the RSA threads.
    pub(super) const fn is_local_symmetric(&self) -> bool {
        matches!(self.holder, Holder::Symmetric(_))
    }

    /// The id of the material in use, as responses have it. They include it only for symmetric keys.
    pub(super) fn material_id(&self) -> Option<String> {
        (!matches!(self.holder, Holder::Rsa(_) | Holder::Previous(_)))
            .then(|| self.name.material_id.to_string())
    }
}

/// The key for a ciphertext, or `Err` if this region does not have the material that the ciphertext refers
/// to.
pub(super) type DecryptionKeyLookup = Result<EncryptionKey, Box<UnknownMaterial>>;

/// A material id in a ciphertext that this region's copy of the authorized key does not have.
pub(super) struct UnknownMaterial {
    key: CheckedKey,
    id: MaterialId,
    /// Whether no other region has it either. The items of a batch share one query.
    is_nowhere: OnceCell<bool>,
}

/// Loads the current material of a key that has been checked for use with `algorithm`.
pub(super) fn encryption_key(
    service: &Service,
    key: CheckedKey,
    algorithm: EncryptionAlgorithm,
    context: &EncryptionContext,
) -> Result<EncryptionKey, OperationError> {
    if key.row().origin == KeyOrigin::AwsCloudHsm {
        service.key_stores.hsm.check_may_encrypt(&key)?;
    }
    let unavailable = |key: &CheckedKey| KmsError::KeyUnavailable(key.arn().clone());
    let current = key.material_in_use()?;
    load_key(service, key, algorithm, context, current)?.map_err(|unknown| unavailable(&unknown.key).into())
}

/// Loads one material of a key. The key's origin decides where it is used, never the ciphertext.
pub(super) fn load_key(
    service: &Service,
    key: CheckedKey,
    algorithm: EncryptionAlgorithm,
    context: &EncryptionContext,
    id: MaterialId,
) -> Result<DecryptionKeyLookup, OperationError> {
    let unknown = |key| {
        let is_nowhere = OnceCell::new();
        Ok(Err(Box::new(UnknownMaterial { key, id, is_nowhere })))
    };
    let key_name = key.name();
    let key_arn = key.arn().to_text();
    let origin = key.row().origin;

    let (name, holder) = if origin == KeyOrigin::AwsCloudHsm {
        let Some(row) = key.state().material(&key_name, &id) else {
            return unknown(key);
        };
        let name = material_name(row);
        let in_hsm = service.key_stores.hsm.key(&key, row)?;
        (name, Holder::Hsm(InStore::new(in_hsm, key, context)))
    } else {
        let found = service.material(&key, &id)?;
        let Some((name, material)) = found.map(|(row, material)| (material_name(row), material)) else {
            return unknown(key);
        };
        let cipher = material
            .as_symmetric()
            .map(|material| Cipher::new(material, &name, context));
        let holder = match (origin, cipher) {
            (KeyOrigin::ExternalKeyStore, Some(inner)) => Holder::External(InStore::new(inner, key, context)),
            (_, Some(cipher)) => Holder::Symmetric(Box::new(cipher)),
            (_, None) => Holder::Rsa(material),
        };
        (name, holder)
    };

    Ok(Ok(EncryptionKey {
        key: key_name,
        key_arn,
        name,
        algorithm,
        holder,
        rng: None,
    }))
}

/// Lets `count` encryptions with `key` share the system calls for their salts, and for data keys of
/// `data_key_bytes` each. The encryptions must run in a fixed order, or the clones of a virtual machine
/// could use one buffered salt for different plaintexts.
pub(super) fn prepare_for_many(
    service: &Service,
    key: &mut EncryptionKey,
    count: usize,
    data_key_bytes: usize,
) {
    let draws_repeatedly = count > 1 || data_key_bytes > 0;
    if draws_repeatedly && key.is_local_symmetric() {
        let expected_bytes = count * (SALT_BYTES + data_key_bytes);
        key.rng = Some(Mutex::new(service.keyring.buffered_rng(expected_bytes)));
    }
}

fn with_rng_of<T>(service: &Service, key: &EncryptionKey, use_it: impl FnOnce(&mut dyn CryptoRng) -> T) -> T {
    match &key.rng {
        Some(rng) => use_it(&mut **rng.lock().unwrap_or_else(PoisonError::into_inner)),
        None => service.keyring.with_rng(use_it),
    }
}

/// Encrypts `plaintext`. A dry run checks its length, but never reaches a custom key store.
pub(super) async fn encrypt_bytes(
    service: &Service,
    call: &Call,
    key: &EncryptionKey,
    plaintext: &[u8],
    dry_run: Option<bool>,
) -> Result<Vec<u8>, OperationError> {
    let ciphertext = match &key.holder {
        Holder::Symmetric(cipher) => with_rng_of(service, key, |rng| cipher.encrypt(plaintext, rng))?,
        Holder::Previous(_) => {
            return Err(KmsError::Internal("the previous KMS does not encrypt".into()).into());
        }
        // This runs inline, because the RSA public key operation is fast.
        Holder::Rsa(rsa) => {
            rsa_oaep::encrypt(rsa, key.algorithm, plaintext).map_err(|e| oaep_error(key, rsa, e))?
        }
        Holder::Hsm(stored) => {
            stop_if_dry_run(dry_run)?;
            let hsms = &service.key_stores.hsm;
            // The earlier items of a batch may have used up the key's encryptions.
            hsms.check_may_encrypt(&stored.checked)?;
            Box::pin(hsms.encrypt(&stored.material, &stored.context, plaintext)).await?
        }
        Holder::External(stored) => {
            stop_if_dry_run(dry_run)?;
            let inner = with_rng_of(service, key, |rng| stored.material.encrypt(plaintext, rng))?;
            let proxies = &service.key_stores.external;
            Box::pin(proxies.encrypt(call, &stored.checked, &key.name, &stored.context, &inner)).await?
        }
    };
    stop_if_dry_run(dry_run)?;
    Ok(ciphertext)
}

/// Generates a data key and returns it with its ciphertext. For an HSM key, the HSM generates it.
pub(super) async fn encrypt_new_data_key(
    service: &Service,
    call: &Call,
    key: &EncryptionKey,
    length: NumberOfBytes,
) -> Result<(SecretBytes, Vec<u8>), OperationError> {
    let data_key = match &key.holder {
        Holder::Hsm(stored) => Box::pin(stored.material.generate_data_key(length.get())).await?,
        _ => with_rng_of(service, key, |rng| generate_data_key(length, rng)),
    };
    let ciphertext = encrypt_bytes(service, call, key, data_key.expose(), None).await?;
    Ok((data_key, ciphertext))
}

/// Returns the error for missing material. The ciphertext is invalid only if no other region has the
/// material either. If another region has it or does not respond, the error is KeyUnavailableException,
/// so that the caller retries.
pub(super) async fn missing_material(
    service: &Service,
    call: &Call,
    unknown: &UnknownMaterial,
) -> OperationError {
    let UnknownMaterial { key, id, is_nowhere } = unknown;
    let query = || async move {
        let others = may_hold_more(key.state(), key.row());
        let others: Vec<RegionName> = others.into_iter().cloned().collect();
        // Wait at most half of the remaining time, so that the caller receives the error before its
        // deadline.
        let max_wait = call.deadline.saturating_duration_since(Instant::now()) / 2;
        let name = key.name();
        others.is_empty()
            || (service
                .replication
                .all_lack_material(&others, &name, id, max_wait))
            .await
    };
    // Box this rarely used future, which would otherwise enlarge the future of every decryption.
    let is_unknown_everywhere = *Box::pin(is_nowhere.get_or_init(query)).await;
    if is_unknown_everywhere {
        KmsError::InvalidCiphertext.into()
    } else {
        KmsError::KeyUnavailable(key.arn().clone()).into()
    }
}

/// Returns the key from `lookup`, or the error of [`missing_material`].
pub(super) async fn require_material(
    service: &Service,
    call: &Call,
    lookup: DecryptionKeyLookup,
) -> Result<EncryptionKey, OperationError> {
    match lookup {
        Ok(key) => Ok(key),
        Err(unknown) => Err(missing_material(service, call, &unknown).await),
    }
}

/// Decrypts the ciphertext. Every cryptographic failure becomes the same InvalidCiphertextException,
/// except those that the XKS specification assigns another error.
pub(super) async fn decrypt_bytes(
    service: &Service,
    call: &Call,
    key: &EncryptionKey,
    ciphertext: &[u8],
) -> Result<SecretBytes, OperationError> {
    let decrypted = match &key.holder {
        Holder::Symmetric(cipher) => cipher.decrypt(ciphertext),
        Holder::Previous(key) => return Box::pin(key.decrypt(service, call, ciphertext)).await,
        Holder::Rsa(material) => {
            let algorithm = key.algorithm;
            let ciphertext = ciphertext.to_vec();
            let decrypt = move |rsa: &KeyMaterial| rsa_oaep::decrypt(rsa, algorithm, &ciphertext);
            Box::pin(service.private_operation(call, material, decrypt)).await?
        }
        Holder::Hsm(stored) => {
            return Box::pin(stored.material.decrypt(&stored.context, ciphertext)).await;
        }
        Holder::External(stored) => {
            let proxies = &service.key_stores.external;
            let checked = &stored.checked;
            let inner =
                Box::pin(proxies.decrypt(call, checked, &key.name, &stored.context, ciphertext)).await?;
            let decrypted = stored.material.decrypt(&inner);
            return decrypted.map_err(|_| proxies.invalid_inner_ciphertext(checked));
        }
    };
    decrypted.map_err(|_: CryptoError| KmsError::InvalidCiphertext.into())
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
