//! Applies or discards a revocation that a restore has undone.

use crate::commands::dispatch::dispatch;
use crate::commands::{Outcome, kmip};
use crate::model::key::KeyName;
use crate::model::lost_revocations::{Revocation, SettleLostRevocation};
use crate::multi_region::keys::linking::keep_linked;
use crate::recovery::lost_revocations::remedy::Remedy;
use crate::vocabulary::Timestamp;
use crate::{Changes, Command, KmsError, Proposal, Reply, Row, RowKey, State};
use std::sync::Arc;

/// Removes the row, unless it is to be applied and that fails. Does nothing if it is already settled.
pub(crate) fn handle(state: &State, proposal: &Proposal, command: &SettleLostRevocation) -> Outcome {
    let mut changes = match state.lost_revocation(command.id) {
        Some(revocation) if command.applies => apply(state, proposal.time, revocation)?,
        _ => Changes::none(),
    };

    changes.remove(RowKey::LostRevocation(command.id));
    Ok((Reply::Done, changes))
}

impl Revocation {
    /// Says why the revocation cannot be applied to `state`, and what to do instead. `None` if it can.
    pub fn obstacle(&self, state: &State) -> Option<String> {
        if let Remedy::Manual(advice) = self.remedy(state)? {
            return Some(advice.to_owned());
        }

        let error = apply(state, state.log_time(), self).err()?;
        let advice = match state.check_fence() {
            Ok(()) => "apply the earlier items first, or make the change by hand",
            Err(_) => "apply it again after the earlier items, or once the fence is lifted",
        };
        Some(format!("{advice} ({error})"))
    }
}

fn apply(state: &State, time: Timestamp, revocation: &Revocation) -> Result<Changes, KmsError> {
    let command = match revocation.remedy(state) {
        None => return Ok(Changes::none()),
        Some(Remedy::Manual(advice)) => return Err(KmsError::Validation(advice.to_owned())),
        Some(Remedy::DisableKmipObject(key)) => return kmip::set_disabled(state, &key, true),
        Some(Remedy::Run(command)) => *command,
    };

    // Without peers, no other region can have a newer version of a KMIP object, so the fence need not delay this.
    if let Command::ChangeKmipObject(change) = &command
        && state.peers().next().is_none()
    {
        let key = state.existing_key(&change.key)?.0.as_ref().clone();
        return kmip::write(state, key, &change.object).map(|(_, changes)| changes);
    }

    // The fence protects shared state. A regional setting must be corrected before callers are let in.
    let mut view = state.clone();
    if is_regional_setting(state, revocation)
        && let Some(region) = &mut view.region
    {
        Arc::make_mut(region).fenced = false;
    }

    let proposal = Proposal::internal(time, command);
    let (_, mut changes) = dispatch(&view, &proposal)?;
    keep_linked(state, &proposal.command, &mut changes)?;

    // A change of an alias also writes the region's row, which must keep its fence.
    if let Some(Some(Row::Region(region))) = changes.pending(&RowKey::Region) {
        let mut region = Arc::clone(region);
        Arc::make_mut(&mut region).fenced = state.region().is_some_and(|own| own.fenced);
        changes.put(Row::Region(region));
    }
    Ok(changes)
}

/// Whether the revocation changes a key's policy, tag or alias that no other region follows.
fn is_regional_setting(state: &State, revocation: &Revocation) -> bool {
    let is_unlinked = |name: &KeyName| state.key(name).is_none_or(|key| key.link().is_none());
    match revocation {
        Revocation::KeyPolicy(lost) => is_unlinked(&lost.key),
        Revocation::KeyTag(lost) => is_unlinked(&lost.key),
        Revocation::Alias(lost) => is_unlinked(&lost.restored) && lost.later.iter().all(is_unlinked),
        _ => false,
    }
}
