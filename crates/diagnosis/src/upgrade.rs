//! Decides from the responses of a region's nodes whether the region is too old for this release, and words the
//! step that ends that. Status reports the result, and other commands refuse with it.

use kms_proto::admin::v1::RegionStatusResponse;
use kms_proto::floor::{OLDEST_SERVED_LEVEL, PREVIOUS_RELEASE, is_below_floor, upgrade_step};
use kms_text::plural;

use crate::text::{list, nodes};

/// An upgrade without which this release cannot work with a region, or with some of its nodes.
#[derive(Clone, Debug)]
pub struct RequiredUpgrade {
    /// What is too old, in full sentences.
    pub summary: String,
    /// What to do, in full sentences.
    pub step: String,
    /// Whether the whole region is below the floor. Otherwise it has left some nodes behind.
    pub is_region_below_floor: bool,
}

impl RequiredUpgrade {
    /// Returns the upgrade that one region needs, given the responses of any of its nodes.
    pub fn of_region(responses: &[&RegionStatusResponse]) -> Option<Self> {
        Self::of_reported_region(responses, None)
    }

    /// Like [`Self::of_region`], given the highest level that the region has reported to a peer.
    pub(crate) fn of_reported_region(
        responses: &[&RegionStatusResponse],
        reported: Option<u32>,
    ) -> Option<Self> {
        let name = &responses.first()?.region;
        let (old, supported): (Vec<_>, Vec<_>) = responses.iter().copied().partition(|node| is_too_old(node));

        // A sealed or empty node knows no level, and one that lags reports an earlier one.
        let level = supported
            .iter()
            .filter(|node| !node.incarnation.is_empty())
            .map(|node| node.feature_level)
            .max();

        if old.is_empty() {
            let level = level.filter(|level| is_below_floor(*level))?;
            return Some(Self {
                summary: describe_level(name, level),
                step: raising_step(name, &supported),
                is_region_below_floor: true,
            });
        }

        // A node that was left behind keeps running, and must not hide that the region's other nodes are down or sealed.
        let old_nodes_serve = old
            .iter()
            .any(|node| node.health.as_ref().is_some_and(|health| health.has_quorum));
        let level = level.or(reported.filter(|_| !old_nodes_serve));

        let is_region_below_floor = level.is_none_or(is_below_floor);
        let waiting = ids_where(&supported, enforces_floor);
        let step = if !is_region_below_floor {
            let old = nodes(&ids_where(&old, |_| true));
            format!("Upgrade {old} to the release of the other nodes.")
        } else if waiting.is_empty() {
            whole_region_step(name)
        } else {
            format!(
                "Upgrade the other nodes together, which interrupts {name} briefly. Or roll back {}, which {} \
                 for them.",
                nodes(&waiting),
                plural(waiting.len(), "waits", "wait")
            )
        };
        Some(Self {
            summary: describe_old_nodes(name, &old),
            step,
            is_region_below_floor,
        })
    }

    /// Returns the upgrade that the region `name` needs, given only the level that it has reported to a peer.
    pub fn of_peer(name: &str, level: u32) -> Option<Self> {
        is_below_floor(level).then(|| Self {
            summary: describe_level(name, level),
            step: whole_region_step(name),
            is_region_below_floor: true,
        })
    }
}

/// Whether the node's binary cannot reach the floor. Only its names and its version are then meaningful.
pub fn is_too_old(node: &RegionStatusResponse) -> bool {
    is_below_floor(node.newest_feature_level)
}

/// Whether the node serves nothing below the floor, and raises its region to the floor when it leads.
fn enforces_floor(node: &RegionStatusResponse) -> bool {
    node.newest_feature_level > OLDEST_SERVED_LEVEL
}

fn ids_where(responses: &[&RegionStatusResponse], test: fn(&RegionStatusResponse) -> bool) -> Vec<u64> {
    responses
        .iter()
        .filter(|node| test(node))
        .map(|node| node.node_id)
        .collect()
}

fn describe_level(name: &str, level: u32) -> String {
    format!("{name} is at feature level {level}, but this release needs level {OLDEST_SERVED_LEVEL}.")
}

fn describe_old_nodes(name: &str, old: &[&RegionStatusResponse]) -> String {
    let versions = old
        .iter()
        .map(|node| format!("node {} runs {}", node.node_id, node.software_version));
    format!(
        "In {name}, {}, but this release works only with {PREVIOUS_RELEASE} or later.",
        list(versions)
    )
}

fn whole_region_step(name: &str) -> String {
    format!("To continue, {}.", upgrade_step(name))
}

/// The step for a region in which every node that responded could reach the floor.
fn raising_step(name: &str, responses: &[&RegionStatusResponse]) -> String {
    if responses.iter().all(|node| enforces_floor(node)) {
        return format!(
            "The leader raises the level once a majority of the nodes runs this release and is unsealed. Upgrade \
             and start the other nodes, or roll back {}.",
            nodes(&ids_where(responses, |_| true))
        );
    }

    // The command needs every member, and one that has not responded may be dead or too old.
    let has_responded = |id: u64| responses.iter().any(|node| node.node_id == id);
    let mut members = responses.iter().flat_map(|node| &node.members);
    if members.all(|member| has_responded(member.node_id)) {
        format!("Run `kmsctl -c {name} region raise-feature-level`.")
    } else {
        whole_region_step(name)
    }
}
