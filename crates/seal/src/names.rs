//! Validated values that describe a seal: its name, its provider and its number of shares.

use crate::error::printable;
use crate::{Result, SealError};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

const NAME_BYTES_MAX: usize = 32;

/// The most shares in one set.
pub(crate) const SHARES_MAX: u8 = 32;

/// The name of a seal: 1 to 32 characters of a-z, 0-9, hyphen and underscore.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct SealName(String);

impl SealName {
    /// Returns the name of the shares that accompany an HSM or a KMS.
    pub fn recovery() -> Self {
        Self("recovery".to_owned())
    }

    /// Returns the name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for SealName {
    type Error = SealError;

    fn try_from(name: String) -> Result<Self> {
        let is_allowed =
            |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-_".contains(&byte);
        if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed) {
            Ok(Self(name))
        } else {
            Err(SealError::Invalid(format!(
                "the seal name \"{}\" must be 1 to {NAME_BYTES_MAX} characters of a-z, 0-9, hyphen and underscore",
                printable(&name)
            )))
        }
    }
}

impl FromStr for SealName {
    type Err = SealError;

    fn from_str(name: &str) -> Result<Self> {
        name.to_owned().try_into()
    }
}

impl From<Provider> for SealName {
    fn from(provider: Provider) -> Self {
        Self(provider.as_str().to_owned())
    }
}

impl fmt::Display for SealName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

/// The method by which a seal protects the root key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Provider {
    /// A file with the plain key, protected by its permissions.
    File,
    /// Shares that people hold.
    Shamir,
    /// A passphrase.
    Passphrase,
    /// An RSA key in an HSM.
    Pkcs11,
    /// A key in AWS KMS or in another region.
    Kms,
}

impl Provider {
    const ALL: [Self; 5] = [
        Self::File,
        Self::Shamir,
        Self::Passphrase,
        Self::Pkcs11,
        Self::Kms,
    ];

    /// Returns the provider's name in configurations.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::File => "file",
            Self::Shamir => "shamir",
            Self::Passphrase => "passphrase",
            Self::Pkcs11 => "pkcs11",
            Self::Kms => "kms",
        }
    }

    /// Whether a node opens such a seal without an operator.
    pub const fn is_automatic(self) -> bool {
        matches!(self, Self::File | Self::Pkcs11 | Self::Kms)
    }

    /// Whether such a seal still opens after an HSM or a KMS is lost.
    pub const fn needs_no_other_machine(self) -> bool {
        matches!(self, Self::File | Self::Shamir | Self::Passphrase)
    }
}

impl FromStr for Provider {
    type Err = SealError;

    fn from_str(name: &str) -> Result<Self> {
        let found = Self::ALL.into_iter().find(|provider| provider.as_str() == name);
        found.ok_or_else(|| {
            SealError::Invalid(format!(
                "unknown provider \"{}\"; the providers are {}",
                printable(name),
                Self::ALL.map(Self::as_str).join(", ")
            ))
        })
    }
}

impl fmt::Display for Provider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The number of shares in a set, and how many of them open the seal. The default is 3 of 5.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "UncheckedQuorum")]
pub struct Quorum {
    threshold: u8,
    shares: u8,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct UncheckedQuorum {
    threshold: Option<u32>,
    shares: Option<u32>,
}

impl Quorum {
    /// Returns a quorum of `threshold` out of `shares`.
    ///
    /// # Errors
    /// Unless 1 ≤ `threshold` ≤ `shares` ≤ 32.
    pub fn new(threshold: u32, shares: u32) -> Result<Self> {
        match (u8::try_from(threshold), u8::try_from(shares)) {
            (Ok(threshold @ 1..), Ok(shares @ ..=SHARES_MAX)) if threshold <= shares => {
                Ok(Self { threshold, shares })
            }
            _ => Err(SealError::Invalid(format!(
                "a threshold of {threshold} with {shares} shares is invalid: a set has 1 to {SHARES_MAX} shares, \
                 and its threshold is between 1 and that number"
            ))),
        }
    }

    /// Returns how many shares open the seal.
    pub const fn threshold(self) -> u8 {
        self.threshold
    }

    /// Returns how many shares there are.
    pub const fn shares(self) -> u8 {
        self.shares
    }
}

impl Default for Quorum {
    fn default() -> Self {
        Self {
            threshold: 3,
            shares: 5,
        }
    }
}

impl TryFrom<UncheckedQuorum> for Quorum {
    type Error = SealError;

    fn try_from(given: UncheckedQuorum) -> Result<Self> {
        let default = Self::default();
        Self::new(
            given.threshold.unwrap_or(default.threshold.into()),
            given.shares.unwrap_or(default.shares.into()),
        )
    }
}

impl fmt::Display for Quorum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.threshold, self.shares)
    }
}
