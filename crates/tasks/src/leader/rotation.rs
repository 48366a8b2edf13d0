//! Automatic key rotation: the leader generates new material for keys whose rotation is due in log time.

use super::{Leader, propose};
use kms_domain::model::command::{NewMaterial, RotateKey};
use kms_domain::model::key::KeyName;
use kms_domain::{Command, Guard, State};
use kms_platform::errors::OperationError;

/// The most keys rotated in one poll. The rest wait for the next poll.
const KEYS_PER_POLL_MAX: usize = 100;

/// Rotates the keys that are due. A repeated command has no effect, so it is safe if two leaders both run
/// this.
pub(super) async fn rotate_due(leader: &Leader) {
    let view = leader.raft.view();
    let due: Vec<KeyName> = view.state.keys_to_rotate().take(KEYS_PER_POLL_MAX).collect();
    for key in due {
        match decide(leader, &view.state, key) {
            Ok((guard, command)) => propose(leader, guard, command).await,
            Err(error) => {
                tracing::warn!(key = %key.key_id, %error, "cannot generate material for a rotation")
            }
        }
    }
}

fn decide(leader: &Leader, state: &State, name: KeyName) -> Result<(Guard, Command), OperationError> {
    let (key, _) = state.existing_key(&name)?;
    let (material_id, wrapped) = leader
        .keyring
        .generate_material(state, name, key.spec, key.origin)?;
    let guard = Guard {
        keys: vec![(name, Some(key.revisions.authz))],
        wrapping_key: Some(wrapped.wrapping_key),
        decided_at: leader.clock.now(),
        ..Guard::default()
    };
    let material = NewMaterial { material_id, wrapped };
    let command = Command::RotateKeyAutomatically(RotateKey { key: name, material });
    Ok((guard, command))
}
