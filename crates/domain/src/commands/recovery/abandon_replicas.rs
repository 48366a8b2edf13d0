//! Permanently removes replicas that will never return.

use crate::commands::Outcome;
use crate::feature_level::ABANDONMENT_LEVEL;
use crate::limits::KEYS_PER_SETTLEMENT_MAX;
use crate::model::command::AbandonReplicas;
use crate::model::key::Key;
use crate::model::multi_region::Role;
use crate::multi_region::keys::replica_set::abandon_replica;
use crate::rules::region::current_region;
use crate::vocabulary::RegionName;
use crate::{Changes, KmsError, Proposal, Reply, State};

/// Abandons the replica of each key that passes [`State::check_abandonment`], and skips the other keys.
pub(crate) fn handle(state: &State, proposal: &Proposal, command: &AbandonReplicas) -> Outcome {
    let region = current_region(state)?;
    if command.keys.len() > KEYS_PER_SETTLEMENT_MAX {
        return Err(KmsError::Validation(format!(
            "at most {KEYS_PER_SETTLEMENT_MAX} replicas can be abandoned in one command"
        )));
    }
    let mut changes = Changes::none();
    for key in command.keys.iter().filter_map(|name| state.key(name)) {
        if state.check_abandonment(key, &command.region).is_ok() {
            abandon_replica(state, &mut changes, region, key, &command.region, proposal.time);
        }
    }
    Ok((Reply::Done, changes))
}

impl State {
    /// Checks that this region may abandon the key's replica in `region`.
    ///
    /// # Errors
    /// The reason why it may not, as a message for the operator.
    pub fn check_abandonment(&self, key: &Key, region: &RegionName) -> Result<(), String> {
        if !self.has_level(ABANDONMENT_LEVEL) {
            return Err(format!(
                "abandoning a replica needs feature level {ABANDONMENT_LEVEL}"
            ));
        }
        if key.owner().is_some() {
            return Err("the key is protected: use `kmsctl accounts unprotect`".to_owned());
        }
        let copy = key
            .multi_region
            .as_deref()
            .filter(|copy| copy.role == Role::Primary);
        let target = copy
            .and_then(|copy| copy.handover.as_ref())
            .map(|handover| &handover.target);
        if target == Some(region) {
            return Err(format!(
                "a handover to {region} is in progress, and that region may already be the primary"
            ));
        }
        let is_orphan = copy.is_none_or(|copy| self.is_orphan(copy));
        if is_orphan || self.region().is_none_or(|own| own.fenced) {
            return Err("this region is not the key's active primary".to_owned());
        }
        if !copy.is_some_and(|copy| copy.replicas.contains_key(region)) {
            return Err(format!("{region} has no replica of the key"));
        }
        Ok(())
    }
}
