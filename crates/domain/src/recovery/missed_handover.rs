//! Passes on a handover that only a deleted copy knew of.
//!
//! A replica that missed a handover learns of it from the new primary. If that region is lost first, the replica does not
//! know that it is an orphan, and would follow the former primary for ever. A tombstone therefore keeps its handover
//! proofs, and sends them to the other members once its epoch has ended.

use crate::feature_level::TOMBSTONE_HISTORY_LEVEL;
use crate::model::key::KeyName;
use crate::model::multi_region::{AcceptOutcome, Tombstone};
use crate::model::recovery::Abandonment;
use crate::multi_region::keys::epoch_chain::links;
use crate::multi_region::keys::incoming::refused;
use crate::multi_region::outbox::mark_dirty;
use crate::rules::keys::replace_key;
use crate::state::CopyStatus;
use crate::vocabulary::Incarnation;
use crate::{Changes, Row, RowKey, State};
use std::sync::Arc;

impl State {
    /// The deleted copies that must pass on a handover to a lost region. Scans all tombstones.
    pub fn handovers_to_relay(&self) -> impl Iterator<Item = KeyName> {
        self.tombstones
            .values()
            .filter(|tombstone| must_relay(self, tombstone))
            .map(|tombstone| tombstone.key)
    }
}

fn must_relay(state: &State, tombstone: &Tombstone) -> bool {
    !tombstone.proofs.is_empty()
        && tombstone.abandoned.is_empty()
        && state.ended_by(&tombstone.stamp.epoch).is_some()
        && state.key(&tombstone.key).is_none()
        && state.has_level(TOMBSTONE_HISTORY_LEVEL)
}

/// Queues the notices of one of [`State::handovers_to_relay`].
pub(crate) fn relay_handover(state: &State, name: &KeyName, changes: &mut Changes) {
    let Some(held) = state.tombstone(name).filter(|held| must_relay(state, held)) else {
        return;
    };
    let mut tombstone = Tombstone::clone(held);
    for peer in state
        .sites()
        .filter(|peer| state.is_member(&peer.name) && peer.name != held.stamp.epoch.region)
    {
        tombstone.abandoned.insert(peer.name.clone(), Incarnation::NONE);
        mark_dirty(state, changes, &peer.name, (*name).into());
    }
    if tombstone.abandoned.is_empty() {
        tombstone.proofs.clear();
    }
    changes.put(Row::Tombstone(Arc::new(tombstone)));
}

/// Moves a replica to the proven epoch, which makes it an orphan. It keeps its revision, so every record of that epoch
/// is newer.
pub(crate) fn accept_relayed_handover(
    state: &State,
    name: &KeyName,
    notice: &Abandonment,
    changes: &mut Changes,
) -> AcceptOutcome {
    let next = &notice.stamp.epoch;
    if let Some(held) = state.key(name)
        && let Some(copy) = &held.multi_region
        && state.copy_status(copy) == CopyStatus::Replica
        && copy.epoch < *next
        && links(state, &copy.epoch, next, &notice.proofs)
    {
        if state.ended_by(next).is_none() {
            return refused(format!("the loss of {} is not known here yet", next.region));
        }
        let mut moved = copy.clone();
        moved.epoch = next.clone();
        moved.epoch_promised = moved.epoch_promised.max(next.counter);
        moved.replicas.remove(&next.region);
        moved.proofs.clone_from(&notice.proofs);
        changes.remove(RowKey::Outbox(copy.epoch.region.clone(), (*name).into()));
        replace_key(changes, held, |key| key.multi_region = Some(moved));
    }
    AcceptOutcome::Gone {
        incarnation: notice.incarnation,
    }
}
