//! Callers that this node's own log does not name. A node that was away while others joined, and a new node whose log
//! begins with members that are long gone, would otherwise never hear from a leader that joined since.
//!
//! Such a caller introduces itself: it brings the membership that it has. Those whom that membership names are asked, and
//! it is believed if nobody knows a later one that leaves the caller out, and a quorum of it has been heard: the caller,
//! this node if it votes there, and whoever answers. A caller that was removed is found out by that: the change after its
//! membership was committed by a quorum of it, so that of any other quorum somebody has heard of the change. It has not to
//! be found out in every case, since Raft itself stands a removed node that votes and campaigns, as long as each disk is
//! the one that the node always had; which disk a node has is checked at every call.
//!
//! So no majority of the *old* members has to be left, and one node of three that was away may be the one without which
//! there is no quorum: it can be won by a leader that it has never met.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use kms_proto::internal::raft::v1 as pb;
use kms_storage::StoreId;
use tokio::task::JoinSet;

use super::dial::Peers;
use super::local_node::LocalNode;
use crate::node::{RaftHandle, is_quorum};
use crate::type_config::{Member, NodeId, StoredMembership, removed_from};

/// How long others are asked about a caller.
const QUERY_TIMEOUT: Duration = Duration::from_millis(500);

/// How long the word of the members in this node's log counts for a caller that does not introduce itself.
const CONFIRMED_FOR: Duration = Duration::from_secs(10);

/// Callers remembered at once that did not introduce themselves.
const CONFIRMED_MAX: usize = 16;

/// Members of a membership that is brought: more than any region has.
const MEMBERS_MAX: usize = 64;

/// What a caller is that this node's newest membership does not name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CallerStatus {
    /// A member all the same, on this disk.
    Member(StoreId),
    /// It was removed for good.
    Removed,
    /// Nobody has vouched for it yet.
    Unknown,
}

/// What a member says of a caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum MemberReport {
    /// It names the caller, in the membership at this index.
    Names(u64),
    /// The last membership that it knows to be committed is at this index and does not name the caller.
    DoesNotName(u64),
    /// It was not reached, or is of a version that cannot say more than yes.
    Nothing,
}

/// Finds out about strangers.
pub(crate) struct CallerVerifier {
    local: Arc<LocalNode>,
    peers: Arc<Peers>,
    raft: RaftHandle,
    /// The newest membership that was brought and believed. Of no use once this node's log is as new.
    presented: Mutex<Option<Arc<StoredMembership>>>,
    confirmed: Mutex<BTreeMap<(NodeId, StoreId), Instant>>,
    /// Who is introducing itself, and about whom this node's own members are being asked. Those may be long gone and take
    /// all the time there is to say nothing: an introduction does not wait for them.
    introducing: Mutex<BTreeSet<NodeId>>,
    queries: Mutex<BTreeSet<NodeId>>,
}

/// What this node's log says: the newest membership in it, and the newest that is known to be committed.
struct LocalMemberships {
    effective: Arc<StoredMembership>,
    committed: Arc<StoredMembership>,
}

impl LocalMemberships {
    /// The membership that names the node on this disk. A change that leaves it out counts when it is committed.
    fn naming(&self, node_id: NodeId, store_id: StoreId) -> Option<&StoredMembership> {
        let both = [&self.effective, &self.committed].into_iter();
        let mut naming = both.filter(|membership| names(membership, node_id, store_id));
        naming.next().map(AsRef::as_ref)
    }
}

impl CallerVerifier {
    pub(crate) fn new(local: Arc<LocalNode>, peers: Arc<Peers>, raft: RaftHandle) -> Self {
        Self {
            local,
            peers,
            raft,
            presented: Mutex::default(),
            confirmed: Mutex::default(),
            introducing: Mutex::default(),
            queries: Mutex::default(),
        }
    }

    async fn known(&self) -> Option<LocalMemberships> {
        let known = self.raft.with_raft_state(|state| LocalMemberships {
            effective: Arc::clone(state.membership_state.effective()),
            committed: Arc::clone(state.membership_state.committed()),
        });
        known.await.ok()
    }

