//! Builds the shipments of ordinary replication: a primary's record, and a replica's reports.

use super::deletions::deletion_id;
use crate::State;
use crate::limits::MATERIALS_PER_SHIPMENT_MAX;
use crate::model::key::{Key, KeyName, Material};
use crate::model::multi_region::{
    KnownMaterial, Linked, MaterialInRecord, MultiRegion, Possession, ReplicaCreation, Role, SharedImport,
    SharedRecord, ShipmentBody,
};
use crate::model::rows::{PeerRegion, Region};
use crate::multi_region::peer_crypto::{MaterialBinding, PossessionContext, Reseal, ResealError};
use crate::rules::materials::materials_with_bytes;
use crate::vocabulary::{Epoch, Incarnation, KeyOrigin, MaterialId, RegionName};
use std::sync::Arc;

/// Builds the shared record from this region's copy. `None` if the key is not multi-Region.
pub fn shared_record(state: &State, key: &Key) -> Option<SharedRecord> {
    let multi_region = key.multi_region.as_deref()?;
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
        pending: key.rotation.pending.as_deref().cloned(),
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
            terms: key.import_terms().to_vec(),
        }),
        excluded: multi_region.excluded(),
        takeovers: multi_region.takeovers.clone(),
        lost_home: multi_region.lost_home.clone(),
        lost_copies: multi_region.lost_copies.clone(),
        abandoned: multi_region.abandoned.clone(),
        linked: Linked::of(key).map(|mut linked| {
            // An orphan ships its record too. Its pending disable must not look as if it had been lifted.
            linked.enabled &= !key.link().is_some_and(|link| link.is_disable_pending);
            if let Some(settings) = &mut linked.protected {
                settings.scheduled_by = deletion_id(state, key).to_vec();
            }
            linked
        }),
        kmip: key.recorded_kmip_object().map(Box::new),
        is_adopted: state.adoption(&key.name).is_some(),
        history: if key.shares_settings() {
            key.history().cloned()
        } else {
            None
        },
    })
}

pub(crate) fn record_body<R: Reseal>(
    state: &State,
    region: &Region,
    peer: &PeerRegion,
    key: &Key,
    reseal: &R,
) -> Result<Option<ShipmentBody<R::Sealed>>, ResealError> {
    let copy = key
        .multi_region
        .as_deref()
        .filter(|copy| copy.role == Role::Primary);
    let replica = copy.and_then(|copy| copy.replicas.get(&peer.name));
    let Some((record, replica)) = shared_record(state, key).zip(replica) else {
        return Ok(None);
    };

    let addressee = (replica.incarnation, replica.creation.as_deref().cloned());
    let body = record_for(state, region, peer, key, record, addressee, reseal)?;

    // A restored replica may lack the proofs for later handovers, and accepts a proof of possession
    // instead.
    let may_be_restored =
        replica.acknowledged.is_none() && (replica.creation.is_none() || key.owner() == Some(&peer.name));
    let newest = state.generation();
    let proof = if may_be_restored && newest > 0 {
        let context = PossessionContext {
            holder: (&region.name, region.incarnation),
            verifier: (&peer.name, peer.incarnation),
            resolution: newest,
        };

        // If two sites have each made a first import, the replica's backup may lack the oldest material here.
        let oldest = state.materials_of(key.name, 0).next();
        let shared = state
            .materials_of(key.name, 0)
            .find(|material| key.is_protected_import() && material.held_by.contains(&peer.name));
        shared
            .or(oldest)
            .and_then(|m| possession_of(state, region, key, &m.material_id, &context, reseal))
    } else {
        None
    };

    Ok(body.map(|body| with_possession(body, proof)))
}

pub(crate) fn with_possession<S>(
    mut body: ShipmentBody<S>,
    proof: Option<Box<Possession>>,
) -> ShipmentBody<S> {
    if let ShipmentBody::Record { possession, .. } = &mut body {
        *possession = proof;
    }
    body
}

/// Computes the proof of possession of one material. `None` if the material is not here or cannot be
/// unwrapped.
pub(crate) fn possession_of<R: Reseal>(
    state: &State,
    region: &Region,
    key: &Key,
    material_id: &MaterialId,
    context: &PossessionContext<'_>,
    reseal: &R,
) -> Option<Box<Possession>> {
    let material = state.material(&key.name, material_id)?;
    // The proof does not depend on a stamp, so a key that has not been converted yet can verify it too.
    let binding = MaterialBinding {
        key: key.name,
        material_id: *material_id,
        spec: key.spec,
        origin: key.origin,
        epoch: Epoch {
            counter: 0,
            region: region.name.clone(),
            incarnation: region.incarnation,
        },
        shared_revision: 0,
    };
    let tag = reseal.possession(region, &binding, material, context).ok()?;
    Some(Box::new(Possession {
        material_id: *material_id,
        tag,
    }))
}

