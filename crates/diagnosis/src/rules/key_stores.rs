//! Problems of custom key stores, their HSMs and their keys.

use std::collections::BTreeMap;

use kms_proto::admin::v1::KeyStoreHealth;

use crate::text::{list, nodes};
use crate::topology::{Region, Topology};
use crate::{Problem, ProblemKind};

const HSM_STORE: &str = "AWS_CLOUDHSM";
const EXTERNAL_GUIDE: &str = "docs/guides/external-key-stores.md";

/// Each node's id and its view of one key store.
type Views<'a> = [(u64, &'a KeyStoreHealth)];

pub(super) fn check(topology: &Topology<'_>, region: &Region<'_>) -> Vec<Problem> {
    let mut problems = Vec::new();
    for store in region.health.iter().flat_map(|health| &health.key_stores) {
        // A node that lags may still report an earlier connection state.
        let is_current = |view: &&KeyStoreHealth| view.id == store.id && view.state == store.state;
        let views: Vec<_> = region
            .node_health()
            .filter_map(|(node, health)| Some((node, health.key_stores.iter().find(is_current)?)))
            .collect();
        let found = [
            unavailable(region, store, &views),
            hsm_down(region, store, &views),
            keys_near_limit(region, store, &views),
        ];
        problems.extend(found.into_iter().flatten().map(|problem| {
            let command = topology.command(region, &["key-stores", "status", &store.id]);
            problem.run("see what each node reports", [command])
        }));
    }
    problems
}

fn title(region: &Region<'_>, store: &KeyStoreHealth) -> String {
    format!("{} ({:?}) of {}", store.id, store.name, region.name)
}

fn unavailable(region: &Region<'_>, store: &KeyStoreHealth, views: &Views<'_>) -> Option<Problem> {
    let failing = || {
        views
            .iter()
            .filter_map(|(node, view)| Some((*node, view.problem.as_ref()?)))
    };
    let ids: Vec<u64> = failing().map(|(node, _)| node).collect();
    let title = title(region, store);
    let (_, reason) = failing().next()?;
    let (summary, advice) = match &store.error_code {
        Some(code) => (
            format!("Key store {title} has failed with {code}: {reason}."),
            "Fix the cause. Then its account must disconnect the key store and connect it again.",
        ),
        None => (
            format!("Key store {title} is unavailable on {}: {reason}.", nodes(&ids)),
            "Fix the cause. The nodes reconnect automatically.",
        ),
    };
    let is_everywhere = ids.len() == views.len();
    let problem = Problem::warning(ProblemKind::KeyStoreUnavailable, region, summary)
        .failing_if(store.has_keys && is_everywhere)
        .effect(match (store.has_keys, is_everywhere) {
            (false, _) => "The key store has no keys, so only CreateKey is affected.",
            (true, true) => "Its keys can neither encrypt nor decrypt. Other keys are not affected.",
            (true, false) => "Requests for its keys fail on such a node. Other keys are not affected.",
        })
        .advice(advice);
    if store.store_type == HSM_STORE {
        Some(problem)
    } else {
        Some(problem.runbook(EXTERNAL_GUIDE))
    }
}

fn hsm_down(region: &Region<'_>, store: &KeyStoreHealth, views: &Views<'_>) -> Option<Problem> {
    let mut down: BTreeMap<&str, (Vec<u64>, &str)> = BTreeMap::new();
    let serving = views
        .iter()
        .filter(|(_, view)| view.store_type == HSM_STORE && view.problem.is_none());
    for (node, view) in serving {
        for member in &view.members {
            if let Some(problem) = &member.problem {
                down.entry(&member.name)
                    .or_insert((Vec::new(), problem))
                    .0
                    .push(*node);
            }
        }
    }
    let title = title(region, store);
    let sentences = down.iter().map(|(member, (ids, reason))| {
        format!(
            "HSM {member} of key store {title} is down for {}: {reason}.",
            nodes(ids)
        )
    });
    let summary = Some(sentences.collect::<Vec<_>>().join(" ")).filter(|text| !text.is_empty())?;
    let problem = Problem::warning(ProblemKind::HsmDown, region, summary)
        .effect("Existing keys work while one HSM is in service. CreateKey needs two.")
        .advice("Repair or replace the HSM. The nodes then copy its missing keys to it automatically.");
    Some(problem)
}

fn keys_near_limit(region: &Region<'_>, store: &KeyStoreHealth, views: &Views<'_>) -> Option<Problem> {
    let mut percent: BTreeMap<&str, u64> = BTreeMap::new();
    for key in views.iter().flat_map(|(_, view)| &view.keys_near_limit) {
        let used = percent.entry(&key.key_id).or_default();
        *used = (key.encryptions.saturating_mul(100) / key.encryptions_max.max(1)).max(*used);
    }
    let is_exhausted = *percent.values().max()? >= 100;
    let summary = format!(
        "Keys in key store {} have used at least half of their encryptions: {}.",
        title(region, store),
        list(percent.iter().map(|(key, used)| format!("{key} ({used} %)")))
    );
    let problem = Problem::warning(ProblemKind::HsmKeyNearLimit, region, summary)
        .failing_if(is_exhausted)
        .effect("At 100 % a key no longer encrypts. It always decrypts.")
        .advice("The account must create a new key, and point its aliases and applications to it.");
    Some(problem)
}
