//! Lifts the fence of a restored region, so that it serves requests again.

use crate::commands::Outcome;
use crate::model::command::LiftFence;
use crate::model::rows::{Region, Row};
use crate::rules::region::current_region;
use crate::{Changes, KmsError, Reply, State};
use std::sync::Arc;

/// Lifts the fence if the region has caught up or an operator forces it. No operator can force it past a
/// rollback or a lost revocation. Does nothing if the region is not fenced.
pub(crate) fn handle(state: &State, command: &LiftFence) -> Outcome {
    let region = current_region(state)?;
    let mut changes = Changes::none();
    if !region.fenced {
        return Ok((Reply::Done, changes));
    }
    let obstacle = if command.alone {
        state.reason_against_forcing()
    } else {
        state.fence_reason()
    };
    if let Some(awaits) = obstacle {
        return Err(KmsError::Validation(format!(
            "{} is fenced: {awaits}",
            region.name
        )));
    }

    let mut lifted = Region {
        fenced: false,
        ..region.clone()
    };
    if lifted.restored_copy.take().is_some() {
        lifted.rollback_reporters.clear();
    }
    changes.put(Row::Region(Arc::new(lifted)));

    // Without peers, no other region can confirm the restored copies, so confirm them here. A region that is
    // paired later overrides them only if it proves that it has newer state.
    if state.peers().next().is_none() {
        for key in state.unconfirmed_keys() {
            let mut key = key.as_ref().clone();
            key.multi_region
                .iter_mut()
                .for_each(|copy| copy.unconfirmed = false);
            changes.put(Row::Key(Arc::new(key)));
        }
    }
    for peer in state.peers() {
        changes.effect(crate::Effect::Ship {
            peer: peer.name.clone(),
        });
    }
    Ok((Reply::Done, changes))
}
