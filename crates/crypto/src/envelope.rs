//! Key-committing authenticated encryption, used for symmetric ciphertexts and wrapped keys. See "The
//! envelope" in docs/reference/formats.md.
//!
//! Many nodes encrypt under the same key without a shared counter, so each message gets its own derived key.
//! The all-zero nonce is thus used once per key (SP 800-38D section 8). AES-GCM does not commit to its key,
//! so the derivation also produces a commitment, which is compared in constant time. Decryption succeeds only
//! if both the commitment and the tag are valid.

use crate::error::CryptoError;
use crate::{CryptoRng, SecretBytes, SecretKey256};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::digest::{Digest, SHA256, digest};
use aws_lc_rs::hmac;
use subtle::{Choice, ConstantTimeEq};
use zeroize::Zeroizing;

const MESSAGE_LABEL: &[u8] = b"concord.kms/v1/message";
const COMMIT_LABEL: &[u8] = b"concord.kms/v1/commit";
const OUTPUT_BITS: u32 = 256;

/// The number of random bytes that each encryption draws.
pub const SALT_BYTES: usize = 32;
pub(crate) const COMMITMENT_BYTES: usize = 32;
pub(crate) const TAG_BYTES: usize = 16;

/// The number of bytes that the envelope adds to the prefix and the plaintext.
pub(crate) const OVERHEAD_BYTES: usize = SALT_BYTES + COMMITMENT_BYTES + TAG_BYTES;

/// Enough for the input of a derivation, and for the additional data of most messages.
const SCRATCH_BYTES_USUAL: usize = 256;

/// Encrypts and decrypts the envelopes that share a key, a prefix and the external data that they
/// authenticate.
pub(crate) struct EnvelopeKey {
    key: hmac::Key,
    prefix: Vec<u8>,
    bound: Digest,
    aad: Vec<u8>,
}

/// The envelope is invalid. Callers convert this to the [`CryptoError`] that fits the source of the data.
pub(crate) struct DecryptionFailed;

impl EnvelopeKey {
    /// `bound` is hashed with SHA-256 into the context of the key derivation, and `aad` is appended to the
    /// AEAD's additional data.
    pub(crate) fn new(key: &SecretKey256, prefix: Vec<u8>, bound: &[u8], aad: Vec<u8>) -> Self {
        Self {
            key: hmac::Key::new(hmac::HMAC_SHA256, key.expose()),
            prefix,
            bound: digest(&SHA256, bound),
            aad,
        }
    }

    /// Encrypts `plaintext` under a key derived for this message.
    pub(crate) fn encrypt(&self, plaintext: &[u8], rng: &mut dyn CryptoRng) -> Result<Vec<u8>, CryptoError> {
        // The plaintext is encrypted in place in the output. The capacity is exact, so the buffer is never
        // reallocated, which could leave a copy of the plaintext in memory.
        let mut envelope = Vec::with_capacity(self.prefix.len() + plaintext.len() + OVERHEAD_BYTES);
        envelope.extend_from_slice(&self.prefix);
        envelope.resize(self.prefix.len() + SALT_BYTES, 0);
        rng.fill_bytes(&mut envelope[self.prefix.len()..]);

        let mut scratch = Vec::with_capacity(SCRATCH_BYTES_USUAL);
        let (commitment, cipher) = self.message_keys(&envelope, &mut scratch)?;
        envelope.extend_from_slice(&commitment);
        let aad = join(&[&envelope, &self.aad], &mut scratch);

        let body_start = envelope.len();
        envelope.extend_from_slice(plaintext);
        let tag = cipher.encrypt(aad, &mut envelope[body_start..])?;
        envelope.extend_from_slice(&tag);
        Ok(envelope)
    }

