//! Raises the region's feature level. Above the floor, the proposer has checked that all nodes support it.

use crate::commands::Outcome;
use crate::feature_level::{IAM_LEVEL, IDENTIFIED_STATUS_LEVEL, SHARED_GRANTS_LEVEL};
use crate::model::command::RaiseFeatureLevel;
use crate::model::rows::Row;
use crate::multi_region::grants::queue::{queue_next_page, start_sharing_grants};
use crate::multi_region::identities::legacy_users::give_access_keys_users;
use crate::rules::fenced_disables::list_unrecorded_disables;
use crate::rules::region::current_region;
use crate::{Changes, Reply, State};
use std::sync::Arc;

/// Raises the level; a lower or equal one changes nothing.
pub(crate) fn handle(state: &State, command: &RaiseFeatureLevel) -> Outcome {
    let region = current_region(state)?;
    let mut changes = Changes::none();
    if command.level > region.feature_level {
        let mut region = region.clone();
        if region.feature_level < IAM_LEVEL && command.level >= IAM_LEVEL {
            give_access_keys_users(state, &mut changes, &region.name);
        }
        if region.feature_level < SHARED_GRANTS_LEVEL && command.level >= SHARED_GRANTS_LEVEL {
            for peer in state.sites() {
                start_sharing_grants(state, &mut changes, &peer.name);
                queue_next_page(state, &mut changes, &peer.name);
            }
        }
        if region.feature_level < IDENTIFIED_STATUS_LEVEL && command.level >= IDENTIFIED_STATUS_LEVEL {
            list_unrecorded_disables(state, &mut changes);
        }
        region.feature_level = command.level;
        changes.put(Row::Region(Arc::new(region)));
    }
    Ok((Reply::Done, changes))
}
