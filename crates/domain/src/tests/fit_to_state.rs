//! Adjusts a random command to the current state. Most random messages would fail the first check. An
//! adjusted one has the right sender, epoch and ids, and so reaches the later rules.

use crate::model::command::{ImportKeyMaterial, Pulse};
use crate::model::identity::IdentityId;
use crate::model::key::Key;
use crate::model::multi_region::{
    AcceptOutcome, HandoverProof, IdentityOutcome, IdentityReceipt, IdentityRecord, IdentityShipment,
    Receipt, SharedImport, SharedRecord, Shipment, ShipmentBody,
};
use crate::vocabulary::time::DAY_MS;
use crate::vocabulary::{Epoch, ImportType, KeyId, KeyOrigin, KeyStoreId, MaterialId, RegionName};
use crate::{Command, State};
use std::sync::Arc;

pub(super) fn fit_to_state(state: &State, command: &mut Command) {
    match command {
        Command::Pulse(pulse) => fit_pulse(state, pulse),
        Command::UpdatePrimaryRegion(update) => {
            let peer = state.peer(&update.target);
            let held = state.key(&update.key).and_then(|key| key.multi_region.as_deref());
            if let (Some(peer), Some(held)) = (peer, held) {
                update.proof.from = held.epoch.clone();
                update.proof.to = Epoch {
                    counter: held.epoch.counter.saturating_add(1),
                    region: peer.name.clone(),
                    incarnation: peer.incarnation,
                };
            }
        }
        Command::ImportKeyMaterial(import) => fit_import(state, import),
        Command::NoteReceipt(receipt) => fit_receipt(state, receipt),
        Command::AcceptShipment(shipment) => fit_shipment(state, shipment),
        Command::AcceptIdentity(shipment) => fit_identity(state, shipment),
        Command::NoteIdentityReceipt(receipt) => fit_identity_receipt(state, receipt),
        Command::PutIamResource(row) => {
            row.revision = state.iam_resource(&row.id).map_or(0, |held| held.revision);
        }
        Command::EndGrant(end) => {
            if let Some(grant) = state.grants_on(end.key).next() {
                end.id = grant.id;
            }
        }
        Command::UpdateKeyStore(update) => update.revision = store_revision(state, update.id),
        Command::ReportKeyStoreConnection(report) => report.revision = store_revision(state, report.id),
        Command::CreateKeyInStore(create) => create.store_revision = store_revision(state, create.store.id),
        _ => {}
    }
}

fn store_revision(state: &State, id: KeyStoreId) -> u64 {
    state.key_store(&id).map_or(0, |store| store.revision)
}

/// Sets all clock readings to one time, up to 100 days after log time.
fn fit_pulse(state: &State, pulse: &mut Pulse) {
    let leap_ms = pulse.readings.first().map_or(0, |(_, at)| at.0 % (100 * DAY_MS));
    let now = state.log_time().plus_ms(leap_ms);
    pulse.readings = vec![(1, now), (2, now)];
}

/// Uses one of the key's import tokens and, for a reimport, one of its materials.
fn fit_import(state: &State, import: &mut ImportKeyMaterial) {
    if let Some(parameters) = state.import_parameters_of(import.key).next() {
        import.token = parameters.id;
    }
    let known: Vec<MaterialId> = state
        .materials_of(import.key, 0)
        .map(|material| material.material_id)
        .collect();
    let choice = usize::from(import.material.material_id.0[0]);
    match import.import_type {
        ImportType::New => import.matched = None,
        ImportType::Existing if known.is_empty() => {}
        ImportType::Existing => {
            let id = known[choice % known.len()];
            import.matched = Some(id);
            import.material.material_id = id;
        }
    }
}

/// Makes the receipt refer to the current record. A complete receipt lists all of the key's materials.
fn fit_receipt(state: &State, receipt: &mut Receipt) {
    let Some(key) = state.key(&receipt.key) else {
        return;
    };
    let Some(held) = &key.multi_region else {
        return;
    };
    if let Some(replica) = held.replicas.get(&receipt.from) {
        receipt.incarnation = replica.incarnation;
    }
    if receipt.stamp.is_some() {
        receipt.stamp = Some(held.stamp());
    }
    if receipt.complete {
        let all = state.materials_of(key.name, 0);
        receipt.materials_held = all.map(|material| material.material_id).collect();
    }
    match &mut receipt.outcome {
        AcceptOutcome::Adopted { stamp } => *stamp = held.stamp(),
        AcceptOutcome::Gone { incarnation } => *incarnation = receipt.incarnation,
        AcceptOutcome::HandoverDeclined { epoch_counter, .. } => {
            if let Some(handover) = &held.handover {
                receipt.from = handover.target.clone();
                *epoch_counter = handover.epoch.counter;
            }
        }
        AcceptOutcome::ImportsRecorded { revision } => {
            receipt.from = held.epoch.region.clone();
            (receipt.stamp, receipt.incarnation) = (None, held.incarnation);
            *revision = key.revisions.material;
        }
        _ => {}
    }
}

