//! Problems that follow a failover or a restore: split brain, fences, orphaned keys and rolled-back changes.

use kms_proto::admin::v1::NodeHealth;
use kms_text::{count, plural};

use super::availability::serving_stand_in;
use crate::text::list;
use crate::topology::{Region, Topology};
use crate::{Problem, ProblemKind};

pub(super) fn check(topology: &Topology<'_>, region: &Region<'_>) -> Vec<Problem> {
    if region.is_fenced() {
        // A restored region's keys have no primary until the fence is lifted.
        let lost = lost_revocations(topology, region);
        return lost.into_iter().chain([fenced(topology, region)]).collect();
    }
    let problems = [
        split_brain(topology, region),
        lost_revocations(topology, region),
        keys_without_primary(topology, region),
        settings_disputed(topology, region),
        rolled_back_changes(topology, region),
    ];
    problems.into_iter().flatten().collect()
}

/// The region in the cluster of `region` that made the newest break-glass failover. `disaster settle` can
/// only keep the decisions of such a region.
fn region_to_keep<'t, 'a>(topology: &'t Topology<'a>, region: &Region<'_>) -> Option<&'t Region<'a>> {
    let cluster = topology
        .regions
        .iter()
        .filter(|other| other.cluster == region.cluster);
    let candidates = cluster
        .filter(|other| !other.is_fenced() && other.health.as_ref().is_some_and(|health| health.break_glass));
    // Among equals, `max_by_key` returns the last one.
    candidates
        .rev()
        .max_by_key(|other| (loss_resolution(other), topology.is_preferred(other)))
}

fn loss_resolution(region: &Region<'_>) -> u64 {
    region.health.as_ref().map_or(0, |health| health.loss_resolution)
}

/// Whether `region` still acts on its own decisions although `kept` has declared it lost by break-glass.
fn defies(region: &Region<'_>, kept: &Region<'_>) -> bool {
    if region.is_fenced() {
        return false;
    }
    let Some(view_of_region) = kept.peer(&region.name) else {
        return false;
    };

    match (&region.health, region.peer(&kept.name)) {
        // Comparing both reports also finds a split brain while the two regions cannot reach each other, and
        // ignores a flag that is outdated since `disaster settle`.
        (Some(health), Some(view_of_kept)) if region.has_quorum() => {
            let is_unaware = health.council_resolution < loss_resolution(kept);
            let both_disagree = view_of_region.split_brain && view_of_kept.split_brain;
            both_disagree || (view_of_region.lost && (is_unaware || view_of_kept.lost))
        }
        _ => view_of_region.split_brain,
    }
}

/// Whether `region` is on either side of a split brain.
pub(crate) fn is_in_split_brain(topology: &Topology<'_>, region: &Region<'_>) -> bool {
    match region_to_keep(topology, region) {
        Some(kept) if kept.name == region.name => {
            topology.others(kept).iter().any(|other| defies(other, kept))
        }
        Some(kept) => defies(region, kept),
        None => region.peers().any(|peer| peer.split_brain),
    }
}

