//! What to tell a peer about one key: always the current record, made at this moment.

use super::abandon::abandonment_for;
use super::claim::Claim;
use super::identity_record::RecordId;
use super::record::{
    KnownMaterial, MaterialInRecord, Possession, ReplicaCreation, SharedImport, SharedRecord, Shipment,
    ShipmentBody,
};
use super::reseal::{MaterialBinding, Reseal, ResealError, Said};
use super::role::{MultiRegion, Role};
use crate::State;
use crate::identity::IdentityId;
use crate::import::materials_with_bytes;
use crate::key::{Key, KeyName, Material};
use crate::limits::MATERIALS_PER_SHIPMENT_MAX;
use crate::rows::{PeerRegion, Region};
use crate::succession::present_succession;
use crate::vocabulary::{Incarnation, KeyOrigin, MaterialId, RegionName, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The shipment due to `peer` about `key`; `None` when there is nothing to say. A fenced region only asks who decides for its copies,
/// unless it has founded the council anew, or others look for a role that it has taken.
///
/// From a primary it is the current shared record with the materials that the peer is not known to hold, at most
/// [`MATERIALS_PER_SHIPMENT_MAX`] of them. From a replica of an imported key it is which bytes are there, to the recorded
/// primary; from a region whose replica has ended, the news of that. Errors are those of sealing.
pub fn ship<R: Reseal>(
    state: &State,
    peer: &PeerRegion,
    key: &KeyName,
    reseal: &R,
) -> Result<Option<Shipment<R::Sealed>>, ResealError> {
    let Some(region) = state.region().filter(|_| state.may_ask()) else {
        return Ok(None);
    };
    let body = match state.key(key) {
        Some(held)
            if held
                .multi_region
                .as_ref()
                .is_some_and(|copy| state.is_orphan(copy)) =>
        {
            orphan_body(state, region, peer, held, reseal)?
        }
        Some(held) if region.fenced && !state.has_founded_council() && is_looked_for(state, held) => {
            record_body(state, region, peer, held, reseal)?
        }
        _ if region.fenced && !state.has_founded_council() => None,
        Some(held) => match imports_body(state, &peer.name, held) {
            // A new replica there is told after the old one has ended.
            None => match abandonment_for(state, &peer.name, key) {
                None => record_body(state, region, peer, held, reseal)?,
                abandoned => abandoned,
            },
            imports => imports,
        },
        None => gone_body(state, &peer.name, key).or_else(|| abandonment_for(state, &peer.name, key)),
    };
    Ok(body.map(|body| Shipment {
        from: region.name.clone(),
        from_incarnation: region.incarnation,
        to: peer.name.clone(),
        key: *key,
        body,
    }))
}

/// Whether a fenced region took the key's role before the newest loss. Other copies claim it anew then, until they hear of that; the heir
/// of lost homes waits for them, and the fence for the heir.
fn is_looked_for(state: &State, key: &Key) -> bool {
    let copy = key.multi_region.as_ref();
    state.has_role(key) && copy.is_some_and(|copy| copy.epoch.generation() < state.generation())
}

/// Records that are to be shipped to `peer` at `now`, keys first, each kind in the order of ids: dirty rows whose back-off is over, and replicas whose
/// end that peer is to be told. An access key waits until the peer has its account, which it would miss otherwise.
pub fn due<'a>(
    state: &'a State,
    peer: &'a RegionName,
    now: Timestamp,
) -> impl Iterator<Item = RecordId> + use<'a> {
    let dirty = state
        .outbox_of(peer, None)
        .filter(move |row| row.refusal.as_ref().is_none_or(|r| r.retry_after <= now))
        .filter(move |row| !waits_for_account(state, peer, &row.record))
        .map(|row| row.record);
    let ended = state
        .tombstones_to_tell()
        .filter(move |t| t.tell.as_ref() == Some(peer) && state.key(&t.key).is_none())
        .map(|t| RecordId::Key(t.key));
    dirty.chain(ended)
}

pub(crate) fn waits_for_account(state: &State, peer: &RegionName, record: &RecordId) -> bool {
    let RecordId::Identity(IdentityId::AccessKey(id)) = record else {
        return false;
    };
    state.access_key(id).is_some_and(|row| {
        let account = IdentityId::Account(row.principal.account());
        state.outbox_row(peer, &account.into()).is_some()
    })
}

