//! The SigV4 credential that a key store shares with its proxy.

use std::fmt;

use zeroize::Zeroizing;

use crate::limits::{ACCESS_KEY_ID_CHARS, SECRET_CHARS};

/// An access key id and its secret, both in the syntax of the specification. `Debug` shows neither.
#[derive(Clone)]
pub struct Credential {
    access_key_id: String,
    secret: Zeroizing<String>,
}

/// The part of a credential that has the wrong syntax.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CredentialError {
    /// The access key id.
    #[error("the access key id must have 20 to 30 characters, each of A-Z or 2-7")]
    AccessKeyId,
    /// The secret.
    #[error("the secret access key must have 43 to 64 characters, each of A-Z, a-z, 0-9, '/', '+' or '='")]
    Secret,
}

impl Credential {
    /// Validates and copies both parts.
    pub fn new(access_key_id: &str, secret: &str) -> Result<Self, CredentialError> {
        if !ACCESS_KEY_ID_CHARS.contains(&access_key_id.len())
            || !access_key_id
                .bytes()
                .all(|byte| matches!(byte, b'A'..=b'Z' | b'2'..=b'7'))
        {
            return Err(CredentialError::AccessKeyId);
        }
        if !SECRET_CHARS.contains(&secret.len())
            || !secret
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"/+=".contains(&byte))
        {
            return Err(CredentialError::Secret);
        }
        Ok(Self {
            access_key_id: access_key_id.to_owned(),
            secret: Zeroizing::new(secret.to_owned()),
        })
    }

    /// Returns the access key id.
    pub fn access_key_id(&self) -> &str {
        &self.access_key_id
    }

    /// Returns the secret access key.
    pub fn secret(&self) -> &str {
        &self.secret
    }
}

impl fmt::Debug for Credential {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Credential").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credential_outside_the_syntax_is_refused() {
        let (id, secret) = ("A".repeat(20), "s".repeat(43));
        assert!(Credential::new(&id, &secret).is_ok());
        assert!(Credential::new(&"7".repeat(30), &"=".repeat(64)).is_ok());
        for bad in ["A".repeat(19), "A".repeat(31), "1".repeat(20), "a".repeat(20)] {
            assert_eq!(
                Credential::new(&bad, &secret).err(),
                Some(CredentialError::AccessKeyId)
            );
        }
        for bad in ["s".repeat(42), "s".repeat(65), "-".repeat(43), "é".repeat(25)] {
            assert_eq!(Credential::new(&id, &bad).err(), Some(CredentialError::Secret));
        }
    }
}
