//! Turns the observations into the steps that lead back to health.
//!
//! A plan depends on nothing but what the nodes report now. Its executor takes one step and plans again, so the
//! work can be interrupted at any moment. Only a region's first step is due. The others are what is expected to follow.

pub(crate) mod automatic;
mod failover;
mod nodes;
mod rejoining;
mod step;

pub(crate) use failover::{Obstacle, failover};
pub use nodes::has_no_data;
pub use step::{Action, Decision, Step};

use crate::Reachability;
use crate::rules::{has_wrong_clock, is_in_split_brain};
use crate::standing::LinkState;
use crate::topology::{Link, Region, Topology};

/// Returns the steps back to health, in the order in which to take them. It is empty if there is nothing to recover.
pub(crate) fn steps(topology: &Topology<'_>) -> Vec<Step> {
    let mut steps = Vec::new();
    for region in &topology.regions {
        let mut plan = RegionPlan::new(topology, region);
        plan.fill();
        steps.append(&mut plan.steps);
    }

    // Every region gets its data before any is paired. The sort keeps each region's own order.
    steps.sort_by_key(|step| !step.action.concerns_nodes());
    steps.extend(witnesses_left_behind(topology, &steps));
    steps
}

/// Returns what is expected for a running witness that a re-formed council leaves out. It fences itself then, because
/// it cannot follow that council.
fn witnesses_left_behind(topology: &Topology<'_>, steps: &[Step]) -> Vec<Step> {
    let is_left_behind = |region: &&Region<'_>| {
        let mut of_cluster = steps.iter().filter(|step| step.cluster == region.cluster);
        let is_left_out = |step: &Step| match &step.action {
            Action::Refound { without } => without.contains(&region.name),
            _ => false,
        };
        let has_steps = of_cluster.clone().any(|step| step.region == region.name);
        topology.is_witness(region) && region.has_quorum() && !has_steps && of_cluster.any(is_left_out)
    };

    let mut expected = Vec::new();
    for region in topology.regions.iter().filter(is_left_behind) {
        let mut plan = RegionPlan::new(topology, region);
        plan.add(
            Action::Wait,
            None,
            "Wait until the council has been formed again.".to_owned(),
        );
        plan.create_witness();
        expected.append(&mut plan.steps);
    }
    expected
}

/// The steps for one region.
struct RegionPlan<'t, 'a> {
    topology: &'t Topology<'a>,
    region: &'t Region<'a>,
    steps: Vec<Step>,
}

impl<'t, 'a> RegionPlan<'t, 'a> {
    const fn new(topology: &'t Topology<'a>, region: &'t Region<'a>) -> Self {
        Self {
            topology,
            region,
            steps: Vec::new(),
        }
    }

    fn add(&mut self, action: Action, decision: Option<Decision>, description: String) {
        self.steps.push(Step {
            cluster: self.region.cluster.clone(),
            region: self.region.name.clone(),
            action,
            decision,
            description,
        });
    }

    fn by_hand(&mut self, description: String) {
        self.add(Action::ByHand, None, description);
    }

    fn fill(&mut self) {
        let Self { topology, region, .. } = *self;
        let name = &region.name;

        // An empty plan would say that there is nothing to recover, although that is not known.
        if topology.is_below_floor(region) {
            return self.by_hand(format!(
                "Upgrade {name}, as `kmsctl status` describes. Until then, this release can neither tell what it \
                 needs nor recover it."
            ));
        }

        // Status reports this as a problem of its own, and nothing is known about what the region needs.
        if region.reachability() == Reachability::Denied {
            return;
        }
        if is_in_split_brain(topology, region) && !region.is_fenced() {
            return self.by_hand(format!(
                "Resolve the split brain of {name}, as `kmsctl status` describes."
            ));
        }

        // A sealed node may have the data that the region needs.
        self.unseal();
        if !self.steps.is_empty() && !region.has_quorum() {
            return;
        }

        // No other step could succeed before the repair.
        if let Some(fault) = self.fault() {
            return self.outlast_fault(&fault);
        }

        let gets_new_data = self.replace_data();
        if !gets_new_data && !region.has_quorum() {
            return self.outlast_outage();
        }

        let is_adding = self.add_nodes(gets_new_data);
        let rejoins = self.rejoin(gets_new_data);
        self.fail_back(rejoins);
        if gets_new_data || is_adding || region.nodes.iter().any(|node| node.is_rebuilt) {
            self.finish(gets_new_data);
        }
        if !rejoins {
            self.review();
        }
        self.start_silent_members();
        if has_wrong_clock(topology, region) {
            self.by_hand(format!("Correct the clocks of {name}."));
        }
    }

    /// Why the region serves no call or cannot write, although its peers reach it.
    fn fault(&self) -> Option<String> {
        let Self { topology, region, .. } = *self;
        let links = topology.sound_links_to(region);
        let reached = links.iter().filter(|link| link.state == LinkState::Up);
        let outage = reached.filter_map(|link| link.peer.outage.as_deref()).next();

        let fault = outage
            .filter(|_| topology.is_down(region))
            .or_else(|| topology.write_problem(region));
        fault
            .filter(|_| region.has_quorum() || region.nodes.is_empty())
            .map(str::to_owned)
    }

