//! Applies or discards a revocation that a restore has undone.

use crate::commands::Outcome;
use crate::commands::dispatch::dispatch;
use crate::commands::identities::put_iam_resource;
use crate::feature_level::{DECIDED_REVOCATIONS_LEVEL, IDENTIFIED_STATUS_LEVEL};
use crate::model::command::SetAlias;
use crate::model::key::{Key, KeyName};
use crate::model::lost_revocations::{Decision, LostRevocation, Revocation, SettleLostRevocation};
use crate::model::setting::{Setting, Value};
use crate::multi_region::grants::end_range;
use crate::multi_region::keys::linking::keep_linked;
use crate::multi_region::merging::keys::write_settings;
use crate::recovery::lost_revocations::former_home::as_former_home;
use crate::recovery::lost_revocations::remedy::Remedy;
use crate::rules::fenced_disables::may_be_replaced;
use crate::rules::identities::may_revoke_while_fenced;
use crate::vocabulary::Timestamp;
use crate::{Changes, Command, KmsError, Proposal, Reply, Row, RowKey, State};
use std::sync::Arc;

/// Removes the row, unless it is to be applied and that fails. Behind the fence, a revocation that cannot be applied
/// yet stays as accepted. Does nothing if it is already settled.
pub(crate) fn handle(state: &State, proposal: &Proposal, command: &SettleLostRevocation) -> Outcome {
    let Some(row) = state.lost_revocation(command.id).filter(|_| command.applies) else {
        let mut changes = Changes::none();
        changes.remove(RowKey::LostRevocation(command.id));
        return Ok((Reply::Done, changes));
    };

    let (mut changes, is_kept) = match apply(state, proposal.time, &row.revocation) {
        Ok(changes) => (
            changes,
            row.is_awaited(state) || may_be_undone(state, &row.revocation),
        ),
        Err(_) if row.can_wait(state) => (Changes::none(), true),
        Err(error) => return Err(error),
    };

    if !is_kept {
        changes.remove(RowKey::LostRevocation(command.id));
    } else if row.decision.is_some() {
        changes.put(Row::LostRevocation(Arc::new(LostRevocation {
            decision: Some(Decision::Accepted),
            ..row.clone()
        })));
    }
    Ok((Reply::Done, changes))
}

/// Whether a partner's record may undo the revocation. Its row then stays, hidden while it is in force.
fn may_be_undone(state: &State, revocation: &Revocation) -> bool {
    let key = revocation.key().and_then(|name| state.key(&name));
    key.is_some_and(|key| may_be_replaced(state, key)) && state.has_level(IDENTIFIED_STATUS_LEVEL)
}

impl LostRevocation {
    /// Whether the region can accept this revocation now, and keep trying to apply it while it stays fenced.
    pub fn can_wait(&self, state: &State) -> bool {
        self.holds_fence(state) && matches!(self.revocation.remedy(state), Some(Remedy::Run(_)))
    }
}

impl Revocation {
    /// The key, if this revocation changes a setting that the copies of a protected key share.
    const fn key(&self) -> Option<KeyName> {
        match self {
            Self::Key(key) => Some(*key),
            Self::KeyPolicy(lost) => Some(lost.key),
            Self::KeyTag(lost) => Some(lost.key),
            Self::Alias(lost) => Some(lost.restored),
            _ => None,
        }
    }

    /// Says why the revocation cannot be applied to `state`, and what to do instead. `None` if it can.
    pub fn obstacle(&self, state: &State) -> Option<String> {
        if let Remedy::Manual(advice) = self.remedy(state)? {
            return Some(advice.to_owned());
        }

        let error = apply(state, state.log_time(), self).err()?;
        let advice = match state.check_fence() {
            Ok(()) => "apply the earlier items first, or make the change by hand",
            Err(_) => {
                "apply the earlier items first, or make the change at the site that manages it, or discard it"
            }
        };
        Some(format!("{advice} ({error})"))
    }
}

