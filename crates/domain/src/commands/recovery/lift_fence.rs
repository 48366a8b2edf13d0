//! A region that was restored serves again.

use crate::commands::Outcome;
use crate::model::command::LiftFence;
use crate::model::rows::{Region, Row};
use crate::recovery::fence::Awaits;
use crate::rules::region::current_region;
use crate::{Changes, KmsError, Reply, State};
use std::sync::Arc;

/// Says what the command changes: nothing, where there is no fence.
pub(crate) fn handle(state: &State, command: &LiftFence) -> Outcome {
    let region = current_region(state)?;
    let mut changes = Changes::none();
    if !region.fenced {
        return Ok((Reply::Done, changes));
    }
    if let Some(awaits) = state.awaits()
        && (!command.alone || awaits == Awaits::NewLife)
    {
        return Err(KmsError::Validation(format!(
            "{} is fenced: {awaits}",
            region.name
        )));
    }
    changes.put(Row::Region(Arc::new(Region {
        fenced: false,
        ..region.clone()
    })));
    // Alone, it decides for all that it has. A region that is paired later has a say only where it shows that it knows more.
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
