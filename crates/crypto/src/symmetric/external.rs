//! The ciphertexts of external keys (suite 3). See "Ciphertexts of external keys" in
//! docs/reference/formats.md.
//!
//! The external key manager encrypts an ordinary ciphertext again with AES-GCM. This module computes the
//! additional data of that outer layer, and frames its output.
//!
//! Nothing in the proxy API ties a response to its request, and the inner layer of any other message of the
//! key is authentic too. The ciphertext therefore carries a digest of its own inner layer. The digest reveals
//! nothing, even to a holder of the key's material, because the inner layer contains a random salt.

use super::{CIPHERTEXT_OVERHEAD_BYTES, PLAINTEXT_BYTES_MAX, Suite, prefix, split_counted, strip_prefix};
use crate::envelope::TAG_BYTES;
use crate::error::CryptoError;
use crate::fields::Fields;
use crate::material::MaterialName;
use aws_lc_rs::digest::{SHA256, digest};
use kms_domain::vocabulary::{EncryptionContext, arn};

const AAD_LABEL: &str = "concord.kms/external-aad/v1";

/// The IV lengths that the XKS proxy API allows, in bytes.
const IV_LENGTHS: [u8; 2] = [12, 16];
const METADATA_BYTES_MAX: u8 = 20;

/// The digest of an inner layer, and the output of the proxy that encrypted it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Parts<'a> {
    /// The [`inner_digest`], which the result of the proxy's Decrypt must match.
    pub inner_digest: &'a [u8; 32],
    /// The IV: 12 or 16 bytes.
    pub iv: &'a [u8],
    /// The proxy's own data: up to 20 bytes.
    pub metadata: &'a [u8],
    /// The encrypted ordinary ciphertext.
    pub body: &'a [u8],
    /// The GCM tag: 16 bytes.
    pub tag: &'a [u8],
}

impl Parts<'_> {
    /// Returns the lengths of the IV and of the metadata, if all parts have valid lengths.
    fn checked_lengths(&self) -> Option<(u8, u8)> {
        let iv = u8::try_from(self.iv.len()).ok()?;
        let metadata = u8::try_from(self.metadata.len()).ok()?;
        let plaintext_bytes = self.body.len().checked_sub(CIPHERTEXT_OVERHEAD_BYTES)?;
        let is_valid = IV_LENGTHS.contains(&iv)
            && metadata <= METADATA_BYTES_MAX
            && (1..=PLAINTEXT_BYTES_MAX).contains(&plaintext_bytes)
            && self.tag.len() == TAG_BYTES;
        is_valid.then_some((iv, metadata))
    }
}

/// Returns the digest that identifies an inner layer.
pub fn inner_digest(inner: &[u8]) -> [u8; 32] {
    sha256(inner)
}

/// Returns the additional data of the outer layer. It is a digest, because an encryption context can be
/// longer than proxies accept.
pub fn aad(name: &MaterialName, context: &EncryptionContext, inner_digest: &[u8; 32]) -> [u8; 32] {
    let fields = Fields::new(AAD_LABEL)
        .bytes(&prefix(Suite::External, name))
        .text(arn::PARTITION)
        .account(&name.account)
        .bytes(&context.canonical_bytes())
        .bytes(inner_digest);
    sha256(fields.as_bytes())
}

fn sha256(bytes: &[u8]) -> [u8; 32] {
    let mut output = [0; 32];
    output.copy_from_slice(digest(&SHA256, bytes).as_ref());
    output
}

/// Builds the ciphertext that callers receive.
///
/// # Errors
/// [`CryptoError::Library`] if a part has a length that [`parse`] would reject.
pub fn assemble(name: &MaterialName, parts: Parts<'_>) -> Result<Vec<u8>, CryptoError> {
    let (iv_length, metadata_length) = parts.checked_lengths().ok_or(CryptoError::Library(
        "a proxy returned a ciphertext part of an invalid length",
    ))?;
    let header = prefix(Suite::External, name);
    let Parts {
        inner_digest,
        iv,
        metadata,
        body,
        tag,
    } = parts;
    Ok([
        header.as_slice(),
        inner_digest,
        &[iv_length],
        iv,
        &[metadata_length],
        metadata,
        body,
        tag,
    ]
    .concat())
}

/// Splits a ciphertext of `name` into the input of the proxy. Nothing is authenticated yet.
///
/// # Errors
/// [`CryptoError::InvalidCiphertext`] if the header names another suite or material, or a length is invalid.
pub fn parse<'c>(name: &MaterialName, ciphertext: &'c [u8]) -> Result<Parts<'c>, CryptoError> {
    split_parts(strip_prefix(Suite::External, name, ciphertext)?)
        .filter(|parts| parts.checked_lengths().is_some())
        .ok_or(CryptoError::InvalidCiphertext)
}

