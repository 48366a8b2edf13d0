//! Decides from the nodes' statuses whether a restart is needed and safe. A check fails with
//! [`Failure::NodeNotReady`] if waiting may help, and otherwise with [`Failure::RestartRefused`].

use kms_diagnosis::is_too_old;
use kms_proto::admin::v1::{NodeConfiguration, RegionStatusResponse, SealStatus};
use kms_text::stamp::awaiting_restart;

use crate::failure::Failure;
use crate::floor::require_release;
use crate::node_status::{is_sealed, obstacle};

/// Parses the output of `kmsd --version`, and returns it without the program's name.
pub(super) fn parse_build(text: &str) -> Result<String, String> {
    match text.trim().strip_prefix("kmsd ") {
        Some(build) if build.contains(" (commit ") => Ok(build.to_owned()),
        _ => Err("expected the output of `kmsd --version`, as in \"kmsd VERSION (commit ID)\"".to_owned()),
    }
}

pub(super) fn is_member(node: &RegionStatusResponse) -> bool {
    node.members.iter().any(|member| member.node_id == node.node_id)
}

fn configuration(node: &RegionStatusResponse) -> Option<&NodeConfiguration> {
    node.health.as_ref()?.configuration.as_ref()
}

/// Returns whether a restart would give the node another build or other settings.
pub(super) fn is_outdated(node: &RegionStatusResponse, installed: &str) -> Result<bool, Failure> {
    if installed != format!("{} (commit {})", node.software_version, node.software_commit) {
        return Ok(true);
    }

    match configuration(node) {
        // An empty report leaves the question open, and `check_files` then waits for a complete one.
        Some(files) => {
            Ok(files.loaded.is_empty() || !awaiting_restart(&files.loaded, &files.on_disk).is_empty())
        }
        None if is_sealed(node) => Ok(false),
        None => Err(Failure::RestartRefused(format!(
            "node {} does not report whether its settings have changed. Omit --if-outdated",
            node.node_id
        ))),
    }
}

/// Checks that the files on the node's disk would start it, and do no harm.
pub(super) fn check_files(node: &RegionStatusResponse) -> Result<(), Failure> {
    let id = node.node_id;
    if configuration(node).is_some_and(|files| files.loaded.is_empty()) {
        return Err(Failure::NodeNotReady(format!(
            "node {id} has not read its files in time"
        )));
    }

    match node
        .health
        .as_ref()
        .and_then(|health| obstacle(&node.region, health))
    {
        Some(advice) => Err(Failure::RestartRefused(format!(
            "node {id} is not safe to restart. {advice}"
        ))),
        None => Ok(()),
    }
}

/// Returns why a node's region cannot rely on it. A node that has confirmed a read has also caught up.
pub(super) fn fault(node: &RegionStatusResponse) -> Option<&str> {
    if is_too_old(node) {
        return Some("its release is too old");
    }
    if let Some(reason) = &node.not_serving_reason {
        return Some(reason);
    }

    match &node.health {
        Some(health) if !health.has_quorum => Some("it reaches no majority, or has not caught up"),
        Some(health) if health.disk_full => Some("its disk is full"),
        _ => None,
    }
}

/// Checks that the region works without the node.
pub(super) fn check_quorum(
    node: &RegionStatusResponse,
    others: &[RegionStatusResponse],
    allow_outage: bool,
) -> Result<(), Failure> {
    let id = node.node_id;
    let region = &node.region;
    let newest = others
        .iter()
        .chain([node])
        .max_by_key(|status| status.applied_index);
    let members = &newest.unwrap_or(node).members;
    let voters: Vec<_> = members.iter().filter(|member| member.voter).collect();
    if voters.iter().all(|voter| voter.node_id != id) {
        return Ok(());
    }

    if voters.len() < 3 {
        let is_witness = node.health.as_ref().is_some_and(|health| health.witness);
        if is_witness || allow_outage {
            return Ok(());
        }
        return Err(Failure::RestartRefused(format!(
            "{region} would stop serving while node {id} restarts, because it has fewer than three voters. To \
             accept that, pass --allow-outage (concord_allow_outage in the Ansible playbook)"
        )));
    }

    let mut faults = Vec::new();
    for voter in voters.iter().filter(|voter| voter.node_id != id) {
        let status = others
            .iter()
            .find(|status| status.node_id == voter.node_id && status.store_id == voter.store_id);
        if let Some(reason) =
            status.map_or(Some("it does not respond, is sealed or has lost its data"), fault)
        {
            faults.push(format!("node {}: {reason}", voter.node_id));
        }
    }

    let remaining = voters.len() - 1 - faults.len();
    if remaining > voters.len() / 2 {
        return Ok(());
    }
    Err(Failure::NodeNotReady(format!(
        "{region} would lose its quorum while node {id} restarts:\n  {}",
        faults.join("\n  ")
    )))
}

