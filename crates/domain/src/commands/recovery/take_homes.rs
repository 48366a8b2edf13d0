//! Makes this region the home of identities whose home region was lost.

use crate::commands::Outcome;
use crate::feature_level::IAM_LEVEL;
use crate::limits::KEYS_PER_SETTLEMENT_MAX;
use crate::model::command::TakeHomes;
use crate::model::identity::IdentityId;
use crate::multi_region::identities::legacy_users::{LegacyUsers, lacks_user};
use crate::recovery::homes::take_home;
use crate::rules::region::current_region;
use crate::{Changes, KmsError, Reply, State};

/// Takes over each identity for which this region is the successor. Does nothing if a newer failover has
/// superseded the command's resolution.
pub(crate) fn handle(state: &State, command: &TakeHomes) -> Outcome {
    let region = current_region(state)?;
    if command.identities.len() > KEYS_PER_SETTLEMENT_MAX {
        return Err(KmsError::Validation(format!(
            "at most {KEYS_PER_SETTLEMENT_MAX} identities can fail over in one command"
        )));
    }
    let mut changes = Changes::none();
    let mut users = LegacyUsers::new(state, &region.name);
    let may_decide = !region.fenced || state.has_reformed_council();
    let is_current = command.resolution == state.generation() && may_decide;
    if !is_current {
        return Ok((Reply::Done, changes));
    }

    for id in &command.identities {
        if !state
            .home_row(*id)
            .is_some_and(|row| state.needs_takeover_revision(row))
        {
            continue;
        }
        let access_key = match id {
            IdentityId::AccessKey(id) => state.access_key(id).filter(|row| lacks_user(row)),
            _ => None,
        };
        if let Some(access_key) = access_key
            && state.has_level(IAM_LEVEL)
        {
            users.give_to(&mut changes, access_key);
        } else {
            take_home(state, &mut changes, *id);
        }
    }
    Ok((Reply::Done, changes))
}
