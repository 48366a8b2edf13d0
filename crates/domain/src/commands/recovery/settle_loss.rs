//! What follows from the loss of a region for keys that are here, a bounded number at a time: the leader names them.

use crate::commands::Outcome;
use crate::limits::KEYS_PER_SETTLEMENT_MAX;
use crate::model::command::SettleLoss;
use crate::multi_region::keys::materials::forget_holdings;
use crate::multi_region::keys::replica_set::remove_replica;
use crate::multi_region::keys::rotation::complete_rotation_if_held;
use crate::multi_region::keys::shared_change::shared_change;
use crate::recovery::claims::claimant::claim;
use crate::recovery::claims::eligibility::may_claim;
use crate::recovery::failover::{dismissed_replica, is_held_up};
use crate::rules::region::current_region;
use crate::{Changes, KmsError, Proposal, Reply, State};

/// Claims the primary role of orphans, and goes on with what the loss holds up. Of a key with which there is nothing to do nothing
/// changes.
pub(crate) fn handle(state: &State, proposal: &Proposal, command: &SettleLoss) -> Outcome {
    let region = current_region(state)?;
    if command.keys.len() > KEYS_PER_SETTLEMENT_MAX {
        return Err(KmsError::Validation(format!(
            "at most {KEYS_PER_SETTLEMENT_MAX} keys are settled at once"
        )));
    }
    let mut changes = Changes::none();
    for key in command.keys.iter().filter_map(|name| state.key(name)) {
        let copy = key.multi_region.as_ref();
        if copy.is_some_and(|copy| state.is_orphan(copy)) {
            if may_claim(state, key) {
                claim(state, region, key, proposal.time, &mut changes);
            }
        } else if let Some(gone) = copy
            .and_then(|copy| dismissed_replica(state, copy))
            .filter(|_| state.decides(key))
        {
            remove_replica(state, &mut changes, region, key, gone, proposal.time);
        } else if is_held_up(state, key) {
            // Named lost without a majority, one may have dropped meanwhile what it had acknowledged.
            let newest = state.newest_loss().filter(|newest| newest.motion.is_unfenced());
            let joins = copy.is_some_and(|copy| copy.epoch.generation() < state.generation());
            for lost in newest
                .filter(|_| joins)
                .into_iter()
                .flat_map(|newest| &newest.motion.lost)
            {
                forget_holdings(state, &mut changes, key, lost);
            }
            let mut key = key.as_ref().clone();
            complete_rotation_if_held(state, &mut changes, &mut key, proposal.time);
            if let Some(copy) = &mut key.multi_region {
                copy.join_generation(state.generation());
            }
            shared_change(state, &mut changes, key);
        }
    }
    Ok((Reply::Done, changes))
}
