//! The leader's steps: the scheduled rotation, retirement, and the commit and completion of a root key.

use super::{Hierarchy, POLL_INTERVAL};
use kms_crypto::wrap::RootKeyId;
use kms_domain::State;
use kms_domain::model::key_hierarchy::{CompleteRootKey, HierarchyChange, RotateWrappingKey};
use kms_platform::errors::OperationError;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// The delay after a step has failed.
const RETRY_DELAY: Duration = Duration::from_secs(2);

pub(super) async fn run(node: Arc<Hierarchy>) {
    loop {
        sleep(POLL_INTERVAL).await;
        if !node.raft.is_leader() {
            continue;
        }
        // Apply checks each step against the state, so a stale view is harmless.
        let view = node.raft.view();
        let done = match next_step(&node, &view.state) {
            Ok(Some(step)) => node.change(step).await,
            other => other.map(drop),
        };
        if let Err(error) = done {
            tracing::warn!(%error, "cannot advance a rotation of the wrapping key or the root key");
            sleep(RETRY_DELAY).await;
        }
    }
}

fn next_step(node: &Hierarchy, state: &State) -> Result<Option<HierarchyChange>, OperationError> {
    let Some(row) = state.key_hierarchy() else {
        return Ok(None);
    };
    if let Some(key) = row.retiring.iter().find(|key| state.may_retire(key)) {
        return Ok(Some(HierarchyChange::RetireWrappingKey(key.id)));
    }
    if let Some(step) = root_key_step(node, state)? {
        return Ok(Some(step));
    }
    if row
        .schedule
        .is_some_and(|schedule| schedule.next <= state.log_time())
    {
        let key = node.keyring.next_wrapping_key(state)?;
        let rotation = RotateWrappingKey { key, destroys: false };
        return Ok(Some(HierarchyChange::RotateWrappingKey(rotation)));
    }
    Ok(None)
}

fn root_key_step(node: &Hierarchy, state: &State) -> Result<Option<HierarchyChange>, OperationError> {
    let Some(rotation) = state.root_key_rotation() else {
        return Ok(None);
    };
    let new_key = rotation.new_key;
    let members = node.raft.member_ids();
    if !rotation.unconfirmed_seals.is_empty() || !members.iter().all(|id| rotation.is_done(*id)) {
        return Ok(None);
    }
    if rotation.committed {
        return Ok(Some(HierarchyChange::CompleteRootKey(CompleteRootKey {
            new_key,
            members,
        })));
    }
    // A leader that has just restarted may not have obtained the new key again yet.
    let Some(new) = node.keyring.root_with_id(RootKeyId(new_key)) else {
        return Ok(None);
    };
    let commit = node.keyring.keys_wrapped_by(state, &new, members)?;
    Ok(Some(HierarchyChange::CommitRootKey(commit)))
}