    /// Decrypts the output of [`Self::encrypt`].
    pub(crate) fn decrypt(&self, envelope: &[u8]) -> Result<SecretBytes, DecryptionFailed> {
        let (salted, rest) = envelope
            .split_at_checked(self.prefix.len() + SALT_BYTES)
            .filter(|(salted, _)| salted.starts_with(&self.prefix))
            .ok_or(DecryptionFailed)?;
        let (presented, rest) = rest
            .split_first_chunk::<COMMITMENT_BYTES>()
            .ok_or(DecryptionFailed)?;
        let (body, tag) = rest.split_last_chunk::<TAG_BYTES>().ok_or(DecryptionFailed)?;

        let mut scratch = Vec::with_capacity(SCRATCH_BYTES_USUAL);
        let (commitment, cipher) = self
            .message_keys(salted, &mut scratch)
            .map_err(|_| DecryptionFailed)?;
        // Always perform both checks, so that timing does not reveal which one failed.
        let committed = commitment.ct_eq(presented);
        let plaintext = cipher.decrypt(join(&[salted, presented, &self.aad], &mut scratch), body, tag);
        let is_valid = committed & Choice::from(u8::from(plaintext.is_some()));
        plaintext.filter(|_| is_valid.into()).ok_or(DecryptionFailed)
    }

    /// Derives the commitment and the key of the message that starts with this prefix and salt.
    fn message_keys(
        &self,
        salted_prefix: &[u8],
        scratch: &mut Vec<u8>,
    ) -> Result<([u8; COMMITMENT_BYTES], SingleUseKey), CryptoError> {
        let context = [salted_prefix, self.bound.as_ref()];
        let mut commitment = [0; COMMITMENT_BYTES];
        let mut key = Zeroizing::new([0; 32]);
        derive_into(&self.key, COMMIT_LABEL, context, scratch, &mut commitment)?;
        derive_into(&self.key, MESSAGE_LABEL, context, scratch, &mut key)?;
        Ok((commitment, SingleUseKey::new(&key)?))
    }
}

/// An AES-256-GCM key that was derived for one message, and can therefore use the all-zero nonce.
pub(crate) struct SingleUseKey(LessSafeKey);

impl SingleUseKey {
    pub(crate) fn new(key: &[u8; 32]) -> Result<Self, CryptoError> {
        UnboundKey::new(&AES_256_GCM, key)
            .map(|key| Self(LessSafeKey::new(key)))
            .map_err(|_| CryptoError::Library("AES-256-GCM refused a key"))
    }

    /// Encrypts `body` in place and returns the tag.
    pub(crate) fn encrypt(self, aad: &[u8], body: &mut [u8]) -> Result<[u8; TAG_BYTES], CryptoError> {
        let tag = self
            .0
            .seal_in_place_separate_tag(zero_nonce(), Aad::from(aad), body);
        tag.ok()
            .and_then(|tag| tag.as_ref().try_into().ok())
            .ok_or(CryptoError::Library("AES-256-GCM refused a plaintext"))
    }

    /// Returns the plaintext, or `None` if the tag is wrong.
    pub(crate) fn decrypt(self, aad: &[u8], body: &[u8], tag: &[u8; TAG_BYTES]) -> Option<SecretBytes> {
        let mut plaintext = SecretBytes::copy_of(body);
        self.0
            .open_in_place_separate_tag(zero_nonce(), Aad::from(aad), tag, plaintext.expose_mut())
            .ok()?;
        Some(plaintext)
    }
}

fn zero_nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

/// Derives a 256-bit key with HMAC-SHA256 in counter mode (SP 800-108r1 section 4.1).
pub(crate) fn derive(key: &SecretKey256, label: &[u8], context: &[u8]) -> Result<SecretKey256, CryptoError> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key.expose());
    let mut output = SecretKey256::zeros();
    derive_into(&key, label, [context, &[]], &mut Vec::new(), output.expose_mut())?;
    Ok(output)
}

