//! Keeps a node from forming a group with members whose binaries cannot reach the floor.
//!
//! A leader raises its region to the floor with only a quorum, which cannot be undone. Because of this check, that
//! happens only once a majority has been upgraded. Until then an upgraded node takes no part, and can be rolled back.
//!
//! At the floor, an old binary stops when it reads the entry that raised the level, or a snapshot. Release
//! 0.1.0 would accept the snapshot, so the leader asks for a member's level before it sends one.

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
    level: u32,
}

impl OldMembers {
    pub(crate) fn new(views: watch::Receiver<Arc<View>>) -> Self {
        Self {
            views,
            binaries: Mutex::default(),
        }
    }

    /// Whether every call and response must pass [`Self::check`].
    pub(super) fn are_excluded(&self) -> bool {
        self.views.borrow().level_below_floor().is_some()
    }

    /// Checks the member that sent `header`. Headers carry no level, so this may have to query the member.
    ///
    /// # Errors
    /// [`CallError::TooOld`], or the reason why the query failed.
    pub(super) async fn check(&self, member: &Peer, header: &pb::CallHeader) -> Result<(), CallError> {
        if is_below_floor(self.level_of(member, header).await?) {
            return Err(CallError::TooOld(member.node_id()));
        }
        Ok(())
    }

    /// Returns the highest level that the sender of `header` supports. Release 0.1.0 reports zero.
    ///
    /// # Errors
    /// If the member had to be queried, and that failed.
    pub(super) async fn level_of(&self, member: &Peer, header: &pb::CallHeader) -> Result<u32, CallError> {
        let known = self
            .binaries()
            .get(&member.node_id())
            .filter(|binary| binary.boot_nonce == header.boot_nonce)
            .map(|binary| binary.level);

        match known {
            Some(level) => Ok(level),
            None => self.query(member).await,
        }
    }

    /// Asks a member for its level, and remembers it.
    async fn query(&self, member: &Peer) -> Result<u32, CallError> {
        let (response, header) = member.identify_unverified(RESPONSE_TIMEOUT).await?;
        let level = response.feature_level;
        let binary = Binary {
            boot_nonce: header.boot_nonce,
            level,
        };

        let previous = self.binaries().insert(member.node_id(), binary);
        if is_below_floor(level) && previous.is_none_or(|previous| previous.level != level) {
            tracing::warn!(
                peer = member.node_id(),
                "ignoring a member until it is upgraded, because it cannot reach feature level {OLDEST_SERVED_LEVEL}"
            );
        }
        Ok(level)
    }

    /// Returns the members that were too old when they last identified themselves.
    pub(crate) fn node_ids(&self) -> Vec<NodeId> {
        self.binaries()
            .iter()
            .filter(|(_, binary)| is_below_floor(binary.level))
            .map(|(node_id, _)| *node_id)
            .collect()
    }

    fn binaries(&self) -> MutexGuard<'_, BTreeMap<NodeId, Binary>> {
        self.binaries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
