//! Message authentication codes.

use crate::error::CryptoError;
use crate::hmac::HmacMaterial;
use crate::material::KeyMaterial;
use kms_domain::vocabulary::{KeyUsage, MacAlgorithm};

/// Computes a MAC with the length of the algorithm's digest.
///
/// # Errors
/// [`CryptoError::WrongSpec`] if the key does not support the algorithm.
pub fn generate(
    material: &KeyMaterial,
    algorithm: MacAlgorithm,
    message: &[u8],
) -> Result<Vec<u8>, CryptoError> {
    Ok(hmac_of(material, algorithm)?.generate_mac(algorithm, message))
}

/// Verifies a MAC in constant time.
///
/// # Errors
/// [`CryptoError::InvalidMac`] for any invalid MAC, or [`CryptoError::WrongSpec`] if the key does not support
/// the algorithm.
pub fn verify(
    material: &KeyMaterial,
    algorithm: MacAlgorithm,
    message: &[u8],
    mac: &[u8],
) -> Result<(), CryptoError> {
    hmac_of(material, algorithm)?.verify_mac(algorithm, message, mac)
}

fn hmac_of(material: &KeyMaterial, algorithm: MacAlgorithm) -> Result<&HmacMaterial, CryptoError> {
    let spec = material.spec();
    match material {
        KeyMaterial::Hmac(hmac)
            if spec
                .mac_algorithms(KeyUsage::GenerateVerifyMac)
                .contains(&algorithm) =>
        {
            Ok(hmac)
        }
        _ => Err(CryptoError::WrongSpec(spec)),
    }
}
