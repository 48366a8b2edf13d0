//! The changes that a command handler returns: rows to write or remove, and effects. Only
//! [`crate::State::apply`] writes them to the state.

use super::effect::Effect;
use super::rows::{Row, RowKey};
use crate::model::iam::IamResource;
use crate::model::key::{Key, KeyName, Material};
use crate::model::multi_region::RecordId;
use crate::vocabulary::{MaterialId, RegionName};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The row changes and effects of one command. A later change to a row replaces an earlier one.
#[derive(Debug, Clone, Default)]
pub struct Changes {
    rows: BTreeMap<RowKey, Option<Row>>,
    effects: Vec<Effect>,
}

impl Changes {
    /// Returns an empty set of changes.
    pub fn none() -> Self {
        Self::default()
    }

    /// Adds or replaces a row.
    pub fn put(&mut self, row: Row) {
        self.rows.insert(row.key(), Some(row));
    }

    /// Removes a row.
    pub fn remove(&mut self, key: RowKey) {
        self.rows.insert(key, None);
    }

    /// Adds an effect to run after the commit, unless the same effect is already listed.
    pub fn effect(&mut self, effect: Effect) {
        if !self.effects.contains(&effect) {
            self.effects.push(effect);
        }
    }

    /// Returns the pending change to a row: `Some(None)` if it will be removed, and `None` if it is
    /// untouched.
    pub fn pending(&self, key: &RowKey) -> Option<Option<&Row>> {
        self.rows.get(key).map(Option::as_ref)
    }

    /// Starts the `authz` revision of each newly created key at the log index. A revision grows by at most
    /// one per log entry, so no earlier key of the same name can have had this value. Otherwise a guard that
    /// was built for a deleted replica could still hold for the replica that replaces it.
    pub(crate) fn start_authz_revisions_at(&mut self, log_index: u64, is_new: impl Fn(&KeyName) -> bool) {
        for row in self.rows.values_mut() {
            if let Some(Row::Key(key)) = row
                && is_new(&key.name)
            {
                Arc::make_mut(key).revisions.authz = log_index;
            }
        }
    }

    /// The keys that will be written.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &Arc<Key>> {
        self.rows.values().filter_map(|row| match row {
            Some(Row::Key(key)) => Some(key),
            _ => None,
        })
    }

    /// Like [`Changes::keys`], to change them.
    pub(crate) fn keys_mut(&mut self) -> impl Iterator<Item = &mut Arc<Key>> {
        self.rows.values_mut().filter_map(|row| match row {
            Some(Row::Key(key)) => Some(key),
            _ => None,
        })
    }

    /// The IAM resources that will be written.
    pub(crate) fn iam_resources_mut(&mut self) -> impl Iterator<Item = &mut Arc<IamResource>> {
        self.rows.values_mut().filter_map(|row| match row {
            Some(Row::IamResource(row)) => Some(row),
            _ => None,
        })
    }

    /// Lists the changed materials, with `None` for each that will be removed.
    pub(crate) fn materials(&self) -> Vec<(KeyName, MaterialId, Option<Arc<Material>>)> {
        let materials = self.rows.iter().filter_map(|change| match change {
            (RowKey::Material(key, id), Some(Row::Material(row))) => Some((*key, *id, Some(Arc::clone(row)))),
            (RowKey::Material(key, id), _) => Some((*key, *id, None)),
            _ => None,
        });
        materials.collect()
    }

    /// Lists the changed grants and ranges of ended grants, and whether each will exist.
    pub(crate) fn grant_records(&self) -> Vec<(RecordId, bool)> {
        let records = self.rows.iter().filter_map(|(key, row)| match *key {
            RowKey::Grant(key, id) => Some((RecordId::Grant(key, id), row.is_some())),
            RowKey::EndedGrants(key, first) => Some((RecordId::EndedGrants(key, first), row.is_some())),
            _ => None,
        });
        records.collect()
    }

    /// The outbox entries of the kind [`RecordId::RemainingGrants`] that will be written for `peer`.
    pub(crate) fn remaining_grants(&self, peer: &RegionName) -> Vec<RecordId> {
        let records = self.outbox_records(peer).into_iter();
        records
            .filter_map(|(record, exists)| {
                (exists && matches!(record, RecordId::RemainingGrants(..))).then_some(record)
            })
            .collect()
    }

    /// Lists the changed outbox entries for `peer`, and whether each will exist.
    pub(crate) fn outbox_records(&self, peer: &RegionName) -> Vec<(RecordId, bool)> {
        let lowest = RowKey::Outbox(peer.clone(), RecordId::Key(KeyName::FIRST));
        let records = self.rows.range(lowest..).map_while(|(key, row)| match key {
            RowKey::Outbox(to, record) if to == peer => Some((*record, row.is_some())),
            _ => None,
        });
        records.collect()
    }

    /// The changed rows, with `None` for each that will be removed.
    pub(crate) fn rows(&self) -> impl Iterator<Item = (&RowKey, Option<&Row>)> {
        self.rows.iter().map(|(key, row)| (key, row.as_ref()))
    }

    pub(crate) fn into_parts(self) -> (BTreeMap<RowKey, Option<Row>>, Vec<Effect>) {
        (self.rows, self.effects)
    }
}
