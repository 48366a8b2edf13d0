//! The write path. A follower forwards each proposal to the leader, which never forwards it again.

mod batcher;
mod disk_space;

use std::time::Duration;

use bytes::Bytes;
use kms_domain::{KmsError, Proposal, Reply};
use kms_proto::internal::raft::v1 as pb;
use openraft::errors::ClientWriteError;
use tokio::sync::SemaphorePermit;
use tokio::time::Instant;

pub(super) use batcher::ProposalBatcher;

use super::{Core, Leadership};
use crate::describe;
use crate::encoding;
use crate::error::ProposeError;
use crate::network::CallError;
use crate::type_config::{NodeId, ProposalBytes};

/// How long to keep waiting for a proposal after its leader has lost leadership. The proposal may still be
/// applied, but a removed leader would never learn of that, so the wait must be bounded.
const GRACE_AFTER_LEADER_CHANGE: Duration = Duration::from_millis(500);

/// The outcome of a proposal that was committed and applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied {
    /// The entry's log index. Any view at or past it contains the change.
    pub log_index: u64,
    /// The state machine's reply.
    pub reply: Result<Reply, KmsError>,
}

/// Why one attempt to propose failed.
enum Attempt {
    /// Nothing was appended, so a retry is safe.
    NotSent(String),
    /// Nothing was appended, because the leader is overloaded. A retry would add to the load.
    Full(String),
    /// Nothing was appended, because no majority has disk space for it. A retry would fail too.
    DiskFull(String),
    /// Nothing was appended, because the leader's disk is full. A retry may reach a new leader.
    LeaderDiskFull(String),
    /// The proposal may still commit.
    Unknown(String),
    Fatal(String),
}

impl Core {
    /// Proposes through the current leader, and retries until `deadline` while that is safe.
    pub(super) async fn propose(
        &self,
        proposal: &Proposal,
        deadline: Instant,
    ) -> Result<Applied, ProposeError> {
        self.check_proposal_level(proposal)?;
        let bytes = encoding::encode_proposal(proposal);
        self.propose_bytes(bytes, deadline).await
    }

    async fn propose_bytes(&self, bytes: Bytes, deadline: Instant) -> Result<Applied, ProposeError> {
        let _waiting = self.admit_proposal(bytes.len())?;
        loop {
            let leader = self.observed.leadership.borrow().leader;
            let attempt = match leader {
                None => Err(Attempt::NotSent("there is no leader".to_owned())),
                Some(node_id) if node_id == self.local.node_id() => {
                    self.append(bytes.clone(), deadline).await
                }
                Some(node_id) => self.forward(node_id, bytes.clone(), deadline).await,
            };
            let retryable = match attempt {
                Ok(applied) => return Ok(applied),
                Err(Attempt::DiskFull(reason)) => return Err(ProposeError::DiskFull(reason)),
                Err(Attempt::Full(reason)) => return Err(ProposeError::Overloaded(reason)),
                Err(Attempt::Unknown(reason)) => return Err(ProposeError::Unknown(reason)),
                Err(Attempt::Fatal(reason)) => return Err(ProposeError::Fatal(reason)),
                Err(Attempt::NotSent(reason)) => ProposeError::Unavailable(reason),
                Err(Attempt::LeaderDiskFull(reason)) => ProposeError::DiskFull(reason),
            };
            if let Some(why) = self.exclusion() {
                return Err(ProposeError::Unavailable(why.to_string()));
            }
            if !self.pause_before_retry(leader, deadline).await {
                return Err(retryable);
            }
        }
    }

    /// Proposes if this node leads; never forwards.
    pub(crate) async fn propose_as_leader(
        &self,
        bytes: Bytes,
        deadline: Instant,
    ) -> Result<Applied, ProposeError> {
        let _waiting = self.admit_proposal(bytes.len())?;
        let leadership = *self.observed.leadership.borrow();
        if !leadership.leads {
            return Err(ProposeError::NotLeader {
                leader: leadership.leader,
            });
        }
        self.append(bytes, deadline)
            .await
            .map_err(|attempt| match attempt {
                Attempt::NotSent(_) | Attempt::LeaderDiskFull(_) => {
                    let leader = self.observed.leadership.borrow().leader;
                    ProposeError::NotLeader {
                        leader: leader.filter(|leader| *leader != self.local.node_id()),
                    }
                }
                Attempt::Full(reason) => ProposeError::Overloaded(reason),
                Attempt::DiskFull(reason) => ProposeError::DiskFull(reason),
                Attempt::Unknown(reason) => ProposeError::Unknown(reason),
                Attempt::Fatal(reason) => ProposeError::Fatal(reason),
            })
    }

    /// Reserves capacity in the proposal queue, or fails immediately. With an unbounded queue, every caller
    /// would eventually time out.
    fn admit_proposal(
        &self,
        bytes: usize,
    ) -> Result<(SemaphorePermit<'_>, SemaphorePermit<'_>), ProposeError> {
        let bytes_max = self.settings.proposal_bytes_max;
        if bytes > bytes_max {
            let text = format!("the proposal is {bytes} bytes long, but the limit is {bytes_max}");
            return Err(ProposeError::Unavailable(text));
        }
        let full = |_| ProposeError::Overloaded("too many proposals are waiting".to_owned());
        let count_permit = self.proposals_waiting.try_acquire().map_err(full)?;
        let size = u32::try_from(bytes).unwrap_or(u32::MAX);
        let bytes_permit = self
            .proposals_waiting_bytes
            .try_acquire_many(size)
            .map_err(full)?;
        Ok((count_permit, bytes_permit))
    }

