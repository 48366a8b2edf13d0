//! Reads facts from the status of one node. It performs no IO.

use kms_proto::admin::v1::{NodeConfiguration, NodeHealth, RegionStatusResponse, SealStatus};

pub(crate) fn is_leader(node: &RegionStatusResponse) -> bool {
    node.leader_id == Some(node.node_id)
}

pub(crate) fn is_sealed(status: &RegionStatusResponse) -> bool {
    status.seals.as_ref().is_some_and(|seals| seals.sealed)
}

pub(crate) fn seals_of(status: &RegionStatusResponse) -> impl Iterator<Item = &SealStatus> {
    status.seals.iter().flat_map(|node| &node.seals)
}

pub(crate) fn root_key(status: &RegionStatusResponse) -> Option<&str> {
    status.seals.as_ref()?.root_key_id.as_deref()
}

/// Returns the node's seal of this name for its current root key.
pub(crate) fn current_seal<'a>(status: &'a RegionStatusResponse, name: &str) -> Option<&'a SealStatus> {
    seals_of(status).find(|seal| seal.name == name && Some(seal.root_key_id.as_str()) == root_key(status))
}

/// Says what to do instead, if merely restarting a node of `region` would do harm.
pub(crate) fn obstacle(region: &str, health: &NodeHealth) -> Option<String> {
    let unreported = NodeConfiguration::default();
    let files = health.configuration.as_ref().unwrap_or(&unreported);
    let changes =
        |section: &str| !files.on_disk.is_empty() && files.loaded.get(section) != files.on_disk.get(section);

    // Any data in the new folder was copied while the node ran, so it lacks the node's latest writes.
    if changes("data_dir") {
        return Some("Stop it, move its data folder to the new data_dir, and start it.".to_owned());
    }

    let damage = health
        .restart_problems
        .first()
        .or(health.snapshot_damage.as_ref());
    if let Some(problem) = files.problem.as_ref().or(damage) {
        return Some(format!("Do not restart it before you have fixed this: {problem}"));
    }
    if changes("mode") {
        return Some(
            "Restart it by hand, and only if `kmsd check-config --files` accepts the new mode.".to_owned(),
        );
    }

    let requires_backups = health
        .continuous_backup
        .as_ref()
        .is_some_and(|backup| backup.required);
    if requires_backups && changes("backup") && !files.on_disk.contains_key("backup") {
        return Some(format!(
            "New keys would wait forever without a backup store. Before you restart it, run: kmsctl --context \
             {region} backup require off"
        ));
    }
    None
}

/// Builds statuses for the tests of the tables that show them.
#[cfg(test)]
pub(crate) mod examples {
    use kms_proto::admin::v1::{Member, RegionStatusResponse};

    pub(crate) fn node(node_id: u64, store_id: &str, leader_id: Option<u64>) -> RegionStatusResponse {
        RegionStatusResponse {
            node_id,
            store_id: store_id.to_owned(),
            leader_id,
            ..Default::default()
        }
    }

    pub(crate) fn member(node_id: u64, store_id: &str, voter: bool) -> Member {
        Member {
            node_id,
            store_id: store_id.to_owned(),
            voter,
            ..Default::default()
        }
    }
}