/// Returns the seals of the root key that the node uses.
pub(super) fn current_seals(node: &RegionStatusResponse) -> impl Iterator<Item = &SealStatus> {
    node.seals.iter().flat_map(|report| {
        let current = report.root_key_id.as_ref();
        report
            .seals
            .iter()
            .filter(move |seal| Some(&seal.root_key_id) == current)
    })
}

/// Checks a node of which no automatic seal has opened. `failures` has a line for each of those.
pub(super) fn check_manual_seals(
    node: &RegionStatusResponse,
    allow_sealed: bool,
    failures: &str,
) -> Result<(), Failure> {
    if node.seals.is_none() {
        require_release(node)?;
    }

    let id = node.node_id;
    let can_be_unsealed = current_seals(node).any(|seal| !seal.automatic && seal.tested);
    if can_be_unsealed && allow_sealed {
        return Ok(());
    }

    let reason = if can_be_unsealed {
        format!(
            "node {id} would stay sealed until you unseal it. To accept that, pass --allow-sealed \
             (concord_allow_sealed in the Ansible playbook)"
        )
    } else {
        format!(
            "do not restart node {id}: no seal is known to open, so its memory may hold the last copy of the \
             root key. Repair a seal, and run `kmsctl seal test`"
        )
    };
    Err(Failure::RestartRefused(reason + failures))
}

#[cfg(test)]
mod tests {
    use kms_proto::admin::v1::{Member, NodeHealth, NodeSeals};

    use super::*;
    use crate::exit_code::ExitCode;

    const BUILD: &str = "1.0.0 (commit abc)";

    fn region(voters: u64) -> Vec<RegionStatusResponse> {
        let member = |node_id| Member {
            node_id,
            voter: true,
            ..Member::default()
        };
        let status = |node_id| RegionStatusResponse {
            node_id,
            software_version: "1.0.0".to_owned(),
            software_commit: "abc".to_owned(),
            newest_feature_level: kms_proto::floor::OLDEST_SERVED_LEVEL,
            members: (1..=voters).map(member).collect(),
            health: Some(NodeHealth {
                has_quorum: true,
                ..NodeHealth::default()
            }),
            ..RegionStatusResponse::default()
        };
        (1..=voters).map(status).collect()
    }

    fn health(node: &mut RegionStatusResponse) -> &mut NodeHealth {
        node.health.get_or_insert_default()
    }

    fn quorum_failure(nodes: &[RegionStatusResponse], allow_outage: bool) -> Option<ExitCode> {
        let result = check_quorum(&nodes[0], &nodes[1..], allow_outage);
        result.err().map(|failure| failure.exit_code())
    }

    fn with_changed(section: &str) -> RegionStatusResponse {
        let mut node = region(1).remove(0);
        let files = health(&mut node).configuration.get_or_insert_default();
        files.loaded.insert(section.to_owned(), "old".to_owned());
        files.on_disk.insert(section.to_owned(), "new".to_owned());
        node
    }

