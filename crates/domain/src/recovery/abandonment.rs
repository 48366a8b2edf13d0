//! Abandonment: an operator permanently removes a replica whose region is not expected to return.
//!
//! The primary stops waiting for that replica at once, so the key can rotate and be deleted without it. If
//! the region returns after all, it receives a notice and schedules its copy for deletion. The waiting period
//! lets the key's owner object. The same notice informs council members that a key was deleted everywhere.

use super::erasures::{concerns_ordinary_key, is_relayed, list_lost_deletion, reported_cause};
use crate::feature_level::{FORGOTTEN_ACTIONS_LEVEL, SINGLE_TAKEOVER_LEVEL};
use crate::limits::PENDING_WINDOW_DAYS_DEFAULT;
use crate::model::key::{Deletion, Key, KeyName};
use crate::model::multi_region::{AcceptOutcome, Receipt, RecordStamp, Role, ShipmentBody, Tombstone};
use crate::model::protocol_text::{RetryReason, StoredReason};
use crate::model::recovery::Abandonment;
use crate::model::rows::{Row, RowKey};
use crate::multi_region::keys::epoch_chain::links;
use crate::multi_region::keys::incoming::refused;
use crate::multi_region::keys::replica_set::{leave_primary_role, unacknowledged_replicas};
use crate::multi_region::keys::shared_change::shared_change;
use crate::multi_region::keys::tombstones::put_tombstone;
use crate::multi_region::outbox::push_back;
use crate::named_rules::named_rules;
use crate::rules::keys::{count_authz_change, start_waiting_period};
use crate::state::copies::used_materials;
use crate::vocabulary::{Epoch, Incarnation, RegionName, Timestamp};
use crate::{Changes, State};
use std::sync::Arc;

/// Builds the pending notice for `peer`, from the primary or from its tombstone. `None` if there is none.
pub(crate) fn abandonment_for<S>(state: &State, peer: &RegionName, key: &KeyName) -> Option<ShipmentBody<S>> {
    let copy = state.key(key).map(|key| key.multi_region.as_deref());
    let (incarnation, stamp, proofs) = match copy {
        Some(copy) => {
            let copy = copy.filter(|copy| copy.role == Role::Primary)?;
            (copy.abandoned.get(peer)?, copy.stamp(), &copy.proofs)
        }
        None => {
            let tombstone = state.tombstone(key)?;
            let incarnation = tombstone.abandoned.get(peer)?;
            (incarnation, tombstone.stamp.clone(), &tombstone.proofs)
        }
    };
    let materials = match state.key(key) {
        Some(held) if !key.key_id.is_multi_region() => used_materials(state, held).collect(),
        _ => Vec::new(),
    };
    let disables = match state.key(key).and_then(|held| held.link()) {
        Some(link) if link.owner.is_some() && state.shares_grants_with(peer) => link.disables.clone(),
        None if *incarnation == Incarnation::ALL => state.tombstone(key)?.deleted_by.clone(),
        _ => Vec::new(),
    };

    Some(ShipmentBody::Abandoned(Box::new(Abandonment {
        incarnation: *incarnation,
        stamp,
        proofs: proofs.clone(),
        materials,
        disables,
    })))
}

named_rules! {
    /// How a region responds to a notice that its replica was abandoned, or that the key was deleted.
    pub(crate) enum NoticeRule<'a> {
        /// This region has no copy. Write a tombstone unless a newer one exists, and reply `Gone`.
        NoCopy,
        /// The notice names another incarnation than the copy here. Reply `Gone`, and keep the copy.
        OtherIncarnation,
        /// The copy's record is newer than the notice. Reply `Stale`.
        Outdated(RecordStamp),
        /// The sender does not hold the notice's epoch, that epoch's resolution is unknown here, or no proofs
        /// lead to it. Refuse.
        SenderNotPrimary,
        /// This copy offered the primary role, and the notice shows that the offer was taken. Become a
        /// replica, schedule the copy's deletion, and reply `Gone`.
        HandoverWasTaken(&'a Key, &'a Epoch),
        /// This copy is the primary, and no resolution has ended its epoch. Refuse.
        PrimaryHere,
        /// No other rule applies. Schedule the copy's deletion, keeping any existing schedule, and reply
        /// `Gone`. From feature level 14, a deletion that was waiting for replicas starts its waiting period.
        ScheduleDeletion(&'a Key),
    }
}

