//! Reads the clocks of a majority of voters. A Pulse command carries the readings to advance log time.

use std::sync::Arc;
use std::time::Duration;

use kms_domain::vocabulary::Timestamp;
use kms_proto::internal::raft::v1 as pb;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::Node;
use crate::error::ReadError;
use crate::network::{CallError, Peer};
use crate::type_config::NodeId;

/// How long to wait for the remaining voters once a majority has responded. The lower median of two readings
/// is the earlier one; with all three it is the middle one, which is more reliable.
const REST_TIMEOUT: Duration = Duration::from_millis(100);

/// The state of one node's wall clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockReading {
    /// The machine's time.
    pub local: Timestamp,
    /// The time that the node uses, which is the region's if the machine's clock is skewed.
    pub corrected: Timestamp,
    /// How long `corrected` has run without a jump.
    pub steady_ms: u64,
}

impl From<pb::ReadClockResponse> for ClockReading {
    fn from(response: pb::ReadClockResponse) -> Self {
        Self {
            local: Timestamp(response.unix_ms),
            corrected: Timestamp(response.corrected_unix_ms),
            steady_ms: response.steady_ms(),
        }
    }
}

impl Node {
    /// Reads the clocks of at least a majority of the voters, including this node's if it is a voter. The
    /// readings are sorted by node id.
    ///
    /// # Errors
    /// [`ReadError::Unavailable`] if fewer respond by `deadline`.
    pub async fn clocks(&self, deadline: Instant) -> Result<Vec<(NodeId, ClockReading)>, ReadError> {
        let core = &self.inner.core;
        let membership = Arc::clone(&core.observed.membership.borrow());
        let voters: Vec<NodeId> = membership.voter_ids().collect();
        let majority = voters.len() / 2 + 1;

        let mut calls = JoinSet::new();
        let mut readings = Vec::with_capacity(voters.len());
        for voter in &voters {
            if *voter == self.node_id() {
                readings.push((*voter, (core.clock)()));
            } else if let Some(peer) = core.peer(*voter) {
                let timeout = deadline.saturating_duration_since(Instant::now());
                calls.spawn(read_clock(peer, timeout));
            }
        }

        let mut until = deadline;
        loop {
            if !voters.is_empty() && readings.len() >= majority {
                until = until.min(Instant::now() + REST_TIMEOUT);
            }
            match tokio::time::timeout_at(until, calls.join_next()).await {
                Ok(Some(Ok(Ok(reading)))) => readings.push(reading),
                Ok(Some(_)) => {}
                Ok(None) | Err(_) => break,
            }
        }

        if voters.is_empty() || readings.len() < majority {
            let text = format!(
                "no quorum of clock readings: got {} of {}",
                readings.len(),
                voters.len()
            );
            return Err(ReadError::Unavailable(text));
        }
        readings.sort_unstable_by_key(|(node_id, _)| *node_id);
        Ok(readings)
    }
}

async fn read_clock(peer: Peer, timeout: Duration) -> Result<(NodeId, ClockReading), CallError> {
    let message = pb::ReadClockRequest {
        header: peer.header(),
    };
    let response: pb::ReadClockResponse = peer
        .call(message, timeout, |mut client, request| async move {
            client.read_clock(request).await
        })
        .await?;
    Ok((peer.node_id(), ClockReading::from(response)))
}
