//! Confirms that this node is the leader, chooses a successor, and transfers leadership.

use std::collections::BTreeSet;
use std::time::Duration;

use kms_proto::internal::raft::v1::Fitness;
use tokio::time::Instant;

use super::Node;
use crate::describe;
use crate::error::MembershipError;
use crate::type_config::NodeId;

/// How many leases to wait for a quorum's confirmation. A new leader must first commit an entry.
const LEASES_TO_BE_CONFIRMED: u32 = 3;

/// Delay between confirmation attempts.
const PAUSE: Duration = Duration::from_millis(20);

impl Node {
    /// Returns the best next leader among the responding voters. `None` if this node is not the leader or no
    /// other voter responds.
    pub fn successor(&self) -> Option<NodeId> {
        let alive = self.alive();
        self.inner.core.best_successor(|id, _| alive.contains(&id))
    }

    /// Transfers leadership to voter `to`, and waits until it is the leader.
    ///
    /// # Errors
    /// [`MembershipError::Refused`] if it cannot take over, and [`MembershipError::Unreachable`] if it is not
    /// the leader by `deadline`. It may then still become the leader later.
    pub async fn transfer_leader(&self, to: NodeId, deadline: Instant) -> Result<(), MembershipError> {
        self.require_leader(deadline).await?;
        if !self.voters().contains(&to) {
            return Err(MembershipError::Refused(format!("node {to} is not a voter")));
        }
        if to == self.node_id() {
            return Ok(());
        }
        self.require_successor(to, deadline).await?;

        let core = &self.inner.core;
        let moving = async {
            let triggered = core.raft.trigger().transfer_leader(to).await;
            triggered.map_err(|error| MembershipError::Fatal(describe::fatal(&error)))?;
            let mut leadership = core.observed.leadership.clone();
            let moved = leadership.wait_for(|seen| seen.leader == Some(to)).await;
            moved
                .map(|_| ())
                .map_err(|_| MembershipError::Fatal("the node is shutting down".to_owned()))
        };

        tokio::time::timeout_at(deadline, moving)
            .await
            .unwrap_or_else(|_| {
                Err(MembershipError::Unreachable(format!(
                    "node {to} did not become the leader in time"
                )))
            })
    }

    /// Waits briefly until `to` proves that it can take over. A leader stops serving when a transfer begins.
    async fn require_successor(&self, to: NodeId, deadline: Instant) -> Result<(), MembershipError> {
        let core = &self.inner.core;
        let began = Instant::now();
        let until = deadline.min(began + self.lease() * LEASES_TO_BE_CONFIRMED);
        let last_index = core.last_log_index();

        loop {
            let behind = last_index.saturating_sub(core.matched_index(to));
            let usable = core.link_report().fitness().min(Fitness::PartlyConnected);
            let problem = if !self.responded_within(began.elapsed()).contains(&to) {
                "does not respond".to_owned()
            } else if behind > 0 {
                format!("is behind, and lacks {behind} of the log's entries")
            } else if core
                .links()
                .fitness_of(to)
                .is_some_and(|fitness| fitness < usable)
            {
                "has a slow disk or cannot reach a majority".to_owned()
            } else {
                return Ok(());
            };

            self.require_leader_role()?;
            if Instant::now() >= until {
                return Err(MembershipError::Refused(format!(
                    "node {to} {problem}, so node {} remains the leader; choose another voter, or try again later",
                    self.node_id()
                )));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Transfers leadership to [`Node::successor`], if there is one. A failure is only logged.
    pub(super) async fn transfer_to_successor(&self, deadline: Instant) {
        if let Some(to) = self.successor()
            && let Err(error) = self.transfer_leader(to, deadline).await
        {
            tracing::info!(%error, "failed to transfer leadership");
        }
    }

    /// Fails unless a quorum confirms that this node is the leader. A deposed leader has outdated information
    /// about the members, and its error messages would mislead the operator.
    pub(super) async fn require_leader(&self, deadline: Instant) -> Result<(), MembershipError> {
        let until = deadline.min(Instant::now() + self.lease() * LEASES_TO_BE_CONFIRMED);
        loop {
            self.require_leader_role()?;
            if self.inner.core.is_confirmed_leader(until).await {
                return Ok(());
            }
            if Instant::now() >= until {
                self.require_leader_role()?;
                return Err(MembershipError::Unconfirmed(self.unconfirmed()));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Fails unless this node believes that it is the leader. Contacts no other node.
    pub(super) fn require_leader_role(&self) -> Result<(), MembershipError> {
        let leadership = *self.inner.core.observed.leadership.borrow();
        if leadership.leads {
            return Ok(());
        }
        Err(MembershipError::NotLeader {
            leader: leadership.leader,
        })
    }

    fn unconfirmed(&self) -> String {
        let voters = self.voters();
        let alive = self.alive();
        let unresponsive: BTreeSet<NodeId> = voters.difference(&alive).copied().collect();
        format!(
            "node {} was the leader, but no majority of the voters ({}) confirms that it still is (not \
             responding: {}), so nothing was changed. Send the request to the current leader; if there is \
             none, restore quorum by bringing the unresponsive nodes back",
            self.node_id(),
            listed(&voters),
            listed(&unresponsive)
        )
    }

    /// The nodes that responded to this leader within its lease, including itself.
    pub(super) fn alive(&self) -> BTreeSet<NodeId> {
        self.responded_within(self.lease())
    }

    pub(super) fn voters(&self) -> BTreeSet<NodeId> {
        self.inner.core.observed.membership.borrow().voter_ids().collect()
    }
}

/// Formats node ids as a comma-separated list.
pub(super) fn listed(nodes: &BTreeSet<NodeId>) -> String {
    let ids: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
    ids.join(", ")
}
