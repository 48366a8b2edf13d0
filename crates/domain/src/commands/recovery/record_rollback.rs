//! Records a report that this region runs on old copies of its disks, or that a newer incarnation has
//! replaced it.

use crate::commands::Outcome;
use crate::feature_level::SIGNED_ROLLBACK_LEVEL;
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
