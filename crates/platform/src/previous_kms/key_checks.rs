//! Checks with dry runs that the previous KMS would decrypt with each adopted key.
//!
//! A refused call makes the checks due. If they pass although calls are refused, `refused_calls.rs` reports that.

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
/// The least time between two checks of a key that refused calls have brought forward.
const EARLY_INTERVAL: Duration = Duration::from_secs(300);
/// How long a key may lack a clear result before status reports it.
const UNCHECKED_FOR_MAX: Duration = Duration::from_secs(300);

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
    needed_since: Instant,
    due_at: Instant,
    /// From this time on, a refused call makes the check due.
    early_from: Instant,
    /// The value of [`KeyChecks::refused_calls`] when the check began.
    refused_calls: u64,
}

impl KeyChecks {
    /// Brings every check forward, as far as [`EARLY_INTERVAL`] allows.
    pub(super) const fn record_refused_call(&mut self) {
        self.refused_calls += 1;
    }

    /// Returns the result of a key's last check, if callers can read through for that key.
    pub(super) fn access(&self, key_id: KeyId) -> Option<&KeyAccess> {
        self.checks.get(&key_id).map(|check| &check.access)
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

    /// Adds a due check for each new key, and forgets the keys that are no longer needed.
    fn track(&mut self, keys: &BTreeSet<KeyId>) {
        self.checks.retain(|key_id, _| keys.contains(key_id));

        let now = Instant::now();
        for &key_id in keys {
            self.checks.entry(key_id).or_insert(Check {
                access: KeyAccess::Unchecked,
                needed_since: now,
                due_at: now,
                early_from: now,
                refused_calls: self.refused_calls,
            });
        }
    }

    fn is_due(&self, key_id: KeyId) -> bool {
        let now = Instant::now();
        self.checks.get(&key_id).is_some_and(|check| {
            check.due_at <= now || (check.refused_calls != self.refused_calls && check.early_from <= now)
        })
    }
}

impl PreviousKms {
    /// Returns the result of a key's last check.
    pub fn key_access(&self, key_id: KeyId) -> KeyAccess {
        self.health()
            .keys
            .access(key_id)
            .cloned()
            .unwrap_or(KeyAccess::Unchecked)
    }

    /// Returns the keys that have had no clear result for too long.
    pub fn overdue_keys(&self) -> Vec<KeyId> {
        let health = self.health();
        let overdue = health.keys.checks.iter().filter(|(_, check)| {
            check.access == KeyAccess::Unchecked && check.needed_since.elapsed() > UNCHECKED_FOR_MAX
        });
        overdue.map(|(key_id, _)| *key_id).collect()
    }

    /// Checks those of `keys` that are due, and forgets all other keys. It stops during an outage.
    pub async fn check_keys(&self, keys: &BTreeSet<KeyId>) {
        self.health().keys.track(keys);
        self.health().calls.keep_only(keys);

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

        let now = Instant::now();
        let mut health = self.health();
        if matches!(access, KeyAccess::Refused(_)) {
            health.calls.forget(key_id);
        }
        if let Some(check) = health.keys.checks.get_mut(&key_id) {
            if now < check.due_at {
                check.early_from = now + EARLY_INTERVAL;
            }
            check.access = access;
            check.due_at = now + interval;
            check.refused_calls = refused_calls;
        }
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
