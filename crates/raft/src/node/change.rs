//! Executes membership changes. A change is expressed as a goal and compared with the current membership
//! before each attempt, so it can be repeated after an interruption and takes effect only once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::ChangeMembers;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::raft::Precondition;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Core;
use crate::describe;
use crate::error::MembershipError;
use crate::type_config::{Member, Membership, NodeId, Removed, StoredMembership, TypeConfig, removed_from};

/// Delay between attempts.
const PAUSE: Duration = Duration::from_millis(20);

/// How often the leader checks for a joint membership that an earlier leader left behind.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Time limit for completing a membership change that an earlier leader left unfinished.
const FINISH_TIMEOUT: Duration = Duration::from_secs(10);

type Change = ChangeMembers<NodeId, Member>;

/// The desired outcome of a membership change.
#[derive(Debug, Clone)]
pub(super) enum Goal {
    /// The membership is not joint.
    Settled,
    /// The node is a member, at least a learner.
    Learner(NodeId, Member),
    /// The node, which is already a member, is a voter.
    Voter(NodeId),
    /// The node has this address.
    Address(NodeId, String),
    /// The node is not a member, and is recorded as removed.
    Removed(NodeId),
}

impl Goal {
    /// Returns the change that reaches this goal from a non-joint `membership`, or `None` if none is needed.
    fn change(&self, membership: &Membership) -> Option<Change> {
        let is_voter = |node_id: &NodeId| membership.voter_ids().any(|id| id == *node_id);
        match self {
            Self::Settled => None,
            Self::Learner(node_id, member) => {
                let is_new = membership.get_node(node_id).is_none();
                is_new.then(|| ChangeMembers::AddNodes([(*node_id, member.clone())].into()))
            }
            Self::Voter(node_id) => {
                (!is_voter(node_id)).then(|| ChangeMembers::AddVoterIds([*node_id].into()))
            }
            Self::Address(node_id, address) => {
                let member = membership.get_node(node_id)?;
                let moved = Member {
                    address: address.clone(),
                    ..member.clone()
                };
                (moved != *member).then(|| ChangeMembers::SetNodes([(*node_id, moved)].into()))
            }
            Self::Removed(node_id) => {
                let gone = BTreeSet::from([*node_id]);
                let updated = members_after_removal(membership, *node_id)?;
                let removing = if is_voter(node_id) {
                    ChangeMembers::RemoveVoters(gone)
                } else {
                    ChangeMembers::RemoveNodes(gone)
                };
                Some(ChangeMembers::Batch(vec![
                    ChangeMembers::SetNodes(updated),
                    removing,
                ]))
            }
        }
    }
}

/// Returns all members with `node_id` added to their removed lists, or `None` if it is not a member.
fn members_after_removal(membership: &Membership, node_id: NodeId) -> Option<BTreeMap<NodeId, Member>> {
    let gone = membership.get_node(&node_id)?;
    let mut removed = removed_from(membership);
    Arc::make_mut(&mut removed).extend([gone.as_removed(node_id)]);
    let members = membership.nodes().map(|(id, member)| {
        let updated = Member {
            removed: Removed::clone(&removed),
            ..member.clone()
        };
        (*id, updated)
    });
    Some(members.collect())
}

