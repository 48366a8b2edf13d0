//! The callers' best-effort view of the keys, used to choose their next action.
//!
//! The oracle does not use it, so a stale entry can cause a rejected request but never a wrong verdict.

use crate::chaos::history::Name;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A key, as the callers know it.
#[derive(Debug)]
pub struct KnownKey {
    /// The key's id.
    pub id: Name,
    /// The region that created the key.
    pub created_in: Name,
    /// Whether it is a multi-Region key.
    pub multi_region: bool,
    beliefs: Mutex<Beliefs>,
}

#[derive(Debug)]
struct Beliefs {
    holders: BTreeSet<Name>,
    requested: BTreeSet<Name>,
    primary: Name,
    primary_counter: u64,
    last_number: BTreeMap<Name, u64>,
}

impl KnownKey {
    /// Returns whether `region` holds a copy of the key that is past the Creating state.
    pub fn held_in(&self, region: &str) -> bool {
        self.beliefs().holders.contains(region)
    }

    /// Returns the regions that hold a copy of the key.
    pub fn holders(&self) -> Vec<Name> {
        self.beliefs().holders.iter().cloned().collect()
    }

    /// Returns the regions in `all` that have neither a copy nor a requested replica.
    pub fn absent_from(&self, all: &[Name]) -> Vec<Name> {
        let beliefs = self.beliefs();
        let there =
            |region: &&Name| !beliefs.holders.contains(*region) && !beliefs.requested.contains(*region);
        all.iter().filter(there).cloned().collect()
    }

    /// Returns the primary's region.
    pub fn primary(&self) -> Name {
        self.beliefs().primary.clone()
    }

    /// Records that a replica was requested in `region`.
    pub fn replica_requested(&self, region: &Name) {
        self.beliefs().requested.insert(region.clone());
    }

    /// Records that `region` holds a copy.
    pub fn seen_in(&self, region: &Name) {
        self.beliefs().holders.insert(region.clone());
    }

    /// Records that `region` claims the primary role in epoch `counter`, unless a later epoch is already
    /// known.
    pub fn primary_seen(&self, region: &Name, counter: u64) {
        let mut beliefs = self.beliefs();
        if counter >= beliefs.primary_counter {
            beliefs.primary_counter = counter;
            beliefs.primary = region.clone();
        }
    }

    /// Returns the next counter value for the key's description in `region`.
    pub fn next_number(&self, region: &Name) -> u64 {
        let mut beliefs = self.beliefs();
        let number = beliefs.last_number.entry(region.clone()).or_insert(0);
        *number += 1;
        *number
    }

    fn beliefs(&self) -> MutexGuard<'_, Beliefs> {
        self.beliefs.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// All keys that the callers have created.
#[derive(Debug, Default)]
pub struct Keys {
    keys: Mutex<BTreeMap<Name, Arc<KnownKey>>>,
}

impl Keys {
    /// Records a newly created key.
    pub fn add(&self, id: Name, created_in: &Name, multi_region: bool) {
        let beliefs = Beliefs {
            holders: BTreeSet::from([created_in.clone()]),
            requested: BTreeSet::new(),
            primary: created_in.clone(),
            primary_counter: 0,
            last_number: BTreeMap::new(),
        };
        let key = Arc::new(KnownKey {
            id: id.clone(),
            created_in: created_in.clone(),
            multi_region,
            beliefs: Mutex::new(beliefs),
        });
        self.keys().insert(id, key);
    }

    /// Looks up a key by its id.
    pub fn get(&self, id: &str) -> Option<Arc<KnownKey>> {
        self.keys().get(id).cloned()
    }

    /// The keys that satisfy a condition, in order of id.
    pub fn select(&self, wanted: impl Fn(&KnownKey) -> bool) -> Vec<Arc<KnownKey>> {
        self.keys().values().filter(|key| wanted(key)).cloned().collect()
    }

    fn keys(&self) -> MutexGuard<'_, BTreeMap<Name, Arc<KnownKey>>> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
