//! The ciphertexts of HSM keys (suite 2). See "Ciphertexts of HSM keys" in docs/reference/formats.md.
//!
//! The HSM performs AES-GCM. This module computes its additional data, and frames its output.

use super::{PLAINTEXT_BYTES_MAX, Suite, prefix, split_counted, strip_prefix};
use crate::envelope::TAG_BYTES;
use crate::error::CryptoError;
use crate::fields::Fields;
use crate::material::MaterialName;
use aws_lc_rs::digest::{SHA256, digest};
use kms_domain::vocabulary::{EncryptionContext, arn};

const AAD_LABEL: &str = "concord.kms/hsm-aad/v1";

/// The IV lengths that HSMs use, in bytes.
const IV_LENGTHS: [u8; 2] = [12, 16];

/// The output of one AES-GCM encryption in an HSM.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Parts<'a> {
    /// The IV: 12 or 16 bytes.
    pub iv: &'a [u8],
    /// The encrypted plaintext, followed by the 16-byte tag.
    pub body_and_tag: &'a [u8],
}

impl Parts<'_> {
    /// Returns the length of the IV if both parts have valid lengths.
    fn checked_iv_length(&self) -> Option<u8> {
        let body_lengths = TAG_BYTES + 1..=TAG_BYTES + PLAINTEXT_BYTES_MAX;
        u8::try_from(self.iv.len())
            .ok()
            .filter(|length| IV_LENGTHS.contains(length) && body_lengths.contains(&self.body_and_tag.len()))
    }
}

/// Returns the additional data for AES-GCM. It is a digest, because some HSMs limit its length.
pub fn aad(name: &MaterialName, context: &EncryptionContext) -> [u8; 32] {
    let fields = Fields::new(AAD_LABEL)
        .bytes(&prefix(Suite::Hsm, name))
        .text(arn::PARTITION)
        .account(&name.account)
        .bytes(&context.canonical_bytes());
    let mut aad = [0; 32];
    aad.copy_from_slice(digest(&SHA256, fields.as_bytes()).as_ref());
    aad
}

/// Builds the ciphertext that callers receive.
///
/// # Errors
/// [`CryptoError::Library`] if a part has a length that [`parse`] would reject.
pub fn assemble(name: &MaterialName, parts: Parts<'_>) -> Result<Vec<u8>, CryptoError> {
    let iv_length = parts.checked_iv_length().ok_or(CryptoError::Library(
        "an HSM returned an IV or a ciphertext of an invalid length",
    ))?;
    let header = prefix(Suite::Hsm, name);
    Ok([header.as_slice(), &[iv_length], parts.iv, parts.body_and_tag].concat())
}

/// Splits a ciphertext of `name` into the input of the HSM. Nothing is authenticated yet.
///
/// # Errors
/// [`CryptoError::InvalidCiphertext`] if the header names another suite or material, or a length is invalid.
pub fn parse<'c>(name: &MaterialName, ciphertext: &'c [u8]) -> Result<Parts<'c>, CryptoError> {
    split_counted(strip_prefix(Suite::Hsm, name, ciphertext)?)
        .map(|(iv, body_and_tag)| Parts { iv, body_and_tag })
        .filter(|parts| parts.checked_iv_length().is_some())
        .ok_or(CryptoError::InvalidCiphertext)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::symmetric::CiphertextHeader;
    use crate::vectors::Vector;
    use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};

    fn vectors() -> Vec<Vector> {
        Vector::all(include_str!("../../tests/vectors/hsm_ciphertext.json"))
    }

    fn name(vector: &Vector) -> MaterialName {
        MaterialName {
            account: vector.parsed("account"),
            key_id: vector.parsed("key_id"),
            material_id: vector.parsed("material_id"),
        }
    }

    fn context(vector: &Vector) -> EncryptionContext {
        let pair = (vector.parsed("context_name"), vector.parsed("context_value"));
        EncryptionContext::new([pair].into()).expect("a valid context")
    }

    /// Decrypts as the service does, with a software AES-GCM in place of the HSM.
    fn decrypt(vector: &Vector, ciphertext: &[u8]) -> Option<Vec<u8>> {
        let header = CiphertextHeader::parse(ciphertext).ok()?;
        let name = MaterialName {
            key_id: header.key_id,
            material_id: header.material_id,
            ..name(vector)
        };
        let parts = parse(&name, ciphertext).ok()?;
        let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &vector.bytes("material")).ok()?);
        let nonce = Nonce::try_assume_unique_for_key(parts.iv).ok()?;
        let mut body = parts.body_and_tag.to_vec();
        let plaintext = key.open_in_place(nonce, Aad::from(aad(&name, &context(vector))), &mut body);
        plaintext.ok().map(|plaintext| plaintext.to_vec())
    }

    #[test]
    fn vectors_are_reproduced_and_parsed() {
        for vector in vectors() {
            let (name, iv, body_and_tag) = (name(&vector), vector.bytes("iv"), vector.bytes("body_and_tag"));
            let parts = Parts {
                iv: &iv,
                body_and_tag: &body_and_tag,
            };
            vector.expect("aad", &aad(&name, &context(&vector)));
            vector.expect("ciphertext", &assemble(&name, parts).expect("valid lengths"));
            assert_eq!(parse(&name, &vector.bytes("ciphertext")), Ok(parts));
        }
    }

    #[test]
    fn every_bit_flip_and_truncation_is_rejected() {
        let vector = &vectors()[0];
        let ciphertext = vector.bytes("ciphertext");
        assert_eq!(decrypt(vector, &ciphertext), Some(vector.bytes("plaintext")));
        for bit in 0..ciphertext.len() * 8 {
            let mut flipped = ciphertext.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decrypt(vector, &flipped), None, "bit {bit}");
        }
        for length in 0..ciphertext.len() {
            assert_eq!(decrypt(vector, &ciphertext[..length]), None, "{length} bytes");
        }
    }

    #[test]
    fn output_that_could_not_be_parsed_is_not_assembled() {
        let name = name(&vectors()[0]);
        for (iv_bytes, body_bytes) in [(0, 17), (8, 17), (268, 17), (12, 16), (12, 4_113)] {
            let (iv, body_and_tag) = (&vec![1; iv_bytes], &vec![2; body_bytes]);
            assert!(assemble(&name, Parts { iv, body_and_tag }).is_err());
        }
    }
}
