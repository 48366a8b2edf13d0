//! The name of a key within a region.

use crate::vocabulary::{AccountId, KeyId, Malformed, malformed};
use std::fmt;
use std::str::FromStr;

/// Names a key within one region: key ids are unique in an account only.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyName {
    /// The owner.
    pub account: AccountId,
    /// The key in it.
    pub key_id: KeyId,
}

impl KeyName {
    /// The name that sorts first; a bound for ranges.
    pub const FIRST: Self = Self {
        account: AccountId::FIRST,
        key_id: KeyId::uuid([0; 16]),
    };
}

/// As operators name a key: `ACCOUNT/KEY-ID`.
impl fmt::Display for KeyName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.account, self.key_id)
    }
}

impl FromStr for KeyName {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Self, Malformed> {
        let parts = text.split_once('/');
        let (account, key_id) = parts.ok_or(malformed("is not of the form ACCOUNT/KEY-ID"))?;
        Ok(Self {
            account: account.parse()?,
            key_id: key_id.parse()?,
        })
    }
}
