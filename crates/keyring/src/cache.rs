//! A short-lived cache of unwrapped key material.
//!
//! The cache never grants access: a lookup needs a material row, which the operation has just obtained by
//! authorizing against the current state.

use kms_crypto::KeyMaterial;
use kms_domain::model::key::{KeyName, Material};
use kms_domain::vocabulary::MaterialId;
use kms_platform::errors::OperationError;
use std::sync::Arc;
use std::time::Duration;

type Row = (KeyName, MaterialId, u64);

/// A bounded cache of unwrapped materials, indexed by key, material id and row revision.
pub struct MaterialCache {
    entries: moka::sync::Cache<Row, Arc<KeyMaterial>>,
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
            hits: metrics::counter!("kms_material_cache_hits_total"),
            misses: metrics::counter!("kms_material_cache_misses_total"),
        }
    }

    /// Returns the unwrapped material of `row`. On a miss, concurrent callers share one call of `unwrap`.
    pub fn get_or_unwrap(
        &self,
        row: &Material,
        unwrap: impl FnOnce() -> Result<KeyMaterial, OperationError>,
    ) -> Result<Arc<KeyMaterial>, OperationError> {
        let name = (row.key, row.material_id, row.revision);
        if let Some(material) = self.entries.get(&name) {
            self.hits.increment(1);
            return Ok(material);
        }
        self.misses.increment(1);
        self.entries
            .try_get_with(name, || unwrap().map(Arc::new))
            .map_err(|e: Arc<OperationError>| (*e).clone())
    }

    /// Evicts one material of a key, or all of them if `material` is `None`.
    pub fn evict(&self, key: &KeyName, material: Option<&MaterialId>) {
        let matching: Vec<Row> = self
            .entries
            .iter()
            .filter(|(name, _)| name.0 == *key && material.is_none_or(|id| name.1 == *id))
            .map(|(name, _)| *name)
            .collect();
        for name in matching {
            self.entries.invalidate(&name);
        }
        self.entries.run_pending_tasks();
    }
}
