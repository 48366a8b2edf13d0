//! The commands of wrapping key rotation, root key rotation and destruction.

mod root_key;
mod wrapping_key;

use crate::commands::Outcome;
use crate::model::key::WrappedMaterial;
use crate::model::key_hierarchy::{
    HIERARCHY_ROW, HierarchyChange, KeyHierarchy, ROWS_PER_REWRAP_MAX, RewrapSecrets,
};
use crate::model::rows::Row;
use crate::rules::region::check_wrapping_key;
use crate::{Changes, KmsError, Proposal, Reply, State};
use std::sync::Arc;

/// Applies one step of a rotation.
pub(crate) fn change(state: &State, proposal: &Proposal, change: &HierarchyChange) -> Outcome {
    let mut row = match (state.key_hierarchy(), change) {
        (Some(row), _) => row.as_ref().clone(),
        (None, HierarchyChange::PreserveMacKeys(mac_keys)) => first_row(state, mac_keys)?,
        (None, _) => return Err(refused("no key rotation has been started in this region")),
    };
    // Log time lags. The later time never ends a session early.
    let now = proposal.time.max(state.log_time());
    let mut changes = Changes::none();
    match change {
        HierarchyChange::PreserveMacKeys(_) => {}
        HierarchyChange::RotateWrappingKey(command) => {
            wrapping_key::rotate(state, &mut row, &mut changes, command, now)?;
        }
        HierarchyChange::ScheduleWrappingKey(days) => wrapping_key::schedule(&mut row, *days, now)?,
        HierarchyChange::EndSessions(below) => wrapping_key::end_sessions(&mut row, *below),
        HierarchyChange::RetireWrappingKey(id) => wrapping_key::retire(state, &mut row, &mut changes, *id)?,
        HierarchyChange::BeginRootKey(command) => root_key::begin(state, &mut row, command, now)?,
        HierarchyChange::ConfirmRootKey(command) => root_key::confirm(&mut row, command)?,
        HierarchyChange::CancelRootKey(new_key) => root_key::cancel(&mut row, new_key)?,
        HierarchyChange::ReportRootKey(command) => root_key::report(&mut row, command)?,
        HierarchyChange::CommitRootKey(command) => {
            root_key::commit(state, &mut row, &mut changes, command, now)?;
        }
        HierarchyChange::CompleteRootKey(command) => root_key::complete(&mut row, command)?,
    }
    changes.put(Row::KeyHierarchy(Arc::new(row)));
    Ok((Reply::Done, changes))
}

fn first_row(state: &State, mac_keys: &WrappedMaterial) -> Result<KeyHierarchy, KmsError> {
    check_wrapping_key(state, mac_keys)?;
    Ok(KeyHierarchy {
        number: HIERARCHY_ROW,
        mac_keys: mac_keys.clone(),
        schedule: None,
        retiring: Vec::new(),
        root_rotation: None,
        former_root_keys: Vec::new(),
        cancelled_root_keys: Vec::new(),
        destruction: None,
        destroyed_before: None,
    })
}

/// Replaces the wrapped secrets of rows, and nothing else in them. A row whose secrets were deleted or
/// replaced since the proposer read it is skipped, so that deleted material never returns.
pub(crate) fn rewrap(state: &State, command: &RewrapSecrets) -> Outcome {
    if command.rows.len() > ROWS_PER_REWRAP_MAX {
        return Err(refused(format!(
            "at most {ROWS_PER_REWRAP_MAX} rows can be re-wrapped at once"
        )));
    }
    let mut changes = Changes::none();
    for rewrapped in &command.rows {
        let read = rewrapped.read.wrapped();
        if read.is_empty() || read.len() != rewrapped.secrets.len() {
            return Err(refused("each secret of a re-wrapped row needs one replacement"));
        }
        for secret in &rewrapped.secrets {
            check_wrapping_key(state, secret)?;
        }
        let current = state.row(&rewrapped.read.key());
        if let Some(mut row) = current.filter(|row| row.wrapped() == read) {
            for (stored, secret) in row.wrapped_mut().into_iter().zip(&rewrapped.secrets) {
                stored.clone_from(secret);
            }
            changes.put(row);
        }
    }
    Ok((Reply::Done, changes))
}

fn refused(reason: impl Into<String>) -> KmsError {
    KmsError::Validation(reason.into())
}
