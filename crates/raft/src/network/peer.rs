//! The client for one peer. It verifies the sender of every response before returning it.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use kms_proto::floor::PREVIOUS_RELEASE;
use kms_proto::internal::raft::v1 as pb;
use kms_proto::internal::raft::v1::raft_internal_client::RaftInternalClient;
use openraft::errors::{NetworkError, RPCError, Unreachable};
use prost::Message as _;
use tonic::transport::Channel;
use tonic::{Code, ConnectError, Request, Response, Status};

use super::dial::DialError;
use super::local_node::LocalNode;
use super::old_members::check_level;
use crate::settings::RaftSettings;
use crate::type_config::{Member, NodeId, TypeConfig};

/// Why a call to a peer failed.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum CallError {
    /// The call was never sent, so it had no effect.
    #[error("node {0} is not reachable: {1}")]
    NotSent(NodeId, String),
    /// The peer rejected the caller, so the call had no effect.
    #[error("node {0} rejected this node: {1}")]
    RefusedByPeer(NodeId, String),
    /// No response arrived. The call may have been executed.
    #[error("no response from node {0}: {1}")]
    NoResponse(NodeId, String),
    /// The response's header does not match the expected peer.
    #[error("rejected a response that claims to be from node {0}: {1}")]
    ResponseRejected(NodeId, String),
    /// The peer's binary cannot reach the floor, so it was sent nothing, or its response was ignored.
    #[error(
        "node {0} runs a release before {PREVIOUS_RELEASE}: upgrade it together with the region's other nodes"
    )]
    TooOld(NodeId),
}

impl From<CallError> for RPCError<TypeConfig> {
    fn from(error: CallError) -> Self {
        match error {
            CallError::NotSent(..) | CallError::RefusedByPeer(..) | CallError::TooOld(_) => {
                Self::Unreachable(Unreachable::new(&error))
            }
            CallError::NoResponse(..) | CallError::ResponseRejected(..) => {
                Self::Network(NetworkError::new(&error))
            }
        }
    }
}

/// A response with a header that identifies its sender.
pub(crate) trait PeerResponse {
    fn header(&self) -> Option<&pb::CallHeader>;
}

macro_rules! responses {
    ($($message:ident),+ $(,)?) => {
        $(impl PeerResponse for pb::$message {
            fn header(&self) -> Option<&pb::CallHeader> {
                self.header.as_ref()
            }
        })+
    };
}

responses!(
    IdentifyResponse,
    AppendEntriesResponse,
    VoteResponse,
    SnapshotProgress,
    InstallSnapshotResponse,
    TransferLeaderResponse,
    ForwardProposalResponse,
    ReadIndexResponse,
    ReadVoteResponse,
    ReadClockResponse,
    ConfirmMemberResponse,
    IntroduceResponse,
    ReachResponse,
);

/// A peer and a connection to it. Cheap to clone; clones share the connection.
#[derive(Clone)]
pub(crate) struct Peer {
    local: Arc<LocalNode>,
    node_id: NodeId,
    member: Member,
    client: Result<RaftInternalClient<Channel>, DialError>,
    pub(super) append_timeout: Duration,
}

impl Peer {
    pub(crate) fn new(
        local: Arc<LocalNode>,
        node_id: NodeId,
        member: Member,
        client: Result<RaftInternalClient<Channel>, DialError>,
        settings: &RaftSettings,
    ) -> Self {
        // Longer than an election timeout, so that a slow disk is not mistaken for a lost message. Heartbeats
        // have their own connection and timeout.
        let append_timeout = 2 * settings.lease();
        Self {
            local,
            node_id,
            member,
            client,
            append_timeout,
        }
    }

    pub(crate) fn node_id(&self) -> NodeId {
        self.node_id
    }

    /// The header of a call to this peer.
    pub(crate) fn header(&self) -> Option<pb::CallHeader> {
        Some(self.local.header(self.node_id))
    }

    /// Calls the peer, and checks that the response comes from the store in the membership.
    pub(crate) async fn call<Message, Reply, Calling>(
        &self,
        message: Message,
        timeout: Duration,
        rpc: impl FnOnce(RaftInternalClient<Channel>, Request<Message>) -> Calling,
    ) -> Result<Reply, CallError>
    where
        Reply: PeerResponse,
        Calling: Future<Output = Result<Response<Reply>, Status>>,
    {
        let failed =
            |error: &CallError| tracing::warn!(peer = self.node_id, %error, "a member is not responding");
        let (reply, header) = self.exchange(message, timeout, rpc).await.inspect_err(failed)?;
        self.check_sender(&header).await?;
        Ok(reply)
    }

    /// Queries the member's identity, applied index and feature level. Fails if the member is too old, because a
    /// field that it does not know would pass for an answer.
    pub(crate) async fn identify(&self, timeout: Duration) -> Result<pb::IdentifyResponse, CallError> {
        let (response, header) = self.identify_unverified(timeout).await?;
        self.check_sender(&header).await?;
        check_level(self, response.feature_level)?;
        Ok(response)
    }

    /// Like [`Peer::identify`], with only the checks of [`Peer::exchange`].
    pub(crate) async fn identify_unverified(
        &self,
        timeout: Duration,
    ) -> Result<(pb::IdentifyResponse, pb::CallHeader), CallError> {
        let message = pb::IdentifyRequest {
            header: self.header(),
        };
        self.exchange(message, timeout, |mut client, request| async move {
            client.identify(request).await
        })
        .await
    }

