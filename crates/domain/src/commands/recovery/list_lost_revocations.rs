//! Stores the lost revocations that a restored region has found in a partner's records of its keys.

use crate::commands::Outcome;
use crate::commands::parcels::sending::current_exchange;
use crate::model::lost_revocations::ListLostRevocations;
use crate::{Changes, Reply, Row, State};
use std::sync::Arc;

/// Adds the items that the list lacks. The last command starts the exchange with the partner, which the fence waits for.
pub(crate) fn handle(state: &State, command: &ListLostRevocations) -> Outcome {
    let mut changes = Changes::none();
    let found = command.found.iter();
    state.add_lost_revocations(
        &mut changes,
        found.map(|item| (item.revocation.clone(), item.decision)),
    );

    if let Some(partner) = &command.compared {
        changes.put(Row::Exchange(Arc::new(current_exchange(state, partner)?)));
    }
    Ok((Reply::Done, changes))
}
