//! The commands of continuous backup. A fenced region accepts them, because they change no key.

use crate::commands::Outcome;
use crate::limits::RELEASES_PER_COMMAND_MAX;
use crate::model::backup::{AdoptBackupStore, RecordBackupProgress, RequireBackup};
use crate::model::rows::{Region, Row, RowKey};
use crate::rules::region::current_region;
use crate::{Changes, Reply, State};
use std::sync::Arc;

/// Raises the covered index, and removes rows of the materials that it covers. A late report never lowers it.
pub(crate) fn record_progress(state: &State, command: &RecordBackupProgress) -> Outcome {
    let mut region = current_region(state)?.clone();
    if command.covered_index >= region.covered_index {
        region.covered_index = command.covered_index;
        region.covered_at = Some(command.covered_at);
    }
    let mut changes = Changes::none();
    for row in state
        .materials_covered_by(region.covered_index)
        .take(RELEASES_PER_COMMAND_MAX)
    {
        changes.remove(RowKey::WaitingMaterial(row.key, row.material_id));
    }
    changes.put(Row::Region(Arc::new(region)));
    Ok((Reply::Done, changes))
}

pub(crate) fn require(state: &State, command: &RequireBackup) -> Outcome {
    let mut changes = Changes::none();
    changes.put(Row::Region(Arc::new(Region {
        backup_required: command.required,
        ..current_region(state)?.clone()
    })));
    Ok((Reply::Done, changes))
}

pub(crate) fn adopt_store(state: &State, command: &AdoptBackupStore) -> Outcome {
    let mut changes = Changes::none();
    changes.put(Row::Region(Arc::new(Region {
        backup_store: Some(command.store.clone()),
        settled_histories: command.settled_histories.clone(),
        ..current_region(state)?.clone()
    })));
    Ok((Reply::Done, changes))
}