    /// Calls a peer whose store is not known yet. Checks only the cluster, region and node id, and also
    /// returns the response's header so that the caller can check the rest.
    pub(crate) async fn exchange<Message, Reply, Calling>(
        &self,
        message: Message,
        timeout: Duration,
        rpc: impl FnOnce(RaftInternalClient<Channel>, Request<Message>) -> Calling,
    ) -> Result<(Reply, pb::CallHeader), CallError>
    where
        Reply: PeerResponse,
        Calling: Future<Output = Result<Response<Reply>, Status>>,
    {
        let client = self.client()?;
        let calling = tokio::time::timeout(timeout, rpc(client, Request::new(message)));
        let reply = match calling.await {
            Ok(Ok(response)) => response.into_inner(),
            Ok(Err(status)) => return Err(self.failed(&status).await),
            Err(_) => return Err(self.timeout_error(timeout)),
        };
        let header = self.header_of(&reply)?;
        Ok((reply, header))
    }

    pub(super) fn client(&self) -> Result<RaftInternalClient<Channel>, CallError> {
        let client = self.client.clone();
        client.map_err(|error| CallError::NotSent(self.node_id, error.to_string()))
    }

    pub(super) fn timeout_error(&self, timeout: Duration) -> CallError {
        CallError::NoResponse(
            self.node_id,
            format!("timed out after {} ms", timeout.as_millis()),
        )
    }

    /// Whether both have the same node id, store and address.
    pub(super) fn is_same_as(&self, other: &Self) -> bool {
        self.node_id == other.node_id && self.member.is_same_as(&other.member)
    }

    /// The store and address that this client calls.
    pub(crate) fn member(&self) -> &Member {
        &self.member
    }

    /// Checks that a response comes from the store in the membership.
    pub(super) async fn check(&self, reply: &impl PeerResponse) -> Result<(), CallError> {
        self.check_sender(&self.header_of(reply)?).await
    }

    async fn check_sender(&self, header: &pb::CallHeader) -> Result<(), CallError> {
        let checked = self.local.check_boot(header, Some(self.member.store_id)).await;
        checked.map_err(|error| CallError::ResponseRejected(self.node_id, error.text))?;

        let old_members = &self.local.old_members;
        if old_members.are_excluded() {
            // Boxed to keep this rare query out of the future of every call.
            Box::pin(old_members.check(self, header)).await?;
        }
        Ok(())
    }

    /// Fails if the member is too old to be sent entries or a snapshot. Asks it for its level, unless that is known.
    pub(super) async fn check_binary(&self) -> Result<(), CallError> {
        let old_members = &self.local.old_members;
        if old_members.is_known_as_served(self.node_id) {
            return Ok(());
        }

        // Boxed to keep this rare query out of the future of every append.
        Box::pin(old_members.query(self)).await
    }

    /// Returns a response's header after checking its cluster, region and node id.
    fn header_of(&self, reply: &impl PeerResponse) -> Result<pb::CallHeader, CallError> {
        let refused = |text: String| CallError::ResponseRejected(self.node_id, text);
        let header = reply
            .header()
            .cloned()
            .ok_or_else(|| refused("it has no header".to_owned()))?;
        self.local
            .check_header_scope(&header, 0)
            .map_err(|error| refused(error.text))?;
        if header.node_id != self.node_id {
            return Err(refused(format!("it is from node {}", header.node_id)));
        }
        Ok(header)
    }

    /// Converts the status of a failed call to an error, after handling any rejection details in it.
    pub(super) async fn failed(&self, status: &Status) -> CallError {
        // The member may be restarting, with another binary.
        self.local.old_members.forget_served(self.node_id);

        self.handle_rejection(status).await;
        self.error_of(status)
    }

    /// Passes rejection details to the local node, which stops if they prove that its disk is an old copy.
    async fn handle_rejection(&self, status: &Status) {
        if status.code() != Code::PermissionDenied || status.details().is_empty() {
            return;
        }
        if let Ok(refusal) = pb::CallerRefused::decode(status.details()) {
            self.local
                .handle_rejection(self.node_id, self.member.store_id, &refusal)
                .await;
        }
    }

    fn error_of(&self, status: &Status) -> CallError {
        if let Some(reason) = why_not_sent(status) {
            return CallError::NotSent(self.node_id, reason);
        }
        match status.code() {
            Code::PermissionDenied | Code::Unauthenticated => {
                CallError::RefusedByPeer(self.node_id, status.message().to_owned())
            }
            code => CallError::NoResponse(self.node_id, format!("{code:?}: {}", status.message())),
        }
    }
}

/// Returns the cause if the call failed while connecting. After any other failure, such as a broken
/// connection, the peer may have received the call.
fn why_not_sent(status: &Status) -> Option<String> {
    let mut source = status.source();
    let mut connecting = false;
    let mut reason = None;
    while let Some(error) = source {
        connecting |= error.is::<ConnectError>();
        // Keep the innermost error. The outer ones only wrap it.
        reason = Some(error.to_string());
        source = error.source();
    }
    if connecting { reason } else { None }
}
