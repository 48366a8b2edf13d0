//! DisableKey.

use crate::commands::Outcome;
use crate::model::command::DisableLinkedKey;
use crate::model::key::KeyName;
use crate::multi_region::keys::disables::{disable_all_copies, lacks_any, new_disable};
use crate::rules::fenced_disables::remember_disable;
use crate::rules::keys::{key_for_revocation, replace_key};
use crate::{Changes, Effect, Operation, Proposal, Reply, State};

/// Disables the key, unless it already is. A handover blocks this only for a limited time.
pub(crate) fn handle(state: &State, proposal: &Proposal, name: &KeyName) -> Outcome {
    let key = key_for_revocation(state, name, Operation::DisableKey)?;
    if key.owner().is_some() {
        return handle_linked(
            state,
            proposal,
            &DisableLinkedKey {
                key: *name,
                reported: Vec::new(),
            },
        );
    }
    let mut changes = Changes::none();
    if key.enabled {
        replace_key(&mut changes, key, |key| {
            key.enabled = false;
            key.raise_authz_revision();
        });
        changes.effect(Effect::Evict {
            key: *name,
            material: None,
        });
    }
    remember_disable(state, &mut changes, key);
    Ok((Reply::Done, changes))
}

/// Disables a linked key on behalf of all its copies. A report applies in any key state, but only once.
pub(crate) fn handle_linked(state: &State, proposal: &Proposal, command: &DisableLinkedKey) -> Outcome {
    let (key, arn) = state.existing_key(&command.key)?;
    let changes = match (key.link_in_force(), command.reported.as_slice()) {
        (None, []) => return handle(state, proposal, &command.key),
        (Some(link), []) => {
            key_for_revocation(state, &command.key, Operation::DisableKey)?;
            disable_all_copies(
                state,
                key,
                &[new_disable(&arn.region, &link.disables, proposal.time)],
            )
        }
        (Some(link), reported) if lacks_any(state, &link.disables, reported) => {
            disable_all_copies(state, key, reported)
        }
        _ => Changes::none(),
    };
    Ok((Reply::Done, changes))
}
