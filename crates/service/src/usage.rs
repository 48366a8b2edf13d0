//! Tracks the last use of each key in memory and writes it to the log in batches, so that cryptographic calls
//! need no log entry.
//!
//! A crash loses the unflushed uses: those of one [`FLUSH_INTERVAL`], or of several if very many keys are in use. Other
//! nodes query unflushed uses when they need them (`unflushed_uses.rs`). If more than `KEYS_MAX` keys have one, the
//! uses of further keys are dropped and counted in `kms_key_usages_dropped_total`.

use kms_domain::limits::{KEY_USAGES_PER_COMMAND_MAX, KEYS_PER_ACCOUNT_MAX};
use kms_domain::model::key::KeyName;
use kms_domain::model::rows::KeyUsageRow;
use kms_domain::vocabulary::Timestamp;
use kms_domain::{Operation, State};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Bound;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The time between flushes.
pub const FLUSH_INTERVAL: Duration = Duration::from_secs(30);

/// The maximum number of keys with an unflushed use.
const KEYS_MAX: usize = KEYS_PER_ACCOUNT_MAX;

/// A periodic flush writes this many keys, or one in [`FLUSHES_PER_BACKLOG`] if that is more. The other uses wait, so
/// that a load on many keys does not cost a changed row for each call.
const KEYS_PER_FLUSH: usize = 20_000;
const FLUSHES_PER_BACKLOG: usize = 10;

/// The latest unflushed use of each key on this node.
#[derive(Default)]
pub struct KeyUsages {
    newest: Mutex<BTreeMap<KeyName, KeyUsageRow>>,
}

impl KeyUsages {
    /// Records a use, replacing any earlier one of the same key.
    pub fn record(&self, key: KeyName, operation: Operation, at: Timestamp, request_id: Option<&str>) {
        let mut newest = self.newest();
        let has_capacity = newest.len() < KEYS_MAX;
        match newest.entry(key) {
            Entry::Occupied(mut known) => {
                let known = known.get_mut();
                known.operation = operation;
                known.at = at;
                match (&mut known.request_id, request_id) {
                    (Some(buffer), Some(id)) => id.clone_into(buffer),
                    (earlier, id) => *earlier = id.map(str::to_owned),
                }
            }
            Entry::Vacant(entry) if has_capacity => {
                entry.insert(KeyUsageRow {
                    key,
                    operation,
                    at,
                    request_id: request_id.map(str::to_owned),
                });
            }
            Entry::Vacant(_) => metrics::counter!("kms_key_usages_dropped_total").increment(1),
        }
    }

    /// Records a use at another site, unless this site knows of one that is as late. Returns whether it did.
    pub fn merge(&self, state: &State, used: &KeyUsageRow) -> bool {
        let mut newest = self.newest();
        let flushed = state.key_usage(&used.key).map(|known| known.at);
        let known = flushed.max(newest.get(&used.key).map(|known| known.at));

        let is_recorded = known < Some(used.at) && newest.len() < KEYS_MAX;
        if is_recorded {
            newest.insert(used.key, used.clone());
        }
        is_recorded
    }

    /// The latest unflushed use of a key.
    pub fn newest_of(&self, key: &KeyName) -> Option<KeyUsageRow> {
        self.newest().get(key).cloned()
    }

    /// Returns the number of keys after which a periodic flush stops.
    pub fn keys_per_flush(&self) -> usize {
        KEYS_PER_FLUSH.max(self.newest().len() / FLUSHES_PER_BACKLOG)
    }

    /// Returns the next batch to flush, starting after the key `after`, or an empty batch at the end. The
    /// uses stay pending until [`Self::mark_flushed`] is called.
    pub fn batch(&self, after: Option<&KeyName>) -> Vec<KeyUsageRow> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let newest = self.newest();
        let batch = newest.range((from, Bound::Unbounded)).map(|(_, usage)| usage);
        batch.take(KEY_USAGES_PER_COMMAND_MAX).cloned().collect()
    }

    /// Removes a batch that has been committed. Newer uses of the same keys stay pending.
    pub fn mark_flushed(&self, batch: &[KeyUsageRow]) {
        let mut newest = self.newest();
        for usage in batch {
            if newest.get(&usage.key) == Some(usage) {
                newest.remove(&usage.key);
            }
        }
    }

    fn newest(&self) -> MutexGuard<'_, BTreeMap<KeyName, KeyUsageRow>> {
        self.newest.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_domain::vocabulary::KeyId;

    fn key(n: u32) -> KeyName {
        let mut id = [0; 16];
        id[..4].copy_from_slice(&n.to_be_bytes());
        KeyName {
            account: "111122223333".parse().unwrap(),
            key_id: KeyId::uuid(id),
        }
    }

    #[test]
    fn flush_removes_a_use_but_keeps_a_newer_one() {
        let usages = KeyUsages::default();
        usages.record(key(1), Operation::Encrypt, Timestamp(5), Some("first"));
        let batch = usages.batch(None);
        assert_eq!(usages.newest_of(&key(1)).as_ref(), batch.first());
        usages.record(key(1), Operation::Decrypt, Timestamp(6), None);
        usages.mark_flushed(&batch);
        let newest = usages.newest_of(&key(1)).unwrap();
        assert_eq!((newest.operation, newest.at), (Operation::Decrypt, Timestamp(6)));
        assert_eq!(newest.request_id, None);
        usages.mark_flushed(&usages.batch(None));
        assert_eq!(usages.newest_of(&key(1)), None);
        assert!(usages.batch(None).is_empty());
    }

    #[test]
    fn request_id_is_that_of_the_newest_use() {
        let usages = KeyUsages::default();
        for id in [None, Some("a longer id"), Some("short"), None] {
            usages.record(key(1), Operation::Encrypt, Timestamp(5), id);
            assert_eq!(usages.newest_of(&key(1)).unwrap().request_id.as_deref(), id);
        }
    }

    #[test]
    fn pending_uses_and_batch_size_are_bounded() {
        let usages = KeyUsages::default();
        for n in 0..=u32::try_from(KEYS_MAX).unwrap() {
            usages.record(key(n), Operation::Sign, Timestamp(1), None);
        }
        assert_eq!(usages.keys_per_flush(), KEYS_MAX / FLUSHES_PER_BACKLOG);

        let (mut total, mut after) = (0, None);
        loop {
            let batch = usages.batch(after.as_ref());
            let Some(last) = batch.last() else {
                break;
            };
            assert!(batch.len() <= KEY_USAGES_PER_COMMAND_MAX);
            total += batch.len();
            after = Some(last.key);
        }
        assert_eq!(total, KEYS_MAX);
    }
}
