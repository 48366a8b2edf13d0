//! Checks with dry runs that the previous KMS would decrypt with each adopted key.
//!
//! Only these checks make status report a key. A refused call merely makes them due, because its ciphertext may belong to
//! anyone's key.

use super::{KEY_REFUSALS, PreviousKms, TIMEOUT};
use kms_client::Error;
use kms_domain::vocabulary::{KeyArn, KeyId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The least time between two checks, which the service may bill and log.
const SPACING: Duration = Duration::from_millis(500);
/// The time until an allowed key is checked again, and until any other key is.
const ALLOWED_INTERVAL: Duration = Duration::from_secs(3_600);
const OTHER_INTERVAL: Duration = Duration::from_secs(60);

/// The result of a key's last check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyAccess {
    /// The service would decrypt.
    Allowed,
    /// The service refuses the key, for this reason.
    Refused(String),
    /// No check has had a clear result yet. The service may lack dry runs.
    Unchecked,
}

impl KeyAccess {
    /// The result's name in the admin API.
    pub const fn as_str(&self) -> &'static str {
        match self {
            Self::Allowed => "Allowed",
            Self::Refused(_) => "Refused",
            Self::Unchecked => "Unchecked",
        }
    }
}

/// The checks of the keys that need one service.
#[derive(Default)]
pub(super) struct KeyChecks {
    checks: BTreeMap<KeyId, Check>,
    refused_calls: u64,
}

struct Check {
    access: KeyAccess,
    due_at: Instant,
    /// The value of [`KeyChecks::refused_calls`] when the check began.
    refused_calls: u64,
}

impl KeyChecks {
    /// Makes every check due.
    pub(super) const fn record_refused_call(&mut self) {
        self.refused_calls += 1;
    }

    /// Names the first refused key with its reason, and counts the others.
    pub(super) fn describe_refusals(&self) -> Option<String> {
        let mut refused = self
            .checks
            .iter()
            .filter_map(|(key_id, check)| match &check.access {
                KeyAccess::Refused(reason) => Some((key_id, reason)),
                _ => None,
            });
        let (key_id, reason) = refused.next()?;
        Some(match refused.count() {
            0 => format!("key {key_id}: {reason}"),
            others => format!("key {key_id} and {others} more: {reason}"),
        })
    }

    fn is_due(&self, key_id: KeyId) -> bool {
        let check = self.checks.get(&key_id);
        check.is_none_or(|check| check.due_at <= Instant::now() || check.refused_calls != self.refused_calls)
    }
}

impl PreviousKms {
    /// Returns the result of a key's last check.
    pub fn key_access(&self, key_id: KeyId) -> KeyAccess {
        let health = self.health();
        let check = health.keys.checks.get(&key_id);
        check.map_or(KeyAccess::Unchecked, |check| check.access.clone())
    }

    /// Checks those of `keys` that are due, and forgets all other keys. It stops during an outage.
    pub async fn check_keys(&self, keys: &BTreeSet<KeyId>) {
        self.health()
            .keys
            .checks
            .retain(|key_id, _| keys.contains(key_id));

        for &key_id in keys {
            if self.health().outage.is_some() {
                return;
            }
            if self.health().keys.is_due(key_id) {
                self.check_key(key_id).await;
                sleep(SPACING).await;
            }
        }
    }

    async fn check_key(&self, key_id: KeyId) {
        let refused_calls = self.health().keys.refused_calls;
        let (access, interval) = match self.dry_run(key_id).await {
            Ok(()) => (KeyAccess::Allowed, ALLOWED_INTERVAL),
            Err(Error::Rejected { exception, text, .. }) if KEY_REFUSALS.contains(&exception.as_str()) => {
                (KeyAccess::Refused(text), OTHER_INTERVAL)
            }
            Err(error) => {
                tracing::debug!(account = %self.account, %key_id, %error, "cannot check a key at the previous KMS");
                (self.key_access(key_id), OTHER_INTERVAL)
            }
        };

        let check = Check {
            access,
            due_at: Instant::now() + interval,
            refused_calls,
        };
        self.health().keys.checks.insert(key_id, check);
    }

    async fn dry_run(&self, key_id: KeyId) -> Result<(), Error> {
        let arn = KeyArn {
            region: self.region.clone(),
            account: self.account,
            key_id,
        };
        let credentials = self.credentials()?;
        self.api.check_decrypt(credentials, &arn.to_text(), TIMEOUT).await
    }
}
