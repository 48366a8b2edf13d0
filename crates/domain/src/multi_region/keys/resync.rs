//! Queues keys again for a peer that was paired again or restored.

use super::reports::report_imports;
use crate::feature_level::{PROTECTION_LEVEL, READMISSION_LEVEL};
use crate::model::key::Key;
use crate::model::multi_region::Role;
use crate::model::rows::Row;
use crate::multi_region::grants::queue::{queue_all_grants, receives_grants};
use crate::multi_region::outbox::mark_dirty;
use crate::vocabulary::{KeyOrigin, RegionName};
use crate::{Changes, State};
use std::sync::Arc;

/// Forgets what a restored peer's former incarnation acknowledged. Also resets the revision of its import
/// reports, because the restored region continues from an older one.
pub(crate) fn forget_receipts(state: &State, changes: &mut Changes, held: &Key, peer: &RegionName) {
    let mut key = held.clone();
    if let Some(replica) = key.multi_region.as_mut().and_then(|m| m.replicas.get_mut(peer)) {
        replica.imports_revision = 0;
        if state.has_level(READMISSION_LEVEL) {
            replica.acknowledged = None;
        }
    }
    if key != *held {
        changes.put(Row::Key(Arc::new(key)));
    }
}

/// Queues whatever this copy owes `peer`: a primary's record or notice, or an imported replica's report to
/// its primary, and the grants of a protected key.
pub(crate) fn queue_key_for_peer(state: &State, changes: &mut Changes, key: &Key, peer: &RegionName) {
    let Some(copy) = &key.multi_region else {
        return;
    };
    if receives_grants(state, key, peer) {
        queue_all_grants(state, changes, key.name, peer);
    }

    let has_yielded = copy
        .failover
        .as_ref()
        .is_some_and(|claim| claim.yielded_by.contains_key(peer));
    match copy.role {
        // An orphan has nothing more for that peer until it takes the role.
        Role::Primary if has_yielded && state.is_orphan(copy) && state.has_level(PROTECTION_LEVEL) => {}
        Role::Primary if copy.record_recipients().any(|region| region == peer) => {
            mark_dirty(state, changes, peer, key.name.into())
        }
        Role::Replica if key.origin == KeyOrigin::External && copy.epoch.region == *peer => {
            let mut key = key.clone();
            report_imports(state, changes, &mut key);
            changes.put(Row::Key(Arc::new(key)));
        }
        _ => {}
    }
}

/// Queues the unacknowledged abandonment and deletion notices for a peer that was paired again.
pub(crate) fn queue_pending_notices(state: &State, changes: &mut Changes, peer: &RegionName) {
    for key in state.keys() {
        let copy = key.multi_region.as_deref();
        if copy.is_some_and(|copy| copy.role == Role::Primary && copy.abandoned.contains_key(peer)) {
            mark_dirty(state, changes, peer, key.name.into());
        }
    }
    let ended = state.tombstones.values();
    for tombstone in ended.filter(|ended| ended.abandoned.contains_key(peer)) {
        if state.key(&tombstone.key).is_none() {
            mark_dirty(state, changes, peer, tombstone.key.into());
        }
    }
}
