//! RaiseFeatureLevel: all nodes support these semantics.

use super::legacy_users::give_access_keys_users;
use super::{Outcome, current_region};
use crate::command::RaiseFeatureLevel;
use crate::feature_level::IAM_LEVEL;
use crate::rows::Row;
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
        region.feature_level = command.level;
        changes.put(Row::Region(Arc::new(region)));
    }
    Ok((Reply::Done, changes))
}
