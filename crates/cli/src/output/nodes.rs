//! The summary of a node that `kmsctl region status` and the console show.

use kms_proto::admin::v1::{Member, RegionStatusResponse};
use serde_json::{Value, json};

use crate::json as message;
use crate::node_status::{is_leader, is_sealed};

/// The number of hex digits of the state hash that a table shows.
const HASH_DIGITS: usize = 12;

/// Converts a node's status to JSON, with the derived members that the tables show.
pub(crate) fn with_summary(node: &RegionStatusResponse, best: Option<&RegionStatusResponse>) -> Value {
    let mut row = message::of(node);
    row["Role"] = json!(role(node, best.map_or(&[], |best| &best.members)));
    if let Some(best) = best {
        row["Behind"] = json!(best.applied_index.saturating_sub(node.applied_index));
    }
    if !node.state_hash.is_empty() {
        row["ShortStateHash"] = json!(format!(
            "{:.HASH_DIGITS$}@{}",
            node.state_hash, node.state_hash_index
        ));
    }
    row["Note"] = json!(note(node));
    row
}

/// Describes the node's problem, if it has one.
pub(crate) fn note(node: &RegionStatusResponse) -> Option<String> {
    node.not_serving_reason.clone().or_else(|| clock_warning(node))
}

/// Returns a warning if the node's clock is a second or more off, so that it uses the region's time instead.
fn clock_warning(node: &RegionStatusResponse) -> Option<String> {
    let offset_ms = node.clock_offset_ms?;
    let side = if offset_ms < 0 { "behind" } else { "ahead of" };
    let seconds = offset_ms.unsigned_abs() / 1_000;
    (seconds > 0).then(|| format!("its clock is {seconds} s {side} the region's time: check NTP"))
}

/// Returns the node's role according to the `members` of the best-informed node. The node's own view would be
/// wrong if it was removed or has lost its disk.
fn role(node: &RegionStatusResponse, members: &[Member]) -> &'static str {
    let own = members
        .iter()
        .find(|member| member.node_id == node.node_id && member.store_id == node.store_id);
    if is_sealed(node) {
        "sealed"
    } else if is_leader(node) {
        "leader"
    } else {
        match own {
            Some(member) if member.voter => "follower",
            Some(_) => "learner",
            None => "not a member",
        }
    }
}

#[cfg(test)]
mod tests {
    use kms_proto::admin::v1::{NodeSeals, RegionStatusResponse};

    use super::role;
    use crate::node_status::examples::{member, node};

    #[test]
    fn role_follows_the_membership_of_the_best_node() {
        let members = [member(1, "a", true), member(2, "b", false)];
        let removed = RegionStatusResponse {
            members: vec![member(9, "c", false)],
            ..node(9, "c", None)
        };
        let mut sealed = node(1, "", None);
        sealed.seals = Some(NodeSeals {
            sealed: true,
            ..Default::default()
        });

        for (node, expected) in [
            (node(1, "a", Some(1)), "leader"),
            (node(1, "a", Some(3)), "follower"),
            (node(1, "a", None), "follower"),
            (node(1, "emptied", None), "not a member"),
            (node(2, "b", Some(1)), "learner"),
            (removed, "not a member"),
            (sealed, "sealed"),
        ] {
            assert_eq!(role(&node, &members), expected, "{node:?}");
        }
    }
}
