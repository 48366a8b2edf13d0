//! Queues the changes that another site must not miss. See [`crate::model::parcels`].
//!
//! This compares the rows after every command, so no handler can forget it.

use crate::limits::QUEUED_ADDITIONS_MAX;
use crate::model::command::CommandAccess;
use crate::model::key::{ImportTerm, Key, KeyName, Material};
use crate::model::multi_region::RecordId;
use crate::model::parcels::{ChangeKind, Exchange, QueuedChange};
use crate::model::rows::{Row, RowKey};
use crate::vocabulary::RegionName;
use crate::{Changes, Command, Proposal, State};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Brings the peers' queues in line with a command's changes.
pub(crate) fn queue_for_recipients(
    state: &State,
    log_index: u64,
    proposal: &Proposal,
    changes: &mut Changes,
) {
    drop_parcels_of_former_peers(state, changes);
    if state.exchanges.is_empty() {
        return;
    }

    // Failovers and conversions rewrite every record, and take no access away. A move of the primary role waits
    // for its target anyway.
    let command = &proposal.command;
    let is_urgent = (proposal.principal.is_some() || command.access() == CommandAccess::Removes)
        && !matches!(
            command,
            Command::UpdatePrimaryRegion(_) | Command::BeginHandovers(_)
        );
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

    for held in state.exchanges() {
        let peer = &held.peer;
        for record in regional.iter().filter(|_| held.is_partner) {
            queue_with(state, changes, (peer, ChangeKind::Regional, *record), |row| {
                if may_revoke {
                    row.requested = row.number;
                }
            });
        }

        // Only a partner needs additions. In a long outage, they must not use up the space that the other members have
        // for revocations.
        let has_room = match command.access() {
            CommandAccess::Removes | CommandAccess::Edits => true,
            CommandAccess::Assists => held.is_partner,
            CommandAccess::Keeps => held.is_partner && state.queued_change_count(peer) < QUEUED_ADDITIONS_MAX,
        };
        for (record, is_due) in changes.outbox_records(peer) {
            let key = RowKey::QueuedChange(peer.clone(), ChangeKind::Shipped, record);
            let is_queued = state.row(&key).is_some();
            // Another site's revocation can replace a range of ended grants with a longer one. A failover replaces
            // the report of deleted material with the key's record.
            let is_wanted = matches!(record, RecordId::EndedGrants(..))
                || has_deleted_material(changes, record)
                || (is_urgent && (has_room || is_queued));

            if is_due && is_wanted && changes_row_of(state, changes, record) {
                queue(state, changes, peer, ChangeKind::Shipped, record);
            } else if !is_due && is_queued {
                changes.remove(key);
            }
        }

        if let Some(mut row) = exchange_after(state, changes, peer).filter(|row| row.newest > held.newest) {
            row.newest_index = log_index;
            changes.put(Row::Exchange(Arc::new(row)));
        }
    }
}

/// Gives a subject the next number in a peer's queue.
pub(crate) fn queue(
    state: &State,
    changes: &mut Changes,
    peer: &RegionName,
    kind: ChangeKind,
    record: RecordId,
) {
    queue_with(state, changes, (peer, kind, record), |_| ());
}

/// Like [`queue`], and lets the caller complete the row.
pub(crate) fn queue_with(
    state: &State,
    changes: &mut Changes,
    (peer, kind, record): (&RegionName, ChangeKind, RecordId),
    complete: impl FnOnce(&mut QueuedChange),
) {
    let Some(mut exchange) = exchange_after(state, changes, peer) else {
        return;
    };
    exchange.newest = exchange.newest.saturating_add(1);

    let key = RowKey::QueuedChange(peer.clone(), kind, record);
    let earlier = changes
        .pending(&key)
        .map_or_else(|| state.row(&key), Option::<&Row>::cloned);
    let (lifted, requested) = match earlier {
        Some(Row::QueuedChange(row)) => (row.lifted.clone(), row.requested),
        _ => (Vec::new(), 0),
    };

    let mut row = QueuedChange {
        peer: peer.clone(),
        kind,
        record,
        number: exchange.newest,
        lifted,
        requested,
    };
    complete(&mut row);
    changes.put(Row::QueuedChange(Arc::new(row)));
    changes.put(Row::Exchange(Arc::new(exchange)));
}

/// The row as it will be after the pending changes.
pub(crate) fn exchange_after(state: &State, changes: &Changes, peer: &RegionName) -> Option<Exchange> {
    match changes.pending(&RowKey::Exchange(peer.clone())) {
        Some(Some(Row::Exchange(row))) => Some(Exchange::clone(row)),
        Some(_) => None,
        None => state.exchanges.get(peer).map(|row| Exchange::clone(row)),
    }
}

/// Removes a peer's queue, and stops filling it.
pub(crate) fn end_exchange(state: &State, changes: &mut Changes, peer: &RegionName) {
    for row in state.queued_changes(peer, 0) {
        changes.remove(RowKey::QueuedChange(peer.clone(), row.kind, row.record));
    }
    changes.remove(RowKey::Exchange(peer.clone()));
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
                let is_revoked = is_urgent
                    && before.is_some_and(|before| gains_unshipped_revocation(state, before, after));
                records.extend((is_new || is_revoked).then_some(RecordId::Key(*name)));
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
    state(before) == state(after)
        && before.policy == after.policy
        && before.tags == after.tags
        && before.disputes() == after.disputes()
}

/// Whether a copy that ships no record gains a disable, or changes its import terms.
fn gains_unshipped_revocation(state: &State, before: &Key, after: &Key) -> bool {
    let links = before.link().zip(after.link_in_force());
    let is_disabled =
        links.is_some_and(|(before, after)| after.is_disable_pending && after.disables != before.disables);
    is_disabled || (before.import_terms() != after.import_terms() && !state.has_role(after))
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