    /// Appends to the local log as leader and waits until it is applied.
    async fn append(&self, bytes: Bytes, deadline: Instant) -> Result<Applied, Attempt> {
        if let Some(reason) = self.observed.stopped.borrow().clone() {
            return Err(Attempt::Fatal(reason));
        }
        self.check_disk_space(&bytes)?;
        let writing = tokio::time::timeout_at(deadline, self.batcher.write(ProposalBytes(bytes)));
        let written = tokio::select! {
            written = writing => written,
            () = self.leadership_lost(|seen| !seen.leads) => {
                let reason = "this node lost leadership before the change was applied";
                return Err(Attempt::Unknown(reason.to_owned()));
            }
        };
        let Ok(written) = written else {
            return Err(Attempt::Unknown("the change was not applied in time".to_owned()));
        };
        match written {
            Some(Ok(written)) => {
                let log_index = written.log_id.index;
                match written.response.0 {
                    Some(reply) => Ok(Applied { log_index, reply }),
                    None => Err(Attempt::Unknown(format!("entry {log_index} had no reply"))),
                }
            }
            Some(Err(error @ ClientWriteError::ForwardToLeader(_))) => {
                Err(Attempt::NotSent(describe::write_error(&error)))
            }
            Some(Err(error)) => Err(Attempt::Unknown(describe::write_error(&error))),
            None => Err(Attempt::Unknown(
                "the Raft core stopped, possibly after appending the change".to_owned(),
            )),
        }
    }

    /// Forwards the proposal to the leader.
    async fn forward(&self, leader: NodeId, bytes: Bytes, deadline: Instant) -> Result<Applied, Attempt> {
        let Some(peer) = self.peer(leader) else {
            return Err(Attempt::NotSent(format!("node {leader} is not a member")));
        };
        let timeout = deadline.saturating_duration_since(Instant::now());
        let message = pb::ForwardProposalRequest {
            header: peer.header(),
            proposal: bytes,
            timeout_ms: u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX),
        };
        let calling = peer.call(message, timeout, |mut client, request| async move {
            client.forward_proposal(request).await
        });
        let response: Result<pb::ForwardProposalResponse, CallError> = tokio::select! {
            response = calling => response,
            () = self.leadership_lost(|seen| seen.leader.is_some_and(|now| now != leader)) => {
                return Err(Attempt::Unknown(format!("node {leader} lost leadership before it responded")));
            }
        };
        match response {
            Ok(response) => forwarded(response),
            Err(error @ (CallError::NotSent(..) | CallError::RefusedByPeer(..))) => {
                Err(Attempt::NotSent(error.to_string()))
            }
            Err(error) => Err(Attempt::Unknown(error.to_string())),
        }
    }

    /// Completes [`GRACE_AFTER_LEADER_CHANGE`] after `is_lost` becomes true.
    async fn leadership_lost(&self, is_lost: impl Fn(&Leadership) -> bool) {
        let mut leadership = self.observed.leadership.clone();
        if leadership.wait_for(|seen| is_lost(seen)).await.is_err() {
            std::future::pending::<()>().await;
        }
        tokio::time::sleep(GRACE_AFTER_LEADER_CHANGE).await;
    }
}

fn forwarded(response: pb::ForwardProposalResponse) -> Result<Applied, Attempt> {
    use pb::forward_proposal_response::Outcome;
    match response.outcome {
        Some(Outcome::Applied(applied)) => match applied.result.as_ref().map(encoding::decode_outcome) {
            Some(Ok(reply)) => Ok(Applied {
                log_index: applied.log_index,
                reply,
            }),
            Some(Err(error)) => Err(Attempt::Unknown(format!(
                "cannot decode the leader's reply: {error}"
            ))),
            None => Err(Attempt::Unknown(
                "the leader's response contains no reply".to_owned(),
            )),
        },
        Some(Outcome::NotLeader(_)) => Err(Attempt::NotSent(
            "the change was forwarded to a node that is no longer the leader".to_owned(),
        )),
        Some(Outcome::Unavailable(reason) | Outcome::Fatal(reason)) => Err(Attempt::NotSent(reason)),
        Some(Outcome::Full(reason)) if response.disk_full => Err(Attempt::DiskFull(reason)),
        Some(Outcome::Full(reason)) => Err(Attempt::Full(reason)),
        Some(Outcome::Unknown(reason)) => Err(Attempt::Unknown(reason)),
        None => Err(Attempt::Unknown(
            "the leader's response has no outcome".to_owned(),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::{Attempt, forwarded, pb};

    #[test]
    fn full_disk_is_detected_by_flag_and_not_by_text() {
        for (disk_full, reason) in [
            (true, "any wording"),
            (false, "disk full: /var/lib/kmsd of node 2"),
        ] {
            let attempt = forwarded(pb::ForwardProposalResponse {
                outcome: Some(pb::forward_proposal_response::Outcome::Full(reason.to_owned())),
                disk_full,
                ..Default::default()
            });
            let (is_disk_full, text) = match attempt {
                Err(Attempt::DiskFull(text)) => (true, text),
                Err(Attempt::Full(text)) => (false, text),
                _ => panic!("{disk_full:?} {reason}: the rejection is not final"),
            };
            assert_eq!((is_disk_full, text.as_str()), (disk_full, reason));
        }
    }
}
