//! The cipher that the XKS proxy offers to a calling KMS, and the secrets of its credentials. See "Ciphertexts
//! of the XKS proxy" in docs/reference/formats.md.
//!
//! At 1,800 calls per second, one AES-GCM key would reach the limit of 2^32 random IVs (SP 800-38D section 8.3)
//! in 28 days. Each message therefore gets its own key, derived from 216 random bits in the IV and the
//! metadata. The derivation excludes the region and the proxy store, so every copy of a multi-Region key can
//! decrypt. Its label differs from that of ordinary ciphertexts, so neither kind can be opened as the other.

use crate::envelope::{self, SingleUseKey, TAG_BYTES};
use crate::error::CryptoError;
use crate::fields::Fields;
use crate::material::{MaterialName, SymmetricMaterial};
use crate::{CryptoRng, SecretBytes};
use base64ct::{Base64, Encoding};
use kms_domain::vocabulary::MaterialId;

const LABEL: &[u8] = b"concord.kms/v1/xks-proxy";
const VERSION: u8 = 1;
const IV_BYTES: usize = 16;
/// The metadata is the version, the start of the material id, and random bytes.
const METADATA_BYTES: usize = 20;
const MATERIAL_PREFIX_BYTES: usize = 8;
/// A credential's secret is the Base64 form of these random bytes, which needs no padding.
const SECRET_RANDOM_BYTES: usize = 33;
const SECRET_CHARS: usize = SECRET_RANDOM_BYTES / 3 * 4;

/// An encrypted message, in the parts that the XKS proxy API carries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProxyCiphertext {
    /// `ciphertextMetadata`.
    pub metadata: [u8; METADATA_BYTES],
    /// `initializationVector`.
    pub iv: [u8; IV_BYTES],
    /// `ciphertext`, which is as long as the plaintext.
    pub body: Vec<u8>,
    /// `authenticationTag`.
    pub tag: [u8; TAG_BYTES],
}

impl ProxyCiphertext {
    /// Assembles the parts of a Decrypt request.
    ///
    /// # Errors
    /// [`CryptoError::InvalidCiphertext`] if [`encrypt`] cannot have produced a part of that length.
    pub fn from_parts(metadata: &[u8], iv: &[u8], body: &[u8], tag: &[u8]) -> Result<Self, CryptoError> {
        match (metadata.try_into(), iv.try_into(), tag.try_into()) {
            (Ok(metadata), Ok(iv), Ok(tag)) => Ok(Self {
                metadata,
                iv,
                body: body.to_vec(),
                tag,
            }),
            _ => Err(CryptoError::InvalidCiphertext),
        }
    }

    /// Whether the metadata names this material. It is not authenticated yet, so use this only to select the
    /// material.
    pub fn names_material(&self, id: &MaterialId) -> bool {
        self.metadata[0] == VERSION
            && self.metadata[1..=MATERIAL_PREFIX_BYTES] == id.0[..MATERIAL_PREFIX_BYTES]
    }

    fn cipher(&self, material: &SymmetricMaterial, name: &MaterialName) -> Result<SingleUseKey, CryptoError> {
        let context = Fields::unlabelled()
            .bytes(&self.metadata)
            .bytes(&self.iv)
            .account(&name.account)
            .key_id(&name.key_id)
            .material_id(&name.material_id);
        let key = envelope::derive(&material.0, LABEL, context.as_bytes())?;
        SingleUseKey::new(key.expose())
    }

    /// Returns the additional data in the layout that the XKS specification prescribes.
    fn additional_data(&self, aad: &[u8]) -> Result<Vec<u8>, CryptoError> {
        let length =
            u16::try_from(aad.len()).map_err(|_| CryptoError::Library("the AAD exceeds 65,535 bytes"))?;
        Ok([
            &length.to_be_bytes(),
            aad,
            &[METADATA_BYTES as u8],
            &self.metadata,
        ]
        .concat())
    }
}

/// Encrypts `plaintext`, and authenticates `aad` with it.
///
/// # Errors
/// [`CryptoError::Library`].
pub fn encrypt(
    material: &SymmetricMaterial,
    name: &MaterialName,
    aad: &[u8],
    plaintext: &[u8],
    rng: &mut dyn CryptoRng,
) -> Result<ProxyCiphertext, CryptoError> {
    let mut message = ProxyCiphertext {
        metadata: [VERSION; METADATA_BYTES],
        iv: [0; IV_BYTES],
        body: Vec::new(),
        tag: [0; TAG_BYTES],
    };
    let (prefix, random) = message.metadata[1..].split_at_mut(MATERIAL_PREFIX_BYTES);
    prefix.copy_from_slice(&name.material_id.0[..MATERIAL_PREFIX_BYTES]);
    rng.fill_bytes(random);
    rng.fill_bytes(&mut message.iv);
    let mut body = SecretBytes::copy_of(plaintext);
    let cipher = message.cipher(material, name)?;
    message.tag = cipher.encrypt(&message.additional_data(aad)?, body.expose_mut())?;
    message.body = body.into_vec();
    Ok(message)
}

