//! Nodes that are sealed, and seals that may not open at the next restart.

use std::collections::{BTreeMap, BTreeSet};

use kms_proto::admin::v1::{NodeSeals, RegionStatusResponse, SealStatus};
use kms_text::plural;

use super::availability::outage_effect;
use crate::text::{list, nodes};
use crate::topology::{Region, Topology};
use crate::{Problem, ProblemKind, has_no_data};

type Rule = fn(&Topology<'_>, &Region<'_>) -> Option<Problem>;

const RULES: &[Rule] = &[
    node_sealed,
    seal_failing,
    seal_reinstated,
    no_recovery_seal,
    seal_untested,
    seals_differ,
];

pub(super) fn check(topology: &Topology<'_>, region: &Region<'_>) -> Vec<Problem> {
    RULES.iter().filter_map(|rule| rule(topology, region)).collect()
}

/// Whether the node is waiting for its root key. It cannot know then whether it has data.
pub(crate) fn is_sealed(node: &RegionStatusResponse) -> bool {
    node.seals.as_ref().is_some_and(|seals| seals.sealed)
}

/// The id of each unsealed node that reports its seals, with the seals of the root key that it uses.
pub(crate) fn unsealed<'a>(region: &Region<'a>) -> Vec<(u64, &'a NodeSeals, Vec<&'a SealStatus>)> {
    let nodes = region.nodes.iter().copied();
    let reports = nodes.filter_map(|node| {
        let report = node.seals.as_ref()?;
        let in_use = report.root_key_id.as_ref()?;
        let seals = report.seals.iter().filter(|seal| seal.root_key_id == *in_use);
        Some((node.node_id, report, seals.collect()))
    });
    reports.collect()
}

/// Groups node ids by a text, so that each text is reported once.
fn grouped<K: Ord>(entries: impl IntoIterator<Item = (K, u64)>) -> Option<BTreeMap<K, Vec<u64>>> {
    let mut groups: BTreeMap<K, Vec<u64>> = BTreeMap::new();
    for (key, id) in entries {
        groups.entry(key).or_default().push(id);
    }
    (!groups.is_empty()).then_some(groups)
}

fn node_sealed(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let causes = region
        .nodes
        .iter()
        .filter_map(|node| Some((node.sealed_cause()?, node.node_id)));
    let causes = grouped(causes)?;
    let sentences = causes.iter().map(|(cause, ids)| {
        let verb = plural(ids.len(), "is", "are");
        format!("In {}, {} {verb} sealed: {cause}.", region.name, nodes(ids))
    });

    let is_serving = topology.is_up(region);
    let seals = || {
        let reports = region.nodes.iter().flat_map(|node| &node.seals);
        reports.flat_map(|report| &report.seals)
    };
    let problem = Problem::warning(
        ProblemKind::NodeSealed,
        region,
        sentences.collect::<Vec<_>>().join(" "),
    )
    .failing_if(!is_serving)
    .effect(if is_serving {
        "A sealed node serves no requests and does not vote. Do not restart the other nodes.".to_owned()
    } else if region.nodes.iter().any(|node| has_no_data(node)) {
        // An empty node is sealed too, and the plan may then have to restore the region.
        outage_effect(topology, region)
    } else {
        format!(
            "{} A sealed node loses no data: do not bootstrap or restore the region.",
            outage_effect(topology, region)
        )
    })
    .advice(match seals().next() {
        Some(_) => "A node unseals within 30 seconds once its HSM, KMS or root key file is back.",
        None => {
            "No node reports a seal. Check that the data disks are mounted and that any root key file is in \
             place. If the data folders are empty because a restore failed, stop the nodes and repeat it."
        }
    });

    if seals().all(|seal| seal.provider == "file") {
        return Some(problem);
    }
    Some(problem.run("unseal now", [topology.command(region, &["seal", "unseal"])]))
}

fn seal_failing(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let mut failures = Vec::new();
    let mut is_at_risk = false;
    for (id, report, seals) in unsealed(region) {
        is_at_risk |= seals.iter().all(|seal| seal.problem.is_some());
        let of_seals = seals.iter().filter_map(|seal| {
            Some(format!(
                "seal {} does not open: {}",
                seal.name,
                seal.problem.as_ref()?
            ))
        });
        let no_seal = seals
            .is_empty()
            .then(|| "no seal holds the root key: its file may be gone".to_owned());
        failures.extend(
            of_seals
                .chain(report.problem.clone().or(no_seal))
                .map(|text| (text, id)),
        );
    }

    let sentences = grouped(failures)?.into_iter();
    let sentences = sentences.map(|(text, ids)| format!("On {} of {}, {text}.", nodes(&ids), region.name));
    let problem = Problem::warning(
        ProblemKind::SealFailing,
        region,
        sentences.collect::<Vec<_>>().join(" "),
    )
    .failing_if(is_at_risk)
    .effect(if is_at_risk {
        "Callers are not affected yet, but a node has no seal that opens. Do not restart it: its \
         memory may hold the last copy of the root key."
    } else {
        "Callers are not affected, but a node that restarts may stay sealed."
    })
    .advice("Repair the seal, or add a new one with `kmsctl seal add` and then remove it.");
    Some(problem.run(
        "try the seals again",
        [topology.command(region, &["seal", "test"])],
    ))
}

