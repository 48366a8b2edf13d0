//! Fences a site that was created empty under the name of an earlier one.

use crate::commands::Outcome;
use crate::model::command::RecordPredecessor;
use crate::model::rows::{Region, Row};
use crate::rules::region::current_region;
use crate::{Changes, Reply, State};
use std::sync::Arc;

/// Fences a new site, whose callers would otherwise find the region empty. The fence is lifted once the council has
/// admitted the site and its keys have arrived. Does nothing at any other site.
pub(crate) fn handle(state: &State, command: &RecordPredecessor) -> Outcome {
    let site = current_region(state)?;

    let mut changes = Changes::none();
    if state.is_new_site() && command.incarnation != site.incarnation {
        changes.put(Row::Region(Arc::new(Region {
            fenced: true,
            ..site.clone()
        })));
    }
    Ok((Reply::Done, changes))
}
