//! The gRPC service on the raft listener. Each handler checks the caller, then delegates to openraft or to
//! the node.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use kms_proto::internal::raft::v1 as pb;
use kms_proto::internal::raft::v1::raft_internal_server::{RaftInternal, RaftInternalServer};
use openraft::errors::RaftError;
use openraft::raft::{
    AppendEntriesRequest, TransferLeaderError, TransferLeaderRequest, VoteRequest, VoteResponse,
};
use tokio::time::Instant;
use tonic::{Request, Response, Status, Streaming};

use super::admission::{CallerRequirement, identity_of};
use super::local_node::CallingNode;
use crate::describe;
use crate::encoding;
use crate::error::ProposeError;
use crate::node::{Inner, ReadIndexError};
use crate::settings::MESSAGE_BYTES_MAX;
use crate::state_machine::{RaftSnapshot, SnapshotData};
use crate::type_config::{NodeId, SnapshotMeta, TypeConfig, Vote};
use crate::wire::{
    append_result_to_pb, end_of, entry_from_pb, log_id_from_pb, log_id_to_pb, stored_membership_from_pb,
    vote_from_pb, vote_to_pb,
};

/// Upper limit on the timeout that a peer may request.
const PEER_TIMEOUT_MAX: Duration = Duration::from_secs(30);

/// Serves the calls of peers. Add it to a tonic server whose TLS layer puts a
/// [`crate::CallingNode`] into the extensions of every request.
pub struct RaftService {
    node: Arc<Inner>,
}

impl RaftService {
    pub(crate) fn server(node: Arc<Inner>) -> RaftInternalServer<Self> {
        RaftInternalServer::new(Self { node })
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    fn header(&self) -> Option<pb::CallHeader> {
        Some(self.node.core.local.header(0))
    }

    /// Converts a peer's timeout to a local deadline, capped at [`PEER_TIMEOUT_MAX`].
    fn deadline(timeout_ms: u64) -> Instant {
        Instant::now() + Duration::from_millis(timeout_ms).min(PEER_TIMEOUT_MAX)
    }

    async fn vote_request(
        &self,
        request: Request<pb::VoteRequest>,
    ) -> Result<VoteRequest<TypeConfig>, Status> {
        let (caller, message) = self
            .node
            .admission
            .admit(request, CallerRequirement::Member)
            .await?;
        let vote = vote_from_pb(message.vote.as_ref()).map_err(malformed)?;
        if vote.leader_id.voted_for != caller {
            return Err(Status::permission_denied(
                "a node may request votes only for itself",
            ));
        }
        let mut rpc = VoteRequest::new(vote, message.last_log_id.as_ref().map(log_id_from_pb));
        // The message does not name the leader that authorized a transfer. It is the one of the preceding term.
        let precedes = |own: &Vote| own.leader_id.term.checked_add(1) == Some(vote.leader_id.term);
        rpc.leadership_transfer_from = self
            .node
            .core
            .durable_vote()
            .filter(|own| message.leadership_transfer && precedes(own));
        Ok(rpc)
    }

    fn vote_response(&self, answer: &VoteResponse<TypeConfig>) -> Response<pb::VoteResponse> {
        Response::new(pb::VoteResponse {
            header: self.header(),
            vote: Some(vote_to_pb(&answer.vote)),
            granted: answer.vote_granted,
            last_log_id: answer.last_log_id.as_ref().map(log_id_to_pb),
        })
    }
}

impl Inner {
    async fn report_vote(
        &self,
        caller: &CallingNode,
        request: pb::ReadVoteRequest,
    ) -> Result<pb::ReadVoteResponse, Status> {
        let admitted = self
            .admission
            .admit_message(caller, &request, CallerRequirement::Member);
        admitted.await?;
        let read_index = match &request.vote {
            Some(vote) => {
                let vote = vote_from_pb(Some(vote)).map_err(malformed)?;
                self.core.confirm_for_follower(caller.node_id, vote).await
            }
            None => None,
        };
        let vote = self.core.durable_vote();
        let vote = vote.ok_or_else(|| Status::unavailable("this node has not voted yet"))?;
        Ok(pb::ReadVoteResponse {
            header: Some(self.core.local.header(0)),
            vote: Some(vote_to_pb(&vote)),
            read_index,
        })
    }
}

fn malformed(error: impl std::fmt::Display) -> Status {
    Status::invalid_argument(error.to_string())
}

/// The status for a stopped Raft core. Peers treat this node as unreachable.
fn stopped(error: impl Into<RaftError<TypeConfig>>) -> Status {
    let RaftError::Fatal(error) = error.into();
    Status::unavailable(describe::fatal(&error))
}

/// Checks that `vote` is the caller's own committed vote, so that no member can act as another leader.
fn require_leader(caller: NodeId, vote: &Vote) -> Result<(), Status> {
    if vote.leader_id.voted_for == caller && vote.committed {
        return Ok(());
    }
    Err(Status::permission_denied(
        "this call requires the caller's own committed vote as leader",
    ))
}

#[tonic::async_trait]
impl RaftInternal for RaftService {
    async fn identify(
        &self,
        request: Request<pb::IdentifyRequest>,
    ) -> Result<Response<pb::IdentifyResponse>, Status> {
        self.node
            .admission
            .admit(request, CallerRequirement::RegionNode)
            .await?;
        let initialized = self.node.core.raft.is_initialized().await.map_err(stopped)?;
        let (root_key_id, other_root_key_ids) = self.node.core.reported_root_keys();
        Ok(Response::new(pb::IdentifyResponse {
            header: self.header(),
            initialized,
            root_key_id,
            other_root_key_ids,
            applied_index: self.node.core.applied_index(),
            feature_level: self.node.core.feature_level,
            raises_feature_level: self.node.core.raises_feature_level(),
            advertise: self.node.core.advertise.clone(),
            is_starting: self.node.core.is_starting.load(Ordering::Relaxed),
        }))
    }

