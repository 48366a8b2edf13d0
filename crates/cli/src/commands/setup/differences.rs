//! Supplies the comparison with its inputs, for `kmsctl setup apply`.

use std::path::PathBuf;

use kms_setup::write::{Paths, leftover_certificates};

use super::installation::Installation;
use super::survey::{NodeStatus, Region, query_nodes};
use super::{account, backups};
use crate::comparison::{Action, Call, Difference, Observed, compare};
use crate::failure::{Failure, usage};

/// Compares one region, as it was last queried.
pub(super) fn of_region(installation: &Installation, region: &Region) -> Vec<Difference> {
    of_nodes(installation, &region.nodes, std::slice::from_ref(region))
}

/// Returns the calls that a region needs, given these responses of its nodes.
pub(super) fn calls(installation: &Installation, region: &Region, nodes: &[NodeStatus]) -> Vec<Call> {
    let differences = of_nodes(installation, nodes, std::slice::from_ref(region));
    let calls = differences
        .into_iter()
        .filter_map(|difference| match difference.action {
            Action::Apply(call) => Some(call),
            _ => None,
        });
    calls.collect()
}

fn of_nodes(installation: &Installation, nodes: &[NodeStatus], regions: &[Region]) -> Vec<Difference> {
    let observed = Observed {
        nodes: nodes.iter().map(|(_, status)| status).collect(),
        records: regions
            .iter()
            .map(|region| (region.name.as_str(), &region.record))
            .collect(),
    };
    compare(&installation.expected, &observed)
}

/// Queries every node again, and lists all differences. Unlike `status`, this also reads the output folder,
/// and makes calls that need a quorum.
pub(super) async fn all(installation: &Installation, regions: &[Region]) -> Result<Vec<Difference>, Failure> {
    let listed = installation.topology.nodes().map_err(usage)?;
    let attempt = async || query_nodes(installation, &listed).await;
    let nodes = installation.retry("all nodes to respond", attempt).await?;

    let mut differences = in_output_folder(installation, &nodes);
    differences.extend(of_nodes(installation, &nodes, regions));
    for region in regions {
        differences.extend(backups::compare_store(installation, region).await?);
    }
    differences.extend(account::compare(installation, regions).await?);
    Ok(differences)
}

fn in_output_folder(installation: &Installation, nodes: &[NodeStatus]) -> Vec<Difference> {
    let out = &installation.out;
    if installation.generated.is_outdated(&installation.topology) {
        let message = "the topology has changed since the files were generated. Run `kmsctl setup` again.";
        return vec![Difference::new(Action::Generate, message.to_owned())];
    }

    let mut differences = Vec::new();
    for (node, _) in nodes {
        let file = format!("{}/node-{}/kmsd.toml", node.region, node.id);
        if out.join(format!("{file}.new")).exists() {
            let message = format!(
                "{file} may have been edited, so setup has kept it. Move your edits to [settings] in the topology, \
                 run `kmsctl setup`, and replace the file with kmsd.toml.new."
            );
            differences.push(Difference::manual(message).in_region(&node.region));
        }
    }

    // If the CAs are kept elsewhere, only `kmsctl setup` can tell which certificates are revoked.
    let paths = Paths {
        out: out.clone(),
        authorities: out.join("authorities"),
        kmsd: PathBuf::new(),
    };
    if paths.authorities.join("admin-ca-key.pem").exists() {
        let leftovers = leftover_certificates(&installation.topology, &paths).unwrap_or_else(|error| {
            vec![format!(
                "cannot check the certificates of former people: {error:#}"
            )]
        });
        differences.extend(leftovers.into_iter().map(Difference::manual));
    }
    differences
}
