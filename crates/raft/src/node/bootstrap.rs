//! Bootstraps a region with its first membership and its first command. This happens only at an operator's
//! request.

use std::collections::BTreeMap;

use kms_domain::Proposal;
use openraft::errors::{InitializeError, RaftError};
use tokio::time::Instant;

use super::{Applied, NewNode, Node};
use crate::describe;
use crate::error::{BootstrapError, ProposeError};
use crate::type_config::{Member, NodeId};

impl Node {
    /// Creates the Raft group with `members` as voters, and proposes the region's first command.
    ///
    /// `members` must include this node. Every member must be running, belong to no group, and be reachable
    /// from all the others.
    ///
    /// An interrupted bootstrap can be repeated. If the group exists, only the command is proposed, and the
    /// state machine rejects it if the region exists too.
    ///
    /// # Errors
    /// [`BootstrapError`].
    pub async fn bootstrap(
        &self,
        members: &[NewNode],
        first: &Proposal,
        deadline: Instant,
    ) -> Result<Applied, BootstrapError> {
        let own_id = self.node_id();
        if !members.iter().any(|member| member.node_id == own_id) {
            return Err(BootstrapError::Refused(format!(
                "the member list must include node {own_id}, which received the request"
            )));
        }
        // A member whose disk was emptied looks like a new node, but must not start a second group.
        if let Some(why) = self.exclusion() {
            return Err(BootstrapError::Refused(why.to_string()));
        }
        let raft = &self.inner.core.raft;
        let stopped = |error: String| BootstrapError::Propose(ProposeError::Fatal(error));
        if !raft
            .is_initialized()
            .await
            .map_err(|error| stopped(describe::fatal(&error)))?
        {
            let voters = self.identify_all(members, deadline).await;
            let voters = voters.map_err(BootstrapError::Refused)?;
            match raft.initialize(voters).await {
                Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {}
                Err(RaftError::APIError(error)) => return Err(BootstrapError::Refused(error.to_string())),
                Err(RaftError::Fatal(error)) => return Err(stopped(describe::fatal(&error))),
            }
        }
        Ok(self.propose(first, deadline).await?)
    }

    async fn identify_all(
        &self,
        members: &[NewNode],
        deadline: Instant,
    ) -> Result<BTreeMap<NodeId, Member>, String> {
        let core = &self.inner.core;
        let mut voters = BTreeMap::new();
        for new in members {
            let found = core.identify(new.node_id, &new.address, deadline).await?;
            if let Some(problem) = found.other_root_key {
                return Err(problem);
            }
            if found.feature_level < core.feature_level {
                return Err(format!(
                    "node {} runs an older version than this node: upgrade it before you bootstrap the \
                     region",
                    new.node_id
                ));
            }
            if found.initialized {
                return Err(format!("node {} already belongs to a Raft group", new.node_id));
            }
            new.check_store_id(found.member.store_id)?;
            voters.insert(new.node_id, found.member);
        }

        for (node_id, member) in &voters {
            let verifiers = voters.iter().map(|(id, verifier)| (*id, verifier.clone()));
            core.verify_address_from(verifiers, *node_id, member).await?;
        }
        Ok(voters)
    }
}
