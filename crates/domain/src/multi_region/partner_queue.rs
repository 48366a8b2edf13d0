//! Queues the changes that a stand-in partner must not miss. See [`crate::model::parcels`].
//!
//! This compares the rows after every command, so no handler can forget it.

use crate::limits::QUEUED_ADDITIONS_MAX;
use crate::model::command::CommandAccess;
use crate::model::key::{ImportTerm, Key, KeyName, Material};
use crate::model::multi_region::RecordId;
use crate::model::parcels::{ChangeKind, Partnership, QueuedChange};
use crate::model::rows::{Row, RowKey};
use crate::vocabulary::RegionName;
use crate::{Changes, Command, Proposal, State};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Brings the partners' queues in line with a command's changes.
pub(crate) fn queue_for_partners(state: &State, log_index: u64, proposal: &Proposal, changes: &mut Changes) {
    drop_parcels_of_former_peers(state, changes);
    if state.partnerships.is_empty() {
        return;
    }

    // Failovers and conversions rewrite every record, and take no access away. A move of the primary role waits
    // for its target anyway.
    let command = &proposal.command;
    let is_urgent = (proposal.principal.is_some() || command.access() == CommandAccess::Removes)
        && !matches!(command, Command::UpdatePrimaryRegion(_));
    let mut regional = regional_changes(state, changes, is_urgent);

    let may_revoke = is_urgent
        && command.access() != CommandAccess::Keeps
        && !matches!(command, Command::ChangePeerKey(_));

    // Disabling a disabled key changes no row, but must override a successor's EnableKey.
    if let Command::DisableKey(name) = command
        && state.key(name).is_some_and(|key| key.has_regional_settings())
    {
        regional.insert(RecordId::Key(*name));
    }

    for held in state.partnerships() {
        let partner = &held.partner;
        for record in &regional {
            queue_with(state, changes, (partner, ChangeKind::Regional, *record), |row| {
                if may_revoke {
                    row.requested = row.number;
                }
            });
        }

        // In a long outage, additions must not use up the space that the other members have for revocations.
        let has_room = command.access() != CommandAccess::Keeps
            || state.queued_change_count(partner) < QUEUED_ADDITIONS_MAX;
        for (record, is_due) in changes.outbox_records(partner) {
            let key = RowKey::QueuedChange(partner.clone(), ChangeKind::Shipped, record);
            let is_queued = state.row(&key).is_some();
            // Another site's revocation can replace a range of ended grants with a longer one. A failover replaces
            // the report of deleted material with the key's record.
            let is_wanted = matches!(record, RecordId::EndedGrants(..))
                || has_deleted_material(changes, record)
                || (is_urgent && (has_room || is_queued));

            if is_due && is_wanted && changes_row_of(state, changes, record) {
                queue(state, changes, partner, ChangeKind::Shipped, record);
            } else if !is_due && is_queued {
                changes.remove(key);
            }
        }

        if let Some(mut row) =
            partnership_after(state, changes, partner).filter(|row| row.newest > held.newest)
        {
            row.newest_index = log_index;
            changes.put(Row::Partnership(Arc::new(row)));
        }
    }
}

/// Gives a subject the next number in a partner's queue.
pub(crate) fn queue(
    state: &State,
    changes: &mut Changes,
    partner: &RegionName,
    kind: ChangeKind,
    record: RecordId,
) {
    queue_with(state, changes, (partner, kind, record), |_| ());
}

/// Like [`queue`], and lets the caller complete the row.
pub(crate) fn queue_with(
    state: &State,
    changes: &mut Changes,
    (partner, kind, record): (&RegionName, ChangeKind, RecordId),
    complete: impl FnOnce(&mut QueuedChange),
) {
    let Some(mut partnership) = partnership_after(state, changes, partner) else {
        return;
    };
    partnership.newest = partnership.newest.saturating_add(1);

    let key = RowKey::QueuedChange(partner.clone(), kind, record);
    let earlier = changes
        .pending(&key)
        .map_or_else(|| state.row(&key), Option::<&Row>::cloned);
    let (lifted, requested) = match earlier {
        Some(Row::QueuedChange(row)) => (row.lifted.clone(), row.requested),
        _ => (Vec::new(), 0),
    };

    let mut row = QueuedChange {
        partner: partner.clone(),
        kind,
        record,
        number: partnership.newest,
        lifted,
        requested,
    };
    complete(&mut row);
    changes.put(Row::QueuedChange(Arc::new(row)));
    changes.put(Row::Partnership(Arc::new(partnership)));
}

/// The row as it will be after the pending changes.
pub(crate) fn partnership_after(
    state: &State,
    changes: &Changes,
    partner: &RegionName,
) -> Option<Partnership> {
    match changes.pending(&RowKey::Partnership(partner.clone())) {
        Some(Some(Row::Partnership(row))) => Some(Partnership::clone(row)),
        Some(_) => None,
        None => state.partnerships.get(partner).map(|row| Partnership::clone(row)),
    }
}

