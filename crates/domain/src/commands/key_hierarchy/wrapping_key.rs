//! Replaces and retires wrapping keys.

use super::refused;
use crate::model::key_hierarchy::{
    Destruction, KeyHierarchy, RETIRING_KEYS_MAX, RetiringKey, RotateWrappingKey, SCHEDULE_DAYS_MAX,
    SESSION_MARGIN_MS, SESSION_MS_MAX, WrappingSchedule,
};
use crate::model::rows::{Region, Row, RowKey};
use crate::rules::region::current_region;
use crate::vocabulary::{Timestamp, WrappingKeyId};
use crate::{Changes, KmsError, State};
use std::sync::Arc;

/// Makes the new key current. The guard is stale if either the wrapping key or the root key has been replaced
/// since the proposer generated it.
pub(super) fn rotate(
    state: &State,
    row: &mut KeyHierarchy,
    changes: &mut Changes,
    command: &RotateWrappingKey,
    now: Timestamp,
) -> Result<(), KmsError> {
    let region = current_region(state)?;
    let key = &command.key;
    if Some(key.id) != region.wrapping_key.checked_add(1) || Some(key.root_key_id) != state.root_key_id() {
        return Err(KmsError::StaleGuard);
    }
    if key.retired {
        return Err(refused("a new wrapping key cannot be retired"));
    }
    if row.retiring.len() >= RETIRING_KEYS_MAX {
        return Err(refused(format!(
            "{RETIRING_KEYS_MAX} wrapping keys are already waiting to retire: wait for their sessions to \
             expire, or run `kmsctl region end-sessions`"
        )));
    }

    if command.destroys {
        if row.root_rotation.is_some() {
            return Err(refused(
                "a root key rotation is in progress: complete or cancel it with `kmsctl seal rotate` first",
            ));
        }
        row.destruction = Some(Destruction {
            started_at: now,
            wrapping_key: key.id,
        });
    }

    row.retiring.push(RetiringKey {
        id: region.wrapping_key,
        replaced_at: now,
        sessions_until: Some(now.plus_ms(SESSION_MS_MAX + SESSION_MARGIN_MS)),
    });
    if let Some(schedule) = &mut row.schedule {
        schedule.next = now.plus_days(schedule.period_days);
    }

    changes.put(Row::WrappingKey(Arc::new(key.clone())));
    changes.put(Row::Region(Arc::new(Region {
        wrapping_key: key.id,
        ..region.clone()
    })));
    Ok(())
}

/// Sets or removes the schedule. Setting the same period again keeps the date of the next rotation.
pub(super) fn schedule(row: &mut KeyHierarchy, period_days: u32, now: Timestamp) -> Result<(), KmsError> {
    if period_days > SCHEDULE_DAYS_MAX {
        return Err(refused(format!(
            "the period must be at most {SCHEDULE_DAYS_MAX} days, but is {period_days}"
        )));
    }
    if row.schedule.map(|schedule| schedule.period_days) != Some(period_days) {
        let next = now.plus_days(period_days);
        row.schedule = (period_days > 0).then_some(WrappingSchedule { period_days, next });
    }
    Ok(())
}

pub(super) fn end_sessions(row: &mut KeyHierarchy, below: WrappingKeyId) {
    for key in row.retiring.iter_mut().filter(|key| key.id < below) {
        key.sessions_until = None;
    }
}

/// Removes a replaced key. Nothing can come to need it again, because commands may store secrets only under
/// the current key.
pub(super) fn retire(
    state: &State,
    row: &mut KeyHierarchy,
    changes: &mut Changes,
    id: WrappingKeyId,
) -> Result<(), KmsError> {
    let key = row.retiring.iter().find(|key| key.id == id);
    if !key.is_some_and(|key| state.may_retire(key)) {
        return Err(refused(format!(
            "wrapping key {id} is in use or has already retired"
        )));
    }
    row.retiring.retain(|key| key.id != id);
    changes.remove(RowKey::WrappingKey(id));
    Ok(())
}
