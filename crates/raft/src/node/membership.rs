//! Adds nodes, removes nodes and changes their addresses.

use std::collections::BTreeSet;
use std::time::Duration;

use kms_storage::StoreId;
use tokio::time::Instant;

use super::Node;
use super::change::Goal;
use super::joining::WaitLimits;
use super::leadership::listed;
use super::levels;
use crate::error::MembershipError;
use crate::type_config::{Member, NodeId, StoredMembership, removed_as, removed_from, removed_since};

/// How far the generation of a new member may exceed those of all earlier ones.
const GENERATION_LEAD_MAX: u32 = 20;

/// Polling interval for conditions that openraft has no notification for.
const POLL: Duration = Duration::from_millis(20);

/// How many leases a change of voters waits for a majority to respond.
const QUORUM_WAIT_LEASES: u32 = 3;

/// A node as an operator specifies it for a bootstrap, an addition or an address change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewNode {
    /// The node's id. Any earlier disk of that id must have a lower generation.
    pub node_id: NodeId,
    /// `host:port` of its raft listener.
    pub address: String,
    /// The store id that the operator expects. `None` accepts the one that the node reports.
    pub store_id: Option<StoreId>,
}

impl NewNode {
    /// Fails if the operator expects a different store.
    pub(super) fn check_store_id(&self, store_id: StoreId) -> Result<(), String> {
        match self.store_id {
            Some(expected) if expected != store_id => Err(format!(
                "node {} has store {store_id}, not {expected}",
                self.node_id
            )),
            _ => Ok(()),
        }
    }
}

impl Node {
    /// Adds a running node as a learner, and promotes it to voter once it has caught up. Returns when the
    /// node has applied its promotion.
    ///
    /// Must be called on the leader. An interrupted call can be repeated, even if the added node has become
    /// the leader.
    ///
    /// # Errors
    /// [`MembershipError`].
    pub async fn add_node(&self, new: &NewNode, deadline: Instant) -> Result<(), MembershipError> {
        self.add_node_with_report(new, None, deadline).await
    }

    /// Like [`Self::add_node`], for a caller that waits for as long as the node advances.
    ///
    /// # Errors
    /// Also [`MembershipError::InProgress`], once `report_at` has passed and the node has advanced during this call.
    pub async fn add_node_with_report(
        &self,
        new: &NewNode,
        report_at: Option<Instant>,
        deadline: Instant,
    ) -> Result<(), MembershipError> {
        let limits = WaitLimits { report_at, deadline };
        self.require_leader(deadline).await?;
        let core = &self.inner.core;
        let node_id = new.node_id;
        let membership = core.settled_membership(deadline).await?;

        let root_key = core.required_root_key();
        let member = self.member_to_add(new, &membership, deadline).await?;
        core.change(&Goal::Learner(node_id, member), deadline).await?;
        core.check_root_key_unchanged(node_id, root_key)?;

        let voters: BTreeSet<NodeId> = membership.voter_ids().collect();
        if !voters.contains(&node_id) {
            self.wait_until_caught_up(node_id, limits).await?;
            let mut grown = voters.clone();
            grown.insert(node_id);
            self.require_quorum_of(&[voters, grown], deadline).await?;
        }

        let voter_since = core.change(&Goal::Voter(node_id), deadline).await?;
        self.wait_until_applied(node_id, voter_since, limits).await
    }

    async fn member_to_add(
        &self,
        new: &NewNode,
        membership: &StoredMembership,
        deadline: Instant,
    ) -> Result<Member, MembershipError> {
        let core = &self.inner.core;
        let node_id = new.node_id;
        if node_id == 0 {
            return Err(MembershipError::Refused("node ids start at 1".to_owned()));
        }

        let known = membership.get_node(&node_id);
        let removed = removed_from(membership.membership());
        let found = core.identify(node_id, &new.address, deadline).await;
        let generation = found.as_ref().map_or(0, |found| found.member.generation);
        if let (None, Some(disk)) = (known, removed_since(&removed, node_id, generation)) {
            return Err(MembershipError::Refused(format!(
                "node {node_id}, with store {}, was removed from the region: start the machine with an empty \
                 data folder, and run `kmsctl recover`",
                disk.store_id
            )));
        }

        // Every restore needs a generation above all earlier ones, so none may use up the numbers.
        let members = membership.nodes().map(|(_, member)| member.generation);
        let newest = members
            .chain(removed.keys().map(|(_, generation)| *generation))
            .max();
        if generation > newest.unwrap_or(0) + GENERATION_LEAD_MAX {
            return Err(MembershipError::Refused(format!(
                "node {node_id} has generation {generation}, which is far above the region's: empty its data folder"
            )));
        }

        let found = found.map_err(MembershipError::Refused)?;
        if let Some(problem) = found.other_root_key {
            return Err(MembershipError::Refused(problem));
        }
        levels::check_level_supported(&self.view().state, found.feature_level)
            .map_err(|problem| MembershipError::Refused(format!("node {node_id} is too old: {problem}")))?;

        let member = found.member;
        new.check_store_id(member.store_id)
            .map_err(MembershipError::Refused)?;
        if let Some(known) = known {
            return self.known_member(node_id, known, &member);
        }
        if let Some(gone) = removed_as(&removed, member.store_id) {
            return Err(MembershipError::Refused(format!(
                "store {} was removed from the region with node {gone}: give node {node_id} an empty data \
                 folder",
                member.store_id
            )));
        }

        self.verify_address_from_members(node_id, &member, membership)
            .await?;
        Ok(Member { removed, ..member })
    }

