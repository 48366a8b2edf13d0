//! Derives and caches signing keys, so that a secret is not decrypted for every request.
//!
//! The cache never holds a secret, only keys that are valid for one day, region and service. A cached key
//! grants nothing: the access key's revision and status are read from the state for every request.

use super::{AuthHeaders, AwsService};
use aws_lc_rs::hmac;
use jiff::civil::Date;
use kms_crypto::SecretBytes;
use kms_domain::vocabulary::{AccessKeyId, RegionName};
use moka::sync::Cache;
use std::sync::Arc;
use std::time::Duration;
use zeroize::Zeroizing;

/// The length of a secret access key.
const SECRET_BYTES: usize = 40;
/// The most signing keys in the cache, at about 1.4 KiB each.
const ENTRIES_MAX: u64 = 10_000;
/// How long a key stays in the cache, whether or not it is used.
const AGE_MAX: Duration = Duration::from_secs(3_600);

/// The cache key of an access key that is not a session's. Changing an access key raises its revision, so stale entries are never used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct KeyScope {
    pub(crate) access_key: AccessKeyId,
    pub(crate) revision: u64,
    pub(crate) date: Date,
    pub(crate) service: AwsService,
}

impl KeyScope {
    /// Returns the scope of a request whose access key has this revision.
    pub(crate) fn of(auth: &AuthHeaders, revision: u64) -> Self {
        Self {
            access_key: auth.access_key,
            revision,
            date: auth.scope_date(),
            service: auth.service,
        }
    }
}

/// A key that verifies the signatures of one access key for one day, region and service.
pub(crate) struct SigningKey {
    key: hmac::Key,
    /// The credential scope, such as `20261127/us-east-1/kms/aws4_request`.
    scope: String,
    date: Date,
}

impl SigningKey {
    /// Derives a signing key from a secret access key.
    pub(super) fn derive(
        secret: &SecretBytes,
        date: Date,
        region: &str,
        service: &str,
    ) -> Result<Self, MalformedSecret> {
        let secret: &[u8] = secret.expose();
        if secret.len() != SECRET_BYTES || !secret.is_ascii() {
            return Err(MalformedSecret);
        }
        let day = date.strftime("%Y%m%d").to_string();
        let scope = [day.as_str(), region, service, "aws4_request"];
        let prefixed = Zeroizing::new([b"AWS4".as_slice(), secret].concat());
        let mut key = hmac::Key::new(hmac::HMAC_SHA256, prefixed.as_slice());
        for part in scope {
            let derived = hmac::sign(&key, part.as_bytes());
            key = hmac::Key::new(hmac::HMAC_SHA256, derived.as_ref());
        }
        Ok(Self {
            key,
            scope: scope.join("/"),
            date,
        })
    }

    fn has_scope(&self, date: Date, region: &str, service: &str) -> bool {
        self.date == date && self.scope.split('/').skip(1).take(2).eq([region, service])
    }

    /// Whether `signature` is correct for a request with this X-Amz-Date and this hash of its canonical form.
    /// The comparison takes constant time.
    pub(super) fn verifies(&self, date: &[u8], request_hash: &[u8; 64], signature: &[u8; 32]) -> bool {
        let lines: [&[u8]; 4] = [b"AWS4-HMAC-SHA256", date, self.scope.as_bytes(), request_hash];
        let string_to_sign: Vec<u8> = lines.join(&b'\n');
        hmac::verify(&self.key, &string_to_sign, signature).is_ok()
    }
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
        let derived = SigningKey::derive(&secret, scope.date, self.region.as_str(), scope.service.as_str())?;
        let key = Arc::new(derived);
        self.cache.insert(scope, Arc::clone(&key));
        Ok(key)
    }

    /// Like [`Self::get_or_derive`] for a session, which keeps its `last` signing key beside its cached token.
    pub(crate) fn reuse_or_derive<E: From<MalformedSecret>>(
        &self,
        last: &mut Option<Arc<SigningKey>>,
        (date, service): (Date, AwsService),
        open: impl FnOnce() -> Result<SecretBytes, E>,
    ) -> Result<Arc<SigningKey>, E> {
        let (region, service) = (self.region.as_str(), service.as_str());
        if let Some(key) = last.as_ref().filter(|key| key.has_scope(date, region, service)) {
            return Ok(Arc::clone(key));
        }

        let key = Arc::new(SigningKey::derive(&open()?, date, region, service)?);
        *last = Some(Arc::clone(&key));
        Ok(key)
    }
}
