//! Stores or removes copies of a stand-in partner's aliases.

use crate::commands::Outcome;
use crate::model::peer_aliases::CopyPeerAliases;
use crate::{Changes, KmsError, Reply, Row, State};

pub(crate) fn handle(state: &State, command: &CopyPeerAliases) -> Outcome {
    let mut changes = Changes::none();
    for alias in &command.aliases {
        state
            .site(&alias.region)
            .ok_or_else(|| KmsError::RegionNotPaired(alias.region.clone()))?;
        let row = Row::PeerAlias(alias.clone().into());
        if command.removes {
            changes.remove(row.key());
        } else {
            changes.put(row);
        }
    }
    Ok((Reply::Done, changes))
}