    /// Checks that a member that is added again has the same store and address.
    fn known_member(
        &self,
        node_id: NodeId,
        known: &Member,
        found: &Member,
    ) -> Result<Member, MembershipError> {
        if known.store_id != found.store_id {
            let text = format!(
                "node {node_id} is already a member with a different store, {}",
                known.store_id
            );
            return Err(MembershipError::Refused(text));
        }
        if known.address != found.address {
            let text = format!(
                "node {node_id} is already a member at {}; to change its address, run `kmsctl region \
                 set-address`",
                known.address
            );
            return Err(MembershipError::Refused(text));
        }
        Ok(known.clone())
    }

    /// Removes a node. Its disk can never rejoin. Must be called on the leader. A
    /// leader that removes itself steps down.
    ///
    /// # Errors
    /// [`MembershipError`].
    pub async fn remove_node(&self, node_id: NodeId, deadline: Instant) -> Result<(), MembershipError> {
        self.require_leader(deadline).await?;
        let core = &self.inner.core;
        let membership = core.settled_membership(deadline).await?;
        member_of(&membership, node_id)?;
        let voters: BTreeSet<NodeId> = membership.voter_ids().collect();
        if voters.contains(&node_id) {
            let remaining: BTreeSet<NodeId> = voters.iter().copied().filter(|id| *id != node_id).collect();
            if remaining.is_empty() {
                return Err(MembershipError::Refused(
                    "the last voter cannot be removed".to_owned(),
                ));
            }
            self.require_quorum_of(&[voters, remaining], deadline).await?;
        }
        core.change(&Goal::Removed(node_id), deadline).await.map(drop)
    }

    /// Changes a member's address. The member must respond there, with its existing store, to this node and
    /// to every other responding member.
    ///
    /// Must be called on the leader, which may be the node that moved. Repeating the call changes nothing.
    ///
    /// # Errors
    /// [`MembershipError`].
    pub async fn set_address(&self, moved: &NewNode, deadline: Instant) -> Result<(), MembershipError> {
        self.require_leader(deadline).await?;
        let core = &self.inner.core;
        let node_id = moved.node_id;

        // If the operator named a store, it must be the member's.
        let membership = core.settled_membership(deadline).await?;
        let known = member_of(&membership, node_id)?;
        moved
            .check_store_id(known.store_id)
            .map_err(MembershipError::Refused)?;

        let found = core.identify(node_id, &moved.address, deadline).await;
        let found = found.map_err(MembershipError::Refused)?.member;
        if found.store_id != known.store_id {
            return Err(MembershipError::Refused(format!(
                "at {} node {node_id} has store {}, but the region expects store {}",
                moved.address, found.store_id, known.store_id
            )));
        }
        self.verify_address_from_members(node_id, &found, &membership)
            .await?;

        let goal = Goal::Address(node_id, moved.address.clone());
        core.change(&goal, deadline).await.map(drop)
    }

    /// Checks that every responding member reaches the node at `member.address`.
    async fn verify_address_from_members(
        &self,
        node_id: NodeId,
        member: &Member,
        membership: &StoredMembership,
    ) -> Result<(), MembershipError> {
        let alive = self.alive();
        let members = membership.nodes().filter(|(id, _)| alive.contains(id));
        let verifiers = members.map(|(id, member)| (*id, member.clone()));
        let reached = self
            .inner
            .core
            .verify_address_from(verifiers, node_id, member)
            .await;
        reached.map_err(MembershipError::Refused)
    }

    /// Fails unless a majority of each set of voters is responding.
    ///
    /// A joint membership takes effect as soon as it is appended, so a change without a live majority would
    /// leave the region without a quorum. Waits a few leases, because a new leader has not had a response
    /// from every member yet.
    async fn require_quorum_of(
        &self,
        voter_sets: &[BTreeSet<NodeId>],
        deadline: Instant,
    ) -> Result<(), MembershipError> {
        let until = deadline.min(Instant::now() + self.lease() * QUORUM_WAIT_LEASES);
        loop {
            let alive = self.alive();
            let mut lacking = voter_sets
                .iter()
                .filter_map(|voters| lacks_majority(voters, &alive));
            let Some(problem) = lacking.next() else {
                return Ok(());
            };
            if Instant::now() >= until {
                // The advice in the message is only correct if this node is still the leader.
                self.require_leader(deadline).await?;
                return Err(MembershipError::Refused(problem));
            }
            tokio::time::sleep(POLL).await;
        }
    }
}

fn member_of(membership: &StoredMembership, node_id: NodeId) -> Result<&Member, MembershipError> {
    membership.get_node(&node_id).ok_or_else(|| {
        let was_removed = removed_since(&removed_from(membership.membership()), node_id, 0).is_some();
        let suffix = if was_removed { " any more" } else { "" };
        MembershipError::Refused(format!("node {node_id} is not a member{suffix}"))
    })
}

/// Returns an error message if `alive` contains no majority of `voters`.
fn lacks_majority(voters: &BTreeSet<NodeId>, alive: &BTreeSet<NodeId>) -> Option<String> {
    let unresponsive: BTreeSet<NodeId> = voters.difference(alive).copied().collect();
    let responding = voters.len() - unresponsive.len();
    (responding < voters.len() / 2 + 1).then(|| {
        format!(
            "the change would lose quorum: the voters ({}) have no responding majority (not responding: \
             {}). Bring those nodes back, or remove an unresponsive node first",
            listed(voters),
            listed(&unresponsive)
        )
    })
}
