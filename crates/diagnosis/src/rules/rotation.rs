//! A rotation of the root key or the wrapping key, or a destruction, that does not finish by itself.

use kms_proto::admin::v1::{KeyHierarchy, RootKeyRotation};
use kms_text::count;

use crate::text::{duration, list};
use crate::topology::{Region, Topology};
use crate::{Problem, ProblemKind};

/// Re-wrapping that lasts longer than this is stuck. It is enough for millions of secrets.
const REWRAP_SECONDS_MAX: i64 = 6 * 3_600;

pub(super) fn check(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    if !region.has_quorum() {
        return None;
    }
    let keys = region.best_node()?.key_hierarchy.as_ref()?;
    match &keys.root_key_rotation {
        Some(rotation) => Some(root_key_rotation(topology, region, rotation)),
        None => stuck_rewrap(topology, region, keys).or_else(|| destruction(topology, region, keys)),
    }
}

fn root_key_rotation(topology: &Topology<'_>, region: &Region<'_>, rotation: &RootKeyRotation) -> Problem {
    let mut sentences = vec![format!(
        "The root key rotation of {} is not complete.",
        region.name
    )];
    if !rotation.unconfirmed_seals.is_empty() {
        let seals = list(&rotation.unconfirmed_seals);
        sentences.push(format!("No operator has presented the new secrets of: {seals}."));
    }
    sentences.extend(rotation.waiting_for.iter().map(|node| match &node.problem {
        Some(problem) => format!("It is waiting for node {}: {problem}.", node.node_id),
        None => format!("It is waiting for node {}, which has not reported.", node.node_id),
    }));
    Problem::warning(ProblemKind::RotationWaiting, region, sentences.join(" "))
        .effect(if rotation.committed {
            "Callers are not affected. The region uses the new key, but a node still has the old one."
        } else {
            "Callers are not affected. The region still uses the old key, and seals cannot be changed."
        })
        .advice("Start and unseal any node that is down, or remove it if it is gone.")
        .run(
            "continue the rotation",
            [topology.command(region, &["seal", "rotate", "--resume"])],
        )
}

fn stuck_rewrap(topology: &Topology<'_>, region: &Region<'_>, keys: &KeyHierarchy) -> Option<Problem> {
    let key = keys
        .retiring_wrapping_keys
        .iter()
        .find(|key| key.secret_count > 0)?;
    let age_s = topology
        .observations
        .now_s
        .saturating_sub(key.replaced_at?.seconds);
    let summary = (age_s > REWRAP_SECONDS_MAX).then(|| {
        format!(
            "Wrapping key {} of {} was replaced {} ago, but still wraps {}.",
            key.id,
            region.name,
            duration(age_s.unsigned_abs()),
            count(key.secret_count, "secret")
        )
    })?;
    let problem = Problem::warning(ProblemKind::RotationWaiting, region, summary)
        .effect("Callers are not affected, but the key cannot retire.")
        .advice("The leader's log gives the reason, such as a full disk or a row that cannot be decrypted.");
    Some(problem)
}

fn destruction(topology: &Topology<'_>, region: &Region<'_>, keys: &KeyHierarchy) -> Option<Problem> {
    let summary = keys.destruction_needs_root_key_rotation.then(|| {
        format!(
            "The destruction of deleted key material in {} is waiting for a root key rotation.",
            region.name
        )
    })?;
    let problem = Problem::warning(ProblemKind::RotationWaiting, region, summary)
        .effect("Callers are not affected, but the root key can still recover that material from the disks.")
        .advice("The command names the options that it needs for the new shares or file.")
        .run(
            "continue",
            [topology.command(region, &["region", "destroy-deleted-keys", "--resume"])],
        );
    Some(problem)
}