/// Removes a partner's queue, and stops filling it.
pub(crate) fn end_partnership(state: &State, changes: &mut Changes, partner: &RegionName) {
    for row in state.queued_changes(partner, 0) {
        changes.remove(RowKey::QueuedChange(partner.clone(), row.kind, row.record));
    }
    changes.remove(RowKey::Partnership(partner.clone()));
}

/// Whether the command writes a protected key whose imported material was deleted.
fn has_deleted_material(changes: &Changes, record: RecordId) -> bool {
    let RecordId::Key(name) = record else {
        return false;
    };
    let Some(Some(Row::Key(key))) = changes.pending(&RowKey::Key(name)) else {
        return false;
    };
    let mut terms = key.import_terms().iter();
    terms.any(|term| term.until == ImportTerm::DELETED && !term.is_superseded)
}

/// Whether the row behind a record changes. Pairing queues records whose rows stay as they are.
fn changes_row_of(state: &State, changes: &Changes, record: RecordId) -> bool {
    let key = match record {
        RecordId::Key(name) => RowKey::Key(name),
        RecordId::Identity(id) => RowKey::from(id),
        RecordId::Grant(name, id) => RowKey::Grant(name, id),
        RecordId::EndedGrants(name, first) => RowKey::EndedGrants(name, first),
        RecordId::RemainingGrants(..) => return false,
    };
    changes
        .pending(&key)
        .is_some_and(|after| after != state.row(&key).as_ref())
}

/// Lists the subjects of [`ChangeKind::Regional`] that change.
fn regional_changes(state: &State, changes: &Changes, is_urgent: bool) -> BTreeSet<RecordId> {
    let has_settings = |name: &KeyName| match changes.pending(&RowKey::Key(*name)) {
        Some(Some(Row::Key(key))) => key.has_regional_settings(),
        Some(_) => false,
        None => state.key(name).is_some_and(|key| key.has_regional_settings()),
    };

    let mut records = BTreeSet::new();
    for (key, after) in changes.rows() {
        match (key, after) {
            (RowKey::Key(name), Some(Row::Key(after))) => {
                let before = state.key(name);
                let is_new = after.has_regional_settings()
                    && before.is_none_or(|before| !has_same_settings(before, after));
                let is_disabled =
                    is_urgent && before.is_some_and(|before| gains_pending_disable(before, after));
                records.extend((is_new || is_disabled).then_some(RecordId::Key(*name)));
            }
            (RowKey::Key(name), _) if state.key(name).is_some_and(|key| key.has_regional_settings()) => {
                records.insert(RecordId::Key(*name));
            }
            (RowKey::Material(name, id), Some(Row::Material(after))) => {
                let expiry = |material: &Material| material.imported.as_ref()?.expires;
                let is_new = expiry(after) != state.material(name, id).and_then(|before| expiry(before));
                records.extend((is_new && has_settings(name)).then_some(RecordId::Key(*name)));
            }
            (RowKey::Alias(account, _), _) => {
                for row in state.row(key).iter().chain(after) {
                    if let Row::Alias(alias) = row {
                        let (account, key_id) = (*account, alias.key_id);
                        records.extend(
                            Some(KeyName { account, key_id })
                                .filter(has_settings)
                                .map(RecordId::Key),
                        );
                    }
                }
            }
            (RowKey::Grant(name, id), _) if has_settings(name) => {
                records.insert(RecordId::Grant(*name, *id));
            }
            (RowKey::Block(id), _) if after != state.row(key).as_ref() => {
                records.insert(RecordId::Identity(*id));
            }
            _ => {}
        }
    }
    records
}

fn has_same_settings(before: &Key, after: &Key) -> bool {
    let state = |key: &Key| {
        let is_linked = key.link_in_force().is_some();
        let import = (key.awaits_import(), key.imported_pending());
        (
            key.enabled,
            key.deletion,
            import,
            is_linked,
            key.is_disabled_by_link(),
        )
    };
    state(before) == state(after) && before.policy == after.policy && before.tags == after.tags
}

fn gains_pending_disable(before: &Key, after: &Key) -> bool {
    let both = before.link().zip(after.link_in_force());
    both.is_some_and(|(before, after)| after.is_disable_pending && after.disables != before.disables)
}

/// Drops the parcels that will never be fetched, because their recipient was restored or a region is unpaired.
fn drop_parcels_of_former_peers(state: &State, changes: &mut Changes) {
    if state.held_parcels.is_empty() {
        return;
    }

    for peer in state.peers() {
        let is_unpaired = match changes.pending(&RowKey::Peer(peer.name.clone())) {
            Some(Some(Row::Peer(row))) if row.incarnation != peer.incarnation => false,
            Some(None) => true,
            _ => continue,
        };

        let parcels = state.held_parcels.values();
        for row in parcels.filter(|row| row.to == peer.name || (is_unpaired && row.from == peer.name)) {
            changes.remove(RowKey::HeldParcel(row.to.clone(), row.from.clone(), row.through));
        }
    }
}
