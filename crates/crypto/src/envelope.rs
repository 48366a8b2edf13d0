//! Key-committing authenticated encryption, used for symmetric ciphertexts and wrapped keys. See "The
//! envelope" in docs/reference/formats.md.
//!
//! Many nodes encrypt under the same key without a shared counter, so each message gets its own derived key.
//! The all-zero nonce is thus used once per key (SP 800-38D section 8). AES-GCM does not commit to its key,
//! so the derivation also produces a commitment, which is compared in constant time. Decryption succeeds only
//! if both the commitment and the tag are valid.

use crate::error::CryptoError;
use crate::{CryptoRng, SecretBytes, SecretKey256};
use aes_gcm::aead::{AeadInOut, KeyInit};
use aes_gcm::{Aes256Gcm, Nonce, Tag};
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::kdf::{KbkdfCtrHmacAlgorithmId, get_kbkdf_ctr_hmac_algorithm, kbkdf_ctr_hmac};
use subtle::{Choice, ConstantTimeEq};

const MESSAGE_LABEL: &[u8] = b"concord.kms/v1/message";
const COMMIT_LABEL: &[u8] = b"concord.kms/v1/commit";
const OUTPUT_BITS: u32 = 256;

pub(crate) const SALT_BYTES: usize = 32;
pub(crate) const COMMITMENT_BYTES: usize = 32;
pub(crate) const TAG_BYTES: usize = 16;

/// The number of bytes that the envelope adds to the prefix and the plaintext.
pub(crate) const OVERHEAD_BYTES: usize = SALT_BYTES + COMMITMENT_BYTES + TAG_BYTES;

/// The external data that an envelope authenticates.
pub(crate) struct Binding<'a> {
    /// Hashed with SHA-256 into the context of the key derivation.
    pub(crate) bound: &'a [u8],
    /// Appended to the AEAD's additional data.
    pub(crate) aad: &'a [u8],
}

/// The envelope is invalid. Callers convert this to the [`CryptoError`] that fits the source of the data.
pub(crate) struct DecryptionFailed;

/// Encrypts `plaintext` under a key derived for this message.
pub(crate) fn encrypt(
    key: &SecretKey256,
    prefix: &[u8],
    binding: &Binding<'_>,
    plaintext: &[u8],
    rng: &mut dyn CryptoRng,
) -> Result<Vec<u8>, CryptoError> {
    let body_start = prefix.len() + SALT_BYTES + COMMITMENT_BYTES;
    // The plaintext is encrypted in place in the output. The capacity is exact, so the buffer is never
    // reallocated, which could leave a copy of the plaintext in memory.
    let mut envelope = Vec::with_capacity(prefix.len() + plaintext.len() + OVERHEAD_BYTES);
    envelope.extend_from_slice(prefix);
    envelope.resize(prefix.len() + SALT_BYTES, 0);
    rng.fill_bytes(&mut envelope[prefix.len()..]);

    let context = derivation_context(&envelope, binding.bound);
    let commitment = derive(key, COMMIT_LABEL, &context)?;
    envelope.extend_from_slice(commitment.expose());
    let aad = [envelope.as_slice(), binding.aad].concat();

    envelope.extend_from_slice(plaintext);
    let tag = cipher(key, &context)?
        .encrypt_inout_detached(&Nonce::default(), &aad, (&mut envelope[body_start..]).into())
        .map_err(|_| CryptoError::Library("AES-256-GCM refused a plaintext"))?;
    envelope.extend_from_slice(&tag);
    Ok(envelope)
}

/// Decrypts the output of [`encrypt`]. The caller must already have validated the first `prefix_bytes` bytes.
pub(crate) fn decrypt(
    key: &SecretKey256,
    prefix_bytes: usize,
    binding: &Binding<'_>,
    envelope: &[u8],
) -> Result<SecretBytes, DecryptionFailed> {
    let (salted, rest) = envelope
        .split_at_checked(prefix_bytes + SALT_BYTES)
        .ok_or(DecryptionFailed)?;
    let (presented, rest) = rest
        .split_first_chunk::<COMMITMENT_BYTES>()
        .ok_or(DecryptionFailed)?;
    let (body, tag) = rest.split_last_chunk::<TAG_BYTES>().ok_or(DecryptionFailed)?;

    let context = derivation_context(salted, binding.bound);
    let commitment = derive(key, COMMIT_LABEL, &context).map_err(|_| DecryptionFailed)?;
    let committed = commitment.expose().ct_eq(presented);

    let aad = [
        &envelope[..prefix_bytes + SALT_BYTES + COMMITMENT_BYTES],
        binding.aad,
    ]
    .concat();
    let mut plaintext = SecretBytes::copy_of(body);
    let authentic = cipher(key, &context)
        .map_err(|_| DecryptionFailed)?
        .decrypt_inout_detached(
            &Nonce::default(),
            &aad,
            plaintext.expose_mut().into(),
            &Tag::from(*tag),
        )
        .is_ok();
    // Always perform both checks, so that timing does not reveal which one failed.
    if bool::from(committed & Choice::from(u8::from(authentic))) {
        Ok(plaintext)
    } else {
        Err(DecryptionFailed)
    }
}