fn classify_notice<'a>(
    state: &'a State,
    from: &RegionName,
    key: &KeyName,
    notice: &Abandonment,
) -> NoticeRule<'a> {
    let held = state
        .key(key)
        .and_then(|key| Some((key, key.multi_region.as_deref()?)));
    let Some((held, copy)) = held else {
        return NoticeRule::NoCopy;
    };
    if notice.incarnation != copy.incarnation && notice.incarnation != Incarnation::UNKNOWN {
        return NoticeRule::OtherIncarnation;
    }
    if notice.stamp < copy.stamp() {
        return NoticeRule::Outdated(copy.stamp());
    }
    let next = &notice.stamp.epoch;
    let is_known = next.generation() <= state.generation();
    if next.region != *from || !is_known || !links(state, state.last_valid_epoch(copy), next, &notice.proofs)
    {
        return NoticeRule::SenderNotPrimary;
    }
    if copy.role == Role::Primary && state.ended_by(&copy.epoch).is_none() {
        return match copy.handover.as_ref().map(|handover| &handover.epoch) {
            Some(offered) if offered <= next && state.has_level(FORGOTTEN_ACTIONS_LEVEL) => {
                NoticeRule::HandoverWasTaken(held, offered)
            }
            _ => NoticeRule::PrimaryHere,
        };
    }
    NoticeRule::ScheduleDeletion(held)
}

/// Responds to a notice from the region `from`, as its [`NoticeRule`] prescribes.
pub(crate) fn accept_abandonment(
    state: &State,
    from: &RegionName,
    key: &KeyName,
    notice: &Abandonment,
    time: Timestamp,
    changes: &mut Changes,
) -> AcceptOutcome {
    let rule = classify_notice(state, from, key, notice);
    rule.mark_reached();
    match rule {
        NoticeRule::Outdated(stamp) => return AcceptOutcome::Stale { stamp },
        NoticeRule::SenderNotPrimary => {
            return refused(format!("{from} is not known here as the key's primary region"));
        }
        NoticeRule::PrimaryHere => return refused("this copy is the primary"),
        NoticeRule::NoCopy => {
            if let Some(held) = state
                .key(key)
                .filter(|held| concerns_ordinary_key(state, held, notice))
            {
                list_lost_deletion(state, from, held, changes);
            }
            write_tombstone(state, key, notice, changes);
        }
        NoticeRule::OtherIncarnation => {}
        NoticeRule::HandoverWasTaken(held, offered) => {
            let mut key = held.clone();
            complete_handover(changes, &mut key, offered, time);
            schedule_deletion(changes, held, key, time);
        }
        NoticeRule::ScheduleDeletion(held) => {
            // A lost primary may still be waiting for the deletion of replicas that are no longer its own.
            let mut key = held.clone();
            if state.has_level(SINGLE_TAKEOVER_LEVEL) {
                start_waiting_period(&mut key, time);
            }
            schedule_deletion(changes, held, key, time);
        }
    }
    AcceptOutcome::Gone {
        incarnation: notice.incarnation,
    }
}

/// Writes `key`, the updated form of `held`, with its deletion scheduled.
fn schedule_deletion(changes: &mut Changes, held: &Key, mut key: Key, time: Timestamp) {
    if held.deletion.is_none() {
        key.deletion = Some(Deletion::after_days(PENDING_WINDOW_DAYS_DEFAULT, time));
    }
    if key != *held {
        count_authz_change(held, &mut key);
        changes.put(Row::Key(Arc::new(key)));
    }
}

/// Demotes a primary whose handover is known to have succeeded. The new primary's record would normally do
/// this, but it abandoned this copy and will not send one.
fn complete_handover(changes: &mut Changes, key: &mut Key, offered: &Epoch, time: Timestamp) {
    let before = key.multi_region.clone();
    leave_primary_role(changes, key, time);
    let Some((copy, before)) = key.multi_region.as_mut().zip(before) else {
        return;
    };

    let others = before
        .replicas
        .iter()
        .filter(|(region, _)| **region != offered.region);
    let others = others.map(|(region, replica)| (region, replica.incarnation));
    let incarnations = others.chain([(&before.epoch.region, before.incarnation)]);
    copy.replicas = unacknowledged_replicas(incarnations, &before.excluded());

    copy.epoch = offered.clone();
    copy.epoch_promised = copy.epoch_promised.max(offered.counter);
    copy.proofs = before.proofs;
}

