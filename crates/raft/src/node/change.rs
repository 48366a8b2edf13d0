//! Changes of the membership. Each is given as what it is to lead to, looked at anew before each try: so it can be repeated
//! after anything that broke it off, and happens once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::ChangeMembers;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::raft::Precondition;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Core;
use crate::error::MembershipError;
use crate::type_config::{Member, Membership, NodeId, Removed, StoredMembership, TypeConfig, removed_from};

/// The wait between two tries.
const PAUSE: Duration = Duration::from_millis(20);

/// How often a leader looks for a change that its predecessor left half done.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How long it may take to finish one.
const FINISH_TIMEOUT: Duration = Duration::from_secs(10);

type Change = ChangeMembers<NodeId, Member>;

/// What a change is to lead to.
#[derive(Debug, Clone)]
pub(super) enum Goal {
    /// No change is half done.
    Settled,
    /// The node receives the log.
    Learner(NodeId, Member),
    /// The node, a learner, votes.
    Voter(NodeId),
    /// The node is where this says.
    Address(NodeId, String),
    /// The node is gone, and remembered as such.
    Removed(NodeId),
}

impl Goal {
    /// What has still to be done in a membership with one set of voters.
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

/// All members, each with the memory that the node was removed; `None` if it is no member.
fn members_after_removal(membership: &Membership, node_id: NodeId) -> Option<BTreeMap<NodeId, Member>> {
    let gone = membership.get_node(&node_id)?;
    let mut removed = removed_from(membership);
    Arc::make_mut(&mut removed).insert(node_id, gone.store_id);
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
    /// Brings the membership to `goal` and gives the log index of the one that has it. Another change under way, or a
    /// leader that has committed nothing in its term yet, are waited for.
    pub(super) async fn change(&self, goal: &Goal, deadline: Instant) -> Result<u64, MembershipError> {
        let _one_at_a_time = self.changing.lock().await;
        loop {
            let membership = self.effective_membership().await?;
            let is_joint = membership.membership().get_joint_config().len() > 1;
            let change = if is_joint {
                // What was begun is finished first: nothing more than its second half.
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
                Err(_) => {
                    return Err(MembershipError::Unknown(
                        "the membership change was not committed in time".to_owned(),
                    ));
                }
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

    /// The newest membership, after a change was finished that had been left half done: whoever was leaving is gone.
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
        effective.map_err(|error| MembershipError::Fatal(error.to_string()))
    }
}

/// Why a change may go better when it is tried again; the error if it will not.
fn reason_to_retry(
    error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>,
) -> Result<String, MembershipError> {
    let error = match error {
        RaftError::Fatal(error) => return Err(MembershipError::Fatal(error.to_string())),
        RaftError::APIError(error) => error,
    };
    Err(match error {
        ClientWriteError::ForwardToLeader(forward) => MembershipError::NotLeader {
            leader: forward.leader_id,
        },
        // Of this change the first half is committed at most, which the next look at the membership shows.
        error @ ClientWriteError::PreconditionFailed(_) => return Ok(error.to_string()),
        ClientWriteError::ChangeMembershipError(
            error @ (ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_)),
        ) => return Ok(error.to_string()),
        ClientWriteError::ChangeMembershipError(error) => MembershipError::Refused(error.to_string()),
        error @ ClientWriteError::LogEntryDiscarded(_) => MembershipError::Unknown(error.to_string()),
    })
}

/// Starts the task that finishes what a dead leader left half done: two sets of voters, of each of which a majority is
/// needed for everything, although the region was to have but one.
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
    // A change of this node's own is under way if the lock is taken.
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
    /// Puts two sets of voters into force, one without the node, and stops there, as a leader that dies does. Gives how
    /// many sets there are.
    pub(crate) async fn begin_removing_for_test(&self, node_id: NodeId) -> usize {
        let core = &self.inner.core;
        // Or this leader would go on with it.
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
                assert_eq!(member.removed.keys().copied().collect::<Vec<_>>(), [gone]);
            }
        }
    }
}
