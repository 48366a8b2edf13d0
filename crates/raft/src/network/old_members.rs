//! Keeps a node from forming a group with members whose binaries cannot reach the floor.
//!
//! A leader raises its region to the floor with only a quorum, which cannot be undone. Because of this check, that
//! happens only once a majority has been upgraded. Until then an upgraded node takes no part, and can be rolled back.
//!
//! A leader sends such a member neither entries nor snapshots, because not every old binary notices a level that it
//! lacks. The member keeps running with its old state, but serves nobody, because it never reaches a read index.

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
        let known = self
            .binaries()
            .get(&member.node_id())
            .filter(|binary| binary.boot_nonce == header.boot_nonce)
            .map(|binary| binary.level);

        match known {
            Some(level) => check_level(member, level),
            None => self.query(member).await,
        }
    }

    /// Like [`Self::check`], but always asks the member for its level, and remembers that.
    pub(super) async fn query(&self, member: &Peer) -> Result<(), CallError> {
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
        check_level(member, level)
    }

    /// Whether the member has reported a served level, and no call to it has failed since.
    pub(super) fn is_known_as_served(&self, node_id: NodeId) -> bool {
        let binaries = self.binaries();
        binaries
            .get(&node_id)
            .is_some_and(|binary| !is_below_floor(binary.level))
    }

    /// Forgets a served level. A level that is too old stays, so that this node can still name the member.
    pub(super) fn forget_served(&self, node_id: NodeId) {
        self.binaries()
            .retain(|id, binary| *id != node_id || is_below_floor(binary.level));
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

/// A binary that reports no level has level zero, and so is too old like any other.
pub(super) fn check_level(member: &Peer, level: u32) -> Result<(), CallError> {
    if is_below_floor(level) {
        return Err(CallError::TooOld(member.node_id()));
    }
    Ok(())
}