/// The shared record as this copy holds it; `None` for a key that is not multi-Region.
pub fn shared_record(state: &State, key: &Key) -> Option<SharedRecord> {
    let multi_region = key.multi_region.as_ref()?;
    let current = key.current_material.and_then(|id| state.material(&key.name, &id));
    Some(SharedRecord {
        stamp: multi_region.stamp(),
        spec: key.spec,
        usage: key.usage,
        origin: key.origin,
        creation_date: key.creation_date,
        current_material: key.current_material,
        current_rotation_date: current.and_then(|m| m.rotation_date),
        current_rotation_kind: current.and_then(|m| m.rotation_kind),
        rotation_automatic: key.rotation.automatic,
        rotation_period_days: key.rotation.period_days,
        rotation_next_date: key.rotation.next_date,
        on_demand_count: key.rotation.on_demand_count,
        pending: key.rotation.pending.clone(),
        replicas: multi_region
            .replicas
            .iter()
            .map(|(region, replica)| (region.clone(), replica.incarnation))
            .collect(),
        primary_incarnation: multi_region.incarnation,
        handover: multi_region.handover.as_ref().map(|h| h.epoch.clone()),
        import: (key.origin == KeyOrigin::External).then(|| SharedImport {
            pending: key.imported_pending(),
            materials: state.materials_of(key.name, 0).map(|m| m.material_id).collect(),
        }),
        excluded: multi_region.excluded(),
        taken: multi_region.taken.clone(),
        lost_home: multi_region.lost_home.clone(),
        lost_copies: multi_region.lost_copies.clone(),
        abandoned: multi_region.abandoned.clone(),
        linked: super::Linked::of(key),
    })
}

fn record_body<R: Reseal>(
    state: &State,
    region: &Region,
    peer: &PeerRegion,
    key: &Key,
    reseal: &R,
) -> Result<Option<ShipmentBody<R::Sealed>>, ResealError> {
    let copy = key
        .multi_region
        .as_ref()
        .filter(|copy| copy.role == Role::Primary);
    let replica = copy.and_then(|copy| copy.replicas.get(&peer.name));
    match (shared_record(state, key), replica) {
        (Some(record), Some(replica)) => {
            let addressee = (replica.incarnation, replica.creation.clone());
            let body = record_for(state, region, peer, key, record, addressee, reseal)?;
            // One that came from a backup believes whoever shows the key's material.
            let may_be_restored = replica.acknowledged.is_none() && replica.creation.is_none();
            let newest = state.generation();
            let said = Said {
                holder: (&region.name, region.incarnation),
                asker: (&peer.name, peer.incarnation),
                resolution: newest,
            };
            let oldest = state.materials_of(key.name, 0).next();
            let shown = oldest.filter(|_| may_be_restored && newest > 0);
            let shown = shown.and_then(|m| possession_of(state, region, key, &m.material_id, &said, reseal));
            Ok(body.map(|body| with_possession(body, shown)))
        }
        _ => Ok(None),
    }
}

/// Of an orphan: to a region that knows less, its record as it is known here; to another one that has not yielded yet, the claim.
fn orphan_body<R: Reseal>(
    state: &State,
    region: &Region,
    peer: &PeerRegion,
    key: &Key,
    reseal: &R,
) -> Result<Option<ShipmentBody<R::Sealed>>, ResealError> {
    let Some((copy, succession)) = key.multi_region.as_ref().zip(present_succession(state, key)) else {
        return Ok(None);
    };
    let said = Said {
        holder: (&region.name, region.incarnation),
        asker: (&peer.name, peer.incarnation),
        resolution: succession.resolution,
    };
    // The oldest is known wherever there is a copy.
    let oldest = state.materials_of(key.name, 0).next();
    let possession = oldest.and_then(|m| possession_of(state, region, key, &m.material_id, &said, reseal));
    if let Some(life) = succession.behind.get(&peer.name)
        && let Some(mut record) = shared_record(state, key)
    {
        // It may have been the primary, which is not among the replicas.
        record.replicas.insert(peer.name.clone(), *life);
        // Nor is this region in a record of its own former life, though it has followed that as a replica since its restore.
        if record.stamp.epoch.region == region.name {
            record.replicas.remove(&region.name);
        }
        let body = record_for(state, region, peer, key, record, (*life, None), reseal)?;
        return Ok(body.map(|body| with_possession(body, possession)));
    }
    let claims = succession.claims && !succession.yielded_by.contains_key(&peer.name);
    Ok(claims.then(|| {
        ShipmentBody::Claim(Box::new(Claim {
            resolution: succession.resolution,
            takes_role: succession.would_take(),
            incarnation: copy.incarnation,
            stamp: copy.stamp(),
            materials: state.materials_of(key.name, 0).map(|m| m.material_id).collect(),
            replicas: match copy.role {
                Role::Primary => copy
                    .replicas
                    .iter()
                    .map(|(name, r)| (name.clone(), r.incarnation))
                    .collect(),
                Role::Replica => BTreeMap::new(),
            },
            possession,
            proofs: copy.proofs.clone(),
            unconfirmed: copy.unconfirmed,
        }))
    }))
}

fn with_possession<S>(mut body: ShipmentBody<S>, shown: Option<Box<Possession>>) -> ShipmentBody<S> {
    if let ShipmentBody::Record { possession, .. } = &mut body {
        *possession = shown;
    }
    body
}

