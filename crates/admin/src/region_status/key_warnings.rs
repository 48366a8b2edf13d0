//! Lists the keys that are about to be lost to their callers.

use crate::convert::time;
use kms_domain::State;
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::Timestamp;
use kms_proto::admin::v1::KeyWarning;
use kms_raft::View;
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

/// Returns the keys that have refused callers because they are pending deletion, in the order of their
/// deletion.
pub(super) fn pending_deletion(refused: &RefusedKeys, view: &View, now: Timestamp) -> Vec<KeyWarning> {
    let date_of = |key: &KeyName| view.state.key(key)?.deletion?.shown_date;
    let mut refusals = refused.current(RefusalCause::Deletion, view, now);
    refusals.sort_by_cached_key(|refusal| date_of(&refusal.key).unwrap_or(Timestamp(u64::MAX)));

    refusals
        .iter()
        .filter_map(|refusal| warning(&view.state, &refusal.key, date_of(&refusal.key), Some(refusal.at)))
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
    })
}
