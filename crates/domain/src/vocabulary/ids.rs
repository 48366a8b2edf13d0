//! The ids of accounts, keys, key materials, nodes and incarnations.

use super::{Malformed, malformed};
use std::fmt;
use std::ops::Range;
use std::str::FromStr;

/// The id of a node in a region's Raft group.
pub type NodeId = u64;

/// The id of a region's wrapping key. Ids start at 1 and increase with each rotation.
pub type WrappingKeyId = u64;

/// The id of a region's HPKE key pair. Peers never accept a lower id after a higher one.
pub type HpkeKeyId = u64;

/// An AWS account id: exactly 12 decimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AccountId([u8; 12]);

impl AccountId {
    /// The account id that sorts first, for use as a range bound.
    pub const FIRST: Self = Self(*b"000000000000");

    /// The id that sorts last, for use as a range bound.
    pub(crate) const LAST: Self = Self(*b"999999999999");

    /// The 12 ASCII digits.
    pub const fn digits(&self) -> &[u8; 12] {
        &self.0
    }

    /// The account id as text.
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.0).unwrap_or_default()
    }
}

impl FromStr for AccountId {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Self, Malformed> {
        let digits: [u8; 12] = text
            .as_bytes()
            .try_into()
            .map_err(|_| malformed("an account id must be 12 decimal digits"))?;
        if !digits.iter().all(u8::is_ascii_digit) {
            return Err(malformed("an account id must be 12 decimal digits"));
        }
        Ok(Self(digits))
    }
}

impl fmt::Display for AccountId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for AccountId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Whether a key id names an ordinary or a multi-Region key; also the `kind` byte of a ciphertext.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum KeyIdKind {
    /// An ordinary key: the id is a UUID.
    Uuid,
    /// A multi-Region key: the id is `mrk-` and 32 hexadecimal digits.
    MultiRegion,
}

/// A KMS key's id: a UUID, or `mrk-` and 32 hexadecimal digits for a multi-Region key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyId {
    /// Ordinary or multi-Region.
    pub kind: KeyIdKind,
    /// The 128 bits of the id.
    pub bytes: [u8; 16],
}

/// The length of a UUID's text, and the positions of its groups of digits. A hyphen separates two groups.
const UUID_CHARS: usize = 36;
const UUID_GROUPS: [Range<usize>; 5] = [0..8, 9..13, 14..18, 19..23, 24..UUID_CHARS];

impl KeyId {
    /// The id that sorts last, for use as a range bound.
    pub(crate) const LAST: Self = Self {
        kind: KeyIdKind::MultiRegion,
        bytes: [0xff; 16],
    };

    /// An ordinary key's id from the 16 bytes of a UUID.
    pub const fn uuid(bytes: [u8; 16]) -> Self {
        Self {
            kind: KeyIdKind::Uuid,
            bytes,
        }
    }

    /// A multi-Region key's id from 16 random bytes.
    pub const fn multi_region(bytes: [u8; 16]) -> Self {
        Self {
            kind: KeyIdKind::MultiRegion,
            bytes,
        }
    }

    /// Whether this is a multi-Region key's id.
    pub fn is_multi_region(&self) -> bool {
        self.kind == KeyIdKind::MultiRegion
    }
}

impl FromStr for KeyId {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Self, Malformed> {
        const REASON: Malformed =
            malformed("a key id must be a UUID, or mrk- followed by 32 hexadecimal digits");
        if let Some(hex) = text.strip_prefix("mrk-") {
            return Ok(Self::multi_region(parse_hex::<16>(hex).ok_or(REASON)?));
        }
        let text: &[u8; UUID_CHARS] = text.as_bytes().try_into().map_err(|_| REASON)?;
        let mut digits = [0; 32];
        for (hyphens, group) in UUID_GROUPS.into_iter().enumerate() {
            if text.get(group.end).is_some_and(|separator| *separator != b'-') {
                return Err(REASON);
            }
            digits[group.start - hyphens..group.end - hyphens].copy_from_slice(&text[group]);
        }
        parse_hex(digits).map(Self::uuid).ok_or(REASON)
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_multi_region() {
            f.write_str("mrk-")?;
            return write_hex(f, &self.bytes);
        }
        let mut digits = [0; 32];
        let mut text = [b'-'; UUID_CHARS];
        base16ct::lower::encode(&self.bytes, &mut digits)?;
        for (hyphens, group) in UUID_GROUPS.into_iter().enumerate() {
            text[group.clone()].copy_from_slice(&digits[group.start - hyphens..group.end - hyphens]);
        }
        f.write_str(str::from_utf8(&text).map_err(|_| fmt::Error)?)
    }
}

impl fmt::Debug for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