    async fn append_entries(
        &self,
        request: Request<pb::AppendEntriesRequest>,
    ) -> Result<Response<pb::AppendEntriesResponse>, Status> {
        let (caller, message) = self
            .node
            .admission
            .admit(request, CallerRequirement::Member)
            .await?;
        self.node.admission.check_target_store(&message.target_store_id)?;
        let vote = vote_from_pb(message.vote.as_ref()).map_err(malformed)?;
        require_leader(caller, &vote)?;
        let entries: Result<Vec<_>, _> = message.entries.into_iter().map(entry_from_pb).collect();
        let rpc = AppendEntriesRequest {
            vote,
            prev_log_id: message.previous.as_ref().map(log_id_from_pb),
            entries: entries.map_err(malformed)?,
            leader_commit: message.leader_committed.as_ref().map(log_id_from_pb),
        };
        let end = end_of(&rpc);
        let answer = self
            .node
            .core
            .append_entries_that_fit(rpc)
            .await
            .map_err(stopped)?;
        let outcome = Some(append_result_to_pb(answer, end));
        Ok(Response::new(pb::AppendEntriesResponse {
            header: self.header(),
            outcome,
            full_disk: self.node.core.full_disk(),
        }))
    }

    async fn vote(&self, request: Request<pb::VoteRequest>) -> Result<Response<pb::VoteResponse>, Status> {
        let rpc = self.vote_request(request).await?;
        let answer = self.node.core.raft.vote(rpc).await.map_err(stopped)?;
        Ok(self.vote_response(&answer))
    }

    async fn pre_vote(
        &self,
        request: Request<pb::VoteRequest>,
    ) -> Result<Response<pb::VoteResponse>, Status> {
        let rpc = self.vote_request(request).await?;
        let answer = self.node.core.raft.pre_vote(rpc).await.map_err(stopped)?;
        Ok(self.vote_response(&answer))
    }

    async fn offer_snapshot(
        &self,
        request: Request<pb::OfferSnapshotRequest>,
    ) -> Result<Response<pb::SnapshotProgress>, Status> {
        let (caller, message) = self
            .node
            .admission
            .admit(request, CallerRequirement::Member)
            .await?;
        let next_chunk = self.node.inbox.offer(caller, &message.snapshot_name).await;
        Ok(Response::new(pb::SnapshotProgress {
            header: self.header(),
            next_chunk,
        }))
    }

    async fn send_snapshot_chunk(
        &self,
        request: Request<pb::SnapshotChunk>,
    ) -> Result<Response<pb::SnapshotProgress>, Status> {
        let (caller, message) = self
            .node
            .admission
            .admit(request, CallerRequirement::Member)
            .await?;
        let next_chunk = self.node.inbox.accept(caller, message).await.map_err(|error| {
            tracing::warn!(%error, "rejected a snapshot chunk");
            Status::data_loss(error.to_string())
        })?;
        Ok(Response::new(pb::SnapshotProgress {
            header: self.header(),
            next_chunk,
        }))
    }

