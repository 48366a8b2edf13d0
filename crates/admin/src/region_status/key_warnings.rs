//! Lists the keys that are about to be lost to their callers.

use crate::convert::time;
use kms_domain::State;
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::Timestamp;
use kms_proto::admin::v1::KeyWarning;
use kms_raft::View;
use kms_service::Service;
use kms_service::needed_keys::needed_keys;
use kms_service::refused_keys::{RefusalCause, RefusedKeys};
use std::collections::BTreeSet;

/// How long before an expiry the warning starts. `docs/alerts.yml` and the console use the same period.
const EXPIRY_WARNING_DAYS: u32 = 14;

/// The most keys in each list.
const KEYS_MAX: usize = 20;

/// Returns the keys whose missing material refuses callers, and then those whose material expires soon.
pub(super) fn expiring(refused: &RefusedKeys, view: &View, now: Timestamp) -> Vec<KeyWarning> {
    let refusals = refused.current(RefusalCause::MissingMaterial, view, now);
    let missing = refusals
        .iter()
        .map(|refusal| (refusal.key, None, Some(refusal.at)));
    let upcoming = view
        .state
        .key_expiries()
        .take_while(|(_, at)| *at <= now.plus_days(EXPIRY_WARNING_DAYS))
        .map(|(key, at)| (key, Some(at), None));

    let mut listed = BTreeSet::new();
    let mut warnings = Vec::new();
    for (key, deadline, refused_at) in missing.chain(upcoming) {
        let is_new = listed.insert(key);
        if is_new {
            warnings.extend(warning(&view.state, &key, deadline, refused_at));
        }
        if warnings.len() == KEYS_MAX {
            break;
        }
    }
    warnings
}

/// Returns the keys that are pending deletion although callers may need them, the most urgent first.
pub(super) fn pending_deletion(service: &Service, view: &View, now: Timestamp) -> Vec<KeyWarning> {
    let date_of = |key: &KeyName| view.state.key(key)?.deletion?.shown_date;
    let mut needed = Vec::from_iter(needed_keys(&service.refused_keys, &service.usage, view, now));

    // A refusal is the stronger sign, so mere uses must not crowd it out.
    needed.sort_by_cached_key(|(key, need)| {
        (
            need.refused_at.is_none(),
            date_of(key).unwrap_or(Timestamp(u64::MAX)),
        )
    });
    needed
        .iter()
        .filter_map(|(key, need)| {
            Some(KeyWarning {
                used_at: need.used_at.map(time),
                ..warning(&view.state, key, date_of(key), need.refused_at)?
            })
        })
        .take(KEYS_MAX)
        .collect()
}

fn warning(
    state: &State,
    name: &KeyName,
    deadline: Option<Timestamp>,
    refused_at: Option<Timestamp>,
) -> Option<KeyWarning> {
    let mut arn = state.key_arn(name)?;
    // A partner's copy of a protected key is hidden, and has no ARN that callers could use.
    if let Some(owner) = state.key(name)?.owner() {
        arn.region = owner.clone();
    }

    Some(KeyWarning {
        key_arn: arn.to_string(),
        deadline: deadline.map(time),
        refused_at: refused_at.map(time),
        used_at: None,
    })
}
