//! Revokes the grants that a region created after the council had declared it lost.
//!
//! The region authorized them without knowing what the successor had revoked, so they could give a revoked caller
//! lasting access. Its peers refuse its grants until it has adopted the resolution, which is when this rule runs.
//! Earlier grants stay, even if no peer had received them.

use crate::model::council::Resolution;
use crate::model::grant::{EndedGrants, Grant};
use crate::model::key::{Key, KeyName};
use crate::model::multi_region::RecordId;
use crate::model::recovery::RolledBackChanges;
use crate::model::rows::Row;
use crate::multi_region::grants::end_range;
use crate::rules::keys::replace_key;
use crate::vocabulary::GrantId;
use crate::{Changes, State};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The time in which a reachable region learns of a resolution. A planned move thus loses no grant.
const GRACE_MS: u64 = 10_000;

/// Revokes the late grants if the resolution declares this region lost, and lists their keys for review.
pub(crate) fn revoke_late_grants(state: &State, changes: &mut Changes, resolution: &Resolution) {
    let late = late_grants(state, resolution);

    // Each range must merge with those before it.
    let mut scratch = state.clone();
    for (key, id) in &late {
        let range = EndedGrants::only(*key, *id);
        let mut step = Changes::none();
        end_range(&scratch, &mut step, range);
        end_range(&scratch, changes, range);
        scratch.write(step.into_parts().0);
    }

    let names: BTreeSet<KeyName> = late.iter().map(|(key, _)| *key).collect();
    for key in names.iter().filter_map(|name| state.key(name)) {
        replace_key(changes, key, Key::raise_authz_revision);

        let mut rolled_back = match state.rolled_back_changes.get(&key.name) {
            Some(saved) => RolledBackChanges::clone(saved),
            None => RolledBackChanges::none(key.name, state.log_time()),
        };
        rolled_back.has_late_grants = true;
        changes.put(Row::Aside(Arc::new(rolled_back)));
    }
}

fn late_grants(state: &State, resolution: &Resolution) -> BTreeSet<(KeyName, GrantId)> {
    let motion = &resolution.motion;
    if state.region().is_none_or(|own| !motion.lost.contains(&own.name)) {
        return BTreeSet::new();
    }

    let deadline = motion.time.plus_ms(GRACE_MS);
    let mut queued: Vec<&Arc<Grant>> = Vec::new();
    for row in state.outbox.values() {
        match row.record {
            RecordId::Grant(key, id) => queued.extend(state.grant(&key, &id)),
            RecordId::RemainingGrants(key, first) => queued.extend(state.grants_from(key, first)),
            _ => {}
        }
    }

    // A partner's replica only passes on the grants of other regions.
    let creates_grants = |key: &Arc<Key>| !state.is_partner_copy(key) || !key.is_replica();
    queued
        .into_iter()
        .filter(|grant| grant.creation_date > deadline && state.key(&grant.key).is_some_and(creates_grants))
        .map(|grant| (grant.key, grant.id))
        .collect()
}