    async fn install_snapshot(
        &self,
        request: Request<pb::InstallSnapshotRequest>,
    ) -> Result<Response<pb::InstallSnapshotResponse>, Status> {
        let (caller, message) = self
            .node
            .admission
            .admit(request, CallerRequirement::Member)
            .await?;
        let vote = vote_from_pb(message.vote.as_ref()).map_err(malformed)?;
        require_leader(caller, &vote)?;

        let membership = message
            .membership
            .as_ref()
            .ok_or_else(|| malformed("the snapshot has no membership"))?;
        let meta = SnapshotMeta {
            last_log_id: message.last_log_id.as_ref().map(log_id_from_pb),
            last_membership: stored_membership_from_pb(membership).map_err(malformed)?,
        };

        let receiver = self.node.inbox.take(caller, &message.snapshot_name).await;
        let receiver = receiver
            .ok_or_else(|| Status::failed_precondition("the snapshot is incomplete: chunks are missing"))?;
        let snapshot = RaftSnapshot {
            meta,
            snapshot: SnapshotData::Received(receiver),
        };

        let installed = self
            .node
            .core
            .raft
            .install_full_snapshot(vote, snapshot)
            .await
            .map_err(stopped)?;
        let vote = Some(vote_to_pb(&installed.vote));
        Ok(Response::new(pb::InstallSnapshotResponse {
            header: self.header(),
            vote,
        }))
    }

    async fn transfer_leader(
        &self,
        request: Request<pb::TransferLeaderRequest>,
    ) -> Result<Response<pb::TransferLeaderResponse>, Status> {
        let (caller, message) = self
            .node
            .admission
            .admit(request, CallerRequirement::Member)
            .await?;
        let from = vote_from_pb(message.from_leader.as_ref()).map_err(malformed)?;
        require_leader(caller, &from)?;
        let last_log_id = message.last_log_id.as_ref().map(log_id_from_pb);
        let rpc = TransferLeaderRequest::new(from, message.to_node_id, last_log_id);
        let answer = self
            .node
            .core
            .raft
            .handle_transfer_leader(rpc)
            .await
            .map_err(stopped)?;
        use pb::transfer_leader_response::Outcome;
        let outcome = Some(match answer {
            Ok(()) => Outcome::Accepted(true),
            Err(TransferLeaderError::VoteChanged { expected, actual }) => {
                Outcome::VoteChanged(pb::VoteChanged {
                    expected: Some(vote_to_pb(&expected)),
                    actual: Some(vote_to_pb(&actual)),
                })
            }
            Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
                Outcome::LogNotFlushed(pb::LogNotFlushed {
                    expected: expected.as_ref().map(log_id_to_pb),
                    actual: actual.as_ref().map(log_id_to_pb),
                })
            }
        });
        Ok(Response::new(pb::TransferLeaderResponse {
            header: self.header(),
            outcome,
        }))
    }

    async fn forward_proposal(
        &self,
        request: Request<pb::ForwardProposalRequest>,
    ) -> Result<Response<pb::ForwardProposalResponse>, Status> {
        let (_, message) = self
            .node
            .admission
            .admit(request, CallerRequirement::Member)
            .await?;
        let deadline = Self::deadline(message.timeout_ms);
        let proposed = self.node.core.propose_as_leader(message.proposal, deadline).await;
        let disk_full = matches!(proposed, Err(ProposeError::DiskFull(_)));
        use pb::forward_proposal_response::Outcome;
        let outcome = Some(match proposed {
            Ok(applied) => Outcome::Applied(pb::AppliedProposal {
                log_index: applied.log_index,
                result: Some(encoding::encode_outcome(&applied.reply)),
            }),
            Err(ProposeError::NotLeader { leader }) => Outcome::NotLeader(leader.unwrap_or(0)),
            Err(ProposeError::Unknown(reason)) => Outcome::Unknown(reason),
            Err(ProposeError::Overloaded(reason) | ProposeError::DiskFull(reason)) => Outcome::Full(reason),
            // The proposing node checks the feature level, so `TooNew` needs no outcome of its own.
            Err(ProposeError::Unavailable(reason) | ProposeError::TooNew(reason)) => {
                Outcome::Unavailable(reason)
            }
            Err(ProposeError::Fatal(reason)) => Outcome::Fatal(reason),
        });
        Ok(Response::new(pb::ForwardProposalResponse {
            header: self.header(),
            outcome,
            disk_full,
        }))
    }

