//! The conditions under which `kmsctl setup apply` refuses to change anything.
//!
//! Bootstrapping a region that lost its disks would create an empty region under the old name, and pinning a
//! new identity would trust a region that may be an impostor. Both decisions belong to an operator.

use std::collections::BTreeSet;

use kms_proto::admin::v1::RegionIdentity;
use kms_setup::record::RegionRecord;
use kms_setup::topology::Listener;

use super::differences;
use super::installation::Installation;
use super::survey::{LiveRegion, NodeStatus, Region};
use crate::failure::Failure;

pub(super) const RESTORE: &str = "Run `kmsctl recover` (docs/runbooks/recover.md).";

/// The most voters that the Bootstrap call accepts.
const FIRST_VOTERS_MAX: usize = 7;

pub(super) fn refuse(reason: &str, remedy: &str) -> Result<(), Failure> {
    Err(Failure::PartlyDone(format!(
        "{reason}. Nothing was changed.\n{remedy}"
    )))
}

/// Checks that the node that responded is the one that the topology lists at its address.
pub(super) fn check_identity(
    installation: &Installation,
    (node, status): &NodeStatus,
) -> Result<(), Failure> {
    if (&status.cluster, &status.region, status.node_id)
        == (&installation.topology.cluster, &node.region, node.id)
    {
        return Ok(());
    }
    let reason = format!(
        "{} should be {node}, but is node {} in {} of cluster {}",
        node.address(Listener::Admin),
        status.node_id,
        status.region,
        status.cluster
    );
    refuse(
        &reason,
        "Correct the topology, or start that machine with its own folder.",
    )
}

/// Checks that the nodes are those of the topology, belong to one incarnation, and are not fenced. A recreated site may
/// be fenced until a later step admits it.
pub(super) fn check_nodes(installation: &Installation, region: &Region) -> Result<(), Failure> {
    let name = &region.name;
    for node @ (_, status) in &region.nodes {
        check_identity(installation, node)?;

        let cause = status
            .health
            .as_ref()
            .and_then(|health| health.fence_cause.as_deref());
        if let Some(reason) = &status.fenced_reason
            && cause != Some("NOT_ADMITTED")
        {
            return refuse(&format!("{name} is fenced: {reason}"), RESTORE);
        }
    }
    let incarnations = region.nodes.iter().map(|(_, status)| &status.incarnation);
    let incarnations: BTreeSet<_> = incarnations.filter(|id| !id.is_empty()).collect();
    if incarnations.len() > 1 {
        return refuse(
            &format!("the nodes of {name} belong to different incarnations of the region"),
            RESTORE,
        );
    }
    Ok(())
}

/// Refuses an old copy of the output folder, whose topology could remove newer nodes or protections.
fn check_revision(installation: &Installation, region: &Region) -> Result<(), Failure> {
    // The folder of an earlier release has no revision, and must keep working.
    if installation.generated.is_from_earlier_release() {
        return Ok(());
    }

    let found = differences::of_region(installation, region);
    if found
        .iter()
        .all(|difference| !difference.shows_outdated_topology())
    {
        return Ok(());
    }

    refuse(
        &format!(
            "{} has files from a later run of `kmsctl setup` than this folder",
            region.name
        ),
        "Use the current folder: see docs/operations/changes.md#outdated-copies.",
    )
}

/// Checks each region against its record and against what the other regions know about it.
pub(super) fn check(installation: &Installation, regions: &[Region]) -> Result<(), Failure> {
    for region in regions {
        check_revision(installation, region)?;
        check_witness(installation, region)?;

        let others = regions.iter().filter(|other| other.name != region.name);
        for (other, peer) in others.filter_map(|other| Some((other, other.live.as_ref()?))) {
            match &region.live {
                Some(live) => check_trust(other, peer, &live.identity)?,
                None => check_unknown_to(installation, peer, &region.name)?,
            }
        }
        if region.live.is_none() {
            check_new(installation, region)?;
        }
    }
    Ok(())
}

