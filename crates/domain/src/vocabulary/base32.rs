//! Ids as AWS IAM spells them: four letters that say of what, and characters of `A-Z` and `2-7`.

/// RFC 4648, section 6.
pub(super) const BASE32: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";

/// Length of what says of what an id is, in characters.
pub(super) const PREFIX_CHARS: usize = 4;

/// The characters of an id that begins in one of these ways.
pub(super) fn parse_id<const N: usize>(text: &str, prefixes: &[&[u8; PREFIX_CHARS]]) -> Option<[u8; N]> {
    let id: [u8; N] = text.as_bytes().try_into().ok()?;
    let (prefix, digits) = id.split_first_chunk()?;
    (prefixes.contains(&prefix) && digits.iter().all(|digit| BASE32.contains(digit))).then_some(id)
}

/// What such an id is beside its characters.
macro_rules! impl_base32_id {
    ($id:ident) => {
        impl $id {
            /// Sorts before every id; a bound for ranges.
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
