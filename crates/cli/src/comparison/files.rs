//! Compares the files that the nodes have, and the settings that they run with, with the topology.

use kms_proto::admin::v1::{NodeConfiguration, NodeHealth};
use kms_setup::expected::{Expected, ExpectedNode, ExpectedRegion};
use kms_text::stamp::{self, awaiting_restart, changed};

use super::{Action, Difference, Manual, Region};
use crate::node_status::obstacle;

pub(super) fn compare(expected: &Expected, region: &Region<'_>) -> Vec<Difference> {
    let name = &region.expected.name;
    let mut differences = Vec::new();

    let revisions = region
        .node_health()
        .filter_map(|health| health.configuration.as_ref()?.revision);
    if revisions.max() > Some(expected.revision) {
        // The nodes must not be told to install older files.
        let message = format!(
            "{name} has files from a later run of `kmsctl setup` than your own. Get the current files, as \
             docs/operations/changes.md#outdated-copies describes."
        );
        differences.push(Difference::new(Action::Manual(Manual::UpdateTopology), message));
    } else {
        for (node, status) in &region.nodes {
            let found = status
                .health
                .as_ref()
                .and_then(|health| next_step(region, node, health));
            differences.extend(found.map(|difference| difference.on(node)));
        }
    }

    if expected.approvals && region.nodes.iter().any(|(_, status)| !status.approvals) {
        let message =
            format!("approvals are not in force in {name} until every node runs with its new configuration.");
        differences.push(Difference::new(Action::Manual(Manual::EnableApprovals), message));
    }
    differences
}

fn next_step(region: &Region<'_>, node: &ExpectedNode, health: &NodeHealth) -> Option<Difference> {
    let name = &region.expected.name;
    let subject = format!("node {} in {name}", node.id);
    let Some(files) = &health.configuration else {
        return missing_section(region.expected, &subject, health);
    };
    if files.loaded.is_empty() {
        let message = format!("{subject} did not read its files in time. Check its disk, and try again.");
        return Some(Difference::manual(message).with_own_problem_if(true));
    }

    let outdated = outdated_files(region.expected, node, files);
    if !outdated.is_empty() {
        let message = format!(
            "{subject} lacks the current {}. Install the files of {name}/node-{} on {}.",
            outdated.join(" and "),
            node.id,
            node.host
        );
        return Some(Difference::new(Action::Install, message).with_own_problem_if(files.problem.is_some()));
    }

    let sections = awaiting_restart(&files.loaded, &files.on_disk);
    if sections.is_empty() {
        return missing_section(region.expected, &subject, health);
    }

    let fact = format!(
        "{subject} has not loaded its new settings ({})",
        sections.join(", ")
    );
    Some(match obstacle(name, health) {
        Some(advice) => Difference::manual(format!("{fact}. {advice}")),
        None => Difference::new(Action::Restart, format!("{fact}. Restart kmsd on {}.", node.host)),
    })
}

fn outdated_files(region: &ExpectedRegion, node: &ExpectedNode, files: &NodeConfiguration) -> Vec<String> {
    let Some(digests) = &node.digests else {
        return Vec::new();
    };
    if files.on_disk.is_empty() {
        return vec!["kmsd.toml".to_owned()];
    }
    // The cluster's name is known to match, so its digest differs only under another key.
    if digests.get("cluster") != files.loaded.get("cluster") {
        return vec![stamp::FILE.to_owned()];
    }

    let mut outdated = Vec::new();
    let sections = changed(digests, &files.on_disk);
    if !sections.is_empty() {
        outdated.push(format!("kmsd.toml ({})", sections.join(", ")));
    }

    for host in &region.shared_names {
        let wildcard = host.split_once('.').map(|(_, domain)| format!("*.{domain}"));
        if !files
            .http_names
            .iter()
            .any(|name| name == host || Some(name) == wildcard.as_ref())
        {
            outdated.push(format!("certificate for {host}"));
        }
    }
    if region.kmip_rsa && !files.kmip_rsa {
        outdated.push("RSA certificate for KMIP".to_owned());
    }
    outdated
}

/// Checks the settings that show without digests, for pods and for nodes that read them from a pipe.
fn missing_section(region: &ExpectedRegion, subject: &str, health: &NodeHealth) -> Option<Difference> {
    let has_partners = region
        .partners
        .iter()
        .all(|partner| health.stand_in_partners.contains_key(partner));
    let section = if region.has_backups && health.backup_interval_s.is_none() {
        "backup"
    } else if health.configuration.is_some() && !has_partners {
        "stand_in"
    } else {
        return None;
    };

    Some(Difference::manual(format!(
        "{subject} runs without the topology's [{section}]. Update its configuration, and restart it."
    )))
}
