//! Verifies callers that are not in this node's membership.
//!
//! Two kinds of node must accept a leader that their log does not contain yet: a node that was down while
//! others joined, and a new node whose log starts with members that have since been removed.
//!
//! Such a caller introduces itself by presenting its membership, and this node queries the voters in it. The
//! caller is accepted if both of these hold:
//! - No voter knows a later committed membership without the caller.
//! - A quorum of the presented membership has responded, counting the caller, and this node if it is a voter.
//!
//! This detects a removed caller: a quorum of its membership committed the next change, and that quorum
//! overlaps the one that responded. The check need not be perfect. Raft tolerates a removed node that votes
//! and campaigns, provided that every node keeps its original disk, which is checked on every call.
//!
//! No majority of the *old* members is needed. A returning node can therefore complete the quorum of a leader
//! that it has never seen.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use kms_proto::internal::raft::v1 as pb;
use kms_storage::StoreId;
use tokio::task::JoinSet;

use super::dial::Peers;
use super::local_node::LocalNode;
use crate::node::{RaftHandle, is_quorum};
use crate::type_config::{Member, NodeId, StoredMembership, removed_as, removed_from, removed_since};

/// Timeout for querying a member about a caller.
const QUERY_TIMEOUT: Duration = Duration::from_millis(500);

/// How long a caller that did not introduce itself stays accepted after known members confirm it.
const CONFIRMED_FOR: Duration = Duration::from_secs(10);

/// Maximum number of such confirmed callers.
const CONFIRMED_MAX: usize = 16;

/// Maximum size of a presented membership. No real region is this large.
const MEMBERS_MAX: usize = 64;

/// The status of a caller that is not in this node's newest membership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CallerStatus {
    /// The caller is a member, with this store.
    Member(StoreId),
    /// The caller was permanently removed.
    Removed,
    /// The caller has not been verified yet.
    Unknown,
}

/// A member's report about a caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum MemberReport {
    /// The membership at this log index contains the caller.
    Names(u64),
    /// The member's last committed membership, at this log index, does not contain the caller.
    DoesNotName(u64),
    /// The member was unreachable, or has stopped.
    Nothing,
}

/// Decides whether an unknown caller is a member.
pub(crate) struct CallerVerifier {
    local: Arc<LocalNode>,
    peers: Arc<Peers>,
    raft: RaftHandle,
    /// The newest presented membership that was accepted. Discarded once this node's log catches up with it.
    presented: Mutex<Option<Arc<StoredMembership>>>,
    confirmed: Mutex<BTreeMap<(NodeId, StoreId), Instant>>,
    /// Callers whose introduction is being verified. Separate from `queries`, which tracks the queries to
    /// known members: those members may be gone and time out, and must not delay an introduction.
    introducing: Mutex<BTreeSet<NodeId>>,
    queries: Mutex<BTreeSet<NodeId>>,
}

/// The newest membership in this node's log, and the newest that is known to be committed.
struct LocalMemberships {
    effective: Arc<StoredMembership>,
    committed: Arc<StoredMembership>,
}

impl LocalMemberships {
    /// Returns a membership that contains the node with this store. A removal counts only once it is
    /// committed.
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

