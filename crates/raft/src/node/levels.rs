//! Feature levels: nothing new enters the log before every member reads it, and a program that is too old for its region
//! says so instead of stopping at an entry that it does not know.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kms_domain::feature_level::FIRST_LEVEL;
use kms_domain::{Proposal, State};
use kms_proto::internal::raft::v1 as pb;
use tokio::task::JoinSet;

use super::{Core, Node};
use crate::error::ProposeError;
use crate::type_config::NodeId;

/// The longest that a member may take to say what it knows.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// What a member's program knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemberLevel {
    /// The newest feature level that it knows.
    pub feature_level: u32,
    /// Whether it would have the region take that level now, without an operator.
    pub raises: bool,
}

/// # Errors
/// When the region writes what this program does not read.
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
    /// Refuses what a member of the region might not read. A level never falls, so that a view that is behind does.
    pub(super) fn check_proposal_level(&self, proposal: &Proposal) -> Result<(), ProposeError> {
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

    /// Whether this node would have its region take the newest level.
    pub(crate) fn raises_feature_level(&self) -> bool {
        let after = Duration::from_secs(self.settings.raise_feature_level_after_s);
        !after.is_zero() && self.started_at.elapsed() >= after
    }
}

impl Node {
    /// The newest feature level that this program knows.
    pub fn feature_level(&self) -> u32 {
        self.inner.core.feature_level
    }

    /// Whether this node would have its region take the newest level that it knows, now.
    pub fn raises_feature_level(&self) -> bool {
        self.inner.core.raises_feature_level()
    }

    /// What the program of each member knows, learners and this node included.
    ///
    /// # Errors
    /// When a member does not say: it may run any version.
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
            feature_level: feature_level_of(response),
            raises: response.raises_feature_level,
        }
    }
}

/// The level that the program knows which gave this answer: one that does not tell knows the first.
pub(super) fn feature_level_of(response: &pb::IdentifyResponse) -> u32 {
    response.feature_level.max(FIRST_LEVEL)
}
