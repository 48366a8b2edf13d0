//! What follows from the loss of a region for keys that are here, a bounded number at a time: the leader names them.

use crate::commands::Outcome;
use crate::limits::KEYS_PER_SETTLEMENT_MAX;
use crate::model::command::SettleLoss;
use crate::recovery::failover::fail_over_key;
use crate::rules::region::current_region;
use crate::{Changes, KmsError, Proposal, Reply, State};

/// Claims the primary role of orphans, and goes on with what the loss holds up. Of a key with which there is nothing to do nothing
/// changes.
pub(crate) fn handle(state: &State, proposal: &Proposal, command: &SettleLoss) -> Outcome {
    let region = current_region(state)?;
    if command.keys.len() > KEYS_PER_SETTLEMENT_MAX {
        return Err(KmsError::Validation(format!(
            "at most {KEYS_PER_SETTLEMENT_MAX} keys can fail over in one command"
        )));
    }
    let mut changes = Changes::none();
    for key in command.keys.iter().filter_map(|name| state.key(name)) {
        fail_over_key(state, region, key, proposal.time, &mut changes);
    }
    Ok((Reply::Done, changes))
}