    /// Classifies a caller that is not in `membership`, the newest in this node's log.
    pub(super) async fn classify(
        self: &Arc<Self>,
        membership: &StoredMembership,
        (node_id, generation): (NodeId, u32),
        store_id: StoreId,
    ) -> CallerStatus {
        let presented = self.member_in_presented(membership, node_id);
        if let Some(member) = presented.filter(|member| member.generation >= generation) {
            return CallerStatus::Member(member.store_id);
        }
        if let Some(known) = self.known().await
            && known.naming(node_id, store_id).is_some()
        {
            return CallerStatus::Member(store_id);
        }
        let removed = removed_from(membership.membership());
        if removed_since(&removed, node_id, generation).is_some() || removed_as(&removed, store_id).is_some()
        {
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

    /// Verifies the membership that a caller presents. On success, returns `CallerStatus::Member` and accepts
    /// all nodes of that membership from then on.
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
        let status = self.confirm_with_voters(node_id, store_id, &presented).await;
        if !matches!(status, CallerStatus::Member(_)) {
            return status;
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

    /// Queries the other voters of the `presented` membership. The caller is a member if a quorum responds,
    /// counting the caller and this node, and no response shows a later membership without the caller.
    async fn confirm_with_voters(
        &self,
        node_id: NodeId,
        store_id: StoreId,
        presented: &StoredMembership,
    ) -> CallerStatus {
        let index = index_of(presented);
        let own_id = self.local.node_id();
        let voters: Vec<NodeId> = presented.voter_ids().collect();
        let others = voters.iter().filter(|id| **id != own_id && **id != node_id);
        let others = others.filter_map(|id| Some((*id, presented.get_node(id)?.clone())));
        let mut reports = self.query_members(others.collect(), node_id, store_id);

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
            // A quorum confirms the caller even without counting this node, so the rest need not be awaited.
            if is_quorum(presented.membership(), &naming) {
                break;
            }
        }

        if !is_quorum(presented.membership(), &responded) {
            return CallerStatus::Unknown;
        }
        CallerStatus::Member(store_id)
    }

    /// Queries the members in this node's log about a caller, without waiting for it to introduce itself.
    /// The query runs in the background, and its result applies when the caller retries.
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

            let mut reports = verifier.query_members(members, node_id, store_id);
            let mut newest = index;
            let mut is_listed = false;
            while let Some(Ok((_, report))) = reports.join_next().await {
                match report {
                    MemberReport::Names(known) if known > newest => {
                        newest = known;
                        is_listed = true;
                    }
                    MemberReport::DoesNotName(known) if known > newest => {
                        newest = known;
                        is_listed = false;
                    }
                    _ => {}
                }
            }

            if is_listed {
                let mut confirmed = lock(&verifier.confirmed);
                confirmed.retain(|_, until| *until > Instant::now());
                if confirmed.len() < CONFIRMED_MAX {
                    confirmed.insert((node_id, store_id), Instant::now() + CONFIRMED_FOR);
                }
            }
        });
    }

    /// Queries each of `members` for its newest membership that contains the node.
    fn query_members(
        &self,
        members: Vec<(NodeId, Member)>,
        node_id: NodeId,
        store_id: StoreId,
    ) -> JoinSet<(NodeId, MemberReport)> {
        let mut queries = JoinSet::new();
        for (member_id, member) in members {
            // Use a dedicated connection: the address is unverified, so it must not replace the cached one.
            let peer = self.peers.connect(member_id, &member);
            let message = pb::ConfirmMemberRequest {
                header: peer.header(),
                node_id,
                store_id: store_id.0.to_vec().into(),
            };
            queries.spawn(async move {
                let response = peer.exchange(message, QUERY_TIMEOUT, |mut client, request| async move {
                    client.confirm_member(request).await
                });
                let report = match response.await {
                    Ok((response, header)) if header.store_id[..] == member.store_id.0 => {
                        report_of(&response)
                    }
                    _ => MemberReport::Nothing,
                };
                (member_id, report)
            });
        }
        queries
    }

    /// Responds to a member that queries this node about an unknown caller.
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
        response.is_listed = naming.is_some();
        response.membership_index = Some(index_of(newest));
        response
    }
}

fn report_of(response: &pb::ConfirmMemberResponse) -> MemberReport {
    match response.membership_index {
        Some(index) if response.is_listed => MemberReport::Names(index),
        Some(index) => MemberReport::DoesNotName(index),
        None => MemberReport::Nothing,
    }
}

/// Limits queries to one per caller at a time. The caller keeps retrying while a query is running.
struct QueryGuard<'a> {
    in_progress: &'a Mutex<BTreeSet<NodeId>>,
    node_id: NodeId,
}

impl<'a> QueryGuard<'a> {
    fn begin(in_progress: &'a Mutex<BTreeSet<NodeId>>, node_id: NodeId) -> Option<Self> {
        let is_first = lock(in_progress).insert(node_id);
        // Construct the guard lazily: dropping a second guard would clear the first query's entry.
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
    // No code panics while holding the lock.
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
