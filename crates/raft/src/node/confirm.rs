//! Confirms leadership for a read from the leader's vote and one other node's vote. In a group of three these
//! two are a quorum, so one message replaces a round of heartbeats.
//!
//! This is ReadIndex (Ongaro's dissertation, section 6.4) with votes in place of heartbeats. A leader of a
//! later term needs the vote of at least one of the two nodes, and a node's vote never decreases. Both votes
//! are read after the read request arrives. If neither is for a later term, no later leader had acknowledged
//! a write by then, so this leader's commit index covers every acknowledged write.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use super::Core;
use super::quorum::is_quorum;
use crate::type_config::{LogId, Membership, NodeId, StoredMembership, Vote, term_of};
use crate::wire::{decode_vote, vote_from_pb, vote_to_pb};

/// Timeout for reading one node's vote. After it, the leader falls back to a round of heartbeats, and a
/// follower to a ReadIndex call.
const VOTE_TIMEOUT: Duration = Duration::from_millis(50);

/// The state that a leader keeps between the confirmations of reads.
#[derive(Default)]
pub(super) struct Confirmations {
    /// Selects the voter to query. Incremented when that voter fails to confirm.
    voter_turn: AtomicUsize,
    /// The state that the Raft core reported last.
    reported: Mutex<Option<(LeaderState, Arc<StoredMembership>)>>,
}

impl Confirmations {
    fn reported(&self) -> MutexGuard<'_, Option<(LeaderState, Arc<StoredMembership>)>> {
        self.reported.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A consistent snapshot of the Raft core's vote and commit position.
struct LeaderState {
    node_id: NodeId,
    vote: Vote,
    committed: Option<LogId>,
}

impl LeaderState {
    /// Returns the read index if this node is the leader, `voter` has the same vote, and the two form a
    /// quorum.
    fn index_confirmed_by(&self, membership: &Membership, voter: NodeId, vote: &Vote) -> Option<u64> {
        let leads = self.vote.committed && self.vote.leader_id.voted_for == self.node_id;
        if !leads || *vote != self.vote || !is_quorum(membership, &[self.node_id, voter].into()) {
            return None;
        }
        // A leader does not know the true commit index until it has committed an entry of its own term.
        let committed = self.committed.as_ref()?;
        (term_of(committed) == self.vote.leader_id.term).then_some(committed.index)
    }
}

impl Core {
    /// Returns this node's durable vote, or `None` if it has never voted.
    ///
    /// A later vote that is not durable yet can be ignored, because no node has counted it. openraft waits
    /// for `RaftLogStorage::save_vote` before it responds to a vote or an append, and before it counts its
    /// own vote. The store exposes a vote before it reports the save as complete.
    pub(crate) fn durable_vote(&self) -> Option<Vote> {
        match decode_vote(&self.log.vote()?) {
            Ok(vote) => Some(vote),
            Err(error) => {
                tracing::error!(%error, "this node's own vote cannot be read");
                None
            }
        }
    }

    /// Confirms a follower's read with the vote in its request, while a majority responds to this leader's
    /// heartbeats. Safety does not need that condition. Without it, the followers of a leader that can call
    /// none of them would stay ready, although no change, not even a revocation, could commit.
    pub(crate) async fn confirm_for_follower(&self, follower: NodeId, vote: Vote) -> Option<u64> {
        let acknowledged = self.raft.metrics().borrow_watched().last_quorum_acked?;
        if acknowledged.elapsed() >= self.settings.lease() {
            return None;
        }
        self.index_confirmed_by(follower, vote).await
    }

    /// Returns the read index if this node is the leader and forms a quorum with `voter`. `vote` is the
    /// voter's vote, and must have been read after the read request arrived.
    pub(crate) async fn index_confirmed_by(&self, voter: NodeId, vote: Vote) -> Option<u64> {
        if let Some(index) = self.index_without_core(voter, &vote) {
            return Some(index);
        }
        let node_id = self.local.node_id();
        let reported = self.raft.with_raft_state(move |state| {
            let leader = LeaderState {
                node_id,
                vote: *state.vote_ref(),
                committed: state.local_committed().copied(),
            };
            (leader, Arc::clone(state.membership_state.effective()))
        });
        let (leader, membership) = reported.await.ok()?;
        let index = leader.index_confirmed_by(membership.membership(), voter, &vote);
        *self.confirmations.reported() = Some((leader, membership));
        index
    }

    /// Confirms a read with the state that the Raft core reported last, which saves waking several tasks.
    /// That state is still current if the vote is the same and the log ends at its commit index, because
    /// neither the commit index nor the membership can change without a new entry.
    fn index_without_core(&self, voter: NodeId, vote: &Vote) -> Option<u64> {
        let index = {
            let reported = self.confirmations.reported();
            let (leader, membership) = reported.as_ref()?;
            leader.index_confirmed_by(membership.membership(), voter, vote)?
        };
        // The vote is read after the log, so that the log cannot be that of a later leader.
        let is_current = self.log.last()?.index == index && self.durable_vote()? == *vote;
        (is_current && self.observed.stopped.borrow().is_none()).then_some(index)
    }