/// What is said of one material of a key; `None` if it is not here.
pub(super) fn possession_of<R: Reseal>(
    state: &State,
    region: &Region,
    key: &Key,
    material_id: &MaterialId,
    said: &Said<'_>,
    reseal: &R,
) -> Option<Box<Possession>> {
    let material = state.material(&key.name, material_id)?;
    let copy = key.multi_region.as_ref()?;
    let binding = MaterialBinding {
        key: key.name,
        material_id: *material_id,
        spec: key.spec,
        origin: key.origin,
        epoch: copy.epoch.clone(),
        shared_revision: copy.shared_revision,
    };
    let tag = reseal.possession(region, &binding, material, said).ok()?;
    Some(Box::new(Possession {
        material_id: *material_id,
        tag,
    }))
}

#[allow(clippy::type_complexity)]
fn record_for<R: Reseal>(
    state: &State,
    region: &Region,
    peer: &PeerRegion,
    key: &Key,
    record: SharedRecord,
    (replica_incarnation, creation): (Incarnation, Option<ReplicaCreation>),
    reseal: &R,
) -> Result<Option<ShipmentBody<R::Sealed>>, ResealError> {
    let Some(multi_region) = &key.multi_region else {
        return Ok(None);
    };
    let (chosen, complete) = match replica_incarnation {
        // One that was lost, and has yet to say which life its copy has, or that there is none any more.
        Incarnation::UNKNOWN => (Vec::new(), false),
        _ => materials_for(state, key, &peer.name),
    };
    let materials = chosen
        .into_iter()
        .map(|material| seal(region, peer, key, multi_region, material, reseal))
        .collect::<Result<_, _>>()?;
    // Without losses and exclusions a replica has seen each of them become current.
    let missed_some = state.generation() > 0
        || multi_region
            .replicas
            .get(&peer.name)
            .is_some_and(|replica| replica.excluded);
    let known_materials = state.materials_of(key.name, 0).filter(|_| missed_some);
    Ok(Some(ShipmentBody::Record {
        record: Box::new(record),
        replica_incarnation,
        materials,
        complete,
        possession: None,
        known_materials: known_materials.map(|m| known(m)).collect(),
        creation,
        proofs: multi_region.proofs.clone(),
    }))
}

fn known(material: &Material) -> KnownMaterial {
    KnownMaterial {
        material_id: material.material_id,
        rotation_date: material.rotation_date,
        rotation_kind: material.rotation_kind,
    }
}

/// Materials for one shipment in the order in which they were made, and whether they are all that the peer lacks. The
/// current and the prepared one are among them before any other, because the record cannot be adopted without them.
fn materials_for<'a>(state: &'a State, key: &'a Key, peer: &RegionName) -> (Vec<&'a Arc<Material>>, bool) {
    // Who gets the role takes it that its giver has all. One that was lost may have imported material of its own from that time.
    let replica = key.multi_region.as_ref().and_then(|copy| copy.replicas.get(peer));
    let is_unsure =
        key.origin == KeyOrigin::External && replica.is_some_and(|replica| replica.acknowledged.is_none());
    let missing: Vec<&Arc<Material>> = state
        .materials_of(key.name, 0)
        .filter(|material| is_unsure || !material.held_by.contains(peer))
        .collect();
    if missing.len() <= MATERIALS_PER_SHIPMENT_MAX {
        return (missing, true);
    }
    let pending = key.rotation.pending.as_ref().map(|p| p.material_id);
    let (mut chosen, others): (Vec<_>, Vec<_>) = missing
        .into_iter()
        .partition(|m| Some(m.material_id) == key.current_material || Some(m.material_id) == pending);
    let room = MATERIALS_PER_SHIPMENT_MAX.saturating_sub(chosen.len());
    chosen.extend(others.into_iter().take(room));
    chosen.sort_by_key(|m| m.sequence);
    (chosen, false)
}

fn seal<R: Reseal>(
    region: &Region,
    peer: &PeerRegion,
    key: &Key,
    multi_region: &MultiRegion,
    material: &Material,
    reseal: &R,
) -> Result<MaterialInRecord<R::Sealed>, ResealError> {
    let binding = MaterialBinding {
        key: key.name,
        material_id: material.material_id,
        spec: key.spec,
        origin: key.origin,
        epoch: multi_region.epoch.clone(),
        shared_revision: multi_region.shared_revision,
    };
    Ok(MaterialInRecord {
        material_id: material.material_id,
        rotation_date: material.rotation_date,
        rotation_kind: material.rotation_kind,
        material: reseal.seal(region, peer, &binding, material)?,
    })
}

fn imports_body<S>(state: &State, peer: &RegionName, key: &Key) -> Option<ShipmentBody<S>> {
    let copy = key.multi_region.as_ref()?;
    let told = key.origin == KeyOrigin::External && copy.role == Role::Replica && copy.epoch.region == *peer;
    told.then(|| ShipmentBody::MaterialsImported {
        incarnation: copy.incarnation,
        revision: key.revisions.material,
        materials: materials_with_bytes(state, &key.name),
    })
}

fn gone_body<S>(state: &State, peer: &RegionName, key: &KeyName) -> Option<ShipmentBody<S>> {
    let tombstone = state.tombstone(key)?;
    (tombstone.tell.as_ref() == Some(peer)).then_some(ShipmentBody::ReplicaGone {
        incarnation: tombstone.incarnation,
    })
}
