//! Signing and verification. Validates the algorithm and message type, then dispatches on the key type.

use crate::CryptoRng;
use crate::error::CryptoError;
use crate::material::KeyMaterial;
use crate::ml_dsa::MU_BYTES;
use kms_domain::vocabulary::{KeyUsage, MessageType, SigningAlgorithm};

/// Signs a message, its digest, or its ML-DSA representative mu.
///
/// An RSA signature has the length of the modulus, ECDSA uses DER (RFC 3279), Ed25519 is 64 bytes (RFC 8032),
/// and ML-DSA follows FIPS 204. `rng` is used only for signing mu, because AWS-LC has its own generator.
///
/// # Errors
/// [`CryptoError::DigestLength`] or [`CryptoError::MuLength`] if the message has the wrong length for its
/// type. [`CryptoError::WrongSpec`] if the key does not support the algorithm, or the algorithm does not
/// support the message type.
pub fn sign(
    material: &KeyMaterial,
    algorithm: SigningAlgorithm,
    message_type: MessageType,
    message: &[u8],
    rng: &mut dyn CryptoRng,
) -> Result<Vec<u8>, CryptoError> {
    check(material, algorithm, message_type, message)?;
    match material {
        KeyMaterial::Rsa(key) => key.sign(algorithm, message_type, message),
        KeyMaterial::Ecc(key) => key.sign(algorithm, message_type, message),
        KeyMaterial::MlDsa(key) => key.sign(message_type, message, rng),
        KeyMaterial::Symmetric(_) | KeyMaterial::Hmac(_) | KeyMaterial::MlKem(_) | KeyMaterial::Kmip(_) => {
            Err(CryptoError::WrongSpec(material.spec()))
        }
    }
}

/// Verifies a signature.
///
/// # Errors
/// [`CryptoError::InvalidSignature`] for any invalid signature, or any error of [`sign`].
pub fn verify(
    material: &KeyMaterial,
    algorithm: SigningAlgorithm,
    message_type: MessageType,
    message: &[u8],
    signature: &[u8],
) -> Result<(), CryptoError> {
    check(material, algorithm, message_type, message)?;
    match material {
        KeyMaterial::Rsa(key) => key.verify(algorithm, message_type, message, signature),
        KeyMaterial::Ecc(key) => key.verify(algorithm, message_type, message, signature),
        KeyMaterial::MlDsa(key) => key.verify(message_type, message, signature),
        KeyMaterial::Symmetric(_) | KeyMaterial::Hmac(_) | KeyMaterial::MlKem(_) | KeyMaterial::Kmip(_) => {
            Err(CryptoError::WrongSpec(material.spec()))
        }
    }
}

fn check(
    material: &KeyMaterial,
    algorithm: SigningAlgorithm,
    message_type: MessageType,
    message: &[u8],
) -> Result<(), CryptoError> {
    let spec = material.spec();
    let algorithms = spec.signing_algorithms(KeyUsage::SignVerify);
    if !algorithms.contains(&algorithm) || !algorithm.takes(message_type) {
        return Err(CryptoError::WrongSpec(spec));
    }
    match message_type {
        MessageType::Raw => Ok(()),
        MessageType::Digest | MessageType::PreHash if algorithm.digest_bytes() == Some(message.len()) => {
            Ok(())
        }
        MessageType::Digest | MessageType::PreHash => Err(CryptoError::DigestLength(algorithm)),
        MessageType::ExternalMu if message.len() == MU_BYTES => Ok(()),
        MessageType::ExternalMu => Err(CryptoError::MuLength(algorithm)),
    }
}

#[cfg(test)]
mod tests;
