//! The name of a key within a region.

use crate::vocabulary::{AccountId, KeyId, Malformed, malformed};
use std::fmt;
use std::str::FromStr;

/// Identifies a key within a region. It includes the account, because key ids are unique only per account.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyName {
    /// The owning account.
    pub account: AccountId,
    /// The key's id, which all copies of a multi-Region key share.
    pub key_id: KeyId,
}

impl KeyName {
    /// The name that sorts first, for use as a range bound.
    pub const FIRST: Self = Self {
        account: AccountId::FIRST,
        key_id: KeyId::uuid([0; 16]),
    };

    /// The name that sorts last, for use as a range bound.
    pub(crate) const LAST: Self = Self {
        account: AccountId::LAST,
        key_id: KeyId::LAST,
    };
}

/// Formats the name as `ACCOUNT/KEY-ID`, the form that operators use.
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
