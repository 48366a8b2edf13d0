//! Generates and wraps secret access keys. As in AWS, a secret is 40 base64 characters, which encode 30
//! random bytes. It is shown once at creation, stored wrapped, and unwrapped to verify request signatures.

use crate::error::CryptoError;
use crate::fields::Fields;
use crate::wrap::{SecretContext, WrappingKey};
use crate::{CryptoRng, SecretBytes};
use base64ct::{Base64, Encoding};
use kms_domain::vocabulary::{AccessKeyId, AccountId, RegionName};

/// Length of a secret, in characters.
pub const ACCESS_KEY_SECRET_CHARS: usize = 40;
const RANDOM_BYTES: usize = 30;

const PURPOSE: &str = "sigv4";
const CONTEXT_LABEL: &str = "concord.kms/access-key-place/v1";

/// Generates a secret access key.
///
/// # Errors
/// [`CryptoError::Library`].
pub fn generate_access_key_secret(rng: &mut dyn CryptoRng) -> Result<SecretBytes, CryptoError> {
    let random = SecretBytes::random(RANDOM_BYTES, rng);
    let mut secret = SecretBytes::new(vec![0; ACCESS_KEY_SECRET_CHARS].into_boxed_slice());
    Base64::encode(random.expose(), secret.expose_mut())
        .map_err(|_| CryptoError::Library("base64 encoding failed"))?;
    Ok(secret)
}

/// Returns whether `bytes` is a well-formed secret. The timing depends only on the format, not on the value.
pub(crate) fn is_secret(bytes: &[u8]) -> bool {
    let allowed = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/');
    bytes.len() == ACCESS_KEY_SECRET_CHARS && bytes.iter().all(allowed)
}

/// The row that a wrapped secret belongs to. Unwrapping fails if any field or the wrapping key's id differs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AccessKeyContext<'a> {
    /// The cluster's name.
    pub cluster: &'a str,
    /// The region that stores the row.
    pub region: &'a RegionName,
    /// The account of the access key's principal.
    pub account: AccountId,
    /// The access key's id.
    pub id: AccessKeyId,
    /// The version of the row's encoding, so that an old row is not read as a new one.
    pub row_format: u64,
}

impl AccessKeyContext<'_> {
    /// Returns the context in the form that all wrapped secrets share.
    pub fn of_secret(&self) -> SecretContext {
        SecretContext {
            purpose: PURPOSE,
            fields: self.fields(),
        }
    }

    fn fields(&self) -> Fields {
        Fields::new(CONTEXT_LABEL)
            .text(self.cluster)
            .region(self.region)
            .account(&self.account)
            .text(self.id.as_str())
            .number(self.row_format)
    }
}

impl WrappingKey {
    /// Wraps a secret access key, binding it to `context`.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn wrap_access_key_secret(
        &self,
        context: &AccessKeyContext<'_>,
        secret: &SecretBytes,
        rng: &mut dyn CryptoRng,
    ) -> Result<Vec<u8>, CryptoError> {
        self.wrap(PURPOSE, context.fields().as_bytes(), secret.expose(), rng)
    }

    /// Unwraps the output of [`WrappingKey::wrap_access_key_secret`].
    ///
    /// # Errors
    /// [`CryptoError::Unwrap`] if decryption fails, or [`CryptoError::StoredFormat`] if the plaintext is not
    /// a well-formed secret.
    pub fn unwrap_access_key_secret(
        &self,
        context: &AccessKeyContext<'_>,
        wrapped: &[u8],
    ) -> Result<SecretBytes, CryptoError> {
        let secret = self.unwrap(PURPOSE, context.fields().as_bytes(), wrapped)?;
        if !is_secret(secret.expose()) {
            return Err(CryptoError::StoredFormat("not the secret of an access key"));
        }
        Ok(secret)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::testing::test_rng;

    fn context<'a>(
        cluster: &'a str,
        region: &'a RegionName,
        account: &str,
        id: [u8; 10],
    ) -> AccessKeyContext<'a> {
        AccessKeyContext {
            cluster,
            region,
            account: account.parse().unwrap(),
            id: AccessKeyId::from_random(id),
            row_format: 1,
        }
    }

    #[test]
    fn secrets_are_unique_and_forty_base64_characters() {
        let rng = &mut test_rng();
        let first = generate_access_key_secret(rng).unwrap();
        let second = generate_access_key_secret(rng).unwrap();
        assert!(is_secret(first.expose()) && is_secret(second.expose()));
        assert!(!first.ct_eq(&second));
        let mut decoded = [0; 30];
        Base64::decode(first.expose(), &mut decoded).unwrap();
    }

    #[test]
    fn wrapped_secret_unwraps_only_in_its_own_context() {
        let rng = &mut test_rng();
        let dublin: RegionName = "eu-west-1".parse().unwrap();
        let paris: RegionName = "eu-west-3".parse().unwrap();
        let key = WrappingKey::generate(1, rng);
        let secret = generate_access_key_secret(rng).unwrap();

        let own = context("c", &dublin, "111122223333", [1; 10]);
        let wrapped = key.wrap_access_key_secret(&own, &secret, rng).unwrap();
        let decrypted = key.unwrap_access_key_secret(&own, &wrapped).unwrap();
        assert!(decrypted.ct_eq(&secret));

        let other_format = AccessKeyContext { row_format: 2, ..own };
        let others = [
            context("d", &dublin, "111122223333", [1; 10]),
            context("c", &paris, "111122223333", [1; 10]),
            context("c", &dublin, "444455556666", [1; 10]),
            context("c", &dublin, "111122223333", [2; 10]),
            other_format,
        ];
        for other in others {
            let refused = key.unwrap_access_key_secret(&other, &wrapped).err();
            assert_eq!(refused, Some(CryptoError::Unwrap));
        }

        let other_purpose = key.unwrap("import-wrapping-private", own.fields().as_bytes(), &wrapped);
        assert_eq!(other_purpose.err(), Some(CryptoError::Unwrap));
    }

    #[test]
    fn malformed_secret_is_rejected_after_unwrapping() {
        let rng = &mut test_rng();
        let dublin: RegionName = "eu-west-1".parse().unwrap();
        let key = WrappingKey::generate(1, rng);
        let own = context("c", &dublin, "111122223333", [1; 10]);
        for bytes in [[b'A'; 39].as_slice(), &[b'='; 40]] {
            let wrapped = key.wrap(PURPOSE, own.fields().as_bytes(), bytes, rng).unwrap();
            let refused = key.unwrap_access_key_secret(&own, &wrapped).err();
            assert!(matches!(refused, Some(CryptoError::StoredFormat(_))));
        }
    }
}
