//! Helpers for ids in AWS IAM's format: a four-letter type prefix followed by base32 characters.

/// The base32 alphabet of RFC 4648, section 6.
pub(super) const BASE32: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";

/// The length of the type prefix, in characters.
pub(super) const PREFIX_CHARS: usize = 4;

/// Returns the bytes of `text` if it has length `N` and consists of one of `prefixes` followed by base32
/// characters.
pub(super) fn parse_id<const N: usize>(text: &str, prefixes: &[&[u8; PREFIX_CHARS]]) -> Option<[u8; N]> {
    let id: [u8; N] = text.as_bytes().try_into().ok()?;
    let (prefix, digits) = id.split_first_chunk()?;
    (prefixes.contains(&prefix) && digits.iter().all(|digit| BASE32.contains(digit))).then_some(id)
}

/// Implements `FIRST`, `as_str`, `Display` and `Debug` for an id type.
macro_rules! impl_base32_id {
    ($id:ident) => {
        impl $id {
            /// A range bound that sorts before every id.
            pub(crate) const FIRST: Self = Self([0; Self::CHARS]);

            /// The id as text.
            pub fn as_str(&self) -> &str {
                std::str::from_utf8(&self.0).unwrap_or_default()
            }
        }

        impl std::fmt::Display for $id {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(self.as_str())
            }
        }

        impl std::fmt::Debug for $id {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(self.as_str())
            }
        }
    };
}

pub(super) use impl_base32_id;
