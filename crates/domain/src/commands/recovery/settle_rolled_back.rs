//! Reapplies or discards the changes to a key that a failover rolled back.

use crate::commands::Outcome;
use crate::feature_level::CANCELLATIONS_LEVEL;
use crate::model::command::SettleAside;
use crate::model::key::Key;
use crate::model::recovery::RolledBackChanges;
use crate::model::rows::{Row, RowKey};
use crate::multi_region::keys::replica_set::request_replica;
use crate::multi_region::keys::shared_change::shared_change;
use crate::rules::primary::check_target;
use crate::rules::region::current_region;
use crate::vocabulary::Timestamp;
use crate::{Changes, KmsError, Proposal, Reply, State};
use std::sync::Arc;

/// Any copy can discard its rolled-back changes, but only the primary can reapply them. Otherwise a
/// compromised region could change keys whose primary is elsewhere.
pub(crate) fn handle(state: &State, _: &Proposal, command: &SettleAside) -> Outcome {
    let name = command.key;
    let region = current_region(state)?;
    let Some(kept) = state.rolled_back_changes.get(&name) else {
        return Err(KmsError::Validation(format!(
            "key {} has no rolled-back changes",
            name.key_id
        )));
    };

    let mut changes = Changes::none();
    if !command.adopts {
        changes.remove(RowKey::Aside(name));
        return Ok((Reply::Done, changes));
    }

    let (held, arn) = state.existing_key(&name)?;
    if held.is_replica() || !state.is_active_primary(held) {
        let copy = held.multi_region.as_deref();
        let primary = copy.map_or(&region.name, |copy| &copy.epoch.region);
        return Err(KmsError::UnsupportedOperation(format!(
            "only the active primary can reapply changes to {arn}, and the recorded primary is {primary}. \
             Make the changes there, or fail back with `kmsctl disaster give-back` and try again"
        )));
    }

    let mut remaining = state.not_in_force(kept).unwrap_or_else(|| kept.as_ref().clone());
    let mut key = held.as_ref().clone();
    set_rotation(state, &mut remaining, &mut key)?;
    for (target, incarnation) in &command.incarnations {
        let Some(creation) = remaining.replicas.remove(target) else {
            continue;
        };
        if let Some(copy) = &mut key.multi_region {
            check_target(state, held, &arn, copy, target)?;
            request_replica(state, copy, target, *incarnation, creation);
        }
    }

    changes.remove(RowKey::Aside(name));
    if !remaining.is_empty() {
        changes.put(Row::Aside(Arc::new(remaining)));
    }

    let reply = if key == **held {
        Reply::Done
    } else {
        shared_change(state, &mut changes, key)
    };
    Ok((reply, changes))
}

/// Runs after every command. Removes the rolled-back changes of a protected key once they are all in force again. Their
/// row has the key's earlier settings, so any later edit would otherwise bring it back.
pub(crate) fn remove_repeated_changes(state: &State, changes: &mut Changes) {
    let is_repeated = |key: &&Arc<Key>| {
        let saved = state.rolled_back_changes.get(&key.name);
        saved.is_some_and(|saved| state.not_in_force_for(key, saved).is_none())
            && changes.pending(&RowKey::Aside(key.name)).is_none()
    };
    let protected = changes
        .keys()
        .filter(|key| key.owner().is_some() && state.has_level(CANCELLATIONS_LEVEL));

    for name in Vec::from_iter(protected.filter(is_repeated).map(|key| key.name)) {
        changes.remove(RowKey::Aside(name));
    }
}

fn set_rotation(state: &State, remaining: &mut RolledBackChanges, key: &mut Key) -> Result<(), KmsError> {
    let Some(requested) = remaining.rotation.take() else {
        return Ok(());
    };
    if state.log_time() == Timestamp::default() {
        return Err(KmsError::DependencyTimeout(
            "the region's nodes have not agreed on the time yet; try again".into(),
        ));
    }
    let next_date = state.log_time().plus_days(requested.period_days);
    key.rotation.automatic = requested.automatic;
    key.rotation.period_days = requested.period_days;
    key.rotation.next_date = requested.automatic.then_some(next_date);
    key.revisions.material = key.revisions.material.saturating_add(1);
    Ok(())
}
