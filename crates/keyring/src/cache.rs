//! A short-lived cache of unwrapped key material.
//!
//! The cache never grants access: a lookup needs a material row, which the operation has just obtained by
//! authorizing against the current state.

use kms_crypto::KeyMaterial;
use kms_domain::model::key::{KeyName, Material};
use kms_domain::vocabulary::{KeySpec, MaterialId};
use kms_platform::errors::OperationError;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

type Row = (KeyName, MaterialId, u64);

/// The rows of the existing entries, by key. A row occurs twice if it was cached again before its earlier entry was
/// dropped.
#[derive(Default)]
struct RowsByKey(Mutex<BTreeMap<KeyName, Vec<Row>>>);

impl RowsByKey {
    /// The holder must not call the cache, because any such call may drop an entry.
    fn lock(&self) -> MutexGuard<'_, BTreeMap<KeyName, Vec<Row>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn of(&self, key: &KeyName) -> Vec<Row> {
        self.lock().get(key).cloned().unwrap_or_default()
    }
}

/// A cached material. It is listed in [`RowsByKey`] for as long as it exists.
struct Entry {
    material: Arc<KeyMaterial>,
    row: Row,
    index: Arc<RowsByKey>,
}

impl Entry {
    fn new(material: KeyMaterial, row: Row, index: &Arc<RowsByKey>) -> Arc<Self> {
        index.lock().entry(row.0).or_default().push(row);
        Arc::new(Self {
            material: Arc::new(material),
            row,
            index: Arc::clone(index),
        })
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let mut index = self.index.lock();
        let Some(rows) = index.get_mut(&self.row.0) else {
            return;
        };

        if let Some(position) = rows.iter().position(|row| *row == self.row) {
            rows.swap_remove(position);
        }
        if rows.is_empty() {
            index.remove(&self.row.0);
        }
    }
}

/// A bounded cache of unwrapped materials, indexed by key, material id and row revision.
pub struct MaterialCache {
    entries: moka::sync::Cache<Row, Arc<Entry>>,
    entries_max: u64,
    index: Arc<RowsByKey>,
    hits: metrics::Counter,
    misses: metrics::Counter,
}

impl MaterialCache {
    /// Creates a cache that holds at most `entries_max` materials, each for at most `age_max`.
    pub fn new(entries_max: u64, age_max: Duration) -> Self {
        let entries = moka::sync::Cache::builder()
            .max_capacity(entries_max)
            .time_to_live(age_max)
            .build();
        Self {
            entries,
            entries_max,
            index: Arc::default(),
            hits: metrics::counter!("kms_material_cache_hits_total"),
            misses: metrics::counter!("kms_material_cache_misses_total"),
        }
    }

    /// Returns the unwrapped material of `row`, whose key has `spec`. On a miss, concurrent callers share one call
    /// of `unwrap` if its result is to be cached.
    pub fn get_or_unwrap(
        &self,
        row: &Material,
        spec: KeySpec,
        unwrap: impl FnOnce() -> Result<KeyMaterial, OperationError>,
    ) -> Result<Arc<KeyMaterial>, OperationError> {
        let name = (row.key, row.material_id, row.revision);
        if let Some(entry) = self.entries.get(&name) {
            self.hits.increment(1);
            return Ok(Arc::clone(&entry.material));
        }

        self.misses.increment(1);
        if !self.admits(spec) {
            return unwrap().map(Arc::new);
        }

        let entry = self
            .entries
            .try_get_with(name, || {
                unwrap().map(|material| Entry::new(material, name, &self.index))
            })
            .map_err(|e: Arc<OperationError>| (*e).clone())?;
        Ok(Arc::clone(&entry.material))
    }

    /// Whether to cache a material. Unwrapping a symmetric one costs less than replacing an entry, so it waits until
    /// an entry expires.
    fn admits(&self, spec: KeySpec) -> bool {
        spec != KeySpec::SymmetricDefault || self.entries.entry_count() < self.entries_max
    }

    /// Evicts one material of a key, or all of them if `material` is `None`.
    pub fn evict(&self, key: &KeyName, material: Option<&MaterialId>) {
        for name in self.index.of(key) {
            if material.is_none_or(|id| name.1 == *id) {
                self.entries.invalidate(&name);
            }
        }
        self.entries.run_pending_tasks();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_domain::vocabulary::KeyId;
    use rand::rand_core::UnwrapErr;
    use rand::rngs::SysRng;

    fn row(key: u8, material: u8) -> Row {
        let name = KeyName {
            account: "111122223333".parse().unwrap(),
            key_id: KeyId::uuid([key; 16]),
        };
        (name, MaterialId([material; 32]), 0)
    }

    fn entry(cache: &MaterialCache, row: Row) -> Arc<Entry> {
        let material = KeyMaterial::generate(KeySpec::SymmetricDefault, &mut UnwrapErr(SysRng));
        Entry::new(material.ok().unwrap(), row, &cache.index)
    }

    #[test]
    fn eviction_examines_and_removes_only_the_rows_of_its_key() {
        let cache = MaterialCache::new(100, Duration::from_secs(3_600));
        let rows = [row(1, 1), row(1, 2), row(2, 1)];
        for row in rows {
            cache.entries.insert(row, entry(&cache, row));
        }
        let cached = || rows.map(|row| cache.entries.contains_key(&row));
        let (key, material, _) = rows[0];
        assert_eq!(cache.index.of(&key), rows[..2]);

        cache.evict(&key, Some(&material));
        assert_eq!(cached(), [false, true, true]);
        cache.evict(&key, None);
        assert_eq!(cached(), [false, false, true]);
    }

    #[test]
    fn full_cache_admits_only_materials_that_are_slow_to_unwrap() {
        let cache = MaterialCache::new(1, Duration::from_secs(3_600));
        let row = row(1, 1);
        cache.entries.insert(row, entry(&cache, row));
        cache.entries.run_pending_tasks();
        assert!(!cache.admits(KeySpec::SymmetricDefault));
        assert!(cache.admits(KeySpec::Rsa2048));

        cache.evict(&row.0, None);
        assert!(cache.admits(KeySpec::SymmetricDefault));
    }

    #[test]
    fn row_stays_indexed_until_its_last_entry_is_dropped() {
        let cache = MaterialCache::new(100, Duration::from_secs(3_600));
        let row = row(1, 1);
        let expired = entry(&cache, row);
        let current = entry(&cache, row);

        drop(expired);
        assert_eq!(cache.index.of(&row.0), [row]);
        drop(current);
        assert!(cache.index.lock().is_empty());
    }
}
