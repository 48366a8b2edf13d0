//! Ids of access keys.

use super::base32::{BASE32, PREFIX_CHARS, impl_base32_id, parse_id};
use super::{Malformed, malformed};
use std::str::FromStr;

/// An access key id in AWS's format: `AKIA`, or `ASIA` for temporary credentials, followed by 16 characters
/// from `A-Z` and `2-7`. It is not secret.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AccessKeyId([u8; AccessKeyId::CHARS]);

const PREFIX: &[u8; PREFIX_CHARS] = b"AKIA";
const TEMPORARY_PREFIX: &[u8; PREFIX_CHARS] = b"ASIA";

impl AccessKeyId {
    /// Length in characters.
    pub const CHARS: usize = 20;

    /// Builds an id from 10 random bytes by encoding them in base32.
    pub fn from_random(bytes: [u8; 10]) -> Self {
        let mut id = [0; Self::CHARS];
        let (prefix, digits) = id.split_at_mut(PREFIX.len());
        prefix.copy_from_slice(PREFIX);
        for (digits, five) in digits
            .as_chunks_mut::<8>()
            .0
            .iter_mut()
            .zip(bytes.as_chunks::<5>().0)
        {
            let bits = five.iter().fold(0_u64, |bits, byte| bits << 8 | u64::from(*byte));
            for (place, digit) in digits.iter_mut().enumerate() {
                let shift = 35 - 5 * place;
                *digit = BASE32[(bits >> shift & 31) as usize];
            }
        }
        Self(id)
    }

    /// Builds the id of a temporary access key from 10 random bytes.
    pub fn temporary(bytes: [u8; 10]) -> Self {
        let mut id = Self::from_random(bytes);
        id.0[..TEMPORARY_PREFIX.len()].copy_from_slice(TEMPORARY_PREFIX);
        id
    }

    /// Whether this id belongs to temporary credentials, which are not stored in the state.
    pub fn is_temporary(&self) -> bool {
        self.0.starts_with(TEMPORARY_PREFIX)
    }
}

impl_base32_id!(AccessKeyId);

impl FromStr for AccessKeyId {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Self, Malformed> {
        const REASON: Malformed =
            malformed("an access key id must be AKIA or ASIA followed by 16 characters from A-Z and 2-7");
        parse_id(text, &[PREFIX, TEMPORARY_PREFIX])
            .map(Self)
            .ok_or(REASON)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::AccessKeyId;

    #[test]
    fn id_is_akia_followed_by_base32_of_random_bytes() {
        assert_eq!(AccessKeyId::from_random([0; 10]).as_str(), "AKIAAAAAAAAAAAAAAAAA");
        assert_eq!(
            AccessKeyId::from_random([0xff; 10]).as_str(),
            "AKIA7777777777777777"
        );
        // RFC 4648, section 10: "fooba" is MZXW6YTB.
        let id = AccessKeyId::from_random(*b"foobafooba");
        assert_eq!(id.as_str(), "AKIAMZXW6YTBMZXW6YTB");
        assert_eq!(id.to_string().parse::<AccessKeyId>().unwrap(), id);
    }

    #[test]
    fn malformed_ids_are_rejected() {
        let malformed = [
            "",
            "AKIA",
            "AKIAAAAAAAAAAAAAAAA",
            "AKIAAAAAAAAAAAAAAAAAA",
            "ABIAAAAAAAAAAAAAAAAA",
            "akiaaaaaaaaaaaaaaaaa",
            "AKIAAAAAAAAAAAAAAAA1",
            "AKIAAAAAAAAAAAAAAA\u{c4}",
        ];
        for text in malformed {
            assert!(text.parse::<AccessKeyId>().is_err(), "{text}");
        }
    }
}
