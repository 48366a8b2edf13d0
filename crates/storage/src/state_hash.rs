//! An incremental hash of the plaintext rows of the applied state. Nodes that applied the same log have the
//! same hash, and updating it costs the same regardless of the size of the state.

use std::fmt;

use aws_lc_rs::digest::{Context, SHA256};

use crate::error::StorageError;
use crate::field;

const LANES: usize = 4;

/// The sum of `SHA-256(field(key) || field(value))` over all rows, in four wrapping u64 lanes.
///
/// The sum does not depend on the order of changes. It detects divergence and corruption but not forgery,
/// which the authenticated encryption of the rows prevents.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct StateHash([u64; LANES]);

impl StateHash {
    /// Updates the hash for a change of the row at `key` from `old` to `new`. `None` means that the row is
    /// absent.
    pub fn apply(&mut self, key: &[u8], old: Option<&[u8]>, new: Option<&[u8]>) {
        if let Some(old) = old {
            for (lane, part) in self.0.iter_mut().zip(row_hash(key, old)) {
                *lane = lane.wrapping_sub(part);
            }
        }
        if let Some(new) = new {
            for (lane, part) in self.0.iter_mut().zip(row_hash(key, new)) {
                *lane = lane.wrapping_add(part);
            }
        }
    }

    /// Returns the hash as 32 bytes, with each lane in big-endian order.
    pub fn to_bytes(self) -> [u8; 8 * LANES] {
        let mut bytes = [0; 8 * LANES];
        for (out, lane) in bytes.as_chunks_mut().0.iter_mut().zip(self.0) {
            *out = lane.to_be_bytes();
        }
        bytes
    }

    /// Parses the output of [`StateHash::to_bytes`].
    ///
    /// # Errors
    /// [`StorageError::Corrupt`] unless the input is 32 bytes long.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, StorageError> {
        let (parts, rest) = bytes.as_chunks::<8>();
        match <&[[u8; 8]; LANES]>::try_from(parts) {
            Ok(parts) if rest.is_empty() => Ok(Self(parts.map(u64::from_be_bytes))),
            _ => Err(StorageError::Corrupt("a state hash must be 32 bytes".to_owned())),
        }
    }
}

fn row_hash(key: &[u8], value: &[u8]) -> [u64; LANES] {
    let mut hasher = Context::new(&SHA256);
    hasher.update(&field::length(key));
    hasher.update(key);
    hasher.update(&field::length(value));
    hasher.update(value);
    let digest = hasher.finish();
    let mut lanes = [0; LANES];
    for (lane, part) in lanes.iter_mut().zip(digest.as_ref().as_chunks::<8>().0) {
        *lane = u64::from_be_bytes(*part);
    }
    lanes
}

impl fmt::Display for StateHash {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:x}", base16ct::HexDisplay(&self.to_bytes()))
    }
}

impl fmt::Debug for StateHash {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "StateHash({self})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sha2::{Digest, Sha256};

    fn of(rows: &[(&str, &str)]) -> StateHash {
        let mut hash = StateHash::default();
        for (key, value) in rows {
            hash.apply(key.as_bytes(), None, Some(value.as_bytes()));
        }
        hash
    }

    #[test]
    fn hash_depends_on_row_content_but_not_order() {
        assert_eq!(of(&[("a", "1"), ("b", "2")]), of(&[("b", "2"), ("a", "1")]));
        assert_ne!(of(&[("a", "1"), ("b", "2")]), of(&[("a", "2"), ("b", "1")]));
        assert_ne!(
            of(&[("ab", "c")]),
            of(&[("a", "bc")]),
            "the boundary between key and value affects the hash"
        );
    }

    #[test]
    fn incremental_hash_equals_recomputed_hash() {
        let mut hash = of(&[("a", "1"), ("b", "2")]);
        hash.apply(b"a", Some(b"1"), Some(b"3"));
        hash.apply(b"b", Some(b"2"), None);
        assert_eq!(hash, of(&[("a", "3")]));
        hash.apply(b"a", Some(b"3"), None);
        assert_eq!(hash, StateHash::default());
    }

    #[test]
    fn single_row_hash_matches_the_format() {
        let digest = Sha256::digest(b"\x00\x00\x00\x03key\x00\x00\x00\x05value");
        let hash = of(&[("key", "value")]);
        assert_eq!(hash.to_bytes().as_slice(), digest.as_slice());
        assert_eq!(StateHash::from_bytes(&hash.to_bytes()).unwrap(), hash);
        assert!(StateHash::from_bytes(&[0; 31]).is_err());
        assert_eq!(hash.to_string().len(), 64);
    }
}