    /// On a follower: sends its vote to the leader, and returns the read index. Returns `None` if the two
    /// are not a quorum, or if the leader times out or does not confirm.
    pub(super) async fn confirm_with_leader(&self, leader: NodeId, deadline: Instant) -> Option<u64> {
        let pair = [self.local.node_id(), leader].into();
        if !is_quorum(self.observed.membership.borrow().membership(), &pair) {
            return None;
        }
        let peer = self.peer(leader)?;
        let vote = vote_to_pb(&self.durable_vote()?);
        let response = self
            .vote_stream
            .request_vote(&peer, Some(vote), vote_timeout(deadline));
        response.await.ok()?.read_index
    }

    /// Confirms leadership with one other voter's vote, and returns the read index.
    ///
    /// Returns `None` if two nodes are not a quorum, or if the voter times out or has a different vote. In
    /// the latter cases the next call queries a different voter.
    pub(crate) async fn confirm_with_one_voter(&self, deadline: Instant) -> Option<u64> {
        let own_id = self.local.node_id();
        let others: Vec<NodeId> = {
            let membership = self.observed.membership.borrow();
            let voters = || membership.voter_ids().filter(|id| *id != own_id);
            voters()
                .filter(|id| is_quorum(membership.membership(), &[own_id, *id].into()))
                .collect()
        };
        let turn = self.confirmations.voter_turn.load(Ordering::Relaxed);
        let voter = *others.get(turn.checked_rem(others.len())?)?;

        let timeout = vote_timeout(deadline);
        let vote = self.vote_of(voter, timeout).await;
        let index = match vote {
            Some(vote) => {
                let confirmed = self.index_confirmed_by(voter, vote);
                tokio::time::timeout_at(deadline, confirmed).await.ok().flatten()
            }
            None => None,
        };

        // Keep the same voter if the caller's deadline shortened its timeout.
        if index.is_none() && timeout == VOTE_TIMEOUT {
            self.confirmations.voter_turn.fetch_add(1, Ordering::Relaxed);
        }
        index
    }

    async fn vote_of(&self, node_id: NodeId, timeout: Duration) -> Option<Vote> {
        let peer = self.peer(node_id)?;
        let answer = self.vote_stream.request_vote(&peer, None, timeout).await.ok()?;
        vote_from_pb(answer.vote.as_ref()).ok()
    }
}

fn vote_timeout(deadline: Instant) -> Duration {
    deadline
        .saturating_duration_since(Instant::now())
        .min(VOTE_TIMEOUT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::type_config::{LeaderId, Member, log_id};
    use std::collections::{BTreeMap, BTreeSet};

    fn vote(term: u64, node_id: NodeId, committed: bool) -> Vote {
        Vote {
            leader_id: LeaderId {
                term,
                voted_for: node_id,
            },
            committed,
        }
    }

    fn membership(voters: &[&[NodeId]], learners: &[NodeId]) -> Membership {
        let sets: Vec<BTreeSet<NodeId>> = voters.iter().map(|set| set.iter().copied().collect()).collect();
        let ids = voters.iter().copied().flatten().chain(learners);
        let nodes: BTreeMap<NodeId, Member> =
            ids.map(|id| (*id, Member::unidentified("localhost:1"))).collect();
        Membership::new(sets, nodes).unwrap()
    }

    /// Node 1 leads term 5 and has committed up to index 70.
    fn leading() -> LeaderState {
        LeaderState {
            node_id: 1,
            vote: vote(5, 1, true),
            committed: Some(log_id(5, 70)),
        }
    }

    #[test]
    fn one_matching_vote_confirms_a_leader_of_three() {
        let three = membership(&[&[1, 2, 3]], &[]);
        for voter in [2, 3] {
            let index = leading().index_confirmed_by(&three, voter, &vote(5, 1, true));
            assert_eq!(index, Some(70));
        }
    }

    #[test]
    fn different_vote_does_not_confirm_the_leader() {
        let three = membership(&[&[1, 2, 3]], &[]);
        for other in [
            vote(6, 1, true),
            vote(6, 2, false),
            vote(5, 1, false),
            vote(4, 1, true),
            vote(5, 2, true),
        ] {
            assert_eq!(leading().index_confirmed_by(&three, 2, &other), None, "{other}");
        }
    }

    #[test]
    fn vote_that_completes_no_quorum_does_not_confirm() {
        let same = vote(5, 1, true);
        type Case<'a> = (&'a [&'a [NodeId]], &'a [NodeId], NodeId);
        let cases: [Case<'_>; 5] = [
            (&[&[1, 2, 3, 4, 5]], &[], 2),
            (&[&[1, 2, 3]], &[4], 4),
            (&[&[1, 2, 3]], &[], 9),
            (&[&[1, 2, 3]], &[], 1),
            (&[&[1, 2, 3], &[1, 4, 5]], &[], 2),
        ];
        for (voters, learners, voter) in cases {
            let index = leading().index_confirmed_by(&membership(voters, learners), voter, &same);
            assert_eq!(index, None, "{voters:?} {learners:?} {voter}");
        }
    }

    #[test]
    fn read_index_needs_a_leader_with_a_commit_in_its_term() {
        let three = membership(&[&[1, 2, 3]], &[]);
        for committed in [None, Some(log_id(4, 70))] {
            let leader = LeaderState {
                committed,
                ..leading()
            };
            assert_eq!(leader.index_confirmed_by(&three, 2, &vote(5, 1, true)), None);
        }
        for own in [vote(5, 2, true), vote(5, 1, false)] {
            let leader = LeaderState {
                vote: own,
                ..leading()
            };
            assert_eq!(leader.index_confirmed_by(&three, 2, &own), None);
        }
    }
}