pub(super) fn split_brain(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let name = &region.name;
    let effect = "Both sides can act as primary for the same keys and accounts. New ciphertexts may not \
                  decrypt on the other side, and revocations do not reach it.";

    let Some(kept) = region_to_keep(topology, region) else {
        let opponents: Vec<_> = region.peers().filter(|peer| peer.split_brain).collect();
        if opponents.is_empty() {
            return None;
        }
        let opponents = list(opponents.iter().map(|peer| &peer.region));
        let summary =
            format!("Split brain: the council decisions of {name} conflict with those of {opponents}.");
        let problem = Problem::failing(ProblemKind::SplitBrain, region, summary)
            .effect(effect)
            .advice("The region that used break-glass could not be queried. Choose which side to keep.")
            .run(
                "see the decisions",
                [topology.command(region, &["disaster", "status"])],
            );
        return Some(problem);
    };
    if !defies(region, kept) {
        return None;
    }

    let kept_name = &kept.name;
    let summary = format!(
        "Split brain: {kept_name} declared {name} lost with break-glass, but {name} is running and does not \
         follow that decision."
    );
    let problem = Problem::failing(ProblemKind::SplitBrain, region, summary).effect(effect);
    let settle = topology.command(region, &["disaster", "settle", "--keep", kept_name]);
    let advice = format!(
        "Settling rolls back the changes that only {name} has. The two regions must be able to reach \
         each other."
    );
    let purpose = format!("keep the decisions of {kept_name}");
    if loss_resolution(region) < loss_resolution(kept) {
        return Some(problem.advice(advice).run(&purpose, [settle]));
    }

    // The failover that is kept must be newer than every failover of the other side.
    let promote = [
        "disaster",
        "promote",
        "--lost",
        name,
        "--although-it-answers",
        "--break-glass",
    ];
    let advice = format!(
        "Both sides have failed over, so you must choose one. {advice} A second operator must repeat the \
         first command with the approval that it prints."
    );
    Some(
        problem
            .advice(advice)
            .run(&purpose, [topology.command(kept, &promote), settle]),
    )
}

fn lost_revocations(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let items = positive_count(region, |health| Some(health.lost_revocations))?;
    let summary = format!(
        "After a restore or a failover, {} has a list of lost revocations with {}.",
        region.name,
        count(items, "item")
    );

    let problem = Problem::failing(ProblemKind::LostRevocations, region, summary)
        .effect(if region.is_fenced() {
            "The fence is not lifted while access that is known to be revoked is back."
        } else {
            "Callers may have access that was revoked."
        })
        .advice("Settle each item with `kmsctl disaster revocations apply` or `discard`.")
        .run(
            "list them",
            [topology.command(region, &["disaster", "revocations", "list"])],
        );
    Some(problem)
}

fn fenced(topology: &Topology<'_>, region: &Region<'_>) -> Problem {
    let name = &region.name;
    let reason = region.best_node().and_then(|node| node.fenced_reason.as_deref());
    let cause = region.fence_cause();

    let is_restored = !matches!(
        cause,
        Some("ROLLED_BACK" | "REPLACED" | "DISMISSED" | "NOT_ADMITTED")
    );
    let identities = if is_restored {
        " In accounts whose home it was, you can also delete access keys and remove permissions."
    } else {
        ""
    };

    let callers = match serving_stand_in(topology, region) {
        Some(partner) => format!(
            "{partner} serves its callers. Cryptographic requests that reach {name} itself fail with \
             KeyUnavailableException."
        ),
        None => format!("Every cryptographic request to {name} fails with KeyUnavailableException."),
    };

    let problem = |cause: &str| {
        Problem::failing(ProblemKind::Fenced, region, format!("{name} is fenced: {cause}.")).effect(format!(
            "{callers} You can still disable keys, revoke grants and block callers there.{identities}"
        ))
    };
    match cause {
        Some("ROLLED_BACK") => problem("it is running on old copies of its disks")
            .advice("If you have the newest disks, stop its nodes and put them back.")
            .recover("restore the region if those are gone", topology, region),
        Some("REPLACED") => problem("it was restored on other nodes while it was down")
            .advice("These are the old nodes, so stop them. Go on only if that restore was for practice.")
            .run(
                "serve from these nodes again, after you have stopped the restored copy",
                [
                    topology.command(region, &["region", "unfence"]),
                    topology.command(region, &["backup", "adopt", "--take-over"]),
                ],
            ),
        Some("LOST_REVOCATIONS") => problem("it has caught up, but its restore has undone revocations")
            .advice("The fence is lifted automatically once each of them is in force or discarded.")
            .run(
                "list them",
                [topology.command(region, &["disaster", "revocations", "list"])],
            ),
        Some("DISMISSED") => problem("the council dismissed it while it was lost")
            .runbook("docs/runbooks/abandon-region.md")
            .advice("It has missed revocations, and cannot rejoin with these disks. Stop its nodes."),
        Some("NOT_ADMITTED") => problem("it was recreated empty, and the council has not admitted it")
            .runbook("docs/operations/recreate-region.md")
            .advice(
                "Run `kmsctl setup apply` again. Without a topology file, pair it with every region, and run \
                 `kmsctl council admit` in one of them.",
            ),
        // A backup from before the pairing has no peers, but the regions that know this one have newer state.
        Some("NO_PEERS") if topology.links_to(region).is_empty() => {
            problem("it was restored, and has no peer from which to catch up")
                .advice("Revocations since the backup are undone, so repeat them first.")
                .recover("lift the fence", topology, region)
        }
        Some("NO_PEERS" | "NOT_READMITTED") => problem(
            "it was restored, and its peers have not readmitted it",
        )
        .recover("readmit it", topology, region),
        _ => problem(reason.unwrap_or_default())
            .advice(
                "Once it is readmitted and has caught up with every peer, the fence is lifted automatically.",
            )
            .run(
                "see what it is waiting for",
                [topology.command(region, &["region", "unfence", "--dry-run"])],
            ),
    }
}

