//! The step of `kmsctl setup apply` that gives new nodes their region's seals, and the checks of root keys.
//!
//! `kmsd seal init` creates a region's seals on one node. They contain no secret, so the root key passes
//! neither through the operator's machine nor through a file.

use std::collections::BTreeSet;
use std::path::Path;

use kms_proto::admin::v1::{ExportSealsRequest, InstallSealsRequest, RegionStatusResponse};
use kms_seal::{Provider, parse_root_key_file};
use kms_setup::record::RegionRecord;
use kms_setup::seals::RegionSeals;
use kms_setup::topology::{Node, Topology};
use zeroize::Zeroizing;

use super::guards::{RESTORE, check_identity, refuse};
use super::installation::{Installation, ready_if};
use super::report::{Report, Step};
use super::survey::{CALL_TIMEOUT, NodeStatus, Region, query_nodes};
use super::{shell_word, uses_generated_root_key};
use crate::comparison::{Call, Difference};
use crate::failure::{Failure, usage};
use crate::node_status::{is_sealed, root_key, seals_of};

/// Returns the root keys of the node's seals that can be copied, which are all but its files.
fn stored_root_keys(status: &RegionStatusResponse) -> BTreeSet<&str> {
    let stored = seals_of(status).filter(|seal| seal.provider != Provider::File.as_str());
    stored.map(|seal| seal.root_key_id.as_str()).collect()
}

/// Lists the copies that [`distribute`] would make. Until then, those nodes are sealed and report nothing.
pub(super) async fn compare(
    installation: &Installation,
    report: &mut Report,
) -> Result<Vec<Difference>, Failure> {
    let mut differences = Vec::new();
    for (source, node) in plan_copies(installation, report).await? {
        let message = format!(
            "{node} needs the seals of node {} before anything else can be compared.",
            source.id
        );
        differences.push(Difference::call(Call::AddSeal, message).in_region(&node.region));
    }
    Ok(differences)
}

/// Returns each sealed node that has no seals, after the node whose seals it should get.
async fn plan_copies(installation: &Installation, report: &mut Report) -> Result<Vec<(Node, Node)>, Failure> {
    let nodes = installation.topology.nodes().map_err(usage)?;
    let statuses = installation.retry("all nodes to respond", async || {
        query_nodes(installation, &nodes).await
    });
    let statuses = statuses.await?;
    for node in &statuses {
        check_identity(installation, node)?;
    }

    let mut copies = Vec::new();
    for region in statuses.chunk_by(|a, b| a.0.region == b.0.region) {
        let Some((source, held)) = find_source(installation, region)? else {
            continue;
        };
        for (node, status) in region
            .iter()
            .filter(|(_, status)| stored_root_keys(status).is_empty())
        {
            if is_sealed(status) {
                copies.push((source.clone(), node.clone()));
                continue;
            }
            // A node that its root key file has unsealed accepts seals only from `seal add`. A later step
            // adds the declared automatic ones.
            let seals =
                RegionSeals::read(&installation.topology, &installation.out, &node.region).map_err(usage)?;
            let stored = seals_of(held).filter(|seal| seal.provider != Provider::File.as_str());
            for seal in stored.filter(|seal| !(seal.automatic && seals.declares(&seal.name))) {
                report.warn(format!(
                    "{node} lacks a seal that node {} has. Run: kmsctl --context {} seal add {}",
                    source.id,
                    node.region,
                    kms_text::escape_for_terminal(&seal.name)
                ));
            }
        }
    }
    Ok(copies)
}

/// Copies each region's seals to its sealed nodes that have none.
pub(super) async fn distribute(installation: &Installation, report: &mut Report) -> Result<(), Failure> {
    for (source, node) in plan_copies(installation, report).await? {
        copy_seals(installation, &source, &node).await?;
        report.done(
            Step::Seals,
            &format!("copied the seals of node {} to {node}", source.id),
        )?;
    }
    Ok(())
}

