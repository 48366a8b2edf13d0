//! Amazon Resource Names of keys and aliases, and the four forms a `KeyId` parameter may take.

use super::{AccountId, AliasName, KeyId, Malformed, RegionName, malformed};
use std::fmt::{self, Write};
use std::str::FromStr;

/// The partition in every ARN. Existing AWS clients expect this value.
pub const PARTITION: &str = "aws";

/// The length of a key ARN whose region has a name of 30 characters.
const USUAL_KEY_ARN_BYTES_MAX: usize = 96;

/// `arn:aws:kms:<region>:<account>:key/<key id>`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyArn {
    /// The key's region.
    pub region: RegionName,
    /// The account that owns the key.
    pub account: AccountId,
    /// The id that follows `key/` in the ARN.
    pub key_id: KeyId,
}

/// `arn:aws:kms:<region>:<account>:alias/<name>`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AliasArn {
    /// The region that holds the alias.
    pub region: RegionName,
    /// The account that owns the alias.
    pub account: AccountId,
    /// The alias, with its `alias/` prefix.
    pub alias: AliasName,
}

/// A parsed `KeyId` parameter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyReference {
    /// A bare key id of the caller's account and this region.
    KeyId(KeyId),
    /// A key ARN, which can name any account and region.
    KeyArn(KeyArn),
    /// A bare alias of the caller's account and this region.
    Alias(AliasName),
    /// An alias ARN, which can name any account and region.
    AliasArn(AliasArn),
}

impl KeyArn {
    /// Returns the same text as `to_string`, with one allocation and little use of the formatting machinery,
    /// because every use of a key formats its ARN.
    pub fn to_text(&self) -> String {
        let mut text = String::with_capacity(USUAL_KEY_ARN_BYTES_MAX);
        let region = self.region.as_str();
        let account = self.account.as_str();
        text.extend(["arn:", PARTITION, ":kms:", region, ":", account, ":key/"]);
        // Writing to a string cannot fail.
        let _ = write!(text, "{}", self.key_id);
        text
    }
}

impl fmt::Display for KeyArn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "arn:{PARTITION}:kms:{}:{}:key/{}",
            self.region, self.account, self.key_id
        )
    }
}

impl fmt::Display for AliasArn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "arn:{PARTITION}:kms:{}:{}:{}",
            self.region, self.account, self.alias
        )
    }
}

impl FromStr for KeyArn {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Self, Malformed> {
        match text.parse()? {
            KeyReference::KeyArn(arn) => Ok(arn),
            _ => Err(malformed("not a key ARN")),
        }
    }
}

impl FromStr for KeyReference {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Self, Malformed> {
        if text.starts_with("alias/") {
            return Ok(Self::Alias(text.parse()?));
        }
        if !text.starts_with("arn:") {
            return Ok(Self::KeyId(text.parse()?));
        }

        let mut parts = text.splitn(6, ':').skip(1);
        let mut part = || {
            parts
                .next()
                .ok_or(malformed("an ARN must have six parts, separated by colons"))
        };
        let partition = part()?;
        let service = part()?;
        let region = part()?;
        let account = part()?;
        let resource = part()?;

        if partition != PARTITION || service != "kms" {
            return Err(malformed("the ARN must begin with arn:aws:kms:"));
        }
        let region: RegionName = region.parse()?;
        let account: AccountId = account.parse()?;

        if let Some(key_id) = resource.strip_prefix("key/") {
            return Ok(Self::KeyArn(KeyArn {
                region,
                account,
                key_id: key_id.parse()?,
            }));
        }
        Ok(Self::AliasArn(AliasArn {
            region,
            account,
            alias: resource.parse()?,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::KeyArn;

    #[test]
    fn both_ways_to_format_a_key_arn_give_the_parsed_text() {
        for key_id in [
            "1234abcd-12ab-34cd-56ef-1234567890ab",
            "mrk-1234abcd12ab34cd56ef1234567890ab",
        ] {
            let text = format!("arn:aws:kms:us-east-1:111122223333:key/{key_id}");
            let formatted = text.parse().map(|arn: KeyArn| [arn.to_text(), arn.to_string()]);
            assert_eq!(formatted, Ok([text.clone(), text]));
        }
    }
}
