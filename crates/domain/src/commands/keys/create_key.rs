//! CreateKey.

use crate::commands::Outcome;
use crate::fault_injection::keys_per_account;
use crate::model::command::CreateKey;
use crate::model::key::{Key, KeyName, Material, Revisions, Rotation};
use crate::model::key_store::StoreBinding;
use crate::model::rows::{Region, Row};
use crate::multi_region::keys::replica_set::first_primary;
use crate::rules::region::current_region;
use crate::rules::rotation::check_new_material;
use crate::rules::validation::{check_description, check_policy, check_tags, check_text_bytes};
use crate::vocabulary::{KeyOrigin, RegionSet};
use crate::{Changes, KmsError, Proposal, Reply, State};
use std::sync::Arc;

/// Creates the key and, unless its origin is EXTERNAL, its first material.
pub(crate) fn handle(state: &State, proposal: &Proposal, command: &CreateKey) -> Outcome {
    create(state, proposal, command, Rotation::default(), None)
}

/// Creates a key with these initial rotation settings, and in this custom key store if there is one.
pub(crate) fn create(
    state: &State,
    proposal: &Proposal,
    command: &CreateKey,
    rotation: Rotation,
    store: Option<&StoreBinding>,
) -> Outcome {
    let region = current_region(state)?;
    check_shape(command, store.is_some())?;
    check_description(&command.description)?;
    check_policy(&command.policy)?;
    check_tags(&command.tags)?;
    let key = Key {
        rotation,
        store: store.cloned().map(Box::new),
        ..new_key(state, region, proposal, command)
    };
    insert(state, key, command)
}

/// Writes a new key, and the material of the command from which it was built.
pub(crate) fn insert(state: &State, key: Key, command: &CreateKey) -> Outcome {
    state.check_fence()?;
    check_free(state, &command.name)?;
    check_text_bytes(&key)?;
    let mut changes = Changes::none();
    if let Some(material) = &command.material {
        check_new_material(state, &key, material)?;
        changes.put(Row::Material(Arc::new(Material {
            key: key.name,
            material_id: material.material_id,
            sequence: 0,
            wrapped: Some(material.wrapped.clone()),
            revision: 0,
            rotation_date: None,
            rotation_kind: None,
            held_by: RegionSet::default(),
            imported: None,
        })));
    }
    changes.put(Row::Key(Arc::new(key)));
    let key_id = command.name.key_id;
    Ok((Reply::KeyCreated { key_id }, changes))
}

/// Checks that the spec, usage, origin, id format and presence of material are consistent.
fn check_shape(command: &CreateKey, has_store: bool) -> Result<(), KmsError> {
    let CreateKey {
        spec, usage, origin, ..
    } = command;
    if !spec.usages().contains(usage) {
        return Err(KmsError::Validation(format!(
            "KeyUsage {usage} is not compatible with KeySpec {spec}"
        )));
    }
    if matches!(origin, KeyOrigin::AwsCloudHsm | KeyOrigin::ExternalKeyStore) && !has_store {
        return Err(KmsError::UnsupportedOperation(format!(
            "Origin {origin} requires a custom key store."
        )));
    }
    let imported = *origin == KeyOrigin::External;
    if (imported && !spec.can_be_imported()) || *origin == KeyOrigin::Kmip {
        return Err(KmsError::UnsupportedOperation(format!(
            "KeySpec {spec} is not supported for Origin {origin}."
        )));
    }
    if command.name.key_id.is_multi_region() != command.multi_region.is_some() {
        return Err(KmsError::Internal(
            "the format of the key id does not match the key's MultiRegion setting".into(),
        ));
    }
    if command.material.is_some() == imported {
        return Err(KmsError::Internal(
            "a new key must have generated key material unless its origin is EXTERNAL, and none otherwise"
                .into(),
        ));
    }
    Ok(())
}

pub(super) fn check_quota(state: &State, name: &KeyName) -> Result<(), KmsError> {
    let quota = keys_per_account();
    if state.key_count_of(name.account) >= quota {
        return Err(KmsError::LimitExceeded(format!(
            "account {} has reached its quota of {quota} keys",
            name.account
        )));
    }
    Ok(())
}

fn check_free(state: &State, name: &KeyName) -> Result<(), KmsError> {
    check_quota(state, name)?;

    // The id of a deleted multi-Region key stays reserved, because old records of it may still be in flight.
    if state.key(name).is_some() || state.tombstone(name).is_some() {
        return Err(KmsError::AlreadyExists(format!(
            "key id {} is already in use",
            name.key_id
        )));
    }
    Ok(())
}

pub(crate) fn new_key(state: &State, region: &Region, proposal: &Proposal, command: &CreateKey) -> Key {
    Key {
        name: command.name,
        spec: command.spec,
        usage: command.usage,
        origin: command.origin,
        creation_date: proposal.time,
        description: command.description.clone(),
        policy: command.policy.as_str().into(),
        tags: command.tags.clone(),
        enabled: true,
        deletion: None,
        rotation: Rotation::default(),
        current_material: command.material.as_ref().map(|m| m.material_id),
        import: (command.origin == KeyOrigin::External).then(Box::default),
        next_material_sequence: u64::from(command.material.is_some()),
        multi_region: command
            .multi_region
            .map(|incarnation| Box::new(first_primary(state, region, incarnation))),
        store: None,
        kmip: None,
        revisions: Revisions::default(),
    }
}