/// Writes a tombstone for an abandoned replica that does not exist here. A delayed record could otherwise
/// still create it.
fn write_tombstone(state: &State, key: &KeyName, notice: &Abandonment, changes: &mut Changes) {
    let before = state.tombstone(key);
    let tombstone = match before.filter(|before| before.stamp >= notice.stamp) {
        Some(newer) => Tombstone {
            earlier: vec![notice.incarnation],
            ..Tombstone::clone(newer)
        },
        None => Tombstone {
            key: *key,
            incarnation: notice.incarnation,
            stamp: notice.stamp.clone(),
            report_to: None,
            deleted_at: state.log_time(),
            abandoned: before.map(|before| before.abandoned.clone()).unwrap_or_default(),
            proofs: before.map(|before| before.proofs.clone()).unwrap_or_default(),
            earlier: Vec::new(),
            deleted_by: reported_cause(state, notice),
        },
    };
    put_tombstone(state, changes, tombstone);
}

named_rules! {
    /// How a region applies the receipt for a pending notice.
    pub(crate) enum NoticeReceiptRule {
        /// The peer replied `Gone`, or the notice only relays another region's deletion. Remove the notice.
        Acknowledged,
        /// The peer refused a notice that a multi-Region key was deleted. Remove the notice: a region whose version does
        /// not support it has no copy that would survive.
        DeletionNoticeRefused,
        /// The peer refused another notice. Retry after a back-off.
        Refused,
        /// The peer gave another reply, such as `Stale`. Retry after a back-off.
        NotAccepted,
    }
}

fn classify_notice_receipt(state: &State, receipt: &Receipt) -> NoticeReceiptRule {
    match &receipt.outcome {
        AcceptOutcome::Gone { .. } => NoticeReceiptRule::Acknowledged,
        _ if is_relayed(state, receipt) => NoticeReceiptRule::Acknowledged,
        AcceptOutcome::Refused { .. }
            if receipt.incarnation == Incarnation::ALL && receipt.key.key_id.is_multi_region() =>
        {
            NoticeReceiptRule::DeletionNoticeRefused
        }
        AcceptOutcome::Refused { .. } => NoticeReceiptRule::Refused,
        _ => NoticeReceiptRule::NotAccepted,
    }
}

/// Applies the receipt for a pending notice, as its [`NoticeReceiptRule`] prescribes.
pub(crate) fn apply_notice_receipt(state: &State, receipt: &Receipt, changes: &mut Changes) {
    let rule = classify_notice_receipt(state, receipt);
    rule.mark_reached();
    let reason = match rule {
        NoticeReceiptRule::Acknowledged | NoticeReceiptRule::DeletionNoticeRefused => {
            return remove_notice(state, &receipt.key, &receipt.from, changes);
        }
        NoticeReceiptRule::Refused => StoredReason::from_receipt(receipt),
        NoticeReceiptRule::NotAccepted => RetryReason::AbandonmentNotAccepted.into(),
    };
    push_back(state, &receipt.from, &receipt.key.into(), reason, changes);
}

fn remove_notice(state: &State, name: &KeyName, from: &RegionName, changes: &mut Changes) {
    let mut is_replica = false;
    if let Some(key) = state.key(name) {
        let mut key = key.as_ref().clone();
        if let Some(copy) = &mut key.multi_region {
            copy.abandoned.remove(from);
            // A new replica was requested in that region meanwhile. Its record is shipped next.
            is_replica = copy.replicas.contains_key(from);
        }

        // That region rejects records that are not newer than the notice, so a new replica needs a new
        // revision.
        if is_replica {
            shared_change(state, changes, key);
        } else {
            changes.put(Row::Key(Arc::new(key)));
        }
    } else if let Some(tombstone) = state.tombstone(name) {
        let mut tombstone = tombstone.as_ref().clone();
        let acknowledged = tombstone.abandoned.remove(from);
        if acknowledged == Some(Incarnation::NONE) && tombstone.abandoned.is_empty() {
            // Every member has learned of the handover.
            tombstone.proofs.clear();
        }
        changes.put(Row::Tombstone(Arc::new(tombstone)));
    }

    if !is_replica {
        changes.remove(RowKey::Outbox(from.clone(), (*name).into()));
    }
}