fn split_parts(bytes: &[u8]) -> Option<Parts<'_>> {
    let (inner_digest, rest) = bytes.split_first_chunk()?;
    let (iv, rest) = split_counted(rest)?;
    let (metadata, rest) = split_counted(rest)?;
    let (body, tag) = rest.split_last_chunk::<TAG_BYTES>()?;
    Some(Parts {
        inner_digest,
        iv,
        metadata,
        body,
        tag,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::material::SymmetricMaterial;
    use crate::secret::SecretKey256;
    use crate::symmetric;
    use crate::vectors::Vector;
    use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};

    fn vectors() -> Vec<Vector> {
        Vector::all(include_str!("../../tests/vectors/external_ciphertext.json"))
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

    /// Removes the outer layer as the specification recommends to proxies. Supports only 12-byte IVs.
    fn open_outer(vector: &Vector, ciphertext: &[u8]) -> Option<Vec<u8>> {
        let name = name(vector);
        let parts = parse(&name, ciphertext).ok()?;
        let (aad, metadata_length) = (
            aad(&name, &context(vector), parts.inner_digest),
            u8::try_from(parts.metadata.len()).ok()?,
        );
        let aad = [&[0, 32], aad.as_slice(), &[metadata_length], parts.metadata].concat();
        let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &vector.bytes("external_key")).ok()?);
        let nonce = Nonce::try_assume_unique_for_key(parts.iv).ok()?;
        let mut sealed = [parts.body, parts.tag].concat();
        Some(
            key.open_in_place(nonce, Aad::from(aad), &mut sealed)
                .ok()?
                .to_vec(),
        )
    }

    fn open_inner(vector: &Vector, ciphertext: &[u8]) -> Option<Vec<u8>> {
        let material = SymmetricMaterial(SecretKey256::copy_of(&vector.bytes("material"))?);
        let plaintext = symmetric::decrypt(&material, &name(vector), &context(vector), ciphertext).ok()?;
        Some(plaintext.expose().to_vec())
    }

    #[test]
    fn vectors_are_reproduced_and_parsed() {
        for vector in vectors() {
            let name = name(&vector);
            let [iv, metadata, body, tag] =
                &["iv", "metadata", "body", "tag"].map(|field| vector.bytes(field));
            let inner_digest = &inner_digest(&vector.bytes("inner"));
            let parts = Parts {
                inner_digest,
                iv,
                metadata,
                body,
                tag,
            };
            vector.expect("aad", &aad(&name, &context(&vector), inner_digest));
            vector.expect("ciphertext", &assemble(&name, parts).expect("valid lengths"));
            assert_eq!(parse(&name, &vector.bytes("ciphertext")), Ok(parts));
        }
    }

    #[test]
    fn plaintext_requires_both_keys() {
        let vector = &vectors()[0];
        let inner = open_outer(vector, &vector.bytes("ciphertext")).expect("the outer layer opens");
        vector.expect("inner", &inner);
        assert_eq!(open_inner(vector, &inner), Some(vector.bytes("plaintext")));

        assert_eq!(open_inner(vector, &vector.bytes("ciphertext")), None);
        assert_eq!(open_inner(vector, &vector.bytes("body")), None);
        assert_eq!(parse(&name(vector), &inner), Err(CryptoError::InvalidCiphertext));
    }

    #[test]
    fn every_bit_flip_and_truncation_is_rejected() {
        let vector = &vectors()[0];
        let ciphertext = vector.bytes("ciphertext");
        for bit in 0..ciphertext.len() * 8 {
            let mut flipped = ciphertext.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(open_outer(vector, &flipped), None, "bit {bit}");
        }
        for length in 0..ciphertext.len() {
            assert_eq!(open_outer(vector, &ciphertext[..length]), None, "{length} bytes");
        }
    }

    #[test]
    fn output_that_could_not_be_parsed_is_not_assembled() {
        let name = name(&vectors()[0]);
        let assembles = |lengths: [usize; 4]| {
            let [iv, metadata, body, tag] = &lengths.map(|length| vec![1; length]);
            assemble(
                &name,
                Parts {
                    inner_digest: &[0; 32],
                    iv,
                    metadata,
                    body,
                    tag,
                },
            )
            .is_ok()
        };
        assert!(assembles([12, 0, 132, 16]) && assembles([16, 20, 4_227, 16]));
        for lengths in [
            [8, 0, 132, 16],
            [12, 21, 132, 16],
            [12, 0, 131, 16],
            [12, 0, 4_228, 16],
            [12, 0, 132, 12],
        ] {
            assert!(!assembles(lengths), "{lengths:?}");
        }
    }
}
