//! The value of a KMIP object, which is the only stored material that a caller can receive.

use crate::wrap::{MaterialContext, WrappingKey};
use crate::{CryptoError, SecretBytes};
use aws_lc_rs::aead::{AES_128_GCM, AES_192_GCM, AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::cipher::{
    AES_128, AES_192, AES_256, DecryptionContext, EncryptionContext, PaddedBlockDecryptingKey,
    PaddedBlockEncryptingKey, UnboundCipherKey,
};
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::error::Unspecified;
use kms_domain::limits::KMIP_VALUE_BYTES_MAX;
use kms_domain::vocabulary::{KeyOrigin, KeySpec};
use zeroize::Zeroizing;

/// The size of an AES block and of a CBC initialization vector.
pub const BLOCK_BYTES: usize = 16;

/// The size of a GCM initialization vector.
pub const GCM_IV_BYTES: usize = 12;

/// The size of a GCM authentication tag.
pub const GCM_TAG_BYTES: usize = 16;

/// An AES key, a secret or opaque bytes.
pub struct KmipMaterial(SecretBytes);

impl KmipMaterial {
    /// Copies a value. Returns `None` if it is empty or longer than [`KMIP_VALUE_BYTES_MAX`].
    pub fn copy_of(bytes: &[u8]) -> Option<Self> {
        (1..=KMIP_VALUE_BYTES_MAX)
            .contains(&bytes.len())
            .then(|| Self(SecretBytes::copy_of(bytes)))
    }

    pub(crate) fn from_stored(bytes: &[u8]) -> Result<Self, CryptoError> {
        Self::copy_of(bytes).ok_or(CryptoError::StoredFormat("a KMIP object is empty or too long"))
    }

    /// Unwraps a value. The spec and origin in `context` are replaced by KMIP, so the material of a KMS key fails
    /// authentication whatever its row claims.
    ///
    /// # Errors
    /// [`CryptoError::Unwrap`] or [`CryptoError::StoredFormat`].
    pub fn unwrap(
        key: &WrappingKey,
        context: &MaterialContext<'_>,
        wrapped: &[u8],
    ) -> Result<Self, CryptoError> {
        let context = MaterialContext {
            spec: KeySpec::Kmip,
            origin: KeyOrigin::Kmip,
            ..*context
        };
        Self::from_stored(key.unwrap_material_bytes(&context, wrapped)?.expose())
    }

    /// The bytes. Do not copy them into anything that is not zeroized.
    pub fn export(&self) -> &[u8] {
        self.0.expose()
    }

    /// Compares the value with `other` in constant time.
    pub fn equals(&self, other: &[u8]) -> bool {
        aws_lc_rs::constant_time::verify_slices_are_equal(self.export(), other).is_ok()
    }

    /// The SHA-256 digest of the value.
    pub fn sha256(&self) -> Vec<u8> {
        digest(&SHA256, self.export()).as_ref().to_vec()
    }

    /// Encrypts with AES-CBC and PKCS#5 padding.
    ///
    /// # Errors
    /// [`CryptoError::Library`] if the value is not an AES key.
    pub fn encrypt_cbc(&self, iv: [u8; BLOCK_BYTES], plaintext: &[u8]) -> Result<SecretBytes, CryptoError> {
        // The capacity includes the padding, so that no reallocation leaves the plaintext behind.
        let mut buffer = Zeroizing::new(Vec::with_capacity(plaintext.len() + BLOCK_BYTES));
        buffer.extend_from_slice(plaintext);
        self.aes_key()
            .and_then(PaddedBlockEncryptingKey::cbc_pkcs7)
            .and_then(|key| key.less_safe_encrypt(&mut *buffer, EncryptionContext::Iv128(iv.into())))
            .map_err(|_| CryptoError::Library("AES-CBC"))?;
        Ok(SecretBytes::copy_of(&buffer))
    }

    /// Reverses [`KmipMaterial::encrypt_cbc`]. CBC does not detect a modified ciphertext.
    ///
    /// # Errors
    /// [`CryptoError::InvalidCiphertext`] if the length or the padding is wrong.
    pub fn decrypt_cbc(&self, iv: [u8; BLOCK_BYTES], ciphertext: &[u8]) -> Result<SecretBytes, CryptoError> {
        let mut buffer = SecretBytes::copy_of(ciphertext);
        self.aes_key()
            .and_then(PaddedBlockDecryptingKey::cbc_pkcs7)
            .and_then(|key| key.decrypt(buffer.expose_mut(), DecryptionContext::Iv128(iv.into())))
            .map(|plaintext| SecretBytes::copy_of(plaintext))
            .map_err(|_| CryptoError::InvalidCiphertext)
    }

    /// Encrypts with AES-GCM, and appends the tag.
    ///
    /// # Errors
    /// [`CryptoError::Library`] if the value is not an AES key.
    pub fn encrypt_gcm(
        &self,
        iv: [u8; GCM_IV_BYTES],
        aad: &[u8],
        plaintext: &[u8],
    ) -> Result<Vec<u8>, CryptoError> {
        let nonce = Nonce::assume_unique_for_key(iv);
        let mut buffer = SecretBytes::copy_of(plaintext);
        let tag = self
            .gcm_key()
            .and_then(|key| key.seal_in_place_separate_tag(nonce, Aad::from(aad), buffer.expose_mut()))
            .map_err(|_| CryptoError::Library("AES-GCM"))?;
        Ok([buffer.expose(), tag.as_ref()].concat())
    }

    /// Reverses [`KmipMaterial::encrypt_gcm`].
    ///
    /// # Errors
    /// [`CryptoError::InvalidCiphertext`] if the tag does not match.
    pub fn decrypt_gcm(
        &self,
        iv: [u8; GCM_IV_BYTES],
        aad: &[u8],
        ciphertext: &[u8],
    ) -> Result<SecretBytes, CryptoError> {
        let nonce = Nonce::assume_unique_for_key(iv);
        let mut buffer = SecretBytes::copy_of(ciphertext);
        self.gcm_key()
            .and_then(|key| key.open_in_place(nonce, Aad::from(aad), buffer.expose_mut()))
            .map(|plaintext| SecretBytes::copy_of(plaintext))
            .map_err(|_| CryptoError::InvalidCiphertext)
    }

    fn gcm_key(&self) -> Result<LessSafeKey, Unspecified> {
        let algorithm = [&AES_128_GCM, &AES_192_GCM, &AES_256_GCM]
            .into_iter()
            .find(|algorithm| algorithm.key_len() == self.0.len())
            .ok_or(Unspecified)?;
        UnboundKey::new(algorithm, self.export()).map(LessSafeKey::new)
    }

    fn aes_key(&self) -> Result<UnboundCipherKey, Unspecified> {
        let algorithm = match self.0.len() {
            16 => &AES_128,
            24 => &AES_192,
            32 => &AES_256,
            _ => return Err(Unspecified),
        };
        UnboundCipherKey::new(algorithm, self.export())
    }
}
