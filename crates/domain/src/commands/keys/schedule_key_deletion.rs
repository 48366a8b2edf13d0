//! ScheduleKeyDeletion.

use crate::commands::Outcome;
use crate::limits::PENDING_WINDOW_DAYS;
use crate::model::command::ScheduleKeyDeletion;
use crate::model::error::StateProblem;
use crate::model::key::{Deletion, DeletionDeadline, Key};
use crate::model::multi_region::Link;
use crate::multi_region::keys::disables::{disable_all_copies, new_disable};
use crate::rules::keys::{key_for_revocation, replace_key};
use crate::vocabulary::{RegionName, Timestamp};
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

    let mut deletion = Deletion::after_days(days, proposal.time);
    if let Some((owner, link)) = key.owner().zip(key.link()) {
        return schedule_protected(state, key, owner, link, deletion, proposal.time);
    }

    if key.has_replicas() {
        deletion.shown_date = None;
        deletion.deadline = DeletionDeadline::AwaitingReplicas;
    }

    let mut changes = Changes::none();
    replace_key(&mut changes, key, |key| {
        key.deletion = Some(deletion);
        key.raise_authz_revision();
    });
    changes.effect(Effect::Evict {
        key: command.key,
        material: None,
    });

    let deletion_date = deletion.shown_date;
    Ok((Reply::DeletionScheduled { deletion_date }, changes))
}

/// Schedules the deletion of a protected key, and disables all of its copies.
fn schedule_protected(
    state: &State,
    key: &Key,
    owner: &RegionName,
    link: &Link,
    deletion: Deletion,
    time: Timestamp,
) -> Outcome {
    if state.is_partner_copy(key) || !state.is_active_primary(key) {
        return Err(KmsError::DependencyTimeout(format!(
            "Key {} has failed over. Its deletion can be scheduled after `kmsctl disaster give-back {owner}` in its primary region.",
            key.name.key_id
        )));
    }

    // A failover can roll back the deletion, but not a disable.
    let mut key = Key {
        deletion: Some(deletion),
        ..Key::clone(key)
    };
    if !key.enabled {
        key.raise_authz_revision();
    }
    let changes = disable_all_copies(state, &key, &[new_disable(owner, &link.disables, time)]);

    let deletion_date = deletion.shown_date;
    Ok((Reply::DeletionScheduled { deletion_date }, changes))
}