    async fn read_index(
        &self,
        request: Request<pb::ReadIndexRequest>,
    ) -> Result<Response<pb::ReadIndexResponse>, Status> {
        let (caller, message) = self
            .node
            .admission
            .admit(request, CallerRequirement::Member)
            .await?;
        let deadline = Self::deadline(message.timeout_ms);
        use pb::read_index_response::Outcome;
        let vote = message.vote.as_ref().map(|vote| vote_from_pb(Some(vote)));
        let vote = vote.transpose().map_err(malformed)?;
        let outcome = Some(
            match self.node.core.read_index_for(caller, vote, deadline).await {
                Ok(index) => Outcome::LogIndex(index),
                Err(ReadIndexError::NotLeader(leader)) => Outcome::NotLeader(leader.unwrap_or(0)),
                Err(ReadIndexError::Full(reason)) => Outcome::Full(reason),
                Err(ReadIndexError::Unavailable(reason)) => Outcome::Unavailable(reason),
            },
        );
        Ok(Response::new(pb::ReadIndexResponse {
            header: self.header(),
            outcome,
        }))
    }

    type ReadVotesStream = BoxStream<'static, Result<pb::ReadVoteResponse, Status>>;

    /// Responds to each request on the stream with this node's vote, and with a read index if the request's
    /// vote confirms that this node leads.
    ///
    /// The stream ends when the node stops, so that it does not keep the listener open. It also ends after
    /// `vote_stream_ms`, so that the connection can expire and both certificates are checked again.
    async fn read_votes(
        &self,
        request: Request<Streaming<pb::ReadVoteRequest>>,
    ) -> Result<Response<Self::ReadVotesStream>, Status> {
        let caller = Arc::new(identity_of(&request)?);
        let node = Arc::clone(&self.node);
        let responses = request.into_inner().then(move |request| {
            let node = Arc::clone(&node);
            let caller = Arc::clone(&caller);
            async move { node.report_vote(&caller, request?).await }
        });
        let stopping = self.node.cancel.clone().cancelled_owned();
        let lifetime = Duration::from_millis(self.node.core.settings.vote_stream_ms);
        let ended = tokio::time::timeout(lifetime, stopping);
        let responses = responses.take_until(ended);
        Ok(Response::new(responses.boxed()))
    }

    async fn read_clock(
        &self,
        request: Request<pb::ReadClockRequest>,
    ) -> Result<Response<pb::ReadClockResponse>, Status> {
        self.node
            .admission
            .admit(request, CallerRequirement::Member)
            .await?;
        let reading = (self.node.core.clock)();
        Ok(Response::new(pb::ReadClockResponse {
            header: self.header(),
            unix_ms: reading.local.0,
            corrected_unix_ms: reading.corrected.0,
            steady_ms: Some(reading.steady_ms),
            links: Some(self.node.core.link_report()),
        }))
    }

    async fn confirm_member(
        &self,
        request: Request<pb::ConfirmMemberRequest>,
    ) -> Result<Response<pb::ConfirmMemberResponse>, Status> {
        let (_, message) = self
            .node
            .admission
            .admit(request, CallerRequirement::Member)
            .await?;
        Ok(Response::new(self.node.admission.confirm(&message).await))
    }

    async fn introduce(
        &self,
        request: Request<pb::IntroduceRequest>,
    ) -> Result<Response<pb::IntroduceResponse>, Status> {
        let accepted = self.node.admission.introduce(request).await?;
        Ok(Response::new(pb::IntroduceResponse {
            header: self.header(),
            accepted,
        }))
    }

    async fn reach(&self, request: Request<pb::ReachRequest>) -> Result<Response<pb::ReachResponse>, Status> {
        let (_, message) = self
            .node
            .admission
            .admit(request, CallerRequirement::Member)
            .await?;
        let reached = self.node.core.reach(message.node_id, &message.address).await;
        let (store_id, problem) = match reached {
            Ok((_, header)) => (header.store_id, String::new()),
            Err(error) => (Bytes::new(), error.to_string()),
        };
        Ok(Response::new(pb::ReachResponse {
            header: self.header(),
            store_id,
            problem,
        }))
    }
}
