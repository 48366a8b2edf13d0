//! Applies what this region knows of the addressed region's own copy of a multi-Region key. See
//! [`kms_domain::model::peer_keys`]. `kms-authz` has already enforced that copy's policy and grants.

use kms_domain::model::command::ChangePeerKey;
use kms_domain::model::error::StateProblem;
use kms_domain::model::key::KeyName;
use kms_domain::model::peer_keys::{KeyChange, PeerKey};
use kms_domain::vocabulary::{KeyArn, Timestamp};
use kms_domain::{Command, KmsError, Operation, Resolved, State};
use std::sync::Arc;

/// Whether a call reads or changes the record of the addressed region's copy. Once that region is lost, its callers
/// can lift any refusal in this way.
pub(crate) fn manages_record(
    state: &State,
    settings: &PeerKey,
    own: &Resolved,
    operation: Operation,
) -> bool {
    let own = &own.key;
    let is_regional = match operation {
        Operation::CancelKeyDeletion => true,
        Operation::EnableKey if settings.is_linked_with(own) => {
            own.enabled && (!settings.is_enabled_beside(own) || settings.usable_until.is_some())
        }
        Operation::EnableKey | Operation::DisableKey | Operation::GetKeyPolicy | Operation::PutKeyPolicy => {
            !settings.is_linked_with(own)
        }
        _ => false,
    };
    is_regional && state.is_lost(&settings.region)
}

/// Gives the key the state and the settings of the addressed region's copy.
///
/// # Errors
/// If that copy lacks the alias that names the key, or the imported material that the operation needs.
pub fn impose(
    settings: &PeerKey,
    resolved: &mut Resolved,
    operation: Operation,
    now: Timestamp,
) -> Result<(), KmsError> {
    if let Some(row) = &resolved.alias
        && !settings.is_linked_with(&resolved.key)
        && !settings.aliases.contains(&row.alias)
    {
        return Err(KmsError::NotFound(format!(
            "{} does not name this key in {}.",
            row.alias, settings.region
        )));
    }
    if operation.uses_keys() && settings.usable_until.is_some_and(|until| until <= now) {
        return Err(KmsError::InvalidState(
            resolved.arn.clone(),
            StateProblem::PendingImport,
        ));
    }

    resolved.key = Arc::new(settings.imposed_on(&resolved.key, &resolved.arn));
    Ok(())
}

/// Turns a command for the key `own` into one for the record of the copy `addressed`.
pub(crate) fn record_command(command: Command, own: &KeyArn, addressed: &KeyArn) -> Command {
    let mut change = KeyChange::default();
    match command {
        Command::EnableKey(_) => change.enabled = Some(true),
        Command::DisableKey(_) | Command::DisableLinkedKey(_) => change.enabled = Some(false),
        Command::CancelKeyDeletion(_) => change.cancels_deletion = true,
        Command::PutKeyPolicy(put) => {
            change.policy = Some(put.policy.replace(&own.to_text(), &addressed.to_text()).into());
        }
        other => return other,
    }

    Command::ChangePeerKey(Box::new(ChangePeerKey {
        region: addressed.region.clone(),
        key: KeyName {
            account: addressed.account,
            key_id: addressed.key_id,
        },
        change,
    }))
}
