//! Encryption contexts: non-secret key-value pairs that a ciphertext authenticates but does not contain.

use super::{Malformed, malformed};
use std::collections::BTreeMap;

/// Longest canonical encoding of an encryption context, in bytes.
pub const ENCRYPTION_CONTEXT_BYTES_MAX: usize = 8_192;

/// The pairs that a caller must supply again to decrypt. They are sorted by the UTF-8 bytes of their keys, so
/// the caller's order does not matter.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct EncryptionContext(BTreeMap<String, String>);

impl EncryptionContext {
    /// Validates the pairs: no key may be empty, and the encoding must not exceed
    /// [`ENCRYPTION_CONTEXT_BYTES_MAX`].
    pub fn new(pairs: BTreeMap<String, String>) -> Result<Self, Malformed> {
        if pairs.keys().any(String::is_empty) {
            return Err(malformed("an encryption context key must not be empty"));
        }
        let context = Self(pairs);
        if context.encoded_len_bytes() > ENCRYPTION_CONTEXT_BYTES_MAX {
            return Err(malformed("an encryption context must not exceed 8192 bytes"));
        }
        Ok(context)
    }

    /// The pairs in canonical order.
    pub fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(k, v)| (k.as_str(), v.as_str()))
    }

    /// Returns the value for `key`.
    pub fn get(&self, key: &str) -> Option<&String> {
        self.0.get(key)
    }

    /// The number of pairs.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there are no pairs.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The canonical encoding, called EC in docs/reference/formats.md: the number of pairs, then each key and
    /// value prefixed with its length. All numbers are big-endian `u32`.
    pub fn canonical_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.encoded_len_bytes());
        bytes.extend_from_slice(&length_u32(self.0.len()));
        for text in self.0.iter().flat_map(|(k, v)| [k, v]) {
            bytes.extend_from_slice(&length_u32(text.len()));
            bytes.extend_from_slice(text.as_bytes());
        }
        bytes
    }

    fn encoded_len_bytes(&self) -> usize {
        4 + self.0.iter().map(|(k, v)| 8 + k.len() + v.len()).sum::<usize>()
    }
}

/// Encodes a length. [`ENCRYPTION_CONTEXT_BYTES_MAX`] keeps all lengths far below `u32::MAX`.
fn length_u32(length: usize) -> [u8; 4] {
    u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes()
}