    #[test]
    fn only_working_voters_count_for_the_majority() {
        let faults: [fn(&mut RegionStatusResponse); 6] = [
            |node| node.newest_feature_level -= 1,
            |node| node.node_id = 9,
            |node| node.store_id = "emptied".to_owned(),
            |node| node.not_serving_reason = Some("starting".to_owned()),
            |node| health(node).has_quorum = false,
            |node| health(node).disk_full = true,
        ];
        for inject in faults {
            for (voters, expected) in [
                (3, Some(ExitCode::Unavailable)),
                (4, Some(ExitCode::Unavailable)),
                (5, None),
            ] {
                let mut nodes = region(voters);
                assert_eq!(quorum_failure(&nodes, false), None);

                inject(&mut nodes[1]);
                assert_eq!(quorum_failure(&nodes, true), expected, "{voters} voters");
            }
        }
    }

    #[test]
    fn small_region_stops_only_with_consent_or_as_a_witness() {
        for mut nodes in [region(1), region(2)] {
            assert_eq!(quorum_failure(&nodes, false), Some(ExitCode::Conflict));
            assert_eq!(quorum_failure(&nodes, true), None);

            health(&mut nodes[0]).witness = true;
            assert_eq!(quorum_failure(&nodes, false), None);
        }
    }

    #[test]
    fn newest_membership_decides_whether_the_node_votes() {
        let mut nodes = region(3);
        nodes.pop();
        nodes[0].members[0].voter = false;
        assert_eq!(quorum_failure(&nodes, false), None);

        nodes[1].applied_index = 1;
        assert_eq!(quorum_failure(&nodes, false), Some(ExitCode::Unavailable));
    }

    #[test]
    fn other_builds_and_settings_except_seals_need_a_restart() {
        assert!(is_outdated(&with_changed("log"), BUILD).unwrap());
        assert!(!is_outdated(&with_changed("seal"), BUILD).unwrap());

        let piped = region(1).remove(0);
        assert!(is_outdated(&piped, "1.0.0 (commit def)").unwrap());
        assert!(is_outdated(&piped, BUILD).is_err());

        assert_eq!(parse_build(&format!("kmsd {BUILD}\n")).unwrap(), BUILD);
        assert!(parse_build("1.0.0").is_err());
    }

    #[test]
    fn broken_or_unread_files_prevent_a_restart() {
        let mut node = with_changed("log");
        assert!(check_files(&node).is_ok());
        assert!(check_files(&with_changed("mode")).is_err());
        assert!(check_files(&with_changed("data_dir")).is_err());

        health(&mut node).snapshot_damage = Some("the snapshot file is truncated".to_owned());
        assert!(matches!(check_files(&node), Err(Failure::RestartRefused(_))));
        health(&mut node).snapshot_damage = None;

        health(&mut node)
            .restart_problems
            .push("no certificate".to_owned());
        assert!(matches!(check_files(&node), Err(Failure::RestartRefused(_))));

        health(&mut node).configuration = Some(NodeConfiguration::default());
        assert!(matches!(check_files(&node), Err(Failure::NodeNotReady(_))));
    }

    #[test]
    fn restart_must_not_drop_a_required_backup_store() {
        let mut node = with_changed("log");
        let files = health(&mut node).configuration.get_or_insert_default();
        files.loaded.insert("backup".to_owned(), "old".to_owned());
        assert!(check_files(&node).is_ok());

        health(&mut node)
            .continuous_backup
            .get_or_insert_default()
            .required = true;
        assert!(matches!(check_files(&node), Err(Failure::RestartRefused(_))));
    }

    #[test]
    fn staying_sealed_needs_consent_and_a_tested_current_seal() {
        for (tested, root_key, allow_sealed, is_safe) in [
            (true, "current", true, true),
            (true, "current", false, false),
            (true, "former", true, false),
            (false, "current", true, false),
        ] {
            let mut node = region(1).remove(0);
            node.seals = Some(NodeSeals {
                root_key_id: Some("current".to_owned()),
                seals: vec![SealStatus {
                    tested,
                    root_key_id: root_key.to_owned(),
                    ..SealStatus::default()
                }],
                ..NodeSeals::default()
            });
            assert_eq!(check_manual_seals(&node, allow_sealed, "").is_ok(), is_safe);
        }
    }
}
