//! The steps with which a region that has a new incarnation takes its place among the others.

use super::failover::{Vote, vote};
use super::{Action, Decision, RegionPlan};
use crate::topology::{Region, Topology};
use crate::{Reachability, check_founders};

/// Whether a region has, or is about to get, an incarnation that the council has not accepted.
fn awaits_readmission(topology: &Topology<'_>, region: &Region<'_>) -> bool {
    match region.fence_cause() {
        Some("NO_PEERS" | "NOT_READMITTED" | "ROLLED_BACK") => true,
        // A site that was created empty on purpose belongs to `kmsctl setup apply`.
        Some("NOT_ADMITTED") => topology.is_witness(region),
        Some(_) => false,
        None if region.has_quorum() => {
            let is_blank = topology.is_witness(region) && region.peers().next().is_none();
            is_blank && !topology.links_to(region).is_empty()
        }
        None => region.nodes.iter().any(|node| super::has_no_data(node)),
    }
}

impl<'t, 'a> RegionPlan<'t, 'a> {
    /// Returns whether the region is, or will be, fenced until it has caught up.
    pub(super) fn rejoin(&mut self, gets_new_data: bool) -> bool {
        let Self { topology, region, .. } = *self;
        let name = &region.name;
        let is_new = gets_new_data || awaits_readmission(topology, region);

        if !gets_new_data && let Some(description) = self.obstacle(is_new) {
            self.by_hand(description);
            return true;
        }
        if region.is_fenced()
            && region
                .health
                .as_ref()
                .is_some_and(|health| health.undecided_revocations > 0)
        {
            self.apply_revocations();
        }

        let peers = self.peers();
        self.pair(&peers, is_new, gets_new_data);
        if is_new && peers.is_empty() {
            self.unfence();
            return true;
        }
        if is_new {
            self.readmit(&peers);
        }

        if region.fence_cause() == Some("LOST_REVOCATIONS") && self.steps.is_empty() {
            self.apply_revocations();
        } else if is_new || region.is_fenced() {
            // The reason counts down, which shows that the wait is worthwhile.
            let reason = region.best_node().and_then(|node| node.fenced_reason.as_ref());
            let reason = reason.filter(|_| !is_new).map(|reason| format!(": {reason}"));
            let description = format!("Wait until {name} has caught up{}.", reason.unwrap_or_default());
            self.add(Action::Wait, None, description);
        }
        is_new || region.is_fenced()
    }

    /// Says what a person must do first, if these nodes should not rejoin.
    fn obstacle(&self, is_new: bool) -> Option<String> {
        let Self { topology, region, .. } = *self;
        let name = &region.name;
        match region.fence_cause() {
            Some("REPLACED" | "DISMISSED") => Some(format!("Stop these old nodes of {name}.")),
            Some("NOT_ADMITTED") if !is_new => Some(format!("Run `kmsctl setup apply` to admit {name}.")),
            _ if is_new && topology.is_reached_as_another(region) => Some(format!(
                "Stop the other nodes of {name}, which its peers still reach. If this is a copy for practice, leave it fenced."
            )),
            _ => None,
        }
    }

    /// The regions with which this one is paired, or will turn out to be once it has its data.
    fn peers(&self) -> Vec<&'t Region<'a>> {
        let Self { topology, region, .. } = *self;
        let mut others = topology.others(region);
        others.retain(|other| {
            let are_both_empty =
                region.best_node().is_none() && other.best_node().is_none() && !other.nodes.is_empty();
            region.peer(&other.name).is_some() || other.peer(&region.name).is_some() || are_both_empty
        });
        others
    }

    fn pair(&mut self, peers: &[&Region<'_>], is_new: bool, gets_new_data: bool) {
        let Self { topology, region, .. } = *self;
        let name = &region.name;

        // A peer that was down during the readmission still trusts the former incarnation.
        let links = topology.links_to(region);
        let is_accepted = links
            .iter()
            .any(|link| link.peer.council_member && region.has_incarnation(&link.peer.incarnation));
        if !is_new && (!is_accepted || region.is_fenced() && region.fence_cause() != Some("CATCHING_UP")) {
            return;
        }

        for other in peers.iter().filter(|other| !other.nodes.is_empty()) {
            let is_trusted = other
                .peer(name)
                .is_some_and(|peer| region.has_incarnation(&peer.incarnation));
            let trusts = region
                .peer(&other.name)
                .is_some_and(|peer| other.has_incarnation(&peer.incarnation));
            let is_needed = if is_new {
                gets_new_data || !is_trusted || !trusts
            } else {
                !is_trusted && other.has_quorum() && other.peer(name).is_some()
            };

            // A region that has yet to get its data plans the pairing itself.
            let is_later = !topology.can_write(other) || other.fence_cause() == Some("ROLLED_BACK");
            if is_needed && (!is_later || (gets_new_data && other.name < *name)) {
                let with = other.name.clone();
                let description = format!("Pair {name} with {with} again.");
                self.add(Action::Pair { with }, None, description);
            }
        }
    }

    fn unfence(&mut self) {
        let Self { topology, region, .. } = *self;
        let name = &region.name;

        // A backup from before the first pairing names no peer, although one may have newer state.
        let is_unknown = |other: &&Region<'_>| {
            let is_silent = matches!(
                other.reachability(),
                Reachability::Unreachable | Reachability::Denied
            );
            other.cluster.is_none() && is_silent
        };
        match topology.regions.iter().find(is_unknown) {
            Some(other) => self.by_hand(format!(
                "Make sure that `kmsctl status` reaches {}. If {name} was never paired with it, run `kmsctl region unfence` instead.",
                other.name
            )),
            None => self.add(Action::Unfence, None, format!("Let {name} use its keys again.")),
        }
    }

