//! The commands that replicate the grants of protected keys. [`crate::multi_region::grants`] has the design.

use super::create_grant::check;
use crate::commands::Outcome;
use crate::messages::grants::{examine_grant, is_held};
use crate::model::grant::{EndedGrants, Grant, PauseGrants, PausedGrants};
use crate::model::key::Key;
use crate::model::multi_region::{GrantOutcome, GrantReceipt, GrantRecord, GrantShipment, RecordId};
use crate::model::protocol_text::{StoredReason, bounded_reason};
use crate::model::rows::{Row, RowKey};
use crate::multi_region::grants::end_range;
use crate::multi_region::grants::queue::{receives_grants, start_sharing_grants};
use crate::multi_region::outbox::{mark_dirty, push_back};
use crate::rules::keys::replace_key;
use crate::vocabulary::{Incarnation, RegionName};
use crate::{Changes, Effect, KmsError, Reply, State};
use std::sync::Arc;

/// Merges a peer's record. A rejection is a successful reply, because it is returned to the sender in a receipt.
pub(crate) fn accept(state: &State, shipment: &GrantShipment) -> Outcome {
    let refuse = |reason: &str| {
        let reason = bounded_reason(reason);
        Ok((
            Reply::GrantAccepted(GrantOutcome::Refused { reason }),
            Changes::none(),
        ))
    };
    let (key, copy) = match examine_grant(state, shipment) {
        Ok(found) => found,
        Err(reason) => return refuse(&reason),
    };

    let mut changes = Changes::none();
    match &shipment.record {
        record if is_held(state, record) => {}
        GrantRecord::Ended(range) => revoke(state, &mut changes, key, *range),
        GrantRecord::Live(grant) if check(grant).is_err() => return refuse("the grant is malformed"),
        GrantRecord::Live(grant) => add(state, &mut changes, key, grant, &shipment.from),
    }

    let outcome = GrantOutcome::Adopted {
        copy: copy.incarnation,
    };
    Ok((Reply::GrantAccepted(outcome), changes))
}

fn add(state: &State, changes: &mut Changes, key: &Key, grant: &Grant, from: &RegionName) {
    if let Some(range) = state.ended_range(key.name, grant.id) {
        if receives_grants(state, key, from) {
            mark_dirty(state, changes, from, RecordId::EndedGrants(key.name, range.first));
        }
    } else if state.grant(&key.name, &grant.id).is_some() {
        // A region that ran on old disks has used the id twice. Keeping either grant could undo a revocation.
        revoke(state, changes, key, EndedGrants::only(key.name, grant.id));
    } else {
        changes.put(Row::Grant(Arc::new(grant.clone())));
    }
}

fn revoke(state: &State, changes: &mut Changes, key: &Key, range: EndedGrants) {
    let has_revoked = end_range(state, changes, range);
    if has_revoked {
        replace_key(changes, key, Key::raise_authz_revision);
    }
}

/// Removes the outbox entry if the peer's current copy has adopted the current record, and otherwise retries.
pub(crate) fn record_receipt(state: &State, receipt: &GrantReceipt) -> Outcome {
    let from = &receipt.from;
    let peer = state
        .peer(from)
        .ok_or_else(|| KmsError::RegionNotPaired(from.clone()))?;

    let record = receipt.record();
    let mut changes = Changes::none();
    let mut settled = state.outbox_row(from, &record).is_none();
    let last = state
        .ended_range(receipt.key, receipt.first)
        .map(|range| range.last);
    let is_current = receipt.from_incarnation == peer.incarnation && receipt.last == last;

    if !settled && is_current {
        settled = is_adopted_by_current_copy(state, receipt);
        if settled {
            changes.remove(RowKey::Outbox(from.clone(), record));
        } else {
            push_back(
                state,
                from,
                &record,
                StoredReason::from_grant_receipt(receipt),
                &mut changes,
            );
        }
    }

    if !settled {
        changes.effect(Effect::Ship { peer: from.clone() });
    }
    Ok((Reply::AcknowledgementRecorded { settled }, changes))
}

fn is_adopted_by_current_copy(state: &State, receipt: &GrantReceipt) -> bool {
    let GrantOutcome::Adopted { copy } = receipt.outcome else {
        return false;
    };
    let replica = state
        .key(&receipt.key)
        .and_then(|key| key.multi_region.as_deref()?.replicas.get(&receipt.from));
    replica.is_none_or(|replica| [copy, Incarnation::UNKNOWN].contains(&replica.incarnation))
}

/// Drops the grants that are queued for a peer, or queues them all. A peer that cannot decode them would otherwise
/// wait for them whenever it starts or is restored.
pub(crate) fn pause(state: &State, command: &PauseGrants) -> Outcome {
    let peer = &command.peer;
    if state.site(peer).is_none() {
        return Err(KmsError::RegionNotPaired(peer.clone()));
    }

    let mut changes = Changes::none();
    if command.pauses {
        changes.put(Row::PausedGrants(Arc::new(PausedGrants { peer: peer.clone() })));
        for row in state.outbox_of(peer, None) {
            if row.record.key_of_grants().is_some() {
                changes.remove(RowKey::Outbox(peer.clone(), row.record));
            }
        }
    } else if !state.shares_grants_with(peer) {
        changes.remove(RowKey::PausedGrants(peer.clone()));
        start_sharing_grants(state, &mut changes, peer);
    }
    Ok((Reply::Done, changes))
}