#[allow(clippy::type_complexity)]
pub(crate) fn record_for<R: Reseal>(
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
        // The lost primary's region gets no materials until it reports its copy's incarnation. It may have no
        // copy any more.
        Incarnation::UNKNOWN => (Vec::new(), false),
        _ => materials_for(state, key, &peer.name),
    };
    let materials = chosen
        .into_iter()
        .map(|material| encrypt_for_peer(region, peer, key, multi_region, material, reseal))
        .collect::<Result<_, _>>()?;
    // List all materials only if the replica may have missed a rotation, which requires a loss or an
    // exclusion.
    let missed_some = state.generation() > 0
        || multi_region
            .replicas
            .get(&peer.name)
            .is_some_and(|replica| replica.excluded);
    let known_materials = if missed_some {
        state.materials_of(key.name, 0).map(|m| known(m)).collect()
    } else {
        Vec::new()
    };

    Ok(Some(ShipmentBody::Record {
        record: Box::new(record),
        replica_incarnation,
        materials,
        complete,
        possession: None,
        known_materials,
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

/// Selects the materials for one shipment, oldest first. Also returns whether they are all that the peer
/// lacks. The current and the pending material have priority, because the peer cannot adopt the record
/// without them.
fn materials_for<'a>(state: &'a State, key: &'a Key, peer: &RegionName) -> (Vec<&'a Arc<Material>>, bool) {
    // Send all commitments until the replica has acknowledged a record. A new primary assumes that the
    // previous one holds them all, but a region that was lost may have imported different material meanwhile.
    let replica = key
        .multi_region
        .as_deref()
        .and_then(|copy| copy.replicas.get(peer));
    let is_unsure =
        key.origin == KeyOrigin::External && replica.is_some_and(|replica| replica.acknowledged.is_none());
    // A copy of a protected key may have removed a pending material that another site has used since.
    let sends_all = is_unsure || key.is_protected_import();

    let missing: Vec<&Arc<Material>> = state
        .materials_of(key.name, 0)
        .filter(|material| sends_all || !material.held_by.contains(peer))
        .collect();
    if missing.len() <= MATERIALS_PER_SHIPMENT_MAX {
        return (missing, true);
    }
    let pending = key.rotation.pending.as_ref().map(|p| p.material_id);
    let (mut chosen, others): (Vec<_>, Vec<_>) = missing
        .into_iter()
        .partition(|m| Some(m.material_id) == key.current_material || Some(m.material_id) == pending);
    let free = MATERIALS_PER_SHIPMENT_MAX.saturating_sub(chosen.len());
    chosen.extend(others.into_iter().take(free));
    chosen.sort_by_key(|m| m.sequence);
    (chosen, false)
}

/// Whether a record for `peer` carries the imported bytes of this material, because they were imported in its place.
fn returns_bytes(key: &Key, material: &Material, peer: &RegionName) -> bool {
    key.is_protected_import() && key.owner() == Some(peer) && material.wrapped.is_some()
}

fn encrypt_for_peer<R: Reseal>(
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
    let imported = if returns_bytes(key, material, &peer.name) {
        Some(reseal.seal_imported(region, peer, &binding, material)?)
    } else {
        None
    };

    Ok(MaterialInRecord {
        material_id: material.material_id,
        rotation_date: material.rotation_date,
        rotation_kind: material.rotation_kind,
        material: reseal.seal(region, peer, &binding, material)?,
        imported,
    })
}

pub(crate) fn imports_body<S>(state: &State, peer: &RegionName, key: &Key) -> Option<ShipmentBody<S>> {
    let copy = key.multi_region.as_deref()?;
    let is_due =
        key.origin == KeyOrigin::External && copy.role == Role::Replica && copy.epoch.region == *peer;
    is_due.then(|| ShipmentBody::MaterialsImported {
        incarnation: copy.incarnation,
        revision: key.revisions.material,
        materials: materials_with_bytes(state, &key.name),
        terms: key.import_terms().to_vec(),
    })
}

pub(crate) fn gone_body<S>(state: &State, peer: &RegionName, key: &KeyName) -> Option<ShipmentBody<S>> {
    let tombstone = state.tombstone(key)?;
    (tombstone.report_to.as_ref() == Some(peer)).then_some(ShipmentBody::ReplicaGone {
        incarnation: tombstone.incarnation,
    })
}
