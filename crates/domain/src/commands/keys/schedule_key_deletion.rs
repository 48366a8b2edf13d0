//! ScheduleKeyDeletion.

use crate::commands::Outcome;
use crate::limits::PENDING_WINDOW_DAYS;
use crate::model::command::ScheduleKeyDeletion;
use crate::model::error::StateProblem;
use crate::model::key::{Deletion, DeletionDeadline};
use crate::rules::keys::{key_for_revocation, replace_key};
use crate::{Changes, Effect, KmsError, Operation, Proposal, Reply, State};

/// Schedules the deletion. For a primary with replicas, the waiting period starts only when they are gone.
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
