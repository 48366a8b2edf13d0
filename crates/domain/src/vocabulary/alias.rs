//! Alias names.

use super::{Malformed, malformed};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

const RESERVED_PREFIX: &str = "alias/aws/";

/// An alias with its prefix, such as `alias/payroll`: at most 256 characters, after `alias/` at least one of
/// `a-z`, `A-Z`, `0-9`, `/`, `_`, `-`. Names under `alias/aws/` belong to services; see
/// [`AliasName::is_reserved`].
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AliasName(Arc<str>);

impl AliasName {
    /// The alias as text, with its `alias/` prefix.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// A range bound that sorts before every alias. It is not a valid alias itself.
    pub(crate) fn lower_bound() -> Self {
        Self("alias/".into())
    }

    /// A range bound that sorts directly before the [reserved](Self::is_reserved) aliases.
    pub(crate) fn first_reserved() -> Self {
        Self(RESERVED_PREFIX.into())
    }

    /// Whether the name begins with `alias/aws/`, which is reserved for service keys.
    pub fn is_reserved(&self) -> bool {
        self.0.starts_with(RESERVED_PREFIX)
    }
}

impl FromStr for AliasName {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Self, Malformed> {
        let name = text
            .strip_prefix("alias/")
            .ok_or(malformed("an alias must begin with alias/"))?;
        if name.is_empty() || text.len() > 256 {
            return Err(malformed("an alias must have 1 to 250 characters after alias/"));
        }
        if !name
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || matches!(b, b'/' | b'_' | b'-'))
        {
            return Err(malformed(
                "an alias may contain only letters, digits, slashes, underscores and hyphens",
            ));
        }
        Ok(Self(text.into()))
    }
}

impl fmt::Display for AliasName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for AliasName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
