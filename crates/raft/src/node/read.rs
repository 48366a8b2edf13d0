//! Linearizable reads on every node, using ReadIndex.
//!
//! Reads are batched, with one read index request in flight at a time. A request serves only the callers that
//! arrived before it was sent, because its result may miss writes that were acknowledged later. A busy node
//! therefore serves many callers per request, while a single caller never waits for a batch to fill.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use kms_proto::internal::raft::v1 as pb;
use openraft::ReadPolicy;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Core;
use super::read_queue::{JoinError, Waiter};
use crate::describe;
use crate::error::ReadError;
use crate::state_machine::View;
use crate::type_config::{NodeId, Vote};
use crate::wire::vote_to_pb;

/// Upper limit on the retries for one batch, regardless of its callers' deadlines.
const BATCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout for one request to the leader, after which the leader is looked up again.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Starts the task that serves the read queue.
pub(super) fn start_read_loop(core: &Arc<Core>, cancel: CancellationToken) {
    let asking = serve_batches(Arc::clone(core));
    let core = Arc::clone(core);
    tokio::spawn(async move {
        cancel.run_until_cancelled(asking).await;
        core.readers.close();
    });
}

async fn serve_batches(core: Arc<Core>) {
    loop {
        let batch = core.readers.take().await;
        // A panic fails only this batch.
        let _ = AssertUnwindSafe(core.serve_batch(batch)).catch_unwind().await;
    }
}

impl Core {
    /// Obtains one read index and sends it to every caller in the batch that is still waiting.
    async fn serve_batch(&self, mut batch: Vec<Waiter>) {
        batch.retain(|waiter| !waiter.answer.is_closed());
        let Some(latest) = batch.iter().map(|waiter| waiter.deadline).max() else {
            return;
        };
        let now = Instant::now();
        let answer = self
            .read_index_with_retries(latest.min(now + BATCH_TIMEOUT))
            .await;
        for waiter in batch {
            // Sending fails if the caller has already timed out.
            let _ = waiter.answer.send(answer.clone());
        }
    }

    /// Returns a view with every write that any node acknowledged before this call.
    pub(super) async fn read(&self, deadline: Instant) -> Result<Arc<View>, ReadError> {
        let index = self.read_index(deadline).await?;
        let confirmed_at = Instant::now();
        let view = Arc::clone(&self.views.borrow());
        if view.applied_index() >= Some(index) {
            self.read_monitor.record_success(confirmed_at);
            return Ok(view);
        }
        drop(view);
        let leader = self.observed.leadership.borrow().leader;
        let view = self.view_at(index, deadline).await?;
        // If one leader sent the index and another the entries, this node may be unable to read through either.
        if self.observed.leadership.borrow().leader == leader {
            self.read_monitor.record_success(confirmed_at);
        }
        Ok(view)
    }

    /// Like [`Core::read`], but never returns a view of a region that is below the floor.
    pub(super) async fn read_to_serve(&self, deadline: Instant) -> Result<Arc<View>, ReadError> {
        let result = self.read(deadline).await;
        if result
            .as_ref()
            .is_ok_and(|view| view.level_below_floor().is_none())
        {
            return result;
        }

        // The floor also explains a missing quorum. If the region has reached it meanwhile, the view is outdated.
        match (self.why_below_floor(), result) {
            (Some(reason), _) => Err(ReadError::Unavailable(reason)),
            (None, Ok(_)) => Ok(Arc::clone(&self.views.borrow())),
            (None, Err(error)) => Err(error),
        }
    }

    /// Waits until this node has applied the entry at `index`.
    async fn view_at(&self, index: u64, deadline: Instant) -> Result<Arc<View>, ReadError> {
        let mut views = self.views.clone();
        let applied = views.wait_for(|view| view.applied_index() >= Some(index));
        match tokio::time::timeout_at(deadline, applied).await {
            Ok(Ok(view)) => Ok(Arc::clone(&view)),
            Ok(Err(_)) => Err(self.stopped_reading()),
            Err(_) => Err(ReadError::Unavailable(
                "the local log did not catch up in time".to_owned(),
            )),
        }
    }

