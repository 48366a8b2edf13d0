//! Counts the encryptions under each HSM key, because AES-GCM with random IVs allows only 2^32 of them.
//!
//! Each node adds its counts to the log in batches. The total therefore lags by up to [`FLUSH_INTERVAL`], and
//! a crash loses as much. That is negligible against a limit that bounds a probability.

use super::Parts;
use kms_domain::Command;
use kms_domain::model::key::KeyName;
use kms_domain::model::key_store::{
    CountEncryptions, ENCRYPTION_COUNTS_PER_COMMAND_MAX, EncryptionCount, HSM_KEY_ENCRYPTIONS_MAX,
};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The time between flushes.
const FLUSH_INTERVAL: Duration = Duration::from_secs(30);

/// How long a key is reported after the last request to encrypt under it. A key that only decrypts needs no
/// attention.
const WARNING_DURATION: Duration = Duration::from_secs(3_600);

/// The most keys that are reported as near their limit.
const KEYS_NEAR_LIMIT_MAX: usize = 100;

/// The counts of this node.
#[derive(Default)]
pub(super) struct EncryptionCounts(Mutex<Counts>);

#[derive(Default)]
struct Counts {
    /// The encryptions that are not in the log yet. There is at most one entry for each key in the state.
    unflushed: BTreeMap<KeyName, u64>,
    /// The total and the time of the last request, for keys that have used half of their limit.
    near_limit: BTreeMap<KeyName, (u64, Instant)>,
}

/// The number of encryptions that one key may perform.
pub(super) fn limit() -> u64 {
    #[cfg(feature = "faults")]
    if kms_platform::faults::lowers_hsm_limits() {
        return 100;
    }
    HSM_KEY_ENCRYPTIONS_MAX
}

impl EncryptionCounts {
    /// Checks that a key with `recorded` encryptions in the log may encrypt again. The error is the limit.
    pub(super) fn check(&self, key: KeyName, recorded: u64) -> Result<(), u64> {
        let mut counts = self.lock();
        let limit = limit();
        let total = recorded.saturating_add(counts.unflushed.get(&key).copied().unwrap_or(0));
        let has_room = counts.near_limit.len() < KEYS_NEAR_LIMIT_MAX;
        if total >= limit / 2 && (has_room || counts.near_limit.contains_key(&key)) {
            counts.near_limit.insert(key, (total, Instant::now()));
        }
        if total < limit { Ok(()) } else { Err(limit) }
    }

    /// Counts one encryption.
    pub(super) fn add(&self, key: KeyName) {
        *self.lock().unflushed.entry(key).or_default() += 1;
    }

    /// Returns the keys that have used half of their limit and still encrypt, with their totals.
    pub(super) fn near_limit(&self) -> Vec<(KeyName, u64)> {
        let keys = &mut self.lock().near_limit;
        keys.retain(|_, (_, at)| at.elapsed() < WARNING_DURATION);
        keys.iter().map(|(key, (total, _))| (*key, *total)).collect()
    }

    pub(super) async fn flush_periodically(&self, parts: &Parts) {
        loop {
            tokio::time::sleep(FLUSH_INTERVAL).await;
            self.flush(parts).await;
        }
    }

    /// Proposes the unflushed counts. What fails stays for the next flush.
    pub(super) async fn flush(&self, parts: &Parts) {
        for batch in self.unflushed().chunks(ENCRYPTION_COUNTS_PER_COMMAND_MAX) {
            let counts = batch.to_vec();
            match parts
                .propose(Command::CountEncryptions(CountEncryptions { counts }))
                .await
            {
                Ok(_) => self.mark_flushed(batch),
                Err(error) => return tracing::debug!(%error, "cannot record encryption counts; will retry"),
            }
        }
    }

    fn unflushed(&self) -> Vec<EncryptionCount> {
        let counts = self.lock();
        let entries = counts.unflushed.iter();
        entries
            .map(|(&key, &count)| EncryptionCount { key, count })
            .collect()
    }

    fn mark_flushed(&self, batch: &[EncryptionCount]) {
        let unflushed = &mut self.lock().unflushed;
        for flushed in batch {
            let left = unflushed.remove(&flushed.key).unwrap_or(0);
            if left > flushed.count {
                unflushed.insert(flushed.key, left - flushed.count);
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Counts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_domain::vocabulary::KeyId;

    fn key() -> KeyName {
        KeyName {
            account: "111122223333".parse().unwrap(),
            key_id: KeyId::uuid([1; 16]),
        }
    }

    #[test]
    fn key_is_reported_at_half_of_2_to_the_32_and_refused_at_all_of_it() {
        let counts = EncryptionCounts::default();
        assert_eq!(counts.check(key(), (1 << 31) - 1), Ok(()));
        assert_eq!(counts.near_limit(), []);
        assert_eq!(counts.check(key(), 1 << 31), Ok(()));
        assert_eq!(counts.near_limit(), [(key(), 1 << 31)]);
        assert_eq!(counts.check(key(), (1 << 32) - 1), Ok(()));
        counts.add(key());
        assert_eq!(counts.check(key(), (1 << 32) - 1), Err(1 << 32));
    }

    #[test]
    fn encryptions_during_a_flush_stay_unflushed() {
        let counts = EncryptionCounts::default();
        counts.add(key());
        counts.add(key());
        let batch = counts.unflushed();
        counts.add(key());
        counts.mark_flushed(&batch);
        assert_eq!(counts.unflushed(), [EncryptionCount { key: key(), count: 1 }]);
        counts.mark_flushed(&counts.unflushed());
        assert_eq!(counts.unflushed(), []);
    }
}
