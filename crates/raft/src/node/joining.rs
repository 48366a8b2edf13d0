//! Waits for a joining node: first to catch up as a learner, then to apply its promotion to voter.

use std::time::Duration;

use kms_proto::internal::raft::v1 as pb;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use super::Node;
use crate::error::MembershipError;
use crate::network::{CallError, TransferProgress};
use crate::type_config::NodeId;

/// Maximum lag of a caught-up learner, in entries. It must also have every entry from before the wait began.
const LAG_ENTRIES_MAX: u64 = 100;

/// Interval between progress checks.
const POLL: Duration = Duration::from_millis(20);

/// Time without progress after which the leader probes the node.
const STALL_MAX: Duration = Duration::from_secs(1);

/// How long a node may reject calls or be unreachable before the wait fails. It may be restarting, or may
/// still have to verify this leader.
const FAILING_MAX: Duration = Duration::from_secs(5);

/// Timeout for one probe.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Tolerates failed calls to a joining node for up to [`FAILING_MAX`].
#[derive(Default)]
struct FailureTolerance {
    failing_since: Option<Instant>,
}

impl FailureTolerance {
    /// Passes a response through. Turns an error into `Ok(None)` unless calls have been failing for too long.
    fn filter<T>(&mut self, response: Result<T, CallError>) -> Result<Option<T>, CallError> {
        match response {
            Ok(response) => {
                self.failing_since = None;
                Ok(Some(response))
            }
            Err(error) => {
                let since = *self.failing_since.get_or_insert_with(Instant::now);
                if since.elapsed() < FAILING_MAX {
                    Ok(None)
                } else {
                    Err(error)
                }
            }
        }
    }
}

/// When a wait for a joining node ends although the node is not ready.
#[derive(Clone, Copy)]
pub(super) struct WaitLimits {
    /// From this time on, a node that has advanced ends the wait with [`MembershipError::InProgress`].
    pub(super) report_at: Option<Instant>,
    pub(super) deadline: Instant,
}

impl WaitLimits {
    fn is_report_due(self) -> bool {
        self.report_at.is_some_and(|at| Instant::now() >= at)
    }
}

impl Node {
    /// Waits until a learner has every entry from before this call, and lags by at most [`LAG_ENTRIES_MAX`].
    pub(super) async fn wait_until_caught_up(
        &self,
        node_id: NodeId,
        limits: WaitLimits,
    ) -> Result<(), MembershipError> {
        let transfers = &self.inner.core.peers.transfers;
        let (target, first_matched) = self.progress_of(node_id);
        let mut first_transfer = None;
        let mut tolerance = FailureTolerance::default();
        let mut last_position = (None, None);
        let mut progressed_at = Instant::now();

        loop {
            let (last, matched) = self.progress_of(node_id);
            let behind = last.saturating_sub(matched.unwrap_or(0));
            if matched.is_some_and(|matched| matched >= target) && behind <= LAG_ENTRIES_MAX {
                return Ok(());
            }

            self.require_leader_role()?;
            let transfer = transfers.progress_of(node_id);
            let position = (matched, transfer.map(|transfer| transfer.sent_chunks));
            if position > last_position {
                last_position = position;
                tolerance = FailureTolerance::default();
                progressed_at = Instant::now();
            } else if progressed_at.elapsed() >= STALL_MAX {
                let response = tolerance.filter(self.probe_as_member(node_id).await);
                response.map_err(|error| stays_learner(node_id, &error.to_string()))?;
            }

            first_transfer = first_transfer.or(transfer);
            let has_advanced = matched != first_matched
                || transfer.is_some_and(|now| now.is_installing() || transfer != first_transfer);
            if has_advanced && tolerance.failing_since.is_none() && limits.is_report_due() {
                let position = describe_position(transfer, matched, last);
                return Err(MembershipError::InProgress(format!("node {node_id} {position}")));
            }
            if Instant::now() >= limits.deadline {
                let reason = format!("it {}", describe_position(transfer, matched, last));
                return Err(stays_learner(node_id, &reason));
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Returns the leader's last log index and the node's match index.
    fn progress_of(&self, node_id: NodeId) -> (u64, Option<u64>) {
        let receiver = self.inner.core.raft.metrics();
        let metrics = receiver.borrow_watched();
        let matched = metrics
            .replication
            .as_ref()
            .and_then(|all| all.get(&node_id).copied().flatten());
        (metrics.last_log_index.unwrap_or(0), matched.map(|id| id.index))
    }

    /// Makes a members-only call, to check that the node is reachable and accepts this leader.
    async fn probe_as_member(&self, node_id: NodeId) -> Result<(), CallError> {
        let Some(peer) = self.inner.core.peer(node_id) else {
            return Ok(());
        };
        let message = pb::ReadClockRequest {
            header: peer.header(),
        };
        let response: pb::ReadClockResponse = peer
            .call(message, RESPONSE_TIMEOUT, |mut client, request| async move {
                client.read_clock(request).await
            })
            .await?;
        drop(response);
        Ok(())
    }

    /// Waits until a new voter has applied entry `index`, which promoted it.
    pub(super) async fn wait_until_applied(
        &self,
        node_id: NodeId,
        index: u64,
        limits: WaitLimits,
    ) -> Result<(), MembershipError> {
        let mut first_applied = None;
        let mut tolerance = FailureTolerance::default();
        loop {
            let reported = tolerance.filter(self.applied_index_of(node_id).await);
            let applied = reported.map_err(|error| {
                MembershipError::Unreachable(format!(
                    "node {node_id} is now a voter, but its progress cannot be queried: {error}"
                ))
            })?;
            if applied.is_some_and(|applied| applied >= index) {
                return Ok(());
            }

            first_applied = first_applied.or(applied);
            if let Some(applied) = applied.filter(|_| applied > first_applied && limits.is_report_due()) {
                return Err(MembershipError::InProgress(format!(
                    "node {node_id} has applied the log up to entry {applied} of {index}"
                )));
            }
            if Instant::now() >= limits.deadline {
                let applied = applied.unwrap_or(0);
                return Err(MembershipError::Unreachable(format!(
                    "node {node_id} is now a voter, but has applied the log only up to entry {applied} of \
                     {index}; follow its progress with `kmsctl region status`"
                )));
            }
            tokio::time::sleep(POLL).await;
        }
    }

    async fn applied_index_of(&self, node_id: NodeId) -> Result<u64, CallError> {
        let Some(peer) = self.inner.core.peer(node_id) else {
            return Ok(0);
        };
        Ok(peer.identify(RESPONSE_TIMEOUT).await?.applied_index)
    }
}

fn describe_position(transfer: Option<TransferProgress>, matched: Option<u64>, last: u64) -> String {
    match transfer {
        Some(transfer) if transfer.is_installing() => "is installing the snapshot".to_owned(),
        Some(transfer) => format!(
            "has received {} of the snapshot's {} chunks",
            transfer.sent_chunks, transfer.total_chunks
        ),
        None => format!("is at log entry {} of {last}", matched.unwrap_or(0)),
    }
}

fn stays_learner(node_id: NodeId, reason: &str) -> MembershipError {
    MembershipError::Unreachable(format!(
        "node {node_id} has not caught up: {reason}. It remains a non-voting learner: repeat the command, \
         or remove node {node_id}"
    ))
}