    /// Returns a log index that covers every write acknowledged before this call.
    pub(crate) async fn read_index(&self, deadline: Instant) -> Result<u64, ReadError> {
        let (answer, receiver) = oneshot::channel();
        self.readers
            .join(Waiter { deadline, answer })
            .map_err(|refused| match refused {
                JoinError::Full => ReadError::Overloaded("too many reads are waiting".to_owned()),
                JoinError::Closed => self.stopped_reading(),
            })?;
        match tokio::time::timeout_at(deadline, receiver).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) => Err(self.stopped_reading()),
            Err(_) => Err(ReadError::Unavailable("no quorum responded in time".to_owned())),
        }
    }

    fn stopped_reading(&self) -> ReadError {
        let reason = self.observed.stopped.borrow().clone();
        ReadError::Fatal(reason.unwrap_or_else(|| "the node is shutting down".to_owned()))
    }

    /// Obtains a read index from the current leader. Retrying is safe, because a later index is also valid.
    async fn read_index_with_retries(&self, deadline: Instant) -> Result<u64, ReadError> {
        loop {
            if let Some(reason) = self.observed.stopped.borrow().clone() {
                return Err(ReadError::Fatal(reason));
            }
            let leader = self.observed.leadership.borrow().leader;
            let attempt = match leader {
                None => Err(AttemptError::Retryable("there is no leader".to_owned())),
                Some(node_id) if node_id == self.local.node_id() => self.confirm_with_quorum(deadline).await,
                Some(node_id) => self.read_index_from_leader(node_id, deadline).await,
            };
            match attempt {
                Ok(index) => return Ok(index),
                Err(AttemptError::Full(reason)) => return Err(ReadError::Overloaded(reason)),
                Err(AttemptError::Retryable(reason)) => {
                    if let Some(why) = self.exclusion() {
                        return Err(ReadError::Unavailable(why.to_string()));
                    }
                    if !self.pause_before_retry(leader, deadline).await {
                        return Err(ReadError::Unavailable(reason));
                    }
                }
            }
        }
    }

    /// Whether a quorum confirms that this node leads.
    pub(super) async fn is_confirmed_leader(&self, deadline: Instant) -> bool {
        self.confirm_with_quorum(deadline).await.is_ok()
    }

    /// On the leader: confirms with a quorum that no other leader has been elected, and returns the read
    /// index.
    async fn confirm_with_quorum(&self, deadline: Instant) -> Result<u64, AttemptError> {
        if let Some(index) = self.confirm_with_one_voter(deadline).await {
            return Ok(index);
        }
        let asking = self.raft.get_read_linearizer(ReadPolicy::ReadIndex);
        match tokio::time::timeout_at(deadline, asking).await {
            Ok(Ok(linearizer)) => Ok(linearizer.read_log_id().index()),
            Ok(Err(error)) => Err(AttemptError::Retryable(describe::read_error(&error))),
            Err(_) => Err(AttemptError::Retryable("no quorum responded in time".to_owned())),
        }
    }

    async fn read_index_from_leader(&self, leader: NodeId, deadline: Instant) -> Result<u64, AttemptError> {
        if let Some(index) = self.confirm_with_leader(leader, deadline).await {
            return Ok(index);
        }
        let peer = self
            .peer(leader)
            .ok_or_else(|| AttemptError::Retryable(format!("node {leader} is not a member")))?;
        let timeout = deadline
            .saturating_duration_since(Instant::now())
            .min(RESPONSE_TIMEOUT);
        let message = pb::ReadIndexRequest {
            header: peer.header(),
            timeout_ms: u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX),
            vote: self.durable_vote().as_ref().map(vote_to_pb),
        };
        let calling = peer.call(message, timeout, |mut client, request| async move {
            client.read_index(request).await
        });
        let mut leadership = self.observed.leadership.clone();
        let answer: pb::ReadIndexResponse = tokio::select! {
            answer = calling => answer.map_err(|error| AttemptError::Retryable(error.to_string()))?,
            // Retry immediately with the new leader.
            _ = leadership.wait_for(|seen| seen.leader.is_some_and(|now| now != leader)) => {
                let reason = format!("node {leader} lost leadership before it responded");
                return Err(AttemptError::Retryable(reason));
            }
        };
        match answer.outcome {
            Some(pb::read_index_response::Outcome::LogIndex(index)) => Ok(index),
            Some(pb::read_index_response::Outcome::NotLeader(_)) => Err(AttemptError::Retryable(format!(
                "node {leader} is not the leader"
            ))),
            Some(pb::read_index_response::Outcome::Unavailable(reason)) => {
                Err(AttemptError::Retryable(reason))
            }
            Some(pb::read_index_response::Outcome::Full(reason)) => Err(AttemptError::Full(reason)),
            None => Err(AttemptError::Retryable(
                "the leader's response has no outcome".to_owned(),
            )),
        }
    }

    /// Serves a follower's ReadIndex request. If the follower and this leader form a quorum, the follower's
    /// vote confirms leadership without further messages. Otherwise the request joins the local read queue.
    pub(crate) async fn read_index_for(
        &self,
        follower: NodeId,
        vote: Option<Vote>,
        deadline: Instant,
    ) -> Result<u64, ReadIndexError> {
        if let Some(vote) = vote
            && let Some(index) = self.confirm_for_follower(follower, vote).await
        {
            return Ok(index);
        }
        let leadership = *self.observed.leadership.borrow();
        if !leadership.leads {
            return Err(ReadIndexError::NotLeader(leadership.leader));
        }
        let index = self.read_index(deadline).await;
        index.map_err(|error| match error {
            ReadError::Overloaded(reason) => ReadIndexError::Full(reason),
            error => ReadIndexError::Unavailable(error.to_string()),
        })
    }
}

/// Why a follower's ReadIndex request failed on this node.
pub(crate) enum ReadIndexError {
    NotLeader(Option<NodeId>),
    Full(String),
    Unavailable(String),
}

/// Why one attempt to obtain a read index failed.
enum AttemptError {
    /// A retry may succeed.
    Retryable(String),
    /// The leader is overloaded. A retry would add to the load.
    Full(String),
}
