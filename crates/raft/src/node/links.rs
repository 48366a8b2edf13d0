//! A node's view of the links between the members, and its fitness to lead that follows from them.
//!
//! Two nodes are *connected* if each can call the other. A follower serves only while it is connected to its
//! leader, because the leader calls it with entries, and it calls the leader with reads and proposals.

use std::collections::{BTreeMap, BTreeSet};

use kms_proto::internal::raft::v1::{Fitness, LinkReport};

use super::is_quorum;
use crate::type_config::{Membership, NodeId};

/// The result of the latest probe of a member.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Probe {
    Failed,
    Responded(LinkReport),
}

/// One node's view of the links. A link or a disk counts as working until a probe shows otherwise.
pub(super) struct Links {
    own_id: NodeId,
    probes: BTreeMap<NodeId, Probe>,
}

impl Links {
    pub(super) fn new(own_id: NodeId) -> Self {
        Self {
            own_id,
            probes: BTreeMap::new(),
        }
    }

    /// Records a probe's result, and forgets former members.
    pub(super) fn record(&mut self, membership: &Membership, node_id: NodeId, probe: Probe) {
        self.probes.insert(node_id, probe);
        self.probes.retain(|id, _| membership.get_node(id).is_some());
    }

    /// Builds this node's own report.
    pub(super) fn report(&self, membership: &Membership, slow_disk: bool) -> LinkReport {
        let probed = self.probes.keys().copied();
        LinkReport {
            unreachable: probed.filter(|id| !self.reaches(self.own_id, *id)).collect(),
            slow_disk,
            fitness: self.own_fitness(membership, slow_disk).into(),
            last_log_index: 0,
        }
    }

    /// Returns the fitness that a member reported in response to the latest probe.
    pub(super) fn fitness_of(&self, node_id: NodeId) -> Option<Fitness> {
        self.report_of(node_id).map(LinkReport::fitness)
    }

    pub(super) fn is_connected_to(&self, node_id: NodeId) -> bool {
        self.are_connected(self.own_id, node_id)
    }

    /// Returns the members that responded to the latest probe, but report that they cannot call this node.
    pub(super) fn members_that_cannot_call(&self) -> Vec<NodeId> {
        let probed = self.probes.keys().copied();
        probed.filter(|id| !self.reaches(*id, self.own_id)).collect()
    }

    fn own_fitness(&self, membership: &Membership, slow_disk: bool) -> Fitness {
        let own = BTreeSet::from([self.own_id]);
        let completes_quorum =
            |others: &[NodeId]| is_quorum(membership, &own.iter().chain(others).copied().collect());
        let others = membership.voter_ids().filter(|id| *id != self.own_id);
        let mut others: Vec<NodeId> = others.filter(|id| self.is_connected_to(*id)).collect();
        if !completes_quorum(&others) {
            return Fitness::NoQuorum;
        }
        others.retain(|id| self.report_of(*id).is_none_or(|report| !report.slow_disk));
        if slow_disk || !completes_quorum(&others) {
            Fitness::SlowDisks
        } else if self.extends_to_quorum(membership, &own, &others) {
            Fitness::FullyConnected
        } else {
            Fitness::PartlyConnected
        }
    }

    /// Whether some of the `candidates` extend `group` to a quorum in which all nodes are connected to each
    /// other. The search is exhaustive, because a region has few voters.
    fn extends_to_quorum(
        &self,
        membership: &Membership,
        group: &BTreeSet<NodeId>,
        candidates: &[NodeId],
    ) -> bool {
        if is_quorum(membership, group) {
            return true;
        }
        let Some((next, rest)) = candidates.split_first() else {
            return false;
        };
        let fits = group.iter().all(|member| self.are_connected(*member, *next));
        let extended = group.iter().chain([next]).copied().collect();
        (fits && self.extends_to_quorum(membership, &extended, rest))
            || self.extends_to_quorum(membership, group, rest)
    }

    fn are_connected(&self, one: NodeId, other: NodeId) -> bool {
        self.reaches(one, other) && self.reaches(other, one)
    }