/// Checks that a bootstrapped region is a witness if and only if the topology says so.
pub(super) fn check_witness(installation: &Installation, region: &Region) -> Result<(), Failure> {
    let name = &region.name;
    match region.live.as_ref().map(|live| live.identity.witness()) {
        Some(is_witness) if is_witness != installation.topology.is_witness(name) => {
            Err(Failure::PartlyDone(format!(
                "{name} was created with witness = {is_witness}, which cannot change. Restore that setting, or add a new region."
            )))
        }
        _ => Ok(()),
    }
}

/// Checks that a region with empty disks has no record of an earlier bootstrap, and can be bootstrapped.
fn check_new(installation: &Installation, region: &Region) -> Result<(), Failure> {
    let name = &region.name;
    if region.record.predates(&region.stores()) {
        let path = RegionRecord::path(&installation.out, name);
        let path = path.display();
        return refuse(
            &format!("the nodes of {name} have empty disks, but {path} shows that the region existed before"),
            &format!(
                "{RESTORE} Only if the region never held keys that you need, delete that file to start over. \
                 If it was the account's home, also delete the aws folder with the old access key."
            ),
        );
    }
    // The chart's Job leaves no record here, so this command cannot tell a new region from a lost one.
    if installation.topology.kubernetes.contains_key(name) {
        return refuse(
            &format!("the nodes of {name} have empty volumes, and only the Helm chart's Job bootstraps them"),
            "If the region is new, wait for that Job, and run this command again. Otherwise restore the \
             region. See docs/operations/kubernetes.md.",
        );
    }
    if region.nodes.len() > FIRST_VOTERS_MAX {
        return refuse(
            &format!(
                "{name} has {} nodes, but a region starts with at most {FIRST_VOTERS_MAX}",
                region.nodes.len()
            ),
            "List fewer nodes, and add the others later with `kmsctl region add-node`.",
        );
    }
    Ok(())
}

/// Checks that neither `peer`, nor any region that only `peer` knows, may remember the empty region `name`.
fn check_unknown_to(installation: &Installation, peer: &LiveRegion, name: &str) -> Result<(), Failure> {
    let pinned = peer.pins().map(|(identity, _)| identity.name.as_str());
    let members = peer.council.members.iter().map(|member| member.region.as_str());
    let known: BTreeSet<&str> = pinned.chain(members).collect();
    let peer = &peer.identity.name;
    if known.contains(name) {
        return refuse(
            &format!("the nodes of {name} have empty disks, but {peer} already knows that region"),
            RESTORE,
        );
    }
    match known
        .iter()
        .find(|region| !installation.topology.regions.contains_key(**region))
    {
        Some(unlisted) => refuse(
            &format!(
                "cannot tell whether {name} is new: {peer} knows {unlisted}, which is not in the topology"
            ),
            &format!("Add {unlisted} to the topology. Add and retire sites in separate runs."),
        ),
        None => Ok(()),
    }
}

/// Checks that `peer` either trusts exactly this identity, or has never trusted the region.
fn check_trust(peer: &Region, live: &LiveRegion, identity: &RegionIdentity) -> Result<(), Failure> {
    let name = &identity.name;
    let peer_name = &peer.name;
    let pair = format!("kmsctl --context {peer_name} region pair --with {name} --mutual");
    let pinned = live.pin_of(name).map(|(pinned, _)| pinned);
    let seat = live.council.members.iter().find(|member| member.region == *name);
    let is_other_pin = pinned.is_some_and(|pinned| {
        pinned.incarnation != identity.incarnation || pinned.signing_public_key != identity.signing_public_key
    });
    if is_other_pin || seat.is_some_and(|seat| seat.incarnation != identity.incarnation) {
        let reason = format!("{peer_name} knows {name} under another identity, which setup never replaces");
        return refuse(&reason, RESTORE);
    }
    match pinned {
        Some(pinned) if pinned.issuing_ca_spki_sha256 != identity.issuing_ca_spki_sha256 => refuse(
            &format!("{peer_name} has pinned another replication CA for {name}, which setup never replaces"),
            &format!("If you replaced that CA (docs/operations/certificates.md), run: {pair}"),
        ),
        None if peer.record.peers.get(name) == Some(&identity.incarnation) => refuse(
            &format!("{name} was unpaired from {peer_name}, and setup does not undo that"),
            &format!("Remove {name} from the topology, or trust it again with: {pair}"),
        ),
        _ => Ok(()),
    }
}