    /// What is known of a caller that `membership`, the newest in this node's log, does not name.
    pub(super) async fn classify(
        self: &Arc<Self>,
        membership: &StoredMembership,
        node_id: NodeId,
        store_id: StoreId,
    ) -> CallerStatus {
        if let Some(member) = self.member_in_presented(membership, node_id) {
            return CallerStatus::Member(member.store_id);
        }
        if let Some(known) = self.known().await
            && known.naming(node_id, store_id).is_some()
        {
            return CallerStatus::Member(store_id);
        }
        let removed = removed_from(membership.membership());
        if removed.contains_key(&node_id) || removed.values().any(|gone| *gone == store_id) {
            return CallerStatus::Removed;
        }
        let confirmed = lock(&self.confirmed).get(&(node_id, store_id)).copied();
        if confirmed.is_some_and(|until| until > Instant::now()) {
            return CallerStatus::Member(store_id);
        }
        self.query_known_members(membership, node_id, store_id);
        CallerStatus::Unknown
    }

    fn member_in_presented(&self, membership: &StoredMembership, node_id: NodeId) -> Option<Member> {
        let mut presented = lock(&self.presented);
        if presented
            .as_ref()
            .is_some_and(|presented| index_of(presented) <= index_of(membership))
        {
            *presented = None;
        }
        presented.as_ref()?.get_node(&node_id).cloned()
    }

    /// Judges the membership that a caller brings. `CallerStatus::Member` if its members are taken for such from now on.
    pub(super) async fn introduce(
        &self,
        node_id: NodeId,
        store_id: StoreId,
        presented: StoredMembership,
    ) -> CallerStatus {
        let index = index_of(&presented);
        if !names(&presented, node_id, store_id) || presented.nodes().count() > MEMBERS_MAX {
            return CallerStatus::Unknown;
        }
        let Some(known) = self.known().await else {
            return CallerStatus::Unknown;
        };
        if known.naming(node_id, store_id).is_some() || known.effective.nodes().next().is_none() {
            return CallerStatus::Member(store_id);
        }
        if index_of(&known.committed) >= index {
            return CallerStatus::Removed;
        }
        let Some(_guard) = QueryGuard::begin(&self.introducing, node_id) else {
            return CallerStatus::Unknown;
        };
        let own_id = self.local.node_id();
        let voters: Vec<NodeId> = presented.voter_ids().collect();
        let others = voters.iter().filter(|id| **id != own_id && **id != node_id);
        let others = others.filter_map(|id| Some((*id, presented.get_node(id)?.clone())));
        // Versions that only say yes say so of a membership later than this.
        let mut reports = self.query_members(others.collect(), node_id, store_id, index.saturating_sub(1));
        let mut responded = BTreeSet::from([own_id, node_id]);
        let mut naming = BTreeSet::from([node_id]);
        while let Some(Ok((member_id, report))) = reports.join_next().await {
            match report {
                MemberReport::DoesNotName(known) if known > index => return CallerStatus::Removed,
                MemberReport::DoesNotName(_) => {
                    responded.insert(member_id);
                }
                MemberReport::Names(_) => {
                    responded.insert(member_id);
                    naming.insert(member_id);
                }
                MemberReport::Nothing => {}
            }
            // Without this node's own ignorance there is a quorum: nobody has to be waited for.
            if is_quorum(presented.membership(), &naming) {
                break;
            }
        }
        if !is_quorum(presented.membership(), &responded) {
            return CallerStatus::Unknown;
        }
        tracing::info!(
            peer = node_id,
            membership = index,
            "accepted a member that is not in this node's log yet"
        );
        let mut stored = lock(&self.presented);
        if stored.as_ref().is_none_or(|known| index_of(known) < index) {
            *stored = Some(Arc::new(presented));
        }
        CallerStatus::Member(store_id)
    }

    /// Asks the members that this node's log names about a caller that may be of a version which does not introduce itself.
    /// The caller does not wait: it comes again.
    fn query_known_members(
        self: &Arc<Self>,
        membership: &StoredMembership,
        node_id: NodeId,
        store_id: StoreId,
    ) {
        let own_id = self.local.node_id();
        let members = membership.nodes().filter(|(id, _)| **id != own_id);
        let members: Vec<(NodeId, Member)> = members.map(|(id, member)| (*id, member.clone())).collect();
        let index = index_of(membership);
        let verifier = Arc::clone(self);
        tokio::spawn(async move {
            let Some(_guard) = QueryGuard::begin(&verifier.queries, node_id) else {
                return;
            };
            let mut reports = verifier.query_members(members, node_id, store_id, index);
            let (mut newest, mut is_named) = (index, false);
            while let Some(Ok((_, report))) = reports.join_next().await {
                match report {
                    MemberReport::Names(known) if known > newest => (newest, is_named) = (known, true),
                    MemberReport::DoesNotName(known) if known > newest => (newest, is_named) = (known, false),
                    _ => {}
                }
            }
            if is_named {
                let mut confirmed = lock(&verifier.confirmed);
                confirmed.retain(|_, until| *until > Instant::now());
                if confirmed.len() < CONFIRMED_MAX {
                    confirmed.insert((node_id, store_id), Instant::now() + CONFIRMED_FOR);
                }
            }
        });
    }