impl Core {
    /// Changes the membership until it meets `goal`, and returns the log index of that membership. Retries
    /// while another change is in progress or the leader has not yet committed an entry in its term.
    pub(super) async fn change(&self, goal: &Goal, deadline: Instant) -> Result<u64, MembershipError> {
        let _one_at_a_time = self.changing.lock().await;
        loop {
            let membership = self.effective_membership().await?;
            let is_joint = membership.membership().get_joint_config().len() > 1;
            let change = if is_joint {
                // An empty change completes the joint membership first.
                Some(ChangeMembers::AddVoterIds(BTreeSet::new()))
            } else {
                goal.change(membership.membership())
            };
            let log_id = *membership.log_id();
            let Some(change) = change else {
                return Ok(log_id.map_or(0, |id| id.index));
            };

            let unchanged = Precondition::LastMembershipLogId {
                last_membership_log_id: log_id,
            };
            let changing = self.raft.change_membership_if(change, false, [unchanged]);
            let error = match tokio::time::timeout_at(deadline, changing).await {
                Err(_) => return Err(unknown_outcome("the membership change was not committed in time")),
                Ok(Ok(written)) if !is_joint => return Ok(written.log_id.index),
                Ok(Ok(_)) => continue,
                Ok(Err(error)) => error,
            };

            let reason = reason_to_retry(error)?;
            if Instant::now() + PAUSE >= deadline {
                return Err(MembershipError::Refused(reason));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Completes any interrupted change, and returns the resulting membership.
    pub(super) async fn settled_membership(
        &self,
        deadline: Instant,
    ) -> Result<Arc<StoredMembership>, MembershipError> {
        self.change(&Goal::Settled, deadline).await?;
        self.effective_membership().await
    }

    async fn effective_membership(&self) -> Result<Arc<StoredMembership>, MembershipError> {
        let effective = self
            .raft
            .with_raft_state(|state| Arc::clone(state.membership_state.effective()));
        let effective = effective.await;
        effective.map_err(|error| MembershipError::Fatal(describe::fatal(&error)))
    }
}

/// Returns `Ok` with a description if the error is worth retrying, and the final error otherwise.
fn reason_to_retry(
    error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>,
) -> Result<String, MembershipError> {
    let error = match error {
        RaftError::Fatal(error) => return Err(MembershipError::Fatal(describe::fatal(&error))),
        RaftError::APIError(error) => error,
    };
    let reason = describe::write_error(&error);
    Err(match error {
        ClientWriteError::ForwardToLeader(forward) => MembershipError::NotLeader {
            leader: forward.leader_id,
        },
        // At most the joint step of this change was committed, and the next attempt will see that.
        ClientWriteError::PreconditionFailed(_) => return Ok(reason),
        ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_),
        ) => return Ok(reason),
        ClientWriteError::ChangeMembershipError(_) => MembershipError::Refused(reason),
        ClientWriteError::LogEntryDiscarded(_) => unknown_outcome(&reason),
    })
}

fn unknown_outcome(reason: &str) -> MembershipError {
    MembershipError::Unknown(format!(
        "{reason}; check `kmsctl region status`, and repeat the command if necessary"
    ))
}

/// Starts the task that completes a change interrupted by a leader's crash. Until then the membership is
/// joint, and every commit needs a majority of both sets of voters.
pub(super) fn start_joint_change_monitor(core: &Arc<Core>, cancel: CancellationToken) {
    let core = Arc::clone(core);
    tokio::spawn(async move {
        let finishing = async {
            loop {
                tokio::time::sleep(POLL_INTERVAL).await;
                finish_joint_change(&core).await;
            }
        };
        cancel.run_until_cancelled(finishing).await;
    });
}

async fn finish_joint_change(core: &Core) {
    let is_joint = || {
        core.observed
            .membership
            .borrow()
            .membership()
            .get_joint_config()
            .len()
            > 1
    };
    let leads = core.observed.leadership.borrow().leads;
    // If the lock is held, this node is in the middle of a change of its own.
    if !leads || !is_joint() || core.changing.try_lock().is_err() {
        return;
    }
    match core.change(&Goal::Settled, Instant::now() + FINISH_TIMEOUT).await {
        Ok(_) => tracing::info!("completed an interrupted membership change"),
        Err(error) => tracing::warn!(%error, "failed to complete an interrupted membership change"),
    }
}

#[cfg(test)]
impl super::Node {
    /// Commits the joint membership that removes `node_id` and stops there, like a leader that crashes.
    /// Returns the number of voter sets.
    pub(crate) async fn begin_removing_for_test(&self, node_id: NodeId) -> usize {
        let core = &self.inner.core;
        // Keep the lock forever, or this leader would complete the change.
        std::mem::forget(core.changing.lock().await);

        let membership = core.effective_membership().await.expect("the node runs");
        let voters: BTreeSet<NodeId> = membership.voter_ids().collect();
        let remaining = voters.iter().copied().filter(|id| *id != node_id).collect();
        let nodes: BTreeMap<_, _> = membership
            .nodes()
            .map(|(id, member)| (*id, member.clone()))
            .collect();
        let half = Membership::new(vec![voters, remaining], nodes).expect("it has voters");

        let appended = core
            .raft
            .append_membership(half, crate::type_config::Payload::Blank, []);
        appended.await.expect("it is committed");

        let membership = core.effective_membership().await.expect("the node runs");
        membership.membership().get_joint_config().len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_storage::StoreId;
    use openraft::errors::ForwardToLeader;

    fn member(byte: u8) -> Member {
        Member::new(StoreId([byte; 16]), &format!("host:{byte}"))
    }

    /// Voters 1 and 2, learner 3.
    fn membership() -> Membership {
        let nodes = [1, 2, 3].map(|id| (u64::from(id), member(id)));
        Membership::new(vec![BTreeSet::from([1, 2])], BTreeMap::from(nodes)).unwrap()
    }

    #[test]
    fn goal_already_met_needs_no_change() {
        for goal in [
            Goal::Settled,
            Goal::Learner(3, member(9)),
            Goal::Voter(2),
            Goal::Address(2, "host:2".to_owned()),
            Goal::Removed(4),
        ] {
            assert_eq!(goal.change(&membership()), None, "{goal:?}");
        }
    }

    #[test]
    fn every_member_records_the_removed_node() {
        for gone in [2, 3] {
            let Some(ChangeMembers::Batch(steps)) = Goal::Removed(gone).change(&membership()) else {
                panic!("nothing is changed");
            };
            let ChangeMembers::SetNodes(members) = &steps[0] else {
                panic!("{steps:?}");
            };
            for member in members.values() {
                assert_eq!(member.removed.keys().copied().collect::<Vec<_>>(), [(gone, 0)]);
            }
        }
    }

    #[test]
    fn interrupted_change_names_the_leader_and_the_next_step() {
        let discarded = ClientWriteError::LogEntryDiscarded(ForwardToLeader::new(2, member(2)));
        let error = reason_to_retry(RaftError::APIError(discarded)).unwrap_err();
        assert_eq!(
            error.to_string(),
            "the outcome is unknown: this node lost leadership during the change (node 2 leads); check \
             `kmsctl region status`, and repeat the command if necessary"
        );
    }
}
