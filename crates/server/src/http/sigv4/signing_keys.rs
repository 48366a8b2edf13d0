//! Caches derived signing keys, so that a secret is not decrypted for every request.
//!
//! The cache never holds a secret, only keys that are valid for one day, region and service. A cached key
//! grants nothing: the access key's revision and status are read from the state for every request.

use super::AwsService;
use aws_lc_rs::hmac;
use chrono::NaiveDate;
use kms_crypto::SecretBytes;
use kms_domain::vocabulary::{AccessKeyId, RegionName};
use moka::sync::Cache;
use scratchstack_aws_signature::{KSecretKey, KSigningKey};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

/// The most signing keys in the cache, at about 1.4 KiB each.
const ENTRIES_MAX: u64 = 10_000;
/// How long a key stays in the cache, whether or not it is used.
const AGE_MAX: Duration = Duration::from_secs(3_600);

/// The cache key. Changing an access key raises its revision, so stale entries are never used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct KeyScope {
    pub(crate) access_key: AccessKeyId,
    pub(crate) revision: u64,
    pub(crate) date: NaiveDate,
    pub(crate) service: AwsService,
}

/// A signing key, in the forms that the two verifiers need.
pub(crate) struct SigningKey {
    pub(super) for_fast_path: hmac::Key,
    pub(super) for_library: KSigningKey,
}

/// A bounded cache of signing keys.
pub(crate) struct SigningKeys {
    region: RegionName,
    cache: Cache<KeyScope, Arc<SigningKey>>,
}

/// A stored secret is not 40 ASCII characters, which means that its row is damaged.
#[derive(Debug)]
pub(crate) struct MalformedSecret;

impl SigningKeys {
    /// Creates an empty cache for signatures scoped to `region`.
    pub(crate) fn new(region: RegionName) -> Self {
        Self {
            region,
            cache: Cache::builder()
                .max_capacity(ENTRIES_MAX)
                .time_to_live(AGE_MAX)
                .build(),
        }
    }

    /// Returns the cached signing key, or derives one from the secret that `open` decrypts.
    pub(crate) fn get_or_derive<E: From<MalformedSecret>>(
        &self,
        scope: KeyScope,
        open: impl FnOnce() -> Result<SecretBytes, E>,
    ) -> Result<Arc<SigningKey>, E> {
        if let Some(cache) = self.cache.get(&scope) {
            return Ok(cache);
        }
        let secret = open()?;
        let text = std::str::from_utf8(secret.expose()).map_err(|_| MalformedSecret)?;
        let secret = <KSecretKey>::from_str(text).map_err(|_| MalformedSecret)?;
        let derived = secret.to_ksigning(scope.date, &self.region.to_string(), scope.service.as_str());
        let key = Arc::new(SigningKey {
            for_fast_path: hmac::Key::new(hmac::HMAC_SHA256, derived.as_ref()),
            for_library: derived,
        });
        self.cache.insert(scope, Arc::clone(&key));
        Ok(key)
    }
}
