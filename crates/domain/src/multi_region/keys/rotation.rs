//! Two-phase rotation: new material is used for encryption only after the replicas have acknowledged it, so
//! that they can decrypt every ciphertext.

use super::protection::missing_copies;
use crate::fault_injection::{Fault, is_injected};
use crate::model::key::{Key, KeyName, Material};
use crate::model::multi_region::{MultiRegion, Replica, Role};
use crate::rules::materials::material_after;
use crate::rules::rotation::complete_pending;
use crate::state::copies::last_holders;
use crate::vocabulary::{KeyOrigin, RegionName, Timestamp};
use crate::{Changes, State};
use std::collections::BTreeSet;

/// Makes the pending material current if every required replica holds it, including replicas that are still
/// being created. Returns whether it did; the caller must then write the key as a shared change.
///
/// Call it whenever a replica acknowledges materials or stops being required. `time` becomes the rotation
/// date.
pub(crate) fn complete_rotation_if_held(
    state: &State,
    changes: &mut Changes,
    key: &mut Key,
    time: Timestamp,
) -> bool {
    let Some(pending) = key.rotation.pending.clone() else {
        return false;
    };
    let Some(material) = material_after(state, changes, &key.name, &pending.material_id) else {
        return false;
    };
    let copy = key.multi_region.as_deref();
    let is_held = copy.is_none_or(|copy| {
        is_held_where_needed(state, copy, &material) && missing_copies(state, key).is_empty()
    }) || is_injected(Fault::RotationsDoNotWait);
    if is_held {
        complete_pending(state, changes, key, time);
    }
    is_held
}

/// Whether every required replica holds the material. Replicas that are excluded or in a lost region are not
/// required. If one is excluded, at least one replica must still hold it, so that an exclusion never leaves
/// current material in a single region.
pub(crate) fn is_held_where_needed(state: &State, copy: &MultiRegion, material: &Material) -> bool {
    let holds = |region: &RegionName| material.held_by.contains(region);
    let mut replicas = copy.replicas.iter();
    let mut excluded = copy.replicas.values().filter(|replica| replica.excluded);
    replicas.all(|(region, replica)| holds(region) || is_not_waited_for(state, region, replica))
        && (excluded.next().is_none()
            || copy.replicas.keys().any(holds)
            || is_injected(Fault::ExclusionsLeaveOneHolder))
}

fn is_not_waited_for(state: &State, region: &RegionName, replica: &Replica) -> bool {
    replica.excluded || state.is_lost(region)
}

/// The regions that may hold a material of `key` that this region lacks. Rotations do not wait for a copy
/// that is excluded or declared lost, and the copy may not know that yet. Only a primary outside any council
/// is sure to have every material.
pub fn may_hold_more<'a>(state: &'a State, key: &'a Key) -> BTreeSet<&'a RegionName> {
    if state.has_role(key) && !state.is_council_member() {
        return BTreeSet::new();
    }

    let copy = key.multi_region.iter();
    let others = copy.flat_map(|copy| last_holders(copy).chain(copy.replicas.keys()));
    others.filter(|region| state.peer(region).is_some()).collect()
}

/// Whether another region is known to hold all materials of the key; for an imported key, their bytes. False
/// for a key without replicas, and on a replica of an imported key, which does not know what other regions
/// hold.
pub fn is_protected(state: &State, key: &KeyName) -> bool {
    let Some((held, multi_region)) = state.key(key).and_then(|k| Some((k, k.multi_region.as_deref()?)))
    else {
        return false;
    };
    match multi_region.role {
        // A complete replica received all its materials from the primary's region.
        Role::Replica => held.origin != KeyOrigin::External && !multi_region.creating,
        Role::Primary => multi_region
            .replicas
            .keys()
            .any(|region| state.materials_of(*key, 0).all(|m| has_bytes_of(region, m))),
    }
}

/// Whether `region` has acknowledged the material or, if the material is imported, reported its bytes.
fn has_bytes_of(region: &RegionName, material: &Material) -> bool {
    match &material.imported {
        None => material.held_by.contains(region),
        Some(imported) => imported.imported_in.contains(region),
    }
}

/// The replicas that block a primary's pending rotation, because they have not acknowledged the new material
/// or have not had it imported. Empty on a replica, and if no rotation is pending.
pub fn rotation_blocked_by(state: &State, key: &KeyName) -> Vec<RegionName> {
    let Some(held) = state.key(key) else {
        return Vec::new();
    };
    let prepared = held
        .rotation
        .pending
        .as_ref()
        .map(|pending| pending.material_id)
        .or(held.imported_pending())
        .and_then(|id| state.material(key, &id));
    let (Some(material), Some(multi_region)) = (prepared, held.multi_region.as_deref()) else {
        return Vec::new();
    };
    if multi_region.role == Role::Replica {
        return Vec::new();
    }

    // The partners of a protected key need only the commitment to imported material.
    let needs_imports = material.imported.is_some() && held.owner().is_none();
    let is_ready = |region: &RegionName| {
        if needs_imports {
            has_bytes_of(region, material)
        } else {
            material.held_by.contains(region)
        }
    };

    let is_alone = !multi_region.replicas.keys().any(is_ready);
    let waits_for = |region: &RegionName, replica: &Replica| {
        needs_imports || !is_not_waited_for(state, region, replica) || (replica.excluded && is_alone)
    };
    let replicas = multi_region.replicas.iter();
    let missing = replicas.filter(|(region, replica)| !is_ready(region) && waits_for(region, replica));
    missing.map(|(region, _)| region.clone()).collect()
}