macro_rules! random_id {
    ($(#[$doc:meta])* $name:ident, $bytes:literal, $reason:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub [u8; $bytes]);

        const _: () = assert!($bytes <= ID_BYTES_MAX);

        impl FromStr for $name {
            type Err = Malformed;

            fn from_str(text: &str) -> Result<Self, Malformed> {
                parse_hex::<$bytes>(text).map(Self).ok_or(malformed($reason))
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write_hex(f, &self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }
    };
}

random_id!(
    /// The id of one key material, as AWS KMS shows it: 64 hexadecimal digits. It is random, except that
    /// the id of a symmetric single-Region key's imported material is a keyed hash of its bytes.
    MaterialId,
    32,
    "a key material id must be 64 hexadecimal digits"
);
random_id!(
    /// The random id of one lifetime of a region or a replica. A restored region and a re-created replica
    /// each get a new one.
    Incarnation,
    16,
    "an incarnation must be 32 hexadecimal digits"
);

impl Incarnation {
    /// A placeholder for an incarnation that this region does not know, or for a copy that does not exist.
    pub const UNKNOWN: Self = Self([0; 16]);

    /// In a deletion notice, stands for every copy of the key. Older versions treat it as an incarnation that
    /// they never had.
    pub const ALL: Self = Self([0xff; 16]);

    /// In a notice, stands for no copy: the notice only passes on a handover.
    pub const NONE: Self = Self([0xfe; 16]);
}
random_id!(
    /// The id of one import token and of the wrapping key pair that it belongs to.
    ImportTokenId,
    32,
    "an import token id must be 64 hexadecimal digits"
);
random_id!(
    /// The id of a grant.
    GrantId,
    32,
    "a grant id must be 64 hexadecimal digits"
);
random_id!(
    /// The id of a node's data folder, generated when the folder is initialized.
    StoreId,
    16,
    "a store id must be 32 hexadecimal digits"
);

/// Decodes exactly `N` bytes. Upper case is rejected, so that an id has one spelling in caches, policies
/// and logs.
fn parse_hex<const N: usize>(digits: impl AsRef<[u8]>) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    let length = base16ct::lower::decode(digits, &mut bytes).ok()?.len();
    (length == N).then_some(bytes)
}

/// Length of the longest id, in bytes.
const ID_BYTES_MAX: usize = 32;

/// Writes lower-case digits in one piece and without allocating, because every response contains ids.
fn write_hex(f: &mut fmt::Formatter<'_>, bytes: &[u8]) -> fmt::Result {
    f.write_str(base16ct::lower::encode_str(bytes, &mut [0; 2 * ID_BYTES_MAX])?)
}

#[cfg(test)]
mod tests {
    use super::{KeyId, MaterialId};

    const BYTES: [u8; 16] = 0x0001_0a10_2345_6789_abcd_ef00_7f80_f0ff_u128.to_be_bytes();

    #[test]
    fn ids_round_trip_as_lower_case_hex_with_leading_zeros() {
        for (text, id) in [
            ("00010a10-2345-6789-abcd-ef007f80f0ff", KeyId::uuid(BYTES)),
            ("mrk-00010a1023456789abcdef007f80f0ff", KeyId::multi_region(BYTES)),
        ] {
            assert_eq!(text.parse(), Ok(id));
            assert_eq!(id.to_string(), text);
        }
        assert_eq!("0f".repeat(32).parse(), Ok(MaterialId([0x0f; 32])));
        assert_eq!(MaterialId([0x0f; 32]).to_string(), "0f".repeat(32));
    }

    #[test]
    fn ids_with_another_length_case_or_character_are_rejected() {
        for end in [
            "", "f", "fff", "ffff", "fF", "+f", "-f", " f", "fg", "f/", "f:", "f`", "é",
        ] {
            for start in [
                "00010a10-2345-6789-abcd-ef007f80f0",
                "mrk-00010a1023456789abcdef007f80f0",
            ] {
                assert!(format!("{start}{end}").parse::<KeyId>().is_err(), "{start}{end}");
            }
            assert!(("0f".repeat(31) + end).parse::<MaterialId>().is_err(), "{end}");
        }
        for text in [
            "00010a1023456789abcdef007f80f0ff",
            "00010a1-02345-6789-abcd-ef007f80f0ff",
            "00010a10_2345-6789-abcd-ef007f80f0ff",
            "00010a10-2345-6789-abcd0ef007f80f0ff",
            "{00010a10-2345-6789-abcd-ef007f80f0ff}",
            "mrk-00010a10-2345-6789-abcd-ef007f80f0ff",
        ] {
            assert!(text.parse::<KeyId>().is_err(), "{text}");
        }
    }
}