fn derivation_context(salted_prefix: &[u8], bound: &[u8]) -> Vec<u8> {
    [salted_prefix, digest(&SHA256, bound).as_ref()].concat()
}

fn cipher(key: &SecretKey256, context: &[u8]) -> Result<Aes256Gcm, CryptoError> {
    let message_key = derive(key, MESSAGE_LABEL, context)?;
    Ok(Aes256Gcm::new(message_key.expose().into()))
}

/// Derives a 256-bit key with HMAC-SHA256 in counter mode (SP 800-108r1 section 4.1). The library prepends
/// the counter, and this function supplies the label, separator, context and length.
pub(crate) fn derive(key: &SecretKey256, label: &[u8], context: &[u8]) -> Result<SecretKey256, CryptoError> {
    let algorithm = get_kbkdf_ctr_hmac_algorithm(KbkdfCtrHmacAlgorithmId::Sha256)
        .ok_or(CryptoError::Library("no SP 800-108 with HMAC-SHA256"))?;
    let info = [label, &[0], context, &OUTPUT_BITS.to_be_bytes()].concat();
    let mut output = SecretKey256::zeros();
    kbkdf_ctr_hmac(algorithm, key.expose(), &info, output.expose_mut())
        .map_err(|_| CryptoError::Library("SP 800-108 derivation failed"))?;
    Ok(output)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::test_rng;

    const PREFIX: &[u8] = b"prefix";
    const BINDING: Binding<'_> = Binding {
        bound: b"bound",
        aad: b"aad",
    };

    /// Like [`encrypt`], but alters the commitment before the AEAD authenticates it. The tag is then valid,
    /// so only the commitment check can reject the message.
    fn encrypt_with_commitment(key: &SecretKey256, replace: impl FnOnce(&mut [u8; 32])) -> Vec<u8> {
        let salted = [PREFIX, &[7; SALT_BYTES]].concat();
        let context = derivation_context(&salted, BINDING.bound);
        let mut commitment = *derive(key, COMMIT_LABEL, &context).expect("derives").expose();
        replace(&mut commitment);
        let header = [salted.as_slice(), &commitment].concat();
        let mut body = b"secret".to_vec();
        let tag = cipher(key, &context)
            .expect("derives")
            .encrypt_inout_detached(
                &Nonce::default(),
                &[&header, BINDING.aad].concat(),
                body.as_mut_slice().into(),
            )
            .expect("encrypts");
        [header, body, tag.to_vec()].concat()
    }

    #[test]
    fn wrong_commitment_is_rejected_despite_a_valid_tag() {
        let key = SecretKey256::random(&mut test_rng());
        let right = encrypt_with_commitment(&key, |_| {});
        assert!(decrypt(&key, PREFIX.len(), &BINDING, &right).is_ok());
        let wrong = encrypt_with_commitment(&key, |commitment| commitment[31] ^= 1);
        assert!(decrypt(&key, PREFIX.len(), &BINDING, &wrong).is_err());
    }

    #[test]
    fn decryption_requires_both_parts_of_the_binding() {
        let key = SecretKey256::random(&mut test_rng());
        let envelope = encrypt(&key, PREFIX, &BINDING, b"secret", &mut test_rng()).expect("encrypts");
        assert!(decrypt(&key, PREFIX.len(), &BINDING, &envelope).is_ok());
        let (bound, aad) = (BINDING.bound, BINDING.aad);
        for other in [
            Binding { bound: b"", aad },
            Binding { bound, aad: b"" },
            Binding {
                bound: aad,
                aad: bound,
            },
        ] {
            assert!(decrypt(&key, PREFIX.len(), &other, &envelope).is_err());
        }
    }
}
