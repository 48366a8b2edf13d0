//! Key encapsulation with ML-KEM.

use crate::SecretBytes;
use crate::error::CryptoError;
use crate::material::KeyMaterial;

/// A shared secret, and the ciphertext from which the private key recovers it.
pub struct Encapsulated {
    /// 32 bytes.
    pub shared_secret: SecretBytes,
    /// 768, 1,088 or 1,568 bytes for ML-KEM-512, 768 and 1024.
    pub ciphertext: Vec<u8>,
}

/// Generates a shared secret for this key (FIPS 203, ML-KEM.Encaps), using AWS-LC's random generator.
///
/// # Errors
/// [`CryptoError::WrongSpec`] if the key is not an ML-KEM key.
pub fn encapsulate(material: &KeyMaterial) -> Result<Encapsulated, CryptoError> {
    match material {
        KeyMaterial::MlKem(key) => key.encapsulate(),
        _ => Err(CryptoError::WrongSpec(material.spec())),
    }
}

/// Recovers the shared secret from a ciphertext (FIPS 203, ML-KEM.Decaps).
///
/// ML-KEM rejects implicitly: an invalid ciphertext of the right length yields 32 deterministic, pseudorandom
/// bytes instead of an error.
///
/// # Errors
/// [`CryptoError::InvalidCiphertext`] for a wrong length, or [`CryptoError::WrongSpec`] if the key is not an
/// ML-KEM key.
pub fn decapsulate(material: &KeyMaterial, ciphertext: &[u8]) -> Result<SecretBytes, CryptoError> {
    match material {
        KeyMaterial::MlKem(key) => key.decapsulate(ciphertext),
        _ => Err(CryptoError::WrongSpec(material.spec())),
    }
}
