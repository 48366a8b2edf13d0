//! ScheduleKeyDeletion.

use crate::commands::Outcome;
use crate::feature_level::MANAGEMENT_LEVEL;
use crate::limits::PENDING_WINDOW_DAYS;
use crate::model::command::ScheduleKeyDeletion;
use crate::model::error::StateProblem;
use crate::model::key::{Deletion, DeletionDeadline, Key};
use crate::model::multi_region::Link;
use crate::multi_region::keys::deletions::identify_deletion;
use crate::multi_region::keys::disables::{disable_all_copies, keep_newest, new_disable};
use crate::multi_region::keys::protection::not_managed_here;
use crate::rules::fenced_disables::remember_disable;
use crate::rules::keys::{key_for_revocation, replace_key};
use crate::vocabulary::Timestamp;
use crate::{Changes, Effect, KmsError, Operation, Proposal, Reply, State};

/// Schedules the deletion. For a primary with replicas, the waiting period starts only when they are gone,
/// unless the key is protected.
pub(crate) fn handle(state: &State, proposal: &Proposal, command: &ScheduleKeyDeletion) -> Outcome {
    let key = key_for_revocation(state, &command.key, Operation::ScheduleKeyDeletion)?;
    let days = command.pending_window_days;
    if !PENDING_WINDOW_DAYS.contains(&days) {
        return Err(KmsError::Validation(format!(
            "PendingWindowInDays must be between {} and {}",
            PENDING_WINDOW_DAYS.start(),
            PENDING_WINDOW_DAYS.end()
        )));
    }
    if state.is_offered(&command.key) {
        let (_, arn) = state.existing_key(&command.key)?;
        return Err(KmsError::InvalidState(arn, StateProblem::Offered));
    }

    if let Some(link) = key.link().filter(|link| link.owner.is_some()) {
        return schedule_protected(state, key, link, days, proposal.time);
    }

    let mut deletion = Deletion::after_days(days, proposal.time);
    if key.has_replicas() {
        deletion.shown_date = None;
        deletion.deadline = DeletionDeadline::AwaitingReplicas;
    }

    let mut changes = Changes::none();
    replace_key(&mut changes, key, |key| {
        key.deletion = Some(deletion);
        key.raise_authz_revision();
    });
    remember_disable(state, &mut changes, key);
    changes.effect(Effect::Evict {
        key: command.key,
        material: None,
    });

    let deletion_date = deletion.shown_date;
    Ok((Reply::DeletionScheduled { deletion_date }, changes))
}

/// Schedules the deletion of a protected key, and disables all of its copies.
fn schedule_protected(state: &State, key: &Key, link: &Link, days: u32, time: Timestamp) -> Outcome {
    let (_, arn) = state.existing_key(&key.name)?;
    let is_partner = state.is_partner_copy(key);
    if !state.has_level(MANAGEMENT_LEVEL) && (is_partner || !state.is_active_primary(key)) {
        return Err(KmsError::DependencyTimeout(format!(
            "Key {} has failed over. Below feature level {MANAGEMENT_LEVEL}, its deletion can be scheduled only after \
             `kmsctl disaster give-back` in its primary region.",
            key.name.key_id
        )));
    }
    if !state.is_active_primary(key) {
        return Err(not_managed_here(key, arn));
    }

    // The disable is the deletion's id, so no earlier cancellation may cover it.
    let mut known = link.disables.clone();
    keep_newest(&mut known, link.cancelled.iter());
    let disable = new_disable(&arn.region, &known, time);

    // An owner without ids recognizes a successor's deletion by this relation between its date and the disable.
    let deletion = Deletion::after_days(days, if is_partner { disable.at } else { time });

    // A failover can roll back the deletion, but not a disable.
    let mut key = Key {
        deletion: Some(deletion),
        ..Key::clone(key)
    };
    if !key.enabled {
        key.raise_authz_revision();
    }
    let id = [disable];
    identify_deletion(state, &mut key, &id);
    let changes = disable_all_copies(state, &key, &id);

    let deletion_date = deletion.shown_date;
    Ok((Reply::DeletionScheduled { deletion_date }, changes))
}