fn seal_reinstated(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let reports = unsealed(region);
    let reinstated = grouped(reports.iter().flat_map(|(id, _, seals)| {
        seals
            .iter()
            .filter_map(|seal| Some(((seal.name.as_str(), seal.reinstated.as_deref()?), *id)))
    }))?;

    let sentences = reinstated.iter().map(|((name, reason), ids)| {
        format!(
            "A restore has left seal {name} on {} of {}: {reason}.",
            nodes(ids),
            region.name
        )
    });
    let problem = Problem::failing(
        ProblemKind::SealReinstated,
        region,
        sentences.collect::<Vec<_>>().join(" "),
    )
    .effect("Callers are not affected, but the seal opens the node's disk and its new backups.")
    .advice(
        "Add or test another seal, and then run `kmsctl seal remove NAME`. If you still want the seal, run \
             `kmsctl seal add NAME --keep` instead.",
    );
    Some(problem.run(
        "see each node's seals",
        [topology.command(region, &["seal", "status"])],
    ))
}

fn no_recovery_seal(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let mut dependent = unsealed(region);
    dependent.retain(|(_, _, seals)| !seals.is_empty() && !seals.iter().any(|seal| seal.self_contained));
    let ids: Vec<u64> = dependent.iter().map(|(id, ..)| *id).collect();
    if ids.is_empty() {
        return None;
    }
    let summary = format!(
        "Every seal on {} of {} depends on an HSM or a KMS.",
        nodes(&ids),
        region.name
    );
    let folder = format!("{}-shares", region.name);
    let arguments = [
        "seal",
        "add",
        "recovery",
        "--provider",
        "shamir",
        "--shares-out",
        &folder,
    ];
    let problem = Problem::warning(ProblemKind::NoRecoverySeal, region, summary)
        .effect("Callers are not affected. If those are lost, nothing can decrypt the region's disks and backups.")
        .run("create recovery shares", [topology.command(region, &arguments)]);
    Some(problem)
}

fn seal_untested(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let reports = unsealed(region);
    let untested = grouped(reports.iter().flat_map(|(id, _, seals)| {
        let seals = seals.iter().filter(|seal| !seal.tested && seal.problem.is_none());
        seals.map(|seal| (seal.name.as_str(), *id))
    }))?;
    let sentences = untested.iter();
    let sentences = sentences.map(|(name, ids)| {
        format!(
            "Seal {name} has never been tested on {} of {}.",
            nodes(ids),
            region.name
        )
    });
    let commands = untested
        .keys()
        .map(|name| topology.command(region, &["seal", "test", name]));
    let problem = Problem::warning(
        ProblemKind::SealUntested,
        region,
        sentences.collect::<Vec<_>>().join(" "),
    )
    .effect("Callers are not affected, but the seal may not open when it is needed.")
    .run("test it", commands);
    Some(problem)
}

fn seals_differ(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let mut reports = unsealed(region);
    // A node without any seal is reported as failing.
    reports.retain(|(_, _, seals)| !seals.is_empty());

    // Each node creates its own automatic seals, but all must accept the same shares and passphrases.
    let mut variants: BTreeMap<&str, BTreeSet<_>> = BTreeMap::new();
    for seal in reports.iter().flat_map(|(_, _, seals)| seals) {
        let created_at = if seal.automatic {
            None
        } else {
            seal.created_at.map(|at| (at.seconds, at.nanos))
        };
        variants
            .entry(&seal.name)
            .or_default()
            .insert((&seal.provider, created_at));
    }

    let mut sentences = Vec::new();
    for (name, variants) in &variants {
        let lacking = reports
            .iter()
            .filter(|(_, _, seals)| seals.iter().all(|seal| seal.name != *name));
        let lacking: Vec<u64> = lacking.map(|(id, ..)| *id).collect();
        if !lacking.is_empty() {
            sentences.push(format!(
                "Seal {name} is missing on {} of {}.",
                nodes(&lacking),
                region.name
            ));
        } else if variants.len() > 1 {
            let providers: BTreeSet<_> = variants.iter().map(|(provider, _)| provider).collect();
            sentences.push(format!(
                "The nodes of {} have different {} seals named {name}.",
                region.name,
                list(providers)
            ));
        }
    }
    if sentences.is_empty() {
        return None;
    }

    let problem = Problem::warning(ProblemKind::SealsDiffer, region, sentences.join(" "))
        .effect("Callers are not affected, but what unseals one node may not unseal another.")
        .advice("Repeat the `kmsctl seal add` or `kmsctl seal remove` that did not reach every node.");
    Some(problem.run(
        "see each node's seals",
        [topology.command(region, &["seal", "status"])],
    ))
}
