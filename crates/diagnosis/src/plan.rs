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
use crate::rules::is_in_split_brain;
use crate::topology::{Region, Topology};

/// Returns the steps back to health, in the order in which to take them. It is empty if there is nothing to recover.
pub(crate) fn steps(topology: &Topology<'_>) -> Vec<Step> {
    let mut steps = Vec::new();
    for region in &topology.regions {
        let mut plan = RegionPlan {
            topology,
            region,
            steps: Vec::new(),
        };
        plan.fill();
        steps.append(&mut plan.steps);
    }

    // Every region gets its data before any is paired. The sort keeps each region's own order.
    steps.sort_by_key(|step| !step.action.concerns_nodes());
    steps
}

/// The steps for one region.
struct RegionPlan<'t, 'a> {
    topology: &'t Topology<'a>,
    region: &'t Region<'a>,
    steps: Vec<Step>,
}

impl RegionPlan<'_, '_> {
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

        if !topology.is_failed_over(region) && !topology.is_witness(region) {
            self.fail_over();
        }
        self.by_hand(format!(
            "Start the nodes of {name}, or repair their network. If their disks are gone, start them with empty \
             data folders."
        ));
    }

    fn fail_over(&mut self) {
        let Ok(failover) = failover(self.topology, self.region) else {
            return;
        };

        // One failover names all regions that are down.
        if failover.lost.first() != Some(&self.region.name) {
            return;
        }
        let (name, to) = (&self.region.name, &failover.successor.name);
        self.add(
            Action::FailOver {
                lost: failover.lost,
                to: to.clone(),
            },
            (!failover.has_majority).then_some(Decision::BreakGlass),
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

        let is_returning = topology.is_failed_over(region);
        if is_returning && !rejoins {
            let description = format!("Wait until {name} has caught up with the failover.");
            self.add(Action::Wait, None, description);
        }
        for link in topology.links_to(region) {
            let is_site = link.from.has_quorum() && !topology.is_witness(link.from);
            if is_site && (rejoins || link.peer.awaits_failback()) {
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
