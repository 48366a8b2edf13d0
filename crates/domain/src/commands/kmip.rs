//! The commands of KMIP objects.

use super::Outcome;
use super::keys::create_key::{insert, new_key};
use super::recovery::remake_replicas::creation;
use crate::model::command::CreateKey;
use crate::model::key::{Key, KeyName};
use crate::model::kmip::{
    ChangeKmipObject, CreateKmipObject, DisableKmipCopy, KmipCopy, KmipLabel, KmipObject, ReplicateKmipObject,
};
use crate::multi_region::keys::disables::kmip::{with_report, withdraw_report};
use crate::multi_region::keys::replica_set::{incarnation_at, request_replica};
use crate::multi_region::keys::shared_change::shared_change;
use crate::rules::kmip::set_object;
use crate::rules::primary::{check_target, deciding_primary};
use crate::rules::region::current_region;
use crate::vocabulary::tags::Tags;
use crate::vocabulary::{Incarnation, KeyOrigin, KeySpec, KeyUsage, KmipState, RegionName, Timestamp};
use crate::{Changes, KmsError, Proposal, Reply, Row, State};

/// Creates the object as a primary. It stays pending until enough of its replicas have acknowledged it.
pub(crate) fn create(state: &State, proposal: &Proposal, command: &CreateKmipObject) -> Outcome {
    let region = current_region(state)?;
    if !command.name.key_id.is_multi_region() || command.object.is_destroyed() {
        return Err(KmsError::Internal(
            "a new KMIP object needs a multi-Region id, and cannot be destroyed".into(),
        ));
    }

    let mut object = command.object.clone();
    object.regions.insert(region.name.clone());
    check_object(state, &command.name, &object)?;

    let as_key = CreateKey {
        name: command.name,
        spec: KeySpec::Kmip,
        usage: KeyUsage::EncryptDecrypt,
        origin: KeyOrigin::Kmip,
        description: String::new(),
        policy: String::new(),
        tags: Tags::new(),
        multi_region: Some(command.incarnation),
        material: Some(command.material.clone()),
    };
    let mut key = new_key(state, region, proposal, &as_key);

    let replicas = || object.regions.iter().filter(|name| **name != region.name);
    for target in replicas() {
        add_replica(state, &mut key, target, command.incarnation)?;
    }
    let copies_needed = u32::try_from(state.kmip_quorum(replicas()).0).unwrap_or(u32::MAX);
    key.kmip = Some(Box::new(KmipCopy {
        object,
        copies_needed,
        reported: None,
    }));

    let (reply, mut changes) = insert(state, key.clone(), &as_key)?;
    shared_change(state, &mut changes, key);
    Ok((reply, changes))
}

/// Stores the object that the proposer derived from the current one.
pub(crate) fn change(state: &State, command: &ChangeKmipObject) -> Outcome {
    let (key, object) = primary(state, &command.key)?;
    if key.revisions.authz != command.revision {
        return Err(KmsError::StaleGuard);
    }
    check_not_destroyed(&key)?;
    if !object.is_same_object(&command.object) {
        return Err(KmsError::Internal(
            "the scope and content of a KMIP object cannot change".into(),
        ));
    }
    write(state, key, &command.object)
}

pub(crate) fn replicate(state: &State, command: &ReplicateKmipObject) -> Outcome {
    let (mut key, mut object) = primary(state, &command.key)?;
    check_not_destroyed(&key)?;
    add_replica(state, &mut key, &command.region, command.incarnation)?;
    object.regions.insert(command.region.clone());
    write(state, key, &object)
}

/// Applies another replica's report, unless the copy has learned as much in the meantime.
pub(crate) fn disable_copy(state: &State, report: &DisableKmipCopy) -> Outcome {
    let (held, _) = state.existing_key(&report.key)?;
    let changes = with_report(state, held, report).map_or_else(Changes::none, regional_change);
    Ok((Reply::Done, changes))
}

/// Writes a change that concerns only this region's copy.
fn regional_change(mut key: Key) -> Changes {
    key.raise_authz_revision();

    let mut changes = Changes::none();
    changes.put(Row::Key(key.into()));
    changes
}

/// Cancels the deletion of all copies. The object becomes Deactivated, or Compromised if it was before.
///
/// A restore or an abandonment can also schedule the deletion of a copy that no client has destroyed. Any region
/// can cancel that, and the object keeps its state. It can likewise withdraw another replica's report.
///
/// An object that is merely disabled is enabled again.
pub(crate) fn recover(state: &State, proposal: &Proposal, name: &KeyName) -> Outcome {
    if let Some(key) = state.key(name)
        && key.reported_kmip_state().is_some()
        && key.deletion.is_none()
    {
        let mut key = Key::clone(key);
        withdraw_report(&mut key);
        return Ok((Reply::Done, regional_change(key)));
    }

    if let Some(key) = state.key(name)
        && let Some(object) = key.recorded_kmip_object()
        && key.is_replica()
        && key.deletion.is_some()
        && !object.is_destroyed()
    {
        let key = Key {
            deletion: None,
            ..Key::clone(key)
        };
        return Ok((Reply::Done, regional_change(key)));
    }

    let (mut key, mut object) = primary(state, name)?;
    if key.deletion.is_none() && !object.is_disabled {
        return Err(KmsError::Validation(format!(
            "object {} is not destroyed",
            name.key_id
        )));
    }
    key.deletion = None;
    object.is_disabled = false;
    if object.is_destroyed() {
        object = revived(state, name, object, proposal.time);
    }
    write(state, key, &object)
}

