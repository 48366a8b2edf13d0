//! Implements openraft's network traits over the connections to peers.

use std::sync::Arc;
use std::time::Duration;

use futures_util::Stream;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use kms_proto::internal::raft::v1 as pb;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError};
use openraft::network::{RPCOption, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use prost::Message as _;

use super::dial::Peers;
use super::peer::{CallError, Peer};
use super::piggyback::ExpectedEntries;
use super::snapshot_sender;
use crate::settings::transfer_time;
use crate::state_machine::{RaftSnapshot, SnapshotData};
use crate::type_config::{Member, NodeId, TypeConfig, Vote};
use crate::wire::{
    Malformed, append_result_from_pb, entry_to_pb, log_id_from_pb, log_id_to_pb, vote_from_pb, vote_to_pb,
};

type AppendResults<'s> = BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>;

/// Creates the clients that openraft uses.
pub(crate) struct NetworkFactory {
    peers: Arc<Peers>,
    expected: ExpectedEntries,
}

impl NetworkFactory {
    pub(crate) fn new(peers: Arc<Peers>, expected: ExpectedEntries) -> Self {
        Self { peers, expected }
    }
}

impl RaftNetworkFactory<TypeConfig> for NetworkFactory {
    type Network = RaftPeer;

    /// openraft calls this separately for replication, heartbeats and snapshots. Each gets its own
    /// connection, so that bulk data never delays a heartbeat.
    async fn new_client(&mut self, target: NodeId, node: &Member) -> RaftPeer {
        RaftPeer {
            replication: self.peers.connect(target, node),
            votes: self.peers.shared(target, node),
            peers: Arc::clone(&self.peers),
            expected: self.expected.clone(),
        }
    }
}

/// openraft's client for one peer. Entries use a dedicated connection. Votes use the shared connection, which
/// is already open when an election starts.
pub(crate) struct RaftPeer {
    replication: Peer,
    votes: Peer,
    peers: Arc<Peers>,
    expected: ExpectedEntries,
}

impl RaftPeer {
    /// Reconnects if the member's address has changed. openraft keeps a client for as long as this node
    /// leads, and does not update its address.
    fn follow_member(&mut self) {
        if let Some(member) = self.peers.moved(&self.replication) {
            let node_id = self.replication.node_id();
            self.replication = self.peers.connect(node_id, &member);
            self.votes = self.peers.shared(node_id, &member);
        }
    }
}

fn malformed(error: &Malformed) -> RPCError<TypeConfig> {
    RPCError::Network(NetworkError::new(error))
}

impl Peer {
    async fn request_vote(
        &self,
        rpc: VoteRequest<TypeConfig>,
        timeout: Duration,
        pre_vote: bool,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let message = pb::VoteRequest {
            header: self.header(),
            vote: Some(vote_to_pb(&rpc.vote)),
            last_log_id: rpc.last_log_id.as_ref().map(log_id_to_pb),
            leadership_transfer: rpc.leadership_transfer_from.is_some(),
        };
        let reply: pb::VoteResponse = if pre_vote {
            self.call(message, timeout, |mut client, request| async move {
                client.pre_vote(request).await
            })
            .await?
        } else {
            self.call(message, timeout, |mut client, request| async move {
                client.vote(request).await
            })
            .await?
        };
        let vote = vote_from_pb(reply.vote.as_ref()).map_err(|error| malformed(&error))?;
        Ok(VoteResponse::new(
            vote,
            reply.last_log_id.as_ref().map(log_id_from_pb),
            reply.granted,
        ))
    }
}

impl RaftNetworkV2<TypeConfig> for RaftPeer {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        self.follow_member();

        // A heartbeat changes no state, and has no time for a further round trip.
        if !rpc.entries.is_empty() {
            self.replication.check_binary().await?;
        }

        let message = pb::AppendEntriesRequest {
            header: self.replication.header(),
            vote: Some(vote_to_pb(&rpc.vote)),
            previous: rpc.prev_log_id.as_ref().map(log_id_to_pb),
            entries: rpc.entries.iter().map(entry_to_pb).collect(),
            leader_committed: rpc.leader_commit.as_ref().map(log_id_to_pb),
            target_store_id: self.replication.member().store_id.0.to_vec().into(),
        };
        let timeout = if rpc.entries.is_empty() {
            option.hard_ttl()
        } else {
            self.replication.append_timeout + transfer_time(message.encoded_len())
        };
        let reply: pb::AppendEntriesResponse = self
            .replication
            .call(message, timeout, |mut client, request| async move {
                client.append_entries(request).await
            })
            .await?;
        self.peers
            .disks
            .record(self.replication.node_id(), reply.full_disk);
        append_result_from_pb(&rpc, reply.outcome).map_err(|error| malformed(&error))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<AppendResults<'s>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let input = self.expected.clone().piggyback(input);
        stream_append_sequential(self, input, option)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.votes.request_vote(rpc, option.hard_ttl(), false).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.votes.request_vote(rpc, option.hard_ttl(), true).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: RaftSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        self.follow_member();
        self.replication.check_binary().await.map_err(RPCError::from)?;

        let sending = snapshot_sender::send(
            &self.replication,
            &self.peers.transfers,
            vote,
            snapshot,
            option.hard_ttl(),
        );
        tokio::select! {
            sent = sending => sent,
            closed = cancel => Err(StreamingError::Closed(closed)),
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.follow_member();
        let message = pb::TransferLeaderRequest {
            header: self.votes.header(),
            from_leader: Some(vote_to_pb(req.from_leader())),
            to_node_id: *req.to_node_id(),
            last_log_id: req.last_log_id().map(log_id_to_pb),
        };
        let reply: pb::TransferLeaderResponse = self
            .votes
            .call(message, option.hard_ttl(), |mut client, request| async move {
                client.transfer_leader(request).await
            })
            .await?;
        transfer_outcome(reply.outcome).map_err(|error| malformed(&error))
    }
}

fn transfer_outcome(
    outcome: Option<pb::transfer_leader_response::Outcome>,
) -> Result<TransferLeaderResponse<TypeConfig>, Malformed> {
    use pb::transfer_leader_response::Outcome;
    Ok(match outcome.ok_or(Malformed("TransferLeader response"))? {
        Outcome::Accepted(_) => Ok(()),
        Outcome::VoteChanged(changed) => Err(TransferLeaderError::VoteChanged {
            expected: vote_from_pb(changed.expected.as_ref())?,
            actual: vote_from_pb(changed.actual.as_ref())?,
        }),
        Outcome::LogNotFlushed(not_flushed) => Err(TransferLeaderError::LogNotFlushed {
            expected: not_flushed.expected.as_ref().map(log_id_from_pb),
            actual: not_flushed.actual.as_ref().map(log_id_from_pb),
        }),
    })
}

/// Converts an error to a failed snapshot transfer, which openraft retries.
pub(super) fn broken_transfer(error: CallError) -> StreamingError<TypeConfig> {
    RPCError::from(error).into()
}
