//! Queries about wrapping key rotation, root key rotation and destruction.

use crate::State;
use crate::model::key_hierarchy::{
    HIERARCHY_ROW, HierarchyEvent, KeyHierarchy, RetiringKey, RootId, RootRotation,
};
use crate::model::rows::{HpkeKeyRow, Row, RowChange};
use crate::vocabulary::{Timestamp, WrappingKeyId};
use std::sync::Arc;

impl State {
    /// The state of the region's rotations. `None` before the first one.
    pub fn key_hierarchy(&self) -> Option<&Arc<KeyHierarchy>> {
        self.key_hierarchy.get(&HIERARCHY_ROW)
    }

    /// The id of the root key that wraps this state's keys. `None` before bootstrap.
    pub fn root_key_id(&self) -> Option<RootId> {
        Some(self.wrapping_key(self.region()?.wrapping_key)?.root_key_id)
    }

    /// The region's HPKE key pairs, oldest first.
    pub fn hpke_keys(&self) -> impl Iterator<Item = &Arc<HpkeKeyRow>> {
        self.hpke_keys.values()
    }

    /// The root key rotation in progress.
    pub fn root_key_rotation(&self) -> Option<&RootRotation> {
        self.key_hierarchy()?.root_rotation.as_ref()
    }

    /// When the last destruction began, whether or not it is complete.
    pub fn last_destruction(&self) -> Option<Timestamp> {
        let row = self.key_hierarchy()?;
        let running = row.destruction.map(|destruction| destruction.started_at);
        running.or(row.destroyed_before)
    }

    /// The replaced wrapping keys that still have a row, oldest first.
    pub fn retiring_keys(&self) -> &[RetiringKey] {
        self.key_hierarchy().map_or(&[], |row| &row.retiring)
    }

    /// The number of secrets in rows that this wrapping key wraps.
    pub fn secrets_wrapped_by(&self, id: WrappingKeyId) -> u64 {
        let counts = &self.derived.secrets_per_wrapping_key;
        counts.get(&id).copied().unwrap_or(0)
    }

    /// The number of secrets that still have to be moved to the current wrapping key.
    pub fn secrets_to_rewrap(&self) -> u64 {
        let retiring = self.retiring_keys().iter();
        retiring.map(|key| self.secrets_wrapped_by(key.id)).sum()
    }

    /// Whether no row and no session needs this wrapping key.
    pub fn may_retire(&self, key: &RetiringKey) -> bool {
        self.secrets_wrapped_by(key.id) == 0 && key.sessions_until.is_none_or(|at| at <= self.log_time())
    }

    /// Whether session tokens that need this wrapping key are accepted.
    pub fn accepts_sessions_of(&self, id: WrappingKeyId) -> bool {
        let is_ended = |key: &RetiringKey| key.id == id && key.sessions_until.is_none();
        self.wrapping_key(id).is_some() && !self.retiring_keys().iter().any(is_ended)
    }
}

/// Returns the milestones that one log entry reached, given the rows that it changed.
pub fn hierarchy_events(changes: &[RowChange]) -> Vec<HierarchyEvent> {
    let mut events = Vec::new();
    for change in changes {
        match (&change.before, &change.after) {
            (Some(Row::Region(before)), Some(Row::Region(after)))
                if before.wrapping_key != after.wrapping_key =>
            {
                events.push(HierarchyEvent::WrappingKeyActivated(after.wrapping_key));
            }
            (Some(Row::WrappingKey(row)), None) => events.push(HierarchyEvent::WrappingKeyRetired(row.id)),
            (Some(Row::KeyHierarchy(before)), Some(Row::KeyHierarchy(after))) => {
                events.extend(root_key_event(before, after));
                if before.destruction.is_some() && after.destruction.is_none() {
                    events.extend(after.destroyed_before.map(HierarchyEvent::MaterialDestroyed));
                }
            }
            _ => {}
        }
    }
    events
}

fn root_key_event(before: &KeyHierarchy, after: &KeyHierarchy) -> Option<HierarchyEvent> {
    let rotation = before.root_rotation.as_ref()?;
    let is_committed = after.root_rotation.as_ref().map(|after| after.committed);
    match (rotation.committed, is_committed) {
        (false, Some(true)) => Some(HierarchyEvent::RootKeyActivated(rotation.new_key)),
        (true, None) => Some(HierarchyEvent::RootKeyErased(rotation.old_key)),
        _ => None,
    }
}