fn apply(state: &State, time: Timestamp, revocation: &Revocation) -> Result<Changes, KmsError> {
    let as_former_home = revocation.identity().and_then(|id| as_former_home(state, id));
    let state = as_former_home.as_ref().unwrap_or(state);

    let command = match revocation.remedy(state) {
        None => return Ok(Changes::none()),
        Some(Remedy::Manual(advice)) => return Err(KmsError::Validation(advice.to_owned())),
        Some(Remedy::Run(command)) => *command,
    };

    if state.check_fence().is_err()
        && let Some(outcome) = apply_to_shared_row(state, &command)
    {
        return outcome.map(|(_, changes)| changes);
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
    if let Revocation::Grants(range) = revocation {
        // The command has ended the first live grant, and invalidated the key's guards.
        end_range(state, &mut changes, *range);
    }

    // A change of an alias also writes the region's row, which must keep its fence.
    if let Some(Some(Row::Region(region))) = changes.pending(&RowKey::Region) {
        let mut region = Arc::clone(region);
        Arc::make_mut(&mut region).fenced = state.region().is_some_and(|own| own.fenced);
        changes.put(Row::Region(region));
    }
    Ok(changes)
}

/// Changes a replicated row that this fenced region managed in its backup. Another region will manage the row
/// after the readmission, and merges the change then. Returns `None` for any other row.
fn apply_to_shared_row(state: &State, command: &Command) -> Option<Outcome> {
    let (name, setting, value) = match command {
        Command::PutIamResource(row) => {
            let held = state.iam_resource(&row.id)?;
            return may_revoke_while_fenced(state, &**held).then(|| put_iam_resource::store(state, row));
        }
        Command::PutKeyPolicy(put) => (
            put.key,
            Setting::Policy,
            Some(Value::Policy(put.policy.as_str().into())),
        ),
        Command::TagResource(tag) => {
            let (name, value) = tag.tags.first()?.clone();
            (tag.key, Setting::Tag(name), Some(Value::Text(value)))
        }
        Command::UntagResource(untag) => (untag.key, Setting::Tag(untag.tag_keys.first()?.clone()), None),
        Command::DeleteAlias(delete) => {
            let account = delete.account;
            let key_id = state.alias(account, &delete.alias)?.key_id;
            (
                KeyName { account, key_id },
                Setting::Alias(delete.alias.clone()),
                None,
            )
        }
        Command::UpdateAlias(set) if state.has_level(DECIDED_REVOCATIONS_LEVEL) => {
            return move_shared_alias(state, set);
        }
        Command::ChangeKmipObject(change) => (
            change.key,
            Setting::KmipState,
            Some(Value::KmipState(Box::new(change.object.clone()))),
        ),
        _ => return None,
    };

    let held = managed_key(state, &name)?;
    let mut key = Key::clone(held);
    key.set(&setting, value);

    let mut changes = Changes::none();
    Some(write_settings(state, &mut changes, held, key).map(|reply| (reply, changes)))
}

/// The key, if its copies share its settings and this one was their primary in the backup.
fn managed_key<'a>(state: &'a State, name: &KeyName) -> Option<&'a Arc<Key>> {
    state
        .key(name)
        .filter(|key| key.shares_settings() && !key.is_replica())
}

/// Like [`apply_to_shared_row`], for an alias that moves between two such keys. The new key asks for the alias first,
/// so that the old one passes it on.
fn move_shared_alias(state: &State, set: &SetAlias) -> Option<Outcome> {
    let account = set.key.account;
    let key_id = state.alias(account, &set.alias)?.key_id;
    let steps = [
        (managed_key(state, &set.key)?, Some(Value::Present)),
        (managed_key(state, &KeyName { account, key_id })?, None),
    ];

    let mut view = state.clone();
    let mut changes = Changes::none();
    for (held, value) in steps {
        let mut key = Key::clone(held);
        key.set(&Setting::Alias(set.alias.clone()), value);
        if let Err(error) = write_settings(&view, &mut changes, held, key) {
            return Some(Err(error));
        }
        view.write(changes.clone().into_parts().0);
    }
    Some(Ok((Reply::Done, changes)))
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
