//! Lets rotations proceed without unreachable replicas, when their region has not been declared lost.

use crate::commands::Outcome;
use crate::limits::KEYS_PER_SETTLEMENT_MAX;
use crate::model::command::ExcludeReplicas;
use crate::model::key::Key;
use crate::model::multi_region::{MultiRegion, Replica, ReplicaPhase, Role};
use crate::multi_region::keys::rotation::complete_rotation_if_held;
use crate::multi_region::keys::shared_change::shared_change;
use crate::rules::region::current_region;
use crate::vocabulary::{KeyOrigin, RegionName};
use crate::{Changes, KmsError, Proposal, Reply, State};

/// Excludes the replica of each key that passes [`State::check_exclusion`], and skips the other keys.
pub(crate) fn handle(state: &State, proposal: &Proposal, command: &ExcludeReplicas) -> Outcome {
    current_region(state)?;
    if command.keys.len() > KEYS_PER_SETTLEMENT_MAX {
        return Err(KmsError::Validation(format!(
            "at most {KEYS_PER_SETTLEMENT_MAX} replicas can be excluded in one command"
        )));
    }
    let mut changes = Changes::none();
    for key in command.keys.iter().filter_map(|name| state.key(name)) {
        if state.check_exclusion(key, &command.region).is_err() {
            continue;
        }
        let mut key = key.as_ref().clone();
        let copy = key.multi_region.as_mut();
        if let Some(replica) = copy.and_then(|copy| copy.replicas.get_mut(&command.region)) {
            replica.excluded = true;
        }
        complete_rotation_if_held(state, &mut changes, &mut key, proposal.time);
        shared_change(state, &mut changes, key);
    }
    Ok((Reply::Done, changes))
}

impl State {
    /// Checks that this region may exclude the key's replica in `region`. Enough other replicas must remain
    /// to hold new material.
    ///
    /// # Errors
    /// The reason why it may not, as a message for the operator.
    pub fn check_exclusion(&self, key: &Key, region: &RegionName) -> Result<(), String> {
        let copy = match key.multi_region.as_deref() {
            Some(copy) if copy.role == Role::Primary && self.is_active_primary(key) => copy,
            _ => return Err("this region is not the key's active primary".to_owned()),
        };
        match copy.replicas.get(region) {
            None => return Err(format!("{region} has no replica of the key")),
            Some(replica) if replica.excluded => return Err(format!("{region} is already excluded")),
            Some(_) => {}
        }
        if key.origin == KeyOrigin::External {
            return Err(
                "the key uses imported material, which its owner must import in every region".to_owned(),
            );
        }
        match (copies_without(self, copy, region), copies_needed(self)) {
            (left, needed) if left >= needed => Ok(()),
            (0, _) => Err(format!(
                "{region} is the only other region that holds this key's material"
            )),
            (left, needed) => Err(format!(
                "{needed} other regions must hold this key's material, but only {left} would remain"
            )),
        }
    }
}

/// The number of other regions that must hold the current material. It is at least one, and high enough that
/// a copy survives any failover that a majority can decide.
fn copies_needed(state: &State) -> usize {
    if state.is_council_member() {
        state.council().len().div_ceil(2).saturating_sub(1).max(1)
    } else {
        1
    }
}

/// The number of replicas, other than `without`, that take part in rotations.
fn copies_without(state: &State, copy: &MultiRegion, without: &RegionName) -> usize {
    let others = copy.replicas.iter().filter(|(region, _)| *region != without);
    let takes_part = |(region, replica): &(&RegionName, &Replica)| {
        replica.phase == ReplicaPhase::Active && !replica.excluded && !state.is_lost(region)
    };
    others.filter(takes_part).count()
}
