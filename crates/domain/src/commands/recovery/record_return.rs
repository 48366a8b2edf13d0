//! Records that a lost region is reachable again and has learned that it was declared lost.

use crate::commands::Outcome;
use crate::feature_level::{DISMISSED_STAY_LOST_LEVEL, RETIREMENT_LEVEL, SHARED_REVOCATIONS_LEVEL};
use crate::model::recovery::Loss;
use crate::model::rows::Row;
use crate::multi_region::outbox::mark_dirty;
use crate::vocabulary::RegionName;
use crate::{Changes, Reply, State};
use std::sync::Arc;

/// Marks the region as returned, so that rotations wait for it again. A region that was dismissed in the
/// meantime stays lost, and so does one that is retiring.
pub(crate) fn handle(state: &State, region: &RegionName) -> Outcome {
    let mut changes = Changes::none();
    if state.has_level(RETIREMENT_LEVEL) && state.is_retiring(region) {
        return Ok((Reply::Done, changes));
    }

    let returns = state.is_member(region) || !state.has_level(DISMISSED_STAY_LOST_LEVEL);
    if let Some(loss) = state.loss(region).filter(|loss| loss.is_lost && returns) {
        changes.put(Row::Loss(Arc::new(Loss {
            is_lost: false,
            ..loss.as_ref().clone()
        })));
        // The region refused these records while it did not know of the failover. They may hold revocations, which
        // must not wait for a back-off of minutes.
        if state.has_level(SHARED_REVOCATIONS_LEVEL) {
            for row in state.outbox_of(region, None).filter(|row| row.refusal.is_some()) {
                mark_dirty(state, &mut changes, region, row.record);
            }
        }
    }
    Ok((Reply::Done, changes))
}
