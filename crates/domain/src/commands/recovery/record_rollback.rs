//! Records a report that this region runs on old copies of its disks, that a newer incarnation has
//! replaced it, or that the council has dismissed it.

use crate::commands::Outcome;
use crate::feature_level::SIGNED_ROLLBACK_LEVEL;
use crate::model::command::{RecordDismissal, RecordRestoredCopy};
use crate::model::rows::{Region, Row};
use crate::rules::region::current_region;
use crate::vocabulary::RegionName;
use crate::{Changes, KmsError, Reply, State};
use std::sync::Arc;

/// Records the report, and fences the region once a majority of its peers agree, because a single peer could
/// lie. A report from the region itself fences it at once: it means that a peer has shown this region's own
/// signature on a log position that it does not have.
pub(crate) fn handle(state: &State, by: &RegionName) -> Outcome {
    let region = current_region(state)?;
    let is_proved = *by == region.name && state.has_level(SIGNED_ROLLBACK_LEVEL);
    if !is_proved && state.peer(by).is_none() {
        return Err(KmsError::RegionNotPaired(by.clone()));
    }
    let mut changes = Changes::none();
    let mut rollback_reporters = region.rollback_reporters.clone();
    rollback_reporters.insert(by.clone());
    let others = state.peers().count();
    let reporting_peers = state
        .peers()
        .filter(|peer| rollback_reporters.contains(&peer.name))
        .count();
    changes.put(Row::Region(Arc::new(Region {
        fenced: region.fenced || is_proved || reporting_peers * 2 > others,
        rollback_reporters,
        ..region.clone()
    })));
    Ok((Reply::Done, changes))
}

/// Fences a dismissed region. Its state is as outdated as after a proven rollback, so it records that too,
/// and only a new incarnation can serve again. The proposer has checked the evidence.
pub(crate) fn dismissal(state: &State, command: &RecordDismissal) -> Outcome {
    let mut region = current_region(state)?.clone();
    region.fenced = true;
    region.rollback_reporters.insert(region.name.clone());
    region.dismissed_by = Some(command.resolution);

    let mut changes = Changes::none();
    changes.put(Row::Region(Arc::new(region)));
    Ok((Reply::Done, changes))
}

/// Fences a region that a restore seems to have replaced. It counts as rolled back, but an operator can lift this fence,
/// because the restore may have been for practice. An existing fence keeps its own, stricter cause.
pub(crate) fn restored_copy(state: &State, command: &RecordRestoredCopy) -> Outcome {
    let mut region = current_region(state)?.clone();
    let mut changes = Changes::none();
    if !region.fenced {
        region.fenced = true;
        region.rollback_reporters.insert(region.name.clone());
        region.restored_copy = Some(command.incarnation);
        changes.put(Row::Region(Arc::new(region)));
    }
    Ok((Reply::Done, changes))
}
