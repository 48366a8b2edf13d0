//! Enforces feature levels. A new kind of command enters the log only when every member can decode it, and a
//! binary that is too old for its region stops with a clear message instead of a decoding error.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kms_domain::{Proposal, State};
use kms_proto::internal::raft::v1 as pb;
use tokio::task::JoinSet;

use super::{Core, Node};
use crate::error::ProposeError;
use crate::type_config::NodeId;

/// Timeout for a member to report its feature level.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The feature level support of a member's binary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemberLevel {
    /// The highest feature level that the binary supports.
    pub feature_level: u32,
    /// Whether the member agrees to raise the region to that level now, without an operator.
    pub raises: bool,
}

/// Checks that a binary that supports `feature_level` can read the region's log.
///
/// # Errors
/// A message for the operator, if the region is at a higher level.
pub(crate) fn check_level_supported(state: &State, feature_level: u32) -> Result<(), String> {
    match state.region() {
        Some(region) if region.feature_level > feature_level => Err(format!(
            "the region has feature level {}, but this binary supports only level {feature_level}: upgrade \
             this node to the version that the other nodes run",
            region.feature_level
        )),
        _ => Ok(()),
    }
}

impl Core {
    /// Rejects a proposal that needs a higher feature level than the region has, and any proposal below the
    /// floor. A stale view is safe to use here, because the level never decreases.
    pub(super) fn check_proposal_level(&self, proposal: &Proposal) -> Result<(), ProposeError> {
        if let Some(reason) = self.why_below_floor() {
            return Err(ProposeError::Unavailable(reason));
        }

        let needed = kms_encoding::feature_level_of(proposal);
        let view = Arc::clone(&self.views.borrow());
        match view.state.region() {
            Some(region) if region.feature_level < needed => Err(ProposeError::TooNew(format!(
                "this operation needs feature level {needed}, but the region is at level {}. Upgrade all \
                 nodes, then run `kmsctl region raise-feature-level` or wait for the level to be raised \
                 automatically (by default after a day)",
                region.feature_level
            ))),
            _ => Ok(()),
        }
    }

    /// Whether this node has run long enough to agree to an automatic raise of the feature level.
    pub(crate) fn raises_feature_level(&self) -> bool {
        let after = Duration::from_secs(self.settings.raise_feature_level_after_s);
        !after.is_zero() && self.started_at.elapsed() >= after
    }
}

impl Node {
    /// The highest feature level that this binary supports.
    pub fn feature_level(&self) -> u32 {
        self.inner.core.feature_level
    }

    /// Whether this node has run long enough to agree to an automatic raise of the region's feature level.
    pub fn raises_feature_level(&self) -> bool {
        self.inner.core.raises_feature_level()
    }

    /// Queries the feature level support of every member, including learners and this node.
    ///
    /// # Errors
    /// A message for the operator if a member does not respond, since it could be running any version.
    pub async fn feature_levels(&self) -> Result<BTreeMap<NodeId, MemberLevel>, String> {
        let core = &self.inner.core;
        let membership = Arc::clone(&core.observed.membership.borrow());

        let mut levels = BTreeMap::new();
        let mut calls = JoinSet::new();
        for (node_id, _) in membership.nodes() {
            if *node_id == self.node_id() {
                let own = MemberLevel {
                    feature_level: core.feature_level,
                    raises: core.raises_feature_level(),
                };
                levels.insert(*node_id, own);
            } else if let Some(peer) = core.peer(*node_id) {
                calls.spawn(async move { (peer.node_id(), peer.identify(RESPONSE_TIMEOUT).await) });
            }
        }

        while let Some(response) = calls.join_next().await {
            let (node_id, response) = response.map_err(|error| error.to_string())?;
            let response = response.map_err(|error| {
                format!("node {node_id} did not report its feature level: {error}; start it, or remove it")
            })?;
            levels.insert(node_id, MemberLevel::from_response(&response));
        }
        Ok(levels)
    }
}

impl MemberLevel {
    fn from_response(response: &pb::IdentifyResponse) -> Self {
        Self {
            feature_level: response.feature_level,
            raises: response.raises_feature_level,
        }
    }
}