/// Decrypts the output of [`encrypt`], given the same material, name and `aad`.
///
/// # Errors
/// [`CryptoError::InvalidCiphertext`] if any of them differs or the message was altered.
pub fn decrypt(
    material: &SymmetricMaterial,
    name: &MaterialName,
    aad: &[u8],
    message: &ProxyCiphertext,
) -> Result<SecretBytes, CryptoError> {
    message
        .cipher(material, name)?
        .decrypt(&message.additional_data(aad)?, &message.body, &message.tag)
        .ok_or(CryptoError::InvalidCiphertext)
}

/// Generates the secret access key of a proxy store's credential: 44 Base64 characters.
///
/// # Errors
/// [`CryptoError::Library`].
pub fn generate_credential_secret(rng: &mut dyn CryptoRng) -> Result<SecretBytes, CryptoError> {
    let random = SecretBytes::random(SECRET_RANDOM_BYTES, rng);
    let mut secret = SecretBytes::new(vec![0; SECRET_CHARS].into_boxed_slice());
    Base64::encode(random.expose(), secret.expose_mut())
        .map_err(|_| CryptoError::Library("base64 encoding failed"))?;
    Ok(secret)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SecretKey256;
    use crate::testing::{PreparedBytes, test_rng};
    use crate::vectors::Vector;
    use kms_domain::vocabulary::KeyId;

    fn vectors() -> Vec<(Vector, SymmetricMaterial, MaterialName)> {
        let inputs = |vector: Vector| {
            let material = SecretKey256::copy_of(&vector.bytes("material")).expect("32 bytes");
            let name = MaterialName {
                account: vector.parsed("account"),
                key_id: vector.parsed("key_id"),
                material_id: vector.parsed("material_id"),
            };
            (vector, SymmetricMaterial(material), name)
        };
        let all = Vector::all(include_str!("../tests/vectors/xks_proxy_ciphertext.json"));
        all.into_iter().map(inputs).collect()
    }

    /// The vectors were computed with Python's `cryptography` package from the description of the format.
    #[test]
    fn messages_match_the_vectors() {
        for (vector, material, name) in vectors() {
            let (aad, plaintext) = (vector.bytes("aad"), vector.bytes("plaintext"));
            let mut rng = PreparedBytes::new(vector.bytes("randomness"));
            let message = encrypt(&material, &name, &aad, &plaintext, &mut rng).expect("encrypts");
            assert!(rng.is_used_up() && message.names_material(&name.material_id));
            vector.expect("metadata", &message.metadata);
            vector.expect("iv", &message.iv);
            vector.expect("ciphertext", &message.body);
            vector.expect("tag", &message.tag);
            assert_eq!(
                decrypt(&material, &name, &aad, &message)
                    .expect("decrypts")
                    .expose(),
                plaintext
            );
        }
    }

    #[test]
    fn any_altered_byte_or_binding_fails_to_decrypt() {
        let (_, material, name) = vectors().swap_remove(0);
        let message = encrypt(&material, &name, b"aad", b"secret", &mut test_rng()).expect("encrypts");
        let parts = [
            message.metadata.to_vec(),
            message.iv.to_vec(),
            message.body,
            message.tag.to_vec(),
            b"aad".to_vec(),
        ];
        let opens = |[metadata, iv, body, tag, aad]: &[Vec<u8>; 5], name: &MaterialName| {
            ProxyCiphertext::from_parts(metadata, iv, body, tag)
                .and_then(|message| decrypt(&material, name, aad, &message))
                .is_ok()
        };
        assert!(opens(&parts, &name));
        for part in 0..parts.len() {
            for position in 0..parts[part].len() {
                let (mut flipped, mut shortened) = (parts.clone(), parts.clone());
                flipped[part][position] ^= 1;
                shortened[part].truncate(position);
                assert!(
                    !opens(&flipped, &name) && !opens(&shortened, &name),
                    "part {part}, byte {position}"
                );
            }
        }
        for other in [
            MaterialName {
                account: "444455556666".parse().expect("account"),
                ..name
            },
            MaterialName {
                key_id: KeyId::uuid([9; 16]),
                ..name
            },
            MaterialName {
                material_id: MaterialId([9; 32]),
                ..name
            },
        ] {
            assert!(!opens(&parts, &other));
        }
    }
}
