//! UpdatePrimaryRegion, on the primary. It starts a handover, which then completes through shipments and
//! receipts.

use crate::commands::Outcome;
use crate::feature_level::RETIREMENT_LEVEL;
use crate::limits::{HANDOVER_PROOFS_MAX, KEYS_PER_SETTLEMENT_MAX};
use crate::model::command::{BeginHandovers, UpdatePrimaryRegion};
use crate::model::error::StateProblem;
use crate::model::key::Key;
use crate::model::multi_region::{Handover, MultiRegion, Replica, ReplicaPhase};
use crate::multi_region::keys::shared_change::shared_change;
use crate::rules::keys::count_authz_change;
use crate::rules::primary::deciding_primary;
use crate::rules::region::current_region;
use crate::vocabulary::{Epoch, KeyArn, RegionName};
use crate::{Changes, KmsError, Operation, Reply, State, UsableKey};

/// Begins one handover.
pub(crate) fn handle(state: &State, command: &UpdatePrimaryRegion) -> Outcome {
    let mut changes = Changes::none();
    let reply = begin_handover(state, command, &mut changes)?;
    Ok((reply, changes))
}

/// Begins the handovers that are allowed. The proposer finds the reasons for the others with [`State::check_handover`].
pub(crate) fn handle_batch(state: &State, command: &BeginHandovers) -> Outcome {
    if command.handovers.len() > KEYS_PER_SETTLEMENT_MAX {
        return Err(KmsError::Validation(format!(
            "at most {KEYS_PER_SETTLEMENT_MAX} keys can move in one command"
        )));
    }

    let mut changes = Changes::none();
    for handover in &command.handovers {
        drop(begin_handover(state, handover, &mut changes));
    }
    Ok((Reply::Done, changes))
}

impl State {
    /// Checks that a handover can begin.
    ///
    /// # Errors
    /// Those of UpdatePrimaryRegion.
    pub fn check_handover(&self, command: &UpdatePrimaryRegion) -> Result<(), KmsError> {
        let region = current_region(self)?;
        let (held, ref arn) = self.existing_key(&command.key)?;
        // A protected key moves only back to its owner, and does so in any state.
        if held.owner() != Some(&command.target) {
            UsableKey::check(self, &command.key, Operation::UpdatePrimaryRegion)?;
        }

        let multi_region = deciding_primary(self, region, held, arn)?;
        check_target(self, held, arn, multi_region, command)?;
        if held.rotation.pending.is_some() {
            return Err(KmsError::InvalidState(arn.clone(), StateProblem::RotationPending));
        }
        check_proof(self, multi_region, command)
    }
}

/// Puts the key into state Updating, and offers the next epoch to the target in its record.
fn begin_handover(
    state: &State,
    command: &UpdatePrimaryRegion,
    changes: &mut Changes,
) -> Result<Reply, KmsError> {
    state.check_handover(command)?;
    let (held, _) = state.existing_key(&command.key)?;

    let mut key = held.as_ref().clone();
    if let Some(multi_region) = &mut key.multi_region {
        multi_region.handover = Some(Box::new(Handover {
            target: command.target.clone(),
            epoch: command.proof.to.clone(),
            since: state.log_time(),
        }));
        multi_region.proofs.push(command.proof.clone());
        if let Some(target) = multi_region.replicas.get_mut(&command.target) {
            target.declined = None;
        }
    }
    count_authz_change(held, &mut key);

    Ok(shared_change(state, changes, key))
}

/// Checks that the target has all of the key's materials, and that no replica is still being created. Only
/// this primary has the settings for creating such a replica.
fn check_target(
    state: &State,
    key: &Key,
    arn: &KeyArn,
    multi_region: &MultiRegion,
    command: &UpdatePrimaryRegion,
) -> Result<(), KmsError> {
    let target_arn = KeyArn {
        region: command.target.clone(),
        ..arn.clone()
    };
    if command.target == arn.region {
        return Err(KmsError::UnsupportedOperation(format!(
            "{arn} is already the primary key."
        )));
    }
    if state.has_level(RETIREMENT_LEVEL) && state.is_retiring(&command.target) {
        return Err(KmsError::UnsupportedOperation(format!(
            "{} is being retired, so it cannot become the primary of {arn}.",
            command.target
        )));
    }
    let Some(target) = multi_region.replicas.get(&command.target) else {
        return Err(KmsError::KeyNotFound(target_arn));
    };
    let holds_all = state
        .materials_of(key.name, 0)
        .all(|material| material.held_by.contains(&command.target));
    // A successor that missed the first import has no material by which it could tell that the owner has rejoined.
    let has_rejoined = !key.is_protected_import() || target.acknowledged.is_some();
    if target.phase == ReplicaPhase::Creating || !holds_all || !has_rejoined {
        return Err(KmsError::InvalidState(target_arn, StateProblem::Creating));
    }
    if let Some(creating) = first_creating_replica(multi_region) {
        let replica_arn = KeyArn {
            region: creating.clone(),
            ..arn.clone()
        };
        return Err(KmsError::InvalidState(replica_arn, StateProblem::Creating));
    }
    if multi_region.proofs.len() >= HANDOVER_PROOFS_MAX {
        return Err(KmsError::LimitExceeded(format!(
            "the primary of {arn} has moved {HANDOVER_PROOFS_MAX} times since all replicas were last up to \
             date; wait for them to catch up"
        )));
    }
    Ok(())
}

fn first_creating_replica(multi_region: &MultiRegion) -> Option<&RegionName> {
    let is_creating = |(_, replica): &(&RegionName, &Replica)| replica.phase == ReplicaPhase::Creating;
    multi_region
        .replicas
        .iter()
        .find(is_creating)
        .map(|(name, _)| name)
}

/// Checks that the proof covers exactly this change of epoch. If the epoch has moved, the proposer must sign
/// a new proof.
fn check_proof(
    state: &State,
    multi_region: &MultiRegion,
    command: &UpdatePrimaryRegion,
) -> Result<(), KmsError> {
    let peer = state
        .peer(&command.target)
        .ok_or_else(|| KmsError::RegionNotPaired(command.target.clone()))?;
    let next = Epoch {
        counter: state.next_counter(&multi_region.epoch),
        region: peer.name.clone(),
        incarnation: peer.incarnation,
    };
    if command.proof.from == multi_region.epoch && command.proof.to == next {
        Ok(())
    } else {
        Err(KmsError::StaleGuard)
    }
}
