//! Appends the leader's proposals to the log in batches.
//!
//! Every append costs each node a disk sync, messages and a new view of the state, however few entries it
//! has. Proposals that arrive while a batch is being committed therefore wait, and form the next batch. A
//! single caller never waits.

use std::time::Duration;

use futures_util::StreamExt;
use openraft::raft::{WriteOption, WriteResult};
use tokio::sync::{mpsc, oneshot};

use crate::network::ExpectedEntries;
use crate::node::RaftHandle;
use crate::type_config::{ProposalBytes, TypeConfig};

/// The longest that a batch holds back the next one. Beyond it, as with slow disks, batches overlap.
const COMMIT_WAIT_MAX: Duration = Duration::from_millis(20);

type Waiting = (ProposalBytes, oneshot::Sender<WriteResult<TypeConfig>>);

/// The queue of the task that appends proposals. Dropping it ends the task.
pub(in crate::node) struct ProposalBatcher {
    queue: mpsc::Sender<Waiting>,
    expected: ExpectedEntries,
}

impl ProposalBatcher {
    /// Starts the task, with a queue for `waiting_max` proposals. `expected` is set while any are waiting.
    pub(in crate::node) fn start(raft: RaftHandle, waiting_max: usize, expected: ExpectedEntries) -> Self {
        let (queue, waiting) = mpsc::channel(waiting_max.max(1));
        tokio::spawn(append_batches(raft, waiting, expected.clone()));
        Self { queue, expected }
    }

    /// Appends a proposal and waits until it is applied or rejected. Returns `None` if the Raft core has
    /// stopped, possibly after appending it.
    pub(super) async fn write(&self, proposal: ProposalBytes) -> Option<WriteResult<TypeConfig>> {
        let (caller, result) = oneshot::channel();
        let place = self.queue.reserve().await.ok()?;
        self.expected.set(true);
        place.send((proposal, caller));
        result.await.ok()
    }
}

async fn append_batches(raft: RaftHandle, mut waiting: mpsc::Receiver<Waiting>, expected: ExpectedEntries) {
    let mut batch = Vec::new();
    while waiting.recv_many(&mut batch, usize::MAX).await > 0 {
        expected.set(false);
        // A caller that has timed out no longer counts towards the limits on waiting proposals.
        batch.retain(|(_, caller)| !caller.is_closed());
        if batch.is_empty() {
            continue;
        }

        let (proposals, callers): (Vec<_>, Vec<_>) = batch.drain(..).unzip();
        let Ok(mut results) = raft.client_write_many(proposals, WriteOption::default()).await else {
            return;
        };

        let replying = tokio::spawn(async move {
            for caller in callers {
                let Some(Ok(result)) = results.next().await else {
                    return;
                };
                // Sending fails if the caller has timed out.
                let _ = caller.send(result);
            }
        });
        let _ = tokio::time::timeout(COMMIT_WAIT_MAX, replying).await;
    }
}