/// Like [`derive()`], for a context in two parts. The output is a single block, so the counter is always 1.
/// AWS-LC's own KDF would repeat the setup of the HMAC key for every derivation.
fn derive_into(
    key: &hmac::Key,
    label: &[u8],
    [start, end]: [&[u8]; 2],
    scratch: &mut Vec<u8>,
    output: &mut [u8; 32],
) -> Result<(), CryptoError> {
    let counter = 1_u32.to_be_bytes();
    let length = OUTPUT_BITS.to_be_bytes();
    let input = join(&[&counter, label, &[0], start, end, &length], scratch);
    hmac::sign_to_buffer(key, input, output)
        .map_err(|_| CryptoError::Library("SP 800-108 derivation failed"))?;
    Ok(())
}

/// Concatenates `parts`, which are not secret, in a reusable buffer.
fn join<'s>(parts: &[&[u8]], scratch: &'s mut Vec<u8>) -> &'s [u8] {
    scratch.clear();
    for part in parts {
        scratch.extend_from_slice(part);
    }
    scratch
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::test_rng;
    use aws_lc_rs::kdf::{KbkdfCtrHmacAlgorithmId, get_kbkdf_ctr_hmac_algorithm, kbkdf_ctr_hmac};

    fn key_with(prefix: &str, bound: &str, aad: &str) -> EnvelopeKey {
        let key = SecretKey256::random(&mut test_rng());
        EnvelopeKey::new(&key, prefix.into(), bound.as_bytes(), aad.into())
    }

    /// Like [`EnvelopeKey::encrypt`], but alters the commitment before the AEAD authenticates it. The tag is
    /// then valid, so only the commitment check can reject the message.
    fn encrypt_with_commitment(key: &EnvelopeKey, replace: impl FnOnce(&mut [u8; 32])) -> Vec<u8> {
        let salted = [key.prefix.as_slice(), &[7; SALT_BYTES]].concat();
        let (mut commitment, cipher) = key.message_keys(&salted, &mut Vec::new()).expect("derives");
        replace(&mut commitment);
        let header = [salted.as_slice(), &commitment].concat();
        let mut body = b"secret".to_vec();
        let tag = cipher
            .encrypt(&[header.as_slice(), &key.aad].concat(), &mut body)
            .expect("encrypts");
        [header, body, tag.to_vec()].concat()
    }

    #[test]
    fn wrong_commitment_is_rejected_despite_a_valid_tag() {
        let key = key_with("prefix", "bound", "aad");
        assert!(key.decrypt(&encrypt_with_commitment(&key, |_| {})).is_ok());
        let wrong = encrypt_with_commitment(&key, |commitment| commitment[31] ^= 1);
        assert!(key.decrypt(&wrong).is_err());
    }

    #[test]
    fn decryption_requires_the_prefix_and_all_bound_data() {
        let key = key_with("prefix", "bound", "aad");
        let envelope = key.encrypt(b"secret", &mut test_rng()).expect("encrypts");
        assert!(key_with("prefix", "bound", "aad").decrypt(&envelope).is_ok());
        for other in [
            key_with("PREFIX", "bound", "aad"),
            key_with("prefix", "", "aad"),
            key_with("prefix", "bound", ""),
            key_with("prefix", "aad", "bound"),
        ] {
            assert!(other.decrypt(&envelope).is_err());
        }
    }

    #[test]
    fn derivation_matches_the_kdf_of_aws_lc() {
        let key = SecretKey256::random(&mut test_rng());
        let algorithm = get_kbkdf_ctr_hmac_algorithm(KbkdfCtrHmacAlgorithmId::Sha256).expect("exists");
        let mut expected = [0; 32];
        kbkdf_ctr_hmac(
            algorithm,
            key.expose(),
            b"label\0context\0\0\x01\0",
            &mut expected,
        )
        .expect("derives");
        assert_eq!(
            derive(&key, b"label", b"context").expect("derives").expose(),
            &expected
        );
    }
}