    fn reaches(&self, from: NodeId, to: NodeId) -> bool {
        if from == self.own_id {
            return self.probes.get(&to) != Some(&Probe::Failed);
        }
        let report = self.report_of(from);
        report.is_none_or(|report| !report.unreachable.contains(&to))
    }

    pub(super) fn report_of(&self, node_id: NodeId) -> Option<&LinkReport> {
        match self.probes.get(&node_id)? {
            Probe::Responded(report) => Some(report),
            Probe::Failed => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::type_config::Member;

    fn membership(nodes: u64) -> Membership {
        let members: BTreeMap<NodeId, Member> = (1..=nodes)
            .map(|id| (id, Member::unidentified("localhost:1")))
            .collect();
        Membership::new(vec![(1..=nodes).collect()], members).unwrap()
    }

    /// Returns the fitness of node 1 when the calls in `cuts`, each (from, to), fail.
    fn fitness(nodes: u64, cuts: &[(NodeId, NodeId)], slow: &[NodeId]) -> Fitness {
        let membership = membership(nodes);
        let mut links = Links::new(1);
        for peer in 2..=nodes {
            let report = LinkReport {
                unreachable: (1..=nodes).filter(|to| cuts.contains(&(peer, *to))).collect(),
                slow_disk: slow.contains(&peer),
                ..LinkReport::default()
            };
            let probe = if cuts.contains(&(1, peer)) {
                Probe::Failed
            } else {
                Probe::Responded(report)
            };
            links.record(&membership, peer, probe);
        }
        links.report(&membership, slow.contains(&1)).fitness()
    }

    #[test]
    fn one_way_links_do_not_count_towards_a_quorum() {
        assert_eq!(fitness(3, &[(1, 2), (2, 1)], &[]), Fitness::FullyConnected);
        for cuts in [[(1, 2), (1, 3)], [(2, 1), (3, 1)], [(1, 2), (3, 1)]] {
            assert_eq!(fitness(3, &cuts, &[]), Fitness::NoQuorum, "{cuts:?}");
        }
    }

    #[test]
    fn fully_connected_means_membership_of_a_connected_majority() {
        let pairs: Vec<_> = (1..=5).flat_map(|a| (1..a).map(move |b| (a, b))).collect();
        for pattern in 0..1 << pairs.len() {
            let chosen = (0..pairs.len()).filter(|bit| pattern & (1 << bit) != 0);
            let cuts: Vec<_> = chosen.map(|bit| pairs[bit]).collect();
            let is_in_triangle = pairs
                .iter()
                .any(|&(a, b)| b != 1 && [(a, b), (a, 1), (b, 1)].iter().all(|link| !cuts.contains(link)));
            let is_fully_connected = fitness(5, &cuts, &[]) == Fitness::FullyConnected;
            assert_eq!(is_fully_connected, is_in_triangle, "{cuts:?}");
        }
        assert_eq!(
            fitness(5, &[(1, 4), (1, 5), (2, 3)], &[]),
            Fitness::PartlyConnected
        );
    }

    /// With two slow disks of three, all nodes are equally fit. An election could not complete anyway.
    #[test]
    fn node_needs_its_own_disk_and_those_of_a_majority() {
        assert_eq!(fitness(3, &[], &[2]), Fitness::FullyConnected);
        for slow in [&[1][..], &[1, 2], &[2, 3]] {
            assert_eq!(fitness(3, &[], slow), Fitness::SlowDisks, "{slow:?}");
        }
    }

    #[test]
    fn member_that_was_never_probed_counts_as_connected_but_has_no_fitness() {
        let membership = membership(3);
        let mut links = Links::new(1);
        links.record(&membership, 3, Probe::Failed);
        let report = links.report(&membership, false);
        assert_eq!(report.fitness(), Fitness::FullyConnected);
        assert_eq!(report.unreachable, [3]);
        assert_eq!(links.fitness_of(2), None);
    }
}
