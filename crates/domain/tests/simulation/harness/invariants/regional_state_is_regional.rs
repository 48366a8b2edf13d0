//! Messages from other regions never change a copy's regional settings: its enabled state, policy, tags,
//! description and scheduled deletion.
//!
//! A message may affect a deletion only in these ways:
//!
//! - A deletion that waited for replicas starts once they are gone.
//! - A copy pending deletion that becomes primary waits for its replicas.
//! - A restored copy that is no longer wanted, or an abandoned copy, is scheduled for deletion.
//! - A KMIP object was destroyed or recovered.
//! - A replica of a KMIP object waits until its primary has merged its Destroy.

use super::{AppliedEntry, Invariant, key_changes};
use kms_domain::Command;
use kms_domain::model::key::{Deletion, DeletionDeadline, Key};
use kms_domain::model::multi_region::ShipmentBody;

#[derive(Clone)]
pub(crate) struct RegionalStateIsRegional;

impl Invariant for RegionalStateIsRegional {
    fn observe(&mut self, entry: &AppliedEntry<'_>) -> Result<(), String> {
        if !matches!(
            entry.proposal.command,
            Command::AcceptShipment(_) | Command::NoteReceipt(_)
        ) {
            return Ok(());
        }
        for (before, after) in key_changes(entry) {
            // `protected_keys_are_safe` has the rules for protected keys.
            let Some(before) = before.filter(|key| key.owner().is_none()) else {
                continue;
            };
            let Some(after) = after else {
                return Err(format!(
                    "a message removed {} in {}",
                    before.name.key_id, entry.here.name
                ));
            };
            if regional(before) != regional(after)
                || !(may_follow(before.deletion, after.deletion)
                    || waits_as_successor(before, after)
                    || is_discarded(before, after)
                    || follows_kmip_object(before, after)
                    || awaits_merged_destroy(entry, before, after)
                    || (is_abandonment_notice(entry) && schedules_deletion(before, after)))
            {
                return Err(format!(
                    "a message changed regional settings of {} in {}",
                    before.name.key_id, entry.here.name
                ));
            }
        }
        Ok(())
    }
}

fn regional(key: &Key) -> impl PartialEq + use<> {
    (
        // A copy that was linked in its own region follows these settings of its primary.
        key.link()
            .is_none()
            .then(|| (key.enabled, key.policy.clone(), key.tags.clone())),
        key.description.clone(),
        key.creation_date,
    )
}

fn may_follow(before: Option<Deletion>, after: Option<Deletion>) -> bool {
    let waited = before.is_some_and(|d| d.deadline == DeletionDeadline::AwaitingReplicas);
    let starts = after.is_some_and(|d| d.deadline == DeletionDeadline::StartsAtNextPulse);
    before == after || (waited && starts)
}

/// Whether an unconfirmed restored copy was scheduled for deletion, because it was deleted after the backup.
/// A copy that was already pending deletion keeps its waiting period.
fn is_discarded(before: &Key, after: &Key) -> bool {
    let made_final = before.deletion.map(|deletion| Deletion {
        is_final: true,
        ..deletion
    });
    before
        .multi_region
        .as_deref()
        .is_some_and(|copy| copy.unconfirmed)
        && (schedules_deletion(before, after) || may_follow(made_final, after.deletion))
}

fn schedules_deletion(before: &Key, after: &Key) -> bool {
    let starts = after
        .deletion
        .is_some_and(|d| d.deadline == DeletionDeadline::StartsAtNextPulse);
    before.deletion.is_none() && starts
}

/// Whether the entry is a notice that the primary has abandoned this copy.
fn is_abandonment_notice(entry: &AppliedEntry<'_>) -> bool {
    let Command::AcceptShipment(shipment) = &entry.proposal.command else {
        return false;
    };
    matches!(shipment.body, ShipmentBody::Abandoned(_))
}

fn waits_as_successor(before: &Key, after: &Key) -> bool {
    let waits = |deletion: Deletion| deletion.deadline == DeletionDeadline::AwaitingReplicas;
    before.is_replica()
        && !after.is_replica()
        && before.deletion.is_some()
        && after.deletion.is_some_and(waits)
}

fn awaits_merged_destroy(entry: &AppliedEntry<'_>, before: &Key, after: &Key) -> bool {
    let Some(record) = entry.shipped_record() else {
        return false;
    };

    let suspended = before.deletion.map(|deletion| Deletion {
        deadline: DeletionDeadline::AwaitingReplicas,
        shown_date: None,
        ..deletion
    });
    record.kmip.as_ref().is_some_and(|object| !object.is_destroyed()) && after.deletion == suspended
}

fn follows_kmip_object(before: &Key, after: &Key) -> bool {
    let is_destroyed = |key: &Key| {
        key.recorded_kmip_object()
            .is_some_and(|object| object.is_destroyed())
    };
    match (is_destroyed(before), is_destroyed(after)) {
        // A primary that merges a returned Destroy waits for its replicas.
        (false, true) if after.has_replicas() => after
            .deletion
            .is_some_and(|d| d.deadline == DeletionDeadline::AwaitingReplicas),
        (false, true) => schedules_deletion(before, after),
        (true, false) => after.deletion.is_none(),
        _ => false,
    }
}
