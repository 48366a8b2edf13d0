//! Keeps a node from forming a group with members whose binaries cannot reach the floor.
//!
//! A leader raises its region to the floor with only a quorum, which cannot be undone. Because of this check, that
//! happens only once a majority has been upgraded. Until then an upgraded node takes no part, and can be rolled back.
//!
//! At the floor no check is needed: an old binary stops when it reads the entry that raised the level.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use kms_proto::floor::{OLDEST_SERVED_LEVEL, is_below_floor};
use kms_proto::internal::raft::v1 as pb;
use tokio::sync::watch;

use super::peer::{CallError, Peer};
use crate::state_machine::View;
use crate::type_config::NodeId;

/// Timeout for a member to report its feature level.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// What this node knows about the binaries of the other members.
pub(crate) struct OldMembers {
    views: watch::Receiver<Arc<View>>,
    binaries: Mutex<BTreeMap<NodeId, Binary>>,
}

/// A member's binary, as it last identified itself.
struct Binary {
    /// The nonce changes at every start, so it shows when another binary may be running.
    boot_nonce: Bytes,
    is_too_old: bool,
}

impl OldMembers {
    pub(crate) fn new(views: watch::Receiver<Arc<View>>) -> Self {
        Self {
            views,
            binaries: Mutex::default(),
        }
    }

    /// Whether members must pass [`Self::check`].
    pub(super) fn are_excluded(&self) -> bool {
        self.views.borrow().level_below_floor().is_some()
    }

    /// Checks the member that sent `header`. Headers carry no level, so this may have to query the member.
    ///
    /// # Errors
    /// [`CallError::TooOld`], or the reason why the query failed.
    pub(super) async fn check(&self, member: &Peer, header: &pb::CallHeader) -> Result<(), CallError> {
        let known = self
            .binaries()
            .get(&member.node_id())
            .filter(|binary| binary.boot_nonce == header.boot_nonce)
            .map(|binary| binary.is_too_old);
        let is_too_old = match known {
            Some(is_too_old) => is_too_old,
            None => self.query(member).await?,
        };

        if is_too_old {
            return Err(CallError::TooOld(member.node_id()));
        }
        Ok(())
    }

    /// Asks a member for its level, and returns whether it is too old.
    async fn query(&self, member: &Peer) -> Result<bool, CallError> {
        let (response, header) = member.identify_unverified(RESPONSE_TIMEOUT).await?;
        let is_too_old = is_below_floor(response.feature_level);
        let binary = Binary {
            boot_nonce: header.boot_nonce,
            is_too_old,
        };

        let previous = self.binaries().insert(member.node_id(), binary);
        if is_too_old && previous.is_none_or(|previous| !previous.is_too_old) {
            tracing::warn!(
                peer = member.node_id(),
                "ignoring a member until it is upgraded, because it cannot reach feature level {OLDEST_SERVED_LEVEL}"
            );
        }
        Ok(is_too_old)
    }

    /// Returns the members that were too old when they last identified themselves.
    pub(crate) fn node_ids(&self) -> Vec<NodeId> {
        self.binaries()
            .iter()
            .filter(|(_, binary)| binary.is_too_old)
            .map(|(node_id, _)| *node_id)
            .collect()
    }

    fn binaries(&self) -> MutexGuard<'_, BTreeMap<NodeId, Binary>> {
        self.binaries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