/// Makes the shipment come from the identity's home region, address this region, and keep the immutable
/// fields.
fn fit_identity<M>(state: &State, shipment: &mut IdentityShipment<M>) {
    if let Some(region) = state.region() {
        shipment.to = region.name.clone();
    }
    let home = match &mut shipment.record {
        IdentityRecord::Account(record) => state.account(record.id).map(|held| {
            record.creation_date = held.creation_date;
            held.home.clone()
        }),
        IdentityRecord::AccessKey(record) => match state.access_key(&record.id) {
            Some(held) => {
                record.principal = held.principal.clone();
                record.creation_date = held.creation_date;
                Some(held.home.clone())
            }
            None => {
                let account = state.account(record.principal.account());
                account.map(|account| account.home.clone())
            }
        },
        IdentityRecord::IamResource(row) => match state.iam_resource(&row.id) {
            Some(held) => {
                row.account = held.account;
                row.creation_date = held.creation_date;
                Some(held.home.clone())
            }
            None => state.account(row.account).map(|account| account.home.clone()),
        },
    };
    if let Some(peer) = home.and_then(|home| state.peer(&home)) {
        shipment.from = peer.name.clone();
        shipment.from_incarnation = peer.incarnation;
    }
}

/// Makes the receipt come from the paired incarnation and refer to the current revision.
fn fit_identity_receipt(state: &State, receipt: &mut IdentityReceipt) {
    let revision = match receipt.id {
        IdentityId::Account(id) => state.account(id).map(|row| row.revision),
        IdentityId::AccessKey(id) => state.access_key(&id).map(|row| row.revision),
        IdentityId::IamResource(id) => state.iam_resource(&id).map(|row| row.revision),
    };
    receipt.revision = revision.unwrap_or(receipt.revision);
    if let IdentityOutcome::Adopted { revision } = &mut receipt.outcome {
        *revision = receipt.revision;
    }
    if let Some(peer) = state.peer(&receipt.from) {
        receipt.from_incarnation = peer.incarnation;
    }
}

fn fit_shipment<M>(state: &State, shipment: &mut Shipment<M>) {
    shipment.key.key_id = KeyId::multi_region(shipment.key.key_id.bytes);
    let key = state.key(&shipment.key);
    let held = key.and_then(|key| key.multi_region.as_deref());
    let holder = held.map(|held| {
        held.handover
            .as_ref()
            .map_or(&held.epoch, |handover| &handover.epoch)
    });
    let from = holder.map_or_else(|| shipment.from.clone(), |epoch| epoch.region.clone());
    if let Some(peer) = state.peer(&from) {
        shipment.from = from;
        shipment.from_incarnation = peer.incarnation;
    }
    let (from, to) = (shipment.from.clone(), shipment.to.clone());
    match &mut shipment.body {
        ShipmentBody::ReplicaGone { incarnation } => {
            if let Some(replica) = held.and_then(|held| held.replicas.get(&from)) {
                *incarnation = replica.incarnation;
            }
        }
        ShipmentBody::MaterialsImported { incarnation, .. } => {
            let replicas = held.iter().flat_map(|held| held.replicas.iter());
            if let Some((name, replica)) = replicas.into_iter().next() {
                shipment.from = name.clone();
                *incarnation = replica.incarnation;
            }
        }
        ShipmentBody::Abandoned(notice) => {
            if let Some(held) = held {
                (notice.incarnation, notice.stamp) = (held.incarnation, held.stamp());
            }
        }
        ShipmentBody::Claim(claim) => {
            claim.resolution = state.generation();
            if let Some(held) = held {
                claim.stamp = held.stamp();
            }
        }
        ShipmentBody::Record {
            record,
            replica_incarnation,
            proofs,
            ..
        } => {
            if let Some(held) = held {
                *replica_incarnation = held.incarnation;
            }
            record.replicas.remove(&from);
            record.replicas.insert(to.clone(), *replica_incarnation);
            fit_record(key.map(AsRef::as_ref), record, &from, &to);
            fit_record_import(state, key.map(AsRef::as_ref), record);
            proofs.extend(held.iter().flat_map(|held| held.proofs.clone()));
            proofs.extend(record.handover.iter().map(|next| HandoverProof {
                from: record.stamp.epoch.clone(),
                to: next.clone(),
                signature: Arc::from([0; 64]),
            }));
        }
    }
}

/// Makes the record follow on from the local one, in the current epoch or in that of a pending handover. Any
/// handover in the record targets this region.
fn fit_record(key: Option<&Key>, record: &mut SharedRecord, from: &RegionName, to: &RegionName) {
    record.stamp.epoch.region = from.clone();
    if let Some(held) = key.and_then(|key| key.multi_region.as_deref()) {
        let step = record.stamp.shared_revision % 3;
        record.stamp = held.stamp();
        record.stamp.shared_revision = record.stamp.shared_revision.saturating_add(step);
        if let Some(handover) = &held.handover {
            record.stamp.epoch = handover.epoch.clone();
        }
    }
    if let Some(next) = &mut record.handover {
        next.region = to.clone();
        next.counter = record.stamp.epoch.counter.saturating_add(1);
    }
}

/// Gives the record the local key's spec, usage and origin, and adds the key's materials to its import list.
fn fit_record_import(state: &State, key: Option<&Key>, record: &mut SharedRecord) {
    if let Some(key) = key {
        (record.spec, record.usage, record.origin) = (key.spec, key.usage, key.origin);
        if key.origin == KeyOrigin::External {
            let import = record.import.get_or_insert_with(SharedImport::default);
            let drops = record.stamp.shared_revision % 2 == 1;
            let known = state.materials_of(key.name, 0).map(|m| m.material_id);
            let kept = known.filter(|id| !drops || key.imported_pending() != Some(*id));
            import.materials.extend(kept);
        } else {
            record.import = None;
        }
    }
    if let Some(import) = &mut record.import {
        (record.rotation_automatic, record.pending) = (false, None);
        import.pending = import.pending.filter(|id| record.current_material != Some(*id));
        import.materials.extend(import.pending);
        import.materials.extend(record.current_material);
    }
}
