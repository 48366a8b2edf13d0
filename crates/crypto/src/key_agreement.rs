//! Key agreement with ECDH.

use crate::SecretBytes;
use crate::error::CryptoError;
use crate::material::KeyMaterial;

/// Derives a shared secret with ECDH (SP 800-56A, cofactor 1). The result is the unhashed x coordinate of the
/// shared point: 32, 48 or 66 bytes for P-256, P-384 or P-521.
///
/// The peer's key must be a DER-encoded SubjectPublicKeyInfo (RFC 5480) that names the same curve by its
/// object identifier. The point can be compressed or uncompressed.
///
/// # Errors
/// [`CryptoError::PublicKey`] if the peer's key is invalid, or [`CryptoError::WrongSpec`] if `material` is
/// not on one of these three curves.
pub fn derive_shared_secret(
    material: &KeyMaterial,
    peer_public_key_der: &[u8],
) -> Result<SecretBytes, CryptoError> {
    match material {
        KeyMaterial::Ecc(key) => key.derive_shared_secret(peer_public_key_der),
        _ => Err(CryptoError::WrongSpec(material.spec())),
    }
}

#[cfg(test)]
mod tests;
