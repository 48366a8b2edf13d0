//! RotateKeyOnDemand of an imported key, which rotates to material imported before.

use crate::commands::Outcome;
use crate::limits::ON_DEMAND_ROTATIONS_MAX;
use crate::model::error::StateProblem;
use crate::model::key::{Key, KeyName, Material, RotationKind};
use crate::model::rows::Row;
use crate::multi_region::keys::protection::missing_copies;
use crate::multi_region::keys::rotation::rotation_blocked_by;
use crate::multi_region::keys::shared_change::shared_change;
use crate::rules::materials::import_of;
use crate::rules::rotation::{check_active_primary, check_on_demand_quota};
use crate::vocabulary::KeyOrigin;
use crate::{Changes, KmsError, Operation, Proposal, State, UsableKey};
use std::sync::Arc;

/// Rotates at once to the pending material. It must be imported here and in every replica's region, so that
/// no region receives a ciphertext that it cannot decrypt. This includes lost regions, because imported
/// material cannot be replicated to them or from them later.
///
/// The partners of a protected key need only its commitment, as they would need generated material.
pub(crate) fn handle(state: &State, proposal: &Proposal, name: &KeyName) -> Outcome {
    let usable = UsableKey::check(state, name, Operation::RotateKeyOnDemand)?;
    let held = usable.key();
    let arn = usable.arn();
    check_active_primary(state, held, arn)?;
    if held.origin != KeyOrigin::External {
        return Err(KmsError::Internal(
            "only an imported key rotates to imported key material".into(),
        ));
    }

    let Some(material) = material_held_everywhere(state, held) else {
        return Err(KmsError::InvalidState(
            arn.clone(),
            StateProblem::NoImportedMaterialToRotateTo,
        ));
    };
    check_on_demand_quota(held, arn, ON_DEMAND_ROTATIONS_MAX)?;

    let mut uninformed = rotation_blocked_by(state, name);
    uninformed.extend(missing_copies(state, held));
    if held.is_protected_import()
        && let Some(partner) = uninformed.first()
    {
        return Err(KmsError::DependencyTimeout(format!(
            "{partner} does not know the new key material of key {} yet. Try again when that site responds, or \
             is declared lost.",
            name.key_id
        )));
    }

    let mut changes = Changes::none();
    changes.put(Row::Material(Arc::new(Material {
        rotation_date: Some(proposal.time),
        rotation_kind: Some(RotationKind::OnDemand),
        ..material.clone()
    })));

    let mut key = held.as_ref().clone();
    key.current_material = Some(material.material_id);
    import_of(&mut key).pending = None;
    key.rotation.on_demand_count = key.rotation.on_demand_count.saturating_add(1);
    key.revisions.material = key.revisions.material.saturating_add(1);
    // DeleteImportedKeyMaterial defaults to the current material, so guards that read the old one are stale.
    key.raise_authz_revision();

    let reply = shared_change(state, &mut changes, key);
    Ok((reply, changes))
}

/// Returns the pending material if it is imported here, and in every replica of a multi-Region key.
fn material_held_everywhere<'a>(state: &'a State, key: &Key) -> Option<&'a Material> {
    let material = state.material(&key.name, &key.imported_pending()?)?;
    let imported = material.imported.as_ref()?;
    let in_every_replica = key.multi_region.as_deref().is_none_or(|m| {
        m.replicas
            .keys()
            .all(|replica| imported.imported_in.contains(replica))
    });
    (material.wrapped.is_some() && (in_every_replica || key.is_protected_import())).then_some(material)
}
