//! Builds the content of a parcel from the current state, and turns a received one into commands.

use crate::model::command::{DisableLinkedKey, EndGrant};
use crate::model::identity::Block;
use crate::model::key::KeyName;
use crate::model::multi_region::RecordId;
use crate::model::parcels::{AcceptParcel, ChangeKind, KeyImportTerms, QueuedChange, Unblocked};
use crate::model::peer_blocks::{BlockTag, PeerBlock};
use crate::model::peer_keys::{ChangePeerKey, PeerKey};
use crate::{Command, State};

/// Adds the next queued change to a parcel. The caller adds the shipment for one of [`ChangeKind::Shipped`].
pub fn add_to_parcel(
    state: &State,
    parcel: &mut AcceptParcel,
    change: &QueuedChange,
    tag_of: impl FnOnce(&Block) -> BlockTag,
) {
    let exchange = state.exchange(&change.peer);
    parcel.through = change.number;
    parcel.received = exchange.map_or(0, |row| row.received);
    parcel.is_complete = exchange.is_some_and(|row| row.has_all_keys)
        && state.queued_changes(&change.peer, change.number).next().is_none();

    match (change.kind, change.record) {
        // A returning partner may have to refuse the record, but can always apply its disables. A returning
        // sender ships only its claim, so its import terms go here too.
        (ChangeKind::Shipped, RecordId::Key(name)) if exchange.is_some_and(|row| row.is_partner) => {
            add_disables(state, parcel, name);
            add_import_terms(state, parcel, name);
        }
        (ChangeKind::Regional, RecordId::Key(name)) => {
            add_disables(state, parcel, name);
            add_import_terms(state, parcel, name);
            match state.key(&name) {
                Some(key) if key.has_regional_settings() => {
                    parcel.keys.push(PeerKey {
                        requested: change.requested,
                        ..state.regional_settings(&parcel.from, key)
                    });
                }
                None if name.key_id.is_multi_region() => parcel.deleted_keys.push(name),
                _ => {}
            }
        }
        (ChangeKind::Regional, RecordId::Grant(key, id)) => match state.grant(&key, &id) {
            Some(grant) => parcel.grants.push((**grant).clone()),
            None => parcel.ended_grants.push(EndGrant { key, id }),
        },
        (ChangeKind::Regional, RecordId::Identity(of)) => match state.block(&of) {
            Some(block) => parcel.blocks.push(PeerBlock {
                region: parcel.from.clone(),
                tag: tag_of(block),
                incarnation: parcel.incarnation,
                block: Block::clone(block),
                is_lifted: false,
            }),
            None => parcel.unblocked.push(Unblocked {
                of,
                lifted: change.lifted.clone(),
            }),
        },
        (ChangeKind::ForLostRegion, RecordId::Key(key)) => {
            let rows = state
                .sites()
                .filter_map(|site| state.peer_keys.get(&(site.name.clone(), key)));
            for row in rows {
                parcel
                    .key_changes
                    .extend(row.change.clone().map(|change| ChangePeerKey {
                        region: row.region.clone(),
                        key,
                        change,
                    }));
            }
        }
        _ => {}
    }
}

fn add_disables(state: &State, parcel: &mut AcceptParcel, key: KeyName) {
    let link = state.key(&key).and_then(|key| key.link_in_force());
    if let Some(link) =
        link.filter(|link| (link.is_disable_pending || !link.enabled) && !link.disables.is_empty())
    {
        // An owner takes over a deletion only if the disable that scheduled it is new there. It therefore gets an
        // earlier one, which stops the key just the same.
        let mut reported = link.disables.clone();
        for disable in &mut reported {
            if link.scheduled_by.contains(disable) {
                disable.at.0 = disable.at.0.saturating_sub(1);
            }
        }
        parcel.disables.push(DisableLinkedKey { key, reported });
    }
}

fn add_import_terms(state: &State, parcel: &mut AcceptParcel, key: KeyName) {
    if let Some(copy) = state.key(&key)
        && copy.is_protected_import()
        && !state.has_role(copy)
    {
        let terms = copy.import_terms().to_vec();
        parcel.import_terms.push(KeyImportTerms { key, terms });
    }
}

/// Returns the commands that apply a parcel, in order. Its shipments must have been applied before.
pub fn parcel_commands(state: &State, mut parcel: AcceptParcel) -> Vec<Command> {
    let from = parcel.from.clone();
    if state
        .exchange(&from)
        .is_some_and(|row| parcel.through <= row.received)
    {
        return Vec::new();
    }

    let disables = std::mem::take(&mut parcel.disables)
        .into_iter()
        .filter(|disable| state.lacks_disable(&from, &disable.key, &disable.reported))
        .map(Command::DisableLinkedKey);

    // This one is last, because it records that the parcel has been applied.
    let rest = Command::AcceptParcel(Box::new(parcel));
    disables.chain([rest]).collect()
}
