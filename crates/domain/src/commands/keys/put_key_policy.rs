//! PutKeyPolicy.

use crate::commands::Outcome;
use crate::model::command::PutKeyPolicy;
use crate::model::setting::Setting;
use crate::rules::keys::replace_key;
use crate::rules::validation::{check_policy, check_text_bytes};
use crate::{Changes, Operation, Reply, State, UsableKey};

/// Replaces the key policy. The proposer has validated its content.
pub(crate) fn handle(state: &State, command: &PutKeyPolicy) -> Outcome {
    let key = UsableKey::check(state, &command.key, Operation::PutKeyPolicy)?.key();
    check_policy(&command.policy)?;

    let mut changed = key.as_ref().clone();
    changed.policy = command.policy.as_str().into();
    changed.close_disputes(&Setting::Policy);

    let mut changes = Changes::none();
    if changed != **key {
        check_text_bytes(&changed)?;
        replace_key(&mut changes, &changed, |key| key.raise_authz_revision());
    }
    Ok((Reply::Done, changes))
}
