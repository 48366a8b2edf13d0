//! Starts a rotation to newly generated key material.

use crate::model::command::NewMaterial;
use crate::model::key::{Key, Material, PendingRotation, RotationKind};
use crate::model::rows::Row;
use crate::multi_region::keys::protection::missing_copies;
use crate::multi_region::keys::shared_change::shared_change;
use crate::rules::rotation::complete_pending;
use crate::vocabulary::RegionSet;
use crate::{Changes, Proposal, Reply, State};
use std::sync::Arc;

/// Starts rotating `key` to `material`; the caller has validated both. Without replicas the rotation
/// completes at once. Otherwise the material stays prepared until they have acknowledged it.
pub(crate) fn begin(
    state: &State,
    proposal: &Proposal,
    mut key: Key,
    material: &NewMaterial,
    kind: RotationKind,
) -> (Reply, Changes) {
    let mut changes = Changes::none();
    changes.put(Row::Material(Arc::new(Material {
        key: key.name,
        material_id: material.material_id,
        sequence: key.next_material_sequence,
        wrapped: Some(material.wrapped.clone()),
        revision: 0,
        rotation_date: None,
        rotation_kind: None,
        held_by: RegionSet::default(),
        imported: None,
    })));
    key.next_material_sequence = key.next_material_sequence.saturating_add(1);
    key.rotation.pending = Some(Box::new(PendingRotation {
        material_id: material.material_id,
        kind,
        started: proposal.time,
    }));
    if kind == RotationKind::OnDemand {
        key.rotation.on_demand_count = key.rotation.on_demand_count.saturating_add(1);
    }
    if key.has_replicas() || !missing_copies(state, &key).is_empty() {
        key.revisions.material = key.revisions.material.saturating_add(1);
    } else {
        complete_pending(state, &mut changes, &mut key, proposal.time);
    }
    let reply = shared_change(state, &mut changes, key);
    (reply, changes)
}
