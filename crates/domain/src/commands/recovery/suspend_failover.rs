//! Records how long automatic failover and failback are suspended. No rule of the state machine depends on that.

use crate::commands::Outcome;
use crate::model::command::SuspendFailover;
use crate::model::rows::{Region, Row};
use crate::rules::region::current_region;
use crate::{Changes, Reply, State};
use std::sync::Arc;

pub(crate) fn handle(state: &State, command: &SuspendFailover) -> Outcome {
    let mut changes = Changes::none();
    changes.put(Row::Region(Arc::new(Region {
        failover_suspended_until: command.until,
        ..current_region(state)?.clone()
    })));
    Ok((Reply::Done, changes))
}