    fn readmit(&mut self, peers: &[&Region<'_>]) {
        let Self { topology, region, .. } = *self;
        let name = &region.name;
        let can_propose = |other: &Region<'_>| {
            topology.can_write(other) && !other.is_fenced() && !awaits_readmission(topology, other)
        };

        let sites = peers
            .iter()
            .filter(|other| can_propose(other) && !topology.is_witness(other));
        let Some(by) = sites.min_by_key(|other| !topology.is_preferred(other)) else {
            return self.refound(peers);
        };

        let has_council = |other: &Region<'_>| {
            other
                .health
                .as_ref()
                .is_some_and(|health| health.council_resolution > 0)
        };
        let is_first_council = !has_council(region) && !peers.iter().any(|other| has_council(other));
        if is_first_council {
            self.form_council(by, peers);
        }

        // A first council has every region's vote, and so a majority without the one that it readmits.
        let vote = match peers.len() {
            _ if !is_first_council => vote(topology, by, std::slice::from_ref(name)),
            0 | 1 => Vote::BreakGlass,
            _ => Vote::Majority,
        };
        let decision = matches!(vote, Vote::BreakGlass).then_some(Decision::BreakGlass);
        match vote {
            Vote::Majority | Vote::BreakGlass => {}
            Vote::Soon => self.add(
                Action::Wait,
                None,
                format!("Wait until the council can vote on {name}."),
            ),
            Vote::Missing(reason) => self.by_hand(format!(
                "Let the council vote on {name}, which it cannot while {reason}."
            )),
        }

        let description = format!(
            "Have {} readmit {name} to the council, and manage its keys until it has caught up.",
            by.name
        );
        self.add(Action::Readmit { by: by.name.clone() }, decision, description);
    }

    /// Plans the first council, which needs the vote of every region. A fenced region can give that vote.
    fn form_council(&mut self, by: &Region<'_>, peers: &[&Region<'_>]) {
        let Self { topology, region, .. } = *self;
        let name = &region.name;

        for other in peers {
            if other.nodes.is_empty() && !topology.is_up(other) {
                self.by_hand(format!(
                    "Start {}. {name} can rejoin only once there is a council, and forming it needs every region.",
                    other.name
                ));
            }
        }
        let description = format!("Form the council, which {name} needs in order to rejoin.");
        self.add(Action::FormCouncil { by: by.name.clone() }, None, description);
    }

    /// Plans for a region that no site can readmit. A witness then waits, and the first site acts for all.
    fn refound(&mut self, peers: &[&Region<'_>]) {
        let Self { topology, region, .. } = *self;
        let name = &region.name;
        let takes_part =
            |other: &Region<'_>| !topology.is_witness(other) && awaits_readmission(topology, other);

        let (founders, absent): (Vec<&Region<'_>>, Vec<_>) =
            peers.iter().partition(|other| takes_part(other));
        if founders.is_empty() {
            return self.by_hand(format!(
                "Start another site, so that it can readmit {name}. If its disks are gone, start its nodes empty."
            ));
        }
        if topology.is_witness(region) || founders.iter().any(|other| other.name < *name) {
            return;
        }

        // The restores must not be split into two councils, so each has to be ready first.
        let is_ready = |other: &&Region<'_>| {
            topology.can_write(other)
                && other
                    .health
                    .as_ref()
                    .is_some_and(|health| health.undecided_revocations == 0)
        };
        if region.has_quorum() && !founders.iter().all(is_ready) {
            let description = "Wait until the other sites are restored.".to_owned();
            self.add(Action::Wait, None, description);
        }

        let without = Vec::from_iter(absent.iter().map(|other| other.name.clone()));
        if let Some(health) = region.health.as_ref().filter(|_| self.steps.is_empty())
            && let Err(refusal) = check_founders(&health.peers, &without)
        {
            self.add(
                Action::Wait,
                None,
                format!("Wait until the council can be formed again: {refusal}."),
            );
        }
        self.add(
            Action::Refound { without },
            Some(Decision::BreakGlass),
            "Form the council again, from the restored sites.".to_owned(),
        );
    }
}