    /// Asks each of `members` whether it knows a membership later than at `index` that names the node.
    fn query_members(
        &self,
        members: Vec<(NodeId, Member)>,
        node_id: NodeId,
        store_id: StoreId,
        index: u64,
    ) -> JoinSet<(NodeId, MemberReport)> {
        let mut queries = JoinSet::new();
        for (member_id, member) in members {
            // A connection of its own: what somebody else says of a member's address is not for other calls.
            let peer = self.peers.connect(member_id, &member);
            let message = pb::ConfirmMemberRequest {
                header: peer.header(),
                node_id,
                store_id: store_id.0.to_vec().into(),
                membership_index: index,
            };
            queries.spawn(async move {
                let response = peer.exchange(message, QUERY_TIMEOUT, |mut client, request| async move {
                    client.confirm_member(request).await
                });
                let report = match response.await {
                    Ok((response, header)) if header.store_id[..] == member.store_id.0 => {
                        report_of(&response, index)
                    }
                    _ => MemberReport::Nothing,
                };
                (member_id, report)
            });
        }
        queries
    }

    /// Answers another member that asks about a caller it does not know.
    pub(super) async fn confirm(
        &self,
        request: &pb::ConfirmMemberRequest,
        header: Option<pb::CallHeader>,
    ) -> pb::ConfirmMemberResponse {
        let mut response = pb::ConfirmMemberResponse {
            header,
            ..Default::default()
        };
        let (Some(known), Ok(store_id)) = (self.known().await, request.store_id.as_ref().try_into()) else {
            return response;
        };
        let naming = known.naming(request.node_id, StoreId(store_id));
        let newest = naming.unwrap_or(&known.committed);
        response.is_named = naming.is_some();
        response.membership_index = Some(index_of(newest));
        // An older membership than the asker's may still name a node that has been removed since.
        response.is_member = response.is_named && index_of(newest) > request.membership_index;
        response
    }
}

fn report_of(response: &pb::ConfirmMemberResponse, queried_index: u64) -> MemberReport {
    match response.membership_index {
        Some(index) if response.is_named => MemberReport::Names(index),
        Some(index) => MemberReport::DoesNotName(index),
        None if response.is_member => MemberReport::Names(queried_index + 1),
        None => MemberReport::Nothing,
    }
}

/// One question about a caller at a time: it comes again while the answer is awaited.
struct QueryGuard<'a> {
    in_progress: &'a Mutex<BTreeSet<NodeId>>,
    node_id: NodeId,
}

impl<'a> QueryGuard<'a> {
    fn begin(in_progress: &'a Mutex<BTreeSet<NodeId>>, node_id: NodeId) -> Option<Self> {
        let is_first = lock(in_progress).insert(node_id);
        // Made only then: one that is dropped ends the question that is under way.
        is_first.then(|| Self { in_progress, node_id })
    }
}

impl Drop for QueryGuard<'_> {
    fn drop(&mut self) {
        lock(self.in_progress).remove(&self.node_id);
    }
}

fn names(membership: &StoredMembership, node_id: NodeId, store_id: StoreId) -> bool {
    let member = membership.get_node(&node_id);
    member.is_some_and(|member| member.store_id == store_id)
}

pub(super) fn index_of(membership: &StoredMembership) -> u64 {
    membership.log_id().as_ref().map_or(0, |id| id.index)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // Nothing panics while it is held.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_query_about_a_caller_leaves_the_first_running() {
        let in_progress = Mutex::default();
        let first = QueryGuard::begin(&in_progress, 4);
        assert!(first.is_some());
        assert!(QueryGuard::begin(&in_progress, 4).is_none());
        assert!(lock(&in_progress).contains(&4));
        drop(first);
        assert!(QueryGuard::begin(&in_progress, 4).is_some());
    }
}