async fn copy_seals(installation: &Installation, source: &Node, node: &Node) -> Result<(), Failure> {
    let from = installation.connect(&source.region, [source], CALL_TIMEOUT)?;
    let to = installation.connect(&node.region, [node], CALL_TIMEOUT)?;
    let copy = async || {
        let seals = from.call(ExportSealsRequest {}).await?.seals;
        to.call(InstallSealsRequest { seals }).await
    };
    installation
        .retry(&format!("{node} to accept the seals"), copy)
        .await?;
    Ok(())
}

/// Returns the node whose seals the others should have, or `None` if the region has only root key files.
fn find_source<'a>(
    installation: &Installation,
    region: &'a [NodeStatus],
) -> Result<Option<&'a NodeStatus>, Failure> {
    let Some((first, _)) = region.first() else {
        return Ok(None);
    };
    let name = &first.region;
    let holders: Vec<_> = region
        .iter()
        .filter(|(_, status)| !stored_root_keys(status).is_empty())
        .collect();

    let members = region.iter().filter(|(_, status)| !status.incarnation.is_empty());
    if let Some(member) =
        members.max_by_key(|(_, status)| (!stored_root_keys(status).is_empty(), status.applied_index))
    {
        return Ok(Some(member).filter(|(_, status)| !stored_root_keys(status).is_empty()));
    }

    let existed = RegionRecord::read(&installation.out, name)
        .map_err(usage)?
        .incarnation
        .is_some();
    let has_nothing = |(_, status): &NodeStatus| is_sealed(status) && seals_of(status).next().is_none();
    if !uses_generated_root_key(&installation.topology, &installation.out, name)
        && region.iter().all(has_nothing)
    {
        if existed {
            refuse(
                &format!("no node of {name} has seals, but the region existed before"),
                &format!("If a node still has its data, run `kmsd seal import` on it. Otherwise: {RESTORE}"),
            )?;
        } else {
            refuse(
                &format!("{name} has no root key yet"),
                "On exactly one of its nodes, run `kmsd seal init --config kmsd.toml`. Then run this command again.",
            )?;
        }
    }

    for pair in holders.windows(2) {
        if let [(one, own), (other, theirs)] = pair
            && stored_root_keys(own).is_disjoint(&stored_root_keys(theirs))
        {
            refuse(
                &format!("{one} and {other} have seals of different root keys"),
                if existed {
                    "Unseal the region with `kmsctl seal unseal`, and run this command again."
                } else {
                    "Run `kmsd seal init` on only one node. Stop the others, empty their data folders, \
                     and start them again."
                },
            )?;
        }
    }
    Ok(holders.first().copied())
}

/// Makes [`Installation::retry`] wait while a node is sealed. A sealed node does not report whether it has
/// data.
pub(super) fn require_unsealed(installation: &Installation, statuses: &[NodeStatus]) -> Result<(), Failure> {
    let sealed: Vec<&NodeStatus> = statuses.iter().filter(|(_, status)| is_sealed(status)).collect();
    let needs_operator = |(_, status): &&&NodeStatus| {
        seals_of(status).next().is_some() && seals_of(status).all(|seal| !seal.automatic)
    };
    let regions: BTreeSet<&str> = sealed
        .iter()
        .filter(needs_operator)
        .map(|(node, _)| node.region.as_str())
        .collect();
    if !regions.is_empty() {
        let config = shell_word(&installation.config);
        let commands = regions
            .iter()
            .map(|region| format!("\n  kmsctl --config {config} --context {region} seal unseal"));
        return Err(Failure::PartlyDone(format!(
            "some nodes are sealed, and need shares or a passphrase. Unseal them, and run this command again:{}",
            commands.collect::<String>()
        )));
    }
    ready_if(sealed.is_empty(), || {
        let reasons = sealed
            .iter()
            .map(|(node, status)| format!("{node}: {}", status.not_serving_reason()));
        reasons.collect::<Vec<_>>().join("\n")
    })
}

