//! Nodes that accept a certificate which another node of the cluster rejects, or that may lose a revocation.

use kms_proto::admin::v1::{RegionStatusResponse, RevokedCertificates};

use crate::text::nodes;
use crate::topology::{Region, Topology};
use crate::{Problem, ProblemKind};

pub(super) fn check(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let known: Vec<&RevokedCertificates> = topology
        .regions
        .iter()
        .filter(|other| other.cluster == region.cluster)
        .flat_map(|other| &other.nodes)
        .flat_map(|node| &node.revoked_certificates)
        .filter(|revoked| revoked.count > 0)
        .collect();
    let is_incomplete = |own: &RevokedCertificates| {
        known.iter().any(|other| {
            (&other.listener, &other.issuer) == (&own.listener, &own.issuer)
                && other.count >= own.count
                && other.digest != own.digest
        })
    };

    let ids = |test: &dyn Fn(&RegionStatusResponse) -> bool| -> Vec<u64> {
        region
            .nodes
            .iter()
            .filter(|node| test(node))
            .map(|node| node.node_id)
            .collect()
    };
    let lacking = ids(&|node| node.revoked_certificates.iter().any(is_incomplete));
    let unsaved = ids(&|node| node.revoked_certificates.iter().any(|own| own.has_save_failed));
    let unshared = ids(&|node| node.revoked_certificates.iter().any(|own| own.has_sharing_failed));

    let kind = ProblemKind::RevocationMissing;
    let name = &region.name;
    if !lacking.is_empty() {
        let summary = format!(
            "A certificate revocation has not reached {} of {name}.",
            nodes(&lacking)
        );
        let problem = Problem::failing(kind, region, summary)
            .effect("The holder of a revoked certificate may still have access there.")
            .advice(
                "Run `kmsctl certificates revoke` again without a holder. If the CA is your own, install its list on \
                 every node.",
            );
        return Some(problem);
    }

    let (failed, place, effect) = if !unsaved.is_empty() {
        (
            unsaved,
            "the data folder",
            "A restart may undo the revocation there.",
        )
    } else if !unshared.is_empty() {
        (
            unshared,
            "the region's state",
            "Backups lack the revocation, and returning nodes may miss it.",
        )
    } else {
        return None;
    };

    let summary = format!(
        "Writing a revocation list to {place} failed on {} of {name}.",
        nodes(&failed)
    );
    let problem = Problem::warning(kind, region, summary)
        .effect(effect)
        .advice("Fix the error in the node's log. The node retries automatically.");
    Some(problem)
}