fn positive_count(region: &Region<'_>, count: impl Fn(&NodeHealth) -> Option<u64>) -> Option<u64> {
    if !region.has_quorum() {
        return None;
    }
    let health = region.health.as_ref()?;
    count(health).filter(|count| *count > 0)
}

fn keys_without_primary(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let keys = positive_count(region, |health| health.keys_without_primary)?;
    let summary = format!(
        "{} in {} {} no primary after a failover.",
        count(keys, "key"),
        region.name,
        plural(keys, "has", "have")
    );
    let problem = Problem::warning(ProblemKind::KeysWithoutPrimary, region, summary)
        .effect("Such a key cannot be rotated, replicated or moved. Its enabled replicas still work.")
        .advice(
            "This is normal while a failover runs. If it lasts, no copy can become primary: cancel the \
             deletion of a copy, or import its key material.",
        );
    let lost = region.peers().find(|peer| peer.lost && peer.council_member);
    Some(match lost {
        Some(lost) => {
            let arguments = [
                "disaster",
                "promote",
                "--lost",
                &lost.region,
                "--dry-run",
                "--keys",
            ];
            problem.run("list the keys", [topology.command(region, &arguments)])
        }
        None => problem.run(
            "see the state of the failover",
            [topology.command(region, &["disaster", "status"])],
        ),
    })
}

fn settings_disputed(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let resources = positive_count(region, |health| health.disputed_resources)?;
    let summary = format!(
        "{} in {} {} disputed settings after a failover or restore.",
        count(resources, "resource"),
        region.name,
        plural(resources, "has", "have")
    );
    let problem = Problem::failing(ProblemKind::SettingsDisputed, region, summary)
        .effect("Calls fail unless both versions of a disputed policy or status allow them.")
        .advice("Choose with `kmsctl disaster adopt` or `kmsctl disaster discard`, or set the values again.")
        .run(
            "compare the values",
            [topology.command(region, &["disaster", "review"])],
        );
    Some(problem)
}

fn rolled_back_changes(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let keys = positive_count(region, |health| health.keys_with_rolled_back_changes)?;
    let summary = format!(
        "A failover rolled back changes that {} had made to {}.",
        region.name,
        count(keys, "key")
    );
    let problem = Problem::warning(ProblemKind::RolledBackChanges, region, summary)
        .effect("Rotation settings, replicas or moves that the key owners requested are not in effect.")
        .advice("Reapply them with `kmsctl disaster adopt`, or drop them with `kmsctl disaster discard`.")
        .run(
            "list the changes",
            [topology.command(region, &["disaster", "review"])],
        );
    Some(problem)
}