    fn outlast_fault(&mut self, fault: &str) {
        // Full disks still accept new members, which may be the repair.
        if !self.topology.is_down(self.region) {
            self.add_nodes(false);
        }
        self.fail_over();
        self.by_hand(format!("Repair {}: {fault}.", self.region.name));
    }

    /// Plans for a region that has no quorum, and none of whose nodes is empty.
    fn outlast_outage(&mut self) {
        let Self { topology, region, .. } = *self;
        let name = &region.name;
        let was_queried = matches!(
            region.reachability(),
            Reachability::Reachable | Reachability::Unreachable
        );
        if topology.is_up(region) || (!was_queried && topology.links_to(region).is_empty()) {
            return;
        }

        self.fail_over();
        self.by_hand(format!(
            "Start the nodes of {name}, or repair their network. If their disks are gone, start them with empty \
             data folders."
        ));
    }

    fn fail_over(&mut self) {
        let Self { topology, region, .. } = *self;
        if topology.is_failed_over(region) || topology.is_witness(region) {
            return;
        }
        let Ok(failover) = failover(topology, region) else {
            return;
        };

        // One failover names all regions that are down. Against a site that serves, break-glass would split the brain.
        let is_down = topology.is_down(region);
        let decision = match (is_down, failover.has_majority) {
            _ if is_down && failover.lost.first() != Some(&region.name) => return,
            (false, false) => return,
            (false, true) => Some(Decision::StillServing),
            (true, false) => Some(Decision::BreakGlass),
            (true, true) => None,
        };

        let (name, to) = (&region.name, &failover.successor.name);
        self.add(
            Action::FailOver {
                lost: failover.lost,
                to: to.clone(),
            },
            decision,
            format!(
                "Fail over from {name}, so that {to} manages its keys and accounts. That cannot be cancelled."
            ),
        );
    }

    /// Moves back what other sites manage for the region. After a readmission, that is expected of every site.
    fn fail_back(&mut self, rejoins: bool) {
        let Self { topology, region, .. } = *self;
        let name = &region.name;
        if topology.is_witness(region) {
            return;
        }

        // After an automatic failover, a site keeps the region lost for a while. The failback ends that.
        let links = topology.links_to(region);
        let resolution = region
            .health
            .as_ref()
            .map_or(0, |health| health.council_resolution);
        let is_on_probation = |link: &Link<'_, '_>| {
            let has_adopted = link
                .from
                .health
                .as_ref()
                .is_some_and(|health| resolution >= health.loss_resolution);
            link.peer.lost && link.peer.automatic_failovers > 0 && link.standing().works() && has_adopted
        };

        let is_returning =
            |link: &Link<'_, '_>| link.from.has_quorum() && link.peer.lost && !is_on_probation(link);
        if !rejoins && links.iter().any(is_returning) {
            let description = format!("Wait until {name} has caught up with the failover.");
            self.add(Action::Wait, None, description);
        }
        for link in &links {
            let is_site = link.from.has_quorum() && !topology.is_witness(link.from);
            if is_site && (rejoins || link.peer.awaits_failback() || is_on_probation(link)) {
                let from = &link.from.name;
                let description = format!("Move back the keys and accounts that {from} manages for {name}.");
                let decision = (link.peer.imported_keys > 0).then_some(Decision::ImportedMaterial);
                self.add(Action::FailBack { from: from.clone() }, decision, description);
            }
        }
    }

    fn finish(&mut self, gets_new_data: bool) {
        let Self { topology, region, .. } = *self;
        let name = &region.name;
        let is_restored = gets_new_data || region.nodes.iter().any(|node| node.is_restored);
        let has_replicas =
            is_restored && !topology.is_witness(region) && !topology.links_to(region).is_empty();

        let replicas = if has_replicas {
            "Recreate any lost replicas, record"
        } else {
            "Record"
        };
        self.add(
            Action::Finish { has_replicas },
            None,
            format!("{replicas} which audit trails of {name} were lost, and test decryption on its nodes."),
        );
    }

    /// Plans for what a failover or a restore has left for a person.
    fn review(&mut self) {
        let name = &self.region.name;
        let Some(health) = &self.region.health else {
            return;
        };

        if health.keys_with_rolled_back_changes() > 0 {
            let description = format!("Make the changes again that a failover has rolled back in {name}.");
            self.add(Action::AdoptChanges, None, description);
        }
        if health.disputed_resources() > 0 {
            let description = format!("Settle the disputed settings in {name}.");
            self.add(Action::SettleDisputes, Some(Decision::Disputes), description);
        }
        if health.lost_revocations > 0 {
            self.apply_revocations();
        }
    }

    fn apply_revocations(&mut self) {
        let description = format!("Apply the revocations that {} has lost.", self.region.name);
        self.add(Action::ApplyRevocations, Some(Decision::Revocations), description);
    }
}
