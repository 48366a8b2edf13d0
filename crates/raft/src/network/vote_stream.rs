//! A long-lived stream on which two nodes exchange votes to confirm reads. Unary calls would cost several
//! times as much, nearly all of it in call setup and teardown.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::stream;
use kms_proto::internal::raft::v1 as pb;
use tokio::sync::mpsc;
use tonic::Streaming;

use super::peer::{CallError, Peer};

/// Caches the stream to the peer that was queried last.
#[derive(Default)]
pub(crate) struct VoteStream {
    /// The idle stream. A request takes it out, so a cancelled request drops the stream and its late response
    /// cannot be mistaken for the next one.
    idle: Mutex<Option<OpenStream>>,
}

struct OpenStream {
    peer: Peer,
    requests: mpsc::Sender<pb::ReadVoteRequest>,
    responses: Streaming<pb::ReadVoteResponse>,
}

impl VoteStream {
    /// Reads the peer's vote, with a request that is sent after this call begins. If `own_vote` confirms
    /// that the peer leads, the response also has a read index.
    ///
    /// # Errors
    /// The same [`CallError`]s as a unary call. The next request opens a new stream.
    pub(crate) async fn request_vote(
        &self,
        peer: &Peer,
        own_vote: Option<pb::RaftVote>,
        timeout: Duration,
    ) -> Result<pb::ReadVoteResponse, CallError> {
        let exchange = async {
            let cached = self.idle().take().filter(|open| open.peer.is_same_as(peer));
            if let Some(open) = cached
                && let Ok(response) = self.request_on(open, own_vote).await
            {
                return Ok(response);
            }
            // No stream was cached, or the peer closed it, which it does periodically.
            self.request_on(OpenStream::connect(peer).await?, own_vote).await
        };
        let response = tokio::time::timeout(timeout, exchange).await;
        response.unwrap_or_else(|_| Err(peer.timeout_error(timeout)))
    }

    /// Sends a request, and caches the stream if it succeeds.
    async fn request_on(
        &self,
        mut open: OpenStream,
        own_vote: Option<pb::RaftVote>,
    ) -> Result<pb::ReadVoteResponse, CallError> {
        let response = open.request_vote(own_vote).await?;
        *self.idle() = Some(open);
        Ok(response)
    }

    /// Whether a stream is cached.
    #[cfg(test)]
    pub(crate) fn is_open_for_test(&self) -> bool {
        self.idle().is_some()
    }

    fn idle(&self) -> MutexGuard<'_, Option<OpenStream>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl OpenStream {
    async fn connect(peer: &Peer) -> Result<Self, CallError> {
        let (requests, outgoing) = mpsc::channel(1);
        let outgoing = stream::unfold(outgoing, async |mut outgoing| {
            Some((outgoing.recv().await?, outgoing))
        });
        let opened = peer.client()?.read_votes(outgoing).await;
        match opened {
            Ok(responses) => Ok(Self {
                peer: peer.clone(),
                requests,
                responses: responses.into_inner(),
            }),
            Err(status) => Err(peer.failed(&status).await),
        }
    }

    async fn request_vote(
        &mut self,
        own_vote: Option<pb::RaftVote>,
    ) -> Result<pb::ReadVoteResponse, CallError> {
        let request = pb::ReadVoteRequest {
            header: self.peer.header(),
            vote: own_vote,
        };
        // If the stream is closed, the response side reports why.
        let _ = self.requests.send(request).await;
        match self.responses.message().await {
            Ok(Some(response)) => {
                self.peer.check(&response).await?;
                Ok(response)
            }
            Ok(None) => {
                let reason = "the ReadVotes stream was closed".to_owned();
                Err(CallError::NoResponse(self.peer.node_id(), reason))
            }
            Err(status) => Err(self.peer.failed(&status).await),
        }
    }
}
