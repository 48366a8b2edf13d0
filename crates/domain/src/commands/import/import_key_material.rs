//! ImportKeyMaterial.

use crate::commands::Outcome;
use crate::model::command::ImportKeyMaterial;
use crate::model::error::StateProblem;
use crate::model::key::{ImportTerm, Imported, Key, Material};
use crate::model::rows::{ImportParameters, Row, UsedFor};
use crate::multi_region::keys::imports::{add_term, put_changed_import};
use crate::multi_region::keys::protection::acts_as_owner;
use crate::multi_region::keys::shared_change::shared_change;
use crate::rules::materials::{evict, import_of};
use crate::rules::region::{check_wrapping_key, current_region};
use crate::rules::rotation::check_new_material;
use crate::rules::validation::check_material_description;
use crate::vocabulary::{ImportType, KeyArn, KeySpec, MaterialId, RegionSet};
use crate::{Changes, KmsError, Operation, Reply, State, UsableKey};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Stores the bytes as the key's first material, as material pending rotation, or as a reimport of existing
/// material. A token is valid for one import, and a retry of that request gets the same reply.
pub(crate) fn handle(state: &State, command: &ImportKeyMaterial) -> Outcome {
    let usable = UsableKey::check(state, &command.key, Operation::ImportKeyMaterial)?;
    let key = usable.key();
    let arn = usable.arn();
    state.check_imports_here(key, arn)?;

    let parameters = valid_parameters(state, command)?;
    if let Some(used) = &parameters.used {
        return handle_retry(state, used, command);
    }
    check_request(state, command)?;
    let mut changes = Changes::none();
    match command.import_type {
        ImportType::Existing => import_again(state, key, arn, command, &mut changes)?,
        ImportType::New => import_new(state, key, arn, command, &mut changes)?,
    }
    let material_id = command.material.material_id;
    changes.put(Row::ImportParameters(Arc::new(ImportParameters {
        used: Some(UsedFor {
            request_sha256: command.request_sha256,
            material_id,
        }),
        ..parameters.clone()
    })));
    Ok((Reply::KeyMaterialImported { material_id }, changes))
}

/// Returns the parameters of the import token, unless it has expired in log time. The server has already
/// checked the expiry against its own clock.
fn valid_parameters<'a>(
    state: &'a State,
    command: &ImportKeyMaterial,
) -> Result<&'a ImportParameters, KmsError> {
    let row = state
        .import_parameters(&command.key, &command.token)
        .ok_or(KmsError::InvalidImportToken)?;
    if row.expires <= state.log_time() {
        return Err(KmsError::ExpiredImportToken);
    }
    Ok(row)
}

/// Repeats the reply to a retried request, as long as the material is still imported. Reimporting material
/// that has since been deleted needs a new token.
fn handle_retry(state: &State, used: &UsedFor, command: &ImportKeyMaterial) -> Outcome {
    let material_id = used.material_id;
    let material = state.material(&command.key, &material_id);
    let is_still_imported = material.is_some_and(|material| material.wrapped.is_some());
    if used.request_sha256 != command.request_sha256 || !is_still_imported {
        return Err(KmsError::InvalidImportToken);
    }
    Ok((Reply::KeyMaterialImported { material_id }, Changes::none()))
}

fn check_request(state: &State, command: &ImportKeyMaterial) -> Result<(), KmsError> {
    if let Some(description) = &command.description {
        check_material_description(description)?;
    }
    if command.expires.is_some_and(|at| at <= state.log_time()) {
        return Err(KmsError::Validation("ValidTo must be in the future".into()));
    }
    check_wrapping_key(state, &command.material.wrapped)?;
    check_wrapping_key(state, &command.commitment)
}

/// Reimports existing material, whether or not its bytes are still present. This changes shared state only for
/// a protected key.
fn import_again(
    state: &State,
    held: &Key,
    arn: &KeyArn,
    command: &ImportKeyMaterial,
    changes: &mut Changes,
) -> Result<(), KmsError> {
    let id = command
        .matched
        .ok_or_else(|| incorrect(arn, "does not match any"))?;
    // The material existed when the proposer matched it.
    let material = state.material(&held.name, &id).ok_or(KmsError::StaleGuard)?;
    let Some(imported) = material.imported.as_deref() else {
        return Err(KmsError::Internal("the key material is not imported".into()));
    };
    check_id(command, id)?;

    let description = command.description.as_ref().unwrap_or(&imported.description);
    changes.put(Row::Material(Arc::new(Material {
        wrapped: Some(command.material.wrapped.clone()),
        revision: material.revision.saturating_add(1),
        imported: Some(Box::new(Imported {
            commitment: command.commitment.clone(),
            expires: command.expires,
            description: description.clone(),
            imported_in: imported.imported_in.clone(),
        })),
        ..material.as_ref().clone()
    })));
    evict(changes, material);

    let mut key = with_raised_revisions(held);
    import_of(&mut key).absent.remove(&id);
    add_term(
        state,
        &mut key,
        id,
        command.expires.unwrap_or(ImportTerm::NO_EXPIRY),
    );
    put_changed_import(state, changes, key);
    Ok(())
}

