//! Founding a region: its first membership and its first command. Only an operator asks for it.

use std::collections::BTreeMap;

use kms_domain::Proposal;
use openraft::errors::{InitializeError, RaftError};
use tokio::time::Instant;

use super::{Applied, NewNode, Node};
use crate::error::{BootstrapError, ProposeError};
use crate::type_config::{Member, NodeId};

impl Node {
    /// Founds the region with these voters, this node among them, and proposes the region's first command. Every other
    /// voter must be running and part of no group, and each must reach every other at its address. On a region that was
    /// founded before, only the command is proposed, which the state machine refuses if the region exists; so a
    /// broken-off bootstrap can be repeated.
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
        // An emptied disk of a region's member knows of no region; a second one must not be made of it.
        if let Some(why) = self.exclusion() {
            return Err(BootstrapError::Refused(why.to_string()));
        }
        let raft = &self.inner.core.raft;
        let stopped = |error: String| BootstrapError::Propose(ProposeError::Fatal(error));
        if !raft
            .is_initialized()
            .await
            .map_err(|error| stopped(error.to_string()))?
        {
            let voters = self.identify_all(members, deadline).await;
            let voters = voters.map_err(BootstrapError::Refused)?;
            match raft.initialize(voters).await {
                Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {}
                Err(RaftError::APIError(error)) => return Err(BootstrapError::Refused(error.to_string())),
                Err(RaftError::Fatal(error)) => return Err(stopped(error.to_string())),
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
