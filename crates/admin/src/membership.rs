//! AddNode, RemoveNode, SetNodeAddress and TransferLeader. Only the leader runs them. Other nodes return an
//! error that names the leader.

use std::time::Duration;

use crate::call::{AdminCall, PROGRESS_INTERVAL, QUORUM_TIMEOUT};
use crate::convert::members;
use kms_domain::KmsError;
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_raft::{MembershipError, NewNode, Node, NodeId, StoreId};
use tokio::time::Instant;

/// The timeout for a membership change that reports no progress. It is shorter than kmsctl's, so that the operator
/// receives the error that shows how far a new node is.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(50);

impl AdminCall {
    /// Adds a node, and returns once it is a voter and has applied that membership change.
    pub(crate) async fn add_node(
        &self,
        request: v1::AddNodeRequest,
    ) -> Result<v1::AddNodeResponse, OperationError> {
        let new = required_node(request.node)?;
        self.await_missed_revocations().await?;

        let deadline = Instant::now() + CHANGE_TIMEOUT;
        let report_at = self
            .progress_token
            .is_some()
            .then(|| Instant::now() + PROGRESS_INTERVAL);
        self.raft.add_node_with_report(&new, report_at, deadline).await?;
        let members = members(&self.raft.status());
        Ok(v1::AddNodeResponse { members })
    }

    /// Changes a member's Raft address.
    pub(crate) async fn set_node_address(
        &self,
        request: v1::SetNodeAddressRequest,
    ) -> Result<v1::SetNodeAddressResponse, OperationError> {
        let moved = required_node(request.node)?;
        self.await_missed_revocations().await?;

        let deadline = Instant::now() + CHANGE_TIMEOUT;
        self.raft.set_address(&moved, deadline).await?;
        let members = members(&self.raft.status());
        Ok(v1::SetNodeAddressResponse { members })
    }
}

fn required_node(node: Option<v1::NodeAddress>) -> Result<NewNode, OperationError> {
    let node = node.ok_or_else(|| KmsError::Validation("node is missing".to_owned()))?;
    new_node(&node)
}

/// Converts a node address from a request.
pub(crate) fn new_node(node: &v1::NodeAddress) -> Result<NewNode, OperationError> {
    Ok(NewNode {
        node_id: node.node_id,
        address: node.raft_address.clone(),
        store_id: node.store_id.as_deref().map(store_id).transpose()?,
    })
}

impl AdminCall {
    /// Removes a node permanently. If it is the leader, it first transfers leadership, and the operator must
    /// repeat the call.
    pub(crate) async fn remove_node(
        &self,
        request: v1::RemoveNodeRequest,
    ) -> Result<v1::RemoveNodeResponse, OperationError> {
        self.await_missed_revocations().await?;

        // Another operator may have replaced the disk since the caller looked.
        let is_other_disk = |member: &v1::Member| {
            member.node_id == request.node_id
                && request.store_id.as_ref().is_some_and(|id| *id != member.store_id)
        };
        if members(&self.raft.status()).iter().any(is_other_disk) {
            let text = format!("node {} has another disk than the request names", request.node_id);
            return Err(KmsError::IdentityConflict(text).into());
        }

        let deadline = Instant::now() + CHANGE_TIMEOUT;
        self.raft.remove_node(request.node_id, deadline).await?;

        // A verifier of exported audit trails learns from this response whose trail may be lost.
        let former = self.raft.former_members();
        let removed = former.iter().find(|member| member.node_id == request.node_id);
        Ok(v1::RemoveNodeResponse {
            members: members(&self.raft.status()),
            generation: removed
                .map(|member| member.generation)
                .filter(|number| *number > 0),
        })
    }

    /// Transfers leadership to the given voter, or by default to the most up-to-date one.
    pub(crate) async fn transfer_leader(
        &self,
        request: v1::TransferLeaderRequest,
    ) -> Result<v1::TransferLeaderResponse, OperationError> {
        self.await_missed_revocations().await?;

        let target = match request.target_node_id {
            Some(target) => target,
            None => most_up_to_date_voter(&self.raft)?,
        };
        let deadline = Instant::now() + QUORUM_TIMEOUT;
        self.raft.transfer_leader(target, deadline).await?;
        let term = self.raft.status().term;
        Ok(v1::TransferLeaderResponse {
            leader_id: target,
            term,
        })
    }
}

/// Returns the reachable voter, other than this node, that has the longest log.
fn most_up_to_date_voter(raft: &Node) -> Result<NodeId, OperationError> {
    let status = raft.status();
    if !raft.is_leader() {
        return Err(MembershipError::NotLeader {
            leader: status.leader,
        }
        .into());
    }
    let successor = raft.successor();
    successor.ok_or_else(|| KmsError::Validation("no other voter is reachable".to_owned()).into())
}

fn store_id(text: &str) -> Result<StoreId, OperationError> {
    text.parse::<kms_domain::vocabulary::StoreId>()
        .map(|id| StoreId(id.0))
        .map_err(|e| KmsError::Validation(format!("store_id: {e}")).into())
}
