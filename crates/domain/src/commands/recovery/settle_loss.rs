//! Fails over a batch of keys after the loss of a region. The leader selects the keys.

use crate::commands::Outcome;
use crate::limits::KEYS_PER_SETTLEMENT_MAX;
use crate::model::command::SettleLoss;
use crate::recovery::failover::fail_over_key;
use crate::recovery::missed_handover::relay_handover;
use crate::rules::region::current_region;
use crate::{Changes, KmsError, Proposal, Reply, State};

/// Starts or advances the claims for orphans, and resumes work that was waiting for a lost region. Keys that
/// need neither are unchanged.
pub(crate) fn handle(state: &State, proposal: &Proposal, command: &SettleLoss) -> Outcome {
    let region = current_region(state)?;
    if command.keys.len() > KEYS_PER_SETTLEMENT_MAX {
        return Err(KmsError::Validation(format!(
            "at most {KEYS_PER_SETTLEMENT_MAX} keys can fail over in one command"
        )));
    }
    let mut changes = Changes::none();
    for name in &command.keys {
        match state.key(name) {
            Some(key) => fail_over_key(state, region, key, proposal.time, &mut changes),
            None => relay_handover(state, name, &mut changes),
        }
    }
    Ok((Reply::Done, changes))
}