/// Imports material that the key has never had. The first becomes current, and any later one is pending
/// rotation.
fn import_new(
    state: &State,
    held: &Key,
    arn: &KeyArn,
    command: &ImportKeyMaterial,
    changes: &mut Changes,
) -> Result<(), KmsError> {
    if command.matched.is_some() {
        return Err(incorrect(arn, "is already"));
    }
    check_accepts_new_material(state, held, arn)?;
    check_new_material(state, held, &command.material)?;

    let mut key = with_raised_revisions(held);
    let id = command.material.material_id;
    if key.current_material.is_none() {
        key.current_material = Some(id);
        enable_at_first_import(state, &mut key);
    } else {
        import_of(&mut key).pending = Some(id);
    }

    changes.put(Row::Material(Arc::new(Material {
        key: key.name,
        material_id: id,
        sequence: key.next_material_sequence,
        wrapped: Some(command.material.wrapped.clone()),
        revision: 0,
        rotation_date: None,
        rotation_kind: None,
        held_by: RegionSet::default(),
        imported: Some(Box::new(Imported {
            commitment: command.commitment.clone(),
            expires: command.expires,
            description: command.description.clone().unwrap_or_default(),
            imported_in: BTreeSet::new(),
        })),
    })));
    key.next_material_sequence = key.next_material_sequence.saturating_add(1);
    add_term(
        state,
        &mut key,
        id,
        command.expires.unwrap_or(ImportTerm::NO_EXPIRY),
    );
    shared_change(state, changes, key);
    Ok(())
}

/// A cancelled deletion leaves the key disabled, and its first material enables it. That does not apply to an adopted
/// key, which the previous KMS may have had disabled. Nor does it at a successor or after a partner's DisableKey, because
/// a partner can disable a key without material.
fn enable_at_first_import(state: &State, key: &mut Key) {
    let was_disabled_by_partner = key.is_protected_import()
        && key.link().is_some_and(|link| {
            let mut regions = link.disables.iter().map(|disable| &disable.region);
            regions.any(|region| Some(region) != link.owner.as_ref())
        });
    if state.adoption(&key.name).is_some() || state.is_partner_copy(key) || was_disabled_by_partner {
        return;
    }

    key.enabled = true;
    if key.is_protected_import()
        && let Some(link) = key.link_mut()
    {
        link.enabled = true;
        link.has_disabled = false;
        link.is_disable_pending = false;
    }
}

/// Checks that the key accepts new material. It must be the primary, have no material pending rotation, and
/// be able to rotate unless this is its first material.
fn check_accepts_new_material(state: &State, key: &Key, arn: &KeyArn) -> Result<(), KmsError> {
    if key.is_replica() {
        return Err(KmsError::UnsupportedOperation(format!(
            "{arn} is a multi-Region replica key; new key material must be imported into its primary key first."
        )));
    }
    if key.multi_region.as_deref().is_some_and(|m| m.handover.is_some()) {
        return Err(KmsError::InvalidState(arn.clone(), StateProblem::Updating));
    }
    let orphan = key
        .multi_region
        .as_deref()
        .is_some_and(|copy| state.is_orphan(copy));
    if current_region(state)?.fenced || orphan {
        return Err(KmsError::KeyUnavailable(arn.clone()));
    }
    if key.current_material.is_none() && state.adoption(&key.name).is_some() && !acts_as_owner(state, key) {
        return Err(KmsError::UnsupportedOperation(format!(
            "Only its own site can check the first key material of the adopted key {arn}. Import it after the failback."
        )));
    }
    if key.current_material.is_some() && key.spec != KeySpec::SymmetricDefault {
        return Err(incorrect(arn, "does not match the"));
    }
    let pending = key
        .imported_pending()
        .and_then(|id| state.material(&key.name, &id));
    if let Some(used) = pending.filter(|material| key.has_used(material)) {
        return Err(KmsError::UnsupportedOperation(format!(
            "A failover has rolled back the rotation of {arn} to key material {}, on which ciphertexts may depend. \
             Import that material again if it is missing, and call RotateKeyOnDemand before you import new material.",
            used.material_id
        )));
    }
    if key.imported_pending().is_some() {
        return Err(KmsError::InvalidState(
            arn.clone(),
            StateProblem::ImportedMaterialPending,
        ));
    }
    Ok(())
}

/// Checks that the proposer gave reimported bytes the id of the material that they matched.
fn check_id(command: &ImportKeyMaterial, matched: MaterialId) -> Result<(), KmsError> {
    if command.material.material_id == matched {
        return Ok(());
    }
    Err(KmsError::Internal(
        "the reimported key material has a different id than the stored material".into(),
    ))
}

fn incorrect(arn: &KeyArn, relation: &str) -> KmsError {
    KmsError::IncorrectKeyMaterial(format!(
        "The key material in the request {relation} key material of {arn}."
    ))
}

/// Returns a clone of the key with raised revisions, which invalidates guards that were based on its previous
/// materials.
fn with_raised_revisions(held: &Key) -> Key {
    let mut key = held.clone();
    key.raise_authz_revision();
    key.revisions.material = key.revisions.material.saturating_add(1);
    key
}