/// Returns the object with its destruction undone, and without the names that other objects have taken.
pub(super) fn revived(state: &State, name: &KeyName, mut object: KmipObject, time: Timestamp) -> KmipObject {
    if object.is_destroyed() {
        object = object.recovered(time);
    }
    object.last_change_date = time;

    // The value matters more than a name that another object has taken since.
    object.attributes.retain(|attribute| {
        attribute.object_name.as_ref().is_none_or(|text| {
            state
                .other_kmip_holders(name, &object.scope, KmipLabel::Name(text.clone()))
                .next()
                .is_none()
        })
    });
    object
}

/// Stores an object in a recovered primary, and requests a replica in each of its regions that can still have one. Like a
/// new object, it stays pending until enough of them have acknowledged it.
pub(super) fn request_copies(state: &State, key: &mut Key, object: KmipObject, incarnation: Incarnation) {
    let mut replicas = Vec::new();
    for target in &object.regions {
        if add_replica(state, key, target, incarnation).is_ok() {
            replicas.push(target);
        }
    }
    let copies_needed = u32::try_from(state.kmip_quorum(replicas.into_iter()).0).unwrap_or(u32::MAX);

    key.kmip = Some(Box::new(KmipCopy {
        object,
        copies_needed,
        reported: None,
    }));
}

/// Requests again each replica that `changes` drops because a failover or a restore found it missing. Its region
/// would otherwise never find the object, and a new object could stay pending forever.
pub(crate) fn request_dropped_replicas(state: &State, log_index: u64, changes: &mut Changes) {
    let primaries: Vec<Key> = changes
        .keys_mut()
        .filter(|key| key.kmip.is_some() && key.deletion.is_none() && state.has_role(key))
        .map(|key| Key::clone(key))
        .collect();

    for mut key in primaries {
        let before = state.key(&key.name).and_then(|key| key.multi_region.as_deref());
        let Some((before, after)) = before.zip(key.multi_region.as_deref()) else {
            continue;
        };

        // A region that has rejected the request itself would only reject it again.
        let is_dropped = |region: &&RegionName| {
            !after.abandoned.contains_key(*region)
                && after.handover.is_none()
                && before
                    .replicas
                    .get(region)
                    .is_some_and(|replica| replica.creation.is_none() || state.is_orphan(before))
        };
        let dropped: Vec<_> = state
            .missing_kmip_copies(&key)
            .into_iter()
            .filter(is_dropped)
            .cloned()
            .collect();

        let incarnation = incarnation_at(after, log_index);
        let mut has_requested = false;
        for region in &dropped {
            has_requested |= add_replica(state, &mut key, region, incarnation).is_ok();
        }
        if has_requested {
            shared_change(state, changes, key);
        }
    }
}

/// Returns copies of an object and its key, if this region may change them now.
fn primary(state: &State, name: &KeyName) -> Result<(Key, KmipObject), KmsError> {
    state.check_fence()?;
    let (key, arn) = state.existing_key(name)?;
    let Some((object, copy)) = key.kmip_object().zip(key.multi_region.as_deref()) else {
        return Err(KmsError::KeyNotFound(arn));
    };
    if key.is_replica() {
        return Err(KmsError::UnsupportedOperation(format!(
            "object {} can be changed only in its primary region, {}",
            name.key_id, copy.epoch.region
        )));
    }
    deciding_primary(state, current_region(state)?, key, &arn)?;
    Ok((Key::clone(key), object.clone()))
}

fn check_not_destroyed(key: &Key) -> Result<(), KmsError> {
    let is_reported = key
        .reported_kmip_state()
        .is_some_and(|reported| reported.state == KmipState::Destroyed);
    if key.deletion.is_some() || is_reported {
        return Err(KmsError::Validation(format!(
            "object {} is destroyed",
            key.name.key_id
        )));
    }
    Ok(())
}

fn write(state: &State, mut key: Key, object: &KmipObject) -> Outcome {
    check_object(state, &key.name, object)?;

    // The new object was derived from the reported state, so it replaces the report.
    withdraw_report(&mut key);
    set_object(&mut key, object);
    key.raise_authz_revision();
    let mut changes = Changes::none();
    let reply = shared_change(state, &mut changes, key);
    Ok((reply, changes))
}

fn check_object(state: &State, key: &KeyName, object: &KmipObject) -> Result<(), KmsError> {
    object.check_limits()?;
    state.check_kmip_labels(key, object)
}

/// Requests a replica in the name of the account, with an incarnation that is derived from the given one.
pub(super) fn add_replica(
    state: &State,
    key: &mut Key,
    target: &RegionName,
    incarnation: Incarnation,
) -> Result<(), KmsError> {
    let creation = creation(key, true).map_err(|error| KmsError::Internal(error.to_string()))?;
    if let Some((copy, arn)) = key.multi_region.as_deref().zip(state.key_arn(&key.name)) {
        check_target(state, key, &arn, copy, target)?;
    }
    if let Some(copy) = &mut key.multi_region {
        // Claims distinguish a key's copies by their incarnations, so those of one command must differ.
        let position = copy.replicas.len() as u128 + 1;
        let own = u128::from_be_bytes(incarnation.0) ^ (position << 64);
        request_replica(state, copy, target, Incarnation(own.to_be_bytes()), creation);
    }
    Ok(())
}
