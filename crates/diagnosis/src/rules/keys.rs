//! Keys that are about to be lost to their callers, by an expiry or a deletion.

use std::cmp::Reverse;

use kms_proto::admin::v1::{KeyWarning, NodeHealth};
use kms_text::count;

use crate::text::duration;
use crate::topology::{Region, Topology};
use crate::{Problem, ProblemKind};

/// The most keys that a problem names.
const NAMED_KEYS_MAX: usize = 5;

pub(super) fn check(topology: &Topology<'_>, region: &Region<'_>) -> Vec<Problem> {
    [
        material_expires(topology, region),
        deleting_needed_key(topology, region),
    ]
    .into_iter()
    .flatten()
    .collect()
}

fn material_expires(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let now_s = topology.observations.now_s;
    let mut keys = reported_keys(region, |health| &health.expiring_keys);
    keys.sort_by_key(|key| key.deadline.map(|at| at.seconds));

    let summary = summarize(&keys, now_s, |key| {
        let event = match key.deadline {
            Some(at) if at.seconds > now_s => format!("expires in {}", duration(at.seconds.abs_diff(now_s))),
            Some(_) => "has expired".to_owned(),
            None => "has expired or is missing".to_owned(),
        };
        format!("Imported material of {} {event}.", key.key_arn)
    })?;
    let problem = Problem::warning(ProblemKind::KeyMaterialExpires, region, summary)
        .effect("Without that material, the key refuses every cryptographic call, including Decrypt.")
        .advice(
            "Have the key's owner import the same material again, with a later expiry or none: first \
             `kmsctl import parameters`, then `kmsctl import material`.",
        );
    Some(problem)
}

fn deleting_needed_key(topology: &Topology<'_>, region: &Region<'_>) -> Option<Problem> {
    let now_s = topology.observations.now_s;
    let mut keys = reported_keys(region, |health| &health.needed_keys_pending_deletion);
    keys.sort_by_key(|key| {
        (
            key.refused_at.is_none(),
            key.deadline.map_or(i64::MAX, |at| at.seconds),
        )
    });

    let summary = summarize(&keys, now_s, |key| {
        let when = match key.deadline {
            Some(at) if at.seconds > now_s => format!("in {}", duration(at.seconds.abs_diff(now_s))),
            Some(_) => "at any moment".to_owned(),
            None => "after its replicas".to_owned(),
        };
        format!("{} will be deleted {when}.", key.key_arn)
    })?;
    // The key id also finds the records of a stand-in, whose copy has another ARN.
    let searches = keys.iter().take(NAMED_KEYS_MAX).map(|key| {
        let key_id = key.key_arn.rsplit('/').next()?;
        let mut search = vec!["audit", "search", "--on", key_id];
        search.extend(key.refused_at.map(|_| "--failed"));
        topology.command(region, &search)
    });

    let problem = Problem::warning(ProblemKind::DeletingNeededKey, region, summary)
        .effect("Callers may still need such a key. Once it is deleted, its ciphertexts cannot be decrypted.")
        .advice("To keep the key, have its owner run `kmsctl keys cancel-deletion KEY` and `kmsctl keys enable KEY`.")
        .run("find the callers", searches);
    Some(problem)
}

/// Merges the nodes' lists, and keeps the newest refusal or else the newest use of each key.
fn reported_keys<'a>(region: &Region<'a>, list: fn(&NodeHealth) -> &Vec<KeyWarning>) -> Vec<&'a KeyWarning> {
    let mut keys: Vec<&KeyWarning> = region
        .node_health()
        .flat_map(|(_, health)| list(health))
        .collect();
    keys.sort_by_cached_key(|key| {
        let signs = [key.refused_at, key.used_at].map(|at| at.map(|at| at.seconds));
        (key.key_arn.clone(), Reverse(signs))
    });
    keys.dedup_by(|one, other| one.key_arn == other.key_arn);
    keys
}

/// Describes the first keys and counts the others. Returns `None` if there are no keys.
fn summarize(keys: &[&KeyWarning], now_s: i64, describe: impl Fn(&KeyWarning) -> String) -> Option<String> {
    if keys.is_empty() {
        return None;
    }

    let mut sentences = Vec::new();
    for &key in keys.iter().take(NAMED_KEYS_MAX) {
        sentences.push(describe(key));
        for (at, event) in [
            (key.used_at, "It was last used"),
            (key.refused_at, "A caller was refused"),
        ] {
            if let Some(at) = at {
                let age_s = now_s.saturating_sub(at.seconds).max(0).unsigned_abs();
                sentences.push(format!("{event} {} ago.", duration(age_s)));
            }
        }
    }
    if keys.len() > NAMED_KEYS_MAX {
        let others = count(keys.len() - NAMED_KEYS_MAX, "more key");
        sentences.push(format!("This also affects at least {others}."));
    }
    Some(sentences.join(" "))
}
