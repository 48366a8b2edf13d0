//! Refuses to work with nodes that are too old for this release, and says how to upgrade them.
//!
//! An old node rejects a call that it does not know, but silently ignores a field that it does not know. A command
//! whose result depends on such a field must call [`require_floor`] first.

use futures_util::future::join_all;
use kms_diagnosis::{RequiredUpgrade, is_too_old};
use kms_proto::admin::v1::{RegionStatusRequest, RegionStatusResponse};
use kms_proto::floor::{PREVIOUS_RELEASE, is_below_floor, upgrade_step};

use crate::connection::Connection;
use crate::failure::Failure;

/// Fails if the region behind the admin `connection` is below the floor, or the call would reach an old node.
pub(crate) async fn require_floor(connection: &Connection) -> Result<(), Failure> {
    let first = Box::pin(connection.call(RegionStatusRequest {})).await?;
    if !is_too_old(&first) && !is_below_floor(first.feature_level) {
        return Ok(());
    }

    // The node may be sealed, empty or behind, and the step depends on the other nodes.
    let nodes = connection.each_node();
    let results = join_all(nodes.iter().map(|node| node.call(RegionStatusRequest {}))).await;
    let mut responses: Vec<&RegionStatusResponse> = results.iter().flatten().collect();
    if responses.is_empty() {
        responses.push(&first);
    }
    RequiredUpgrade::of_region(&responses).map_or(Ok(()), |upgrade| Err(refusal(&upgrade)))
}

/// Fails if the node's binary cannot reach the floor.
pub(crate) fn require_release(node: &RegionStatusResponse) -> Result<(), Failure> {
    match RequiredUpgrade::of_region(&[node]) {
        Some(upgrade) if is_too_old(node) => Err(refusal(&upgrade)),
        _ => Ok(()),
    }
}

/// The failure of a call that the node at `url` of `context` does not know.
pub(crate) fn unknown_call(context: &str, url: &str) -> Failure {
    Failure::UpgradeRequired(format!(
        "{url}: the node does not know this call. If its release is older than {PREVIOUS_RELEASE}, {}.",
        upgrade_step(context)
    ))
}

fn refusal(upgrade: &RequiredUpgrade) -> Failure {
    Failure::UpgradeRequired(format!("{} {}", upgrade.summary, upgrade.step))
}