/// Warns about a new node or a generated file that has another root key than the region, as after a rotation.
pub(super) fn check_root_keys(installation: &Installation, region: &Region, report: &mut Report) {
    let name = &region.name;
    let members = region
        .nodes
        .iter()
        .filter(|(_, status)| !status.incarnation.is_empty());
    let newest = members.max_by_key(|(_, status)| status.applied_index);
    let Some(current) = newest.and_then(|(_, status)| root_key(status)) else {
        return;
    };

    for (node, status) in region
        .nodes
        .iter()
        .filter(|(_, status)| status.incarnation.is_empty())
    {
        if let Some(other) = root_key(status).filter(|id| *id != current) {
            report.warn(format!(
                "{node} has root key {other}, but {name} uses {current}, so it cannot join. Stop it, empty its data \
                 folder, replace any root key file with that of a running node, and start it again."
            ));
        }
    }

    let file = installation.out.join(name).join("root.key");
    let contents = std::fs::read(&file).map(Zeroizing::new).ok();
    let keys = contents.and_then(|contents| parse_root_key_file(&contents).ok());
    if uses_generated_root_key(&installation.topology, &installation.out, name)
        && keys.is_some_and(|keys| keys.iter().all(|(key, _)| key.id().to_string() != current))
    {
        report.warn(format!(
            "{} does not hold root key {current}, which {name} now uses. Keep it for older backups, and replace it \
             and its copies in the node folders with the file of a running node.",
            file.display()
        ));
    }
}

/// Returns a warning for each new node whose folder lacks the root key file, because that is kept elsewhere.
pub(super) fn missing_files(topology: &Topology, out: &Path, written: &[String]) -> Vec<String> {
    let mut warnings = Vec::new();
    for node in topology.nodes().unwrap_or_default() {
        let folder = out.join(&node.region).join(format!("node-{}", node.id));
        let is_new = written.contains(&folder.join("tls/raft-ca.pem").display().to_string());
        let needs_file = node.pod.is_none() && uses_generated_root_key(topology, out, &node.region);
        if is_new && needs_file && !folder.join("root.key").exists() {
            warnings.push(format!(
                "{} has no root key. Copy root.key from one of the region's nodes, or from your own copy, to the \
                 machine of {node}.",
                folder.display()
            ));
        }
    }
    warnings
}

/// Returns a warning for each seal that has left the topology, but whose settings or generated files remain.
pub(super) fn former_seals(topology: &Topology, out: &Path) -> Result<Vec<String>, Failure> {
    let mut warnings = Vec::new();
    for region in topology.regions.keys() {
        let seals = RegionSeals::read(topology, out, region).map_err(usage)?;
        for name in seals.retained() {
            warnings.push(format!(
                "{region} keeps the settings of seal {name:?}, which is not in the topology, because its nodes may \
                 need it to start. Keep its file or key. Install the new files, and run `kmsctl setup apply`, which \
                 says how to continue."
            ));
        }
        if seals.has_file_seal() {
            continue;
        }

        let files = ["root.key", "secrets/root-key.yaml"].map(|file| out.join(region).join(file));
        for file in files.iter().filter(|file| file.exists()) {
            let file = file.display();
            warnings.push(if seals.is_root_key_file_unused() {
                format!(
                    "{region} no longer needs the plain root key {file} to start. Move it to a safe place: without \
                     recovery shares, it alone opens older backups and survives the loss of an HSM or a KMS. Then \
                     delete its copies in the node folders and on the nodes."
                )
            } else {
                format!(
                    "{file} may be the only way to open {region} and its backups, but the nodes' configuration does \
                     not name it. Keep it, and run `kmsctl setup apply` before you restart a node. If a node is \
                     already sealed, see docs/operations/seals.md#changing-the-seals."
                )
            });
        }
    }
    Ok(warnings)
}
