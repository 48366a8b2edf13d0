//! Within one incarnation of a region, a copy's stamp and promised epoch never decrease. A recreated copy
//! does not start below the stamp of the one before it.

use super::{AppliedEntry, Invariant, key_changes};
use kms_domain::model::key::KeyName;
use kms_domain::model::multi_region::RecordStamp;
use kms_domain::vocabulary::Incarnation;
use std::collections::BTreeMap;

#[derive(Default, Clone)]
pub(crate) struct StampsNeverGoBack {
    highest: BTreeMap<(Incarnation, KeyName), RecordStamp>,
    promised: BTreeMap<(Incarnation, KeyName, Incarnation), u64>,
}

impl Invariant for StampsNeverGoBack {
    fn observe(&mut self, entry: &AppliedEntry<'_>) -> Result<(), String> {
        let incarnation = entry.here.region().incarnation;
        for (before, after) in key_changes(entry) {
            let Some((key, copy)) = after.and_then(|k| Some((k, k.multi_region.as_deref()?))) else {
                continue;
            };
            let stamp = copy.stamp();
            let highest = self
                .highest
                .entry((incarnation, key.name))
                .or_insert_with(|| stamp.clone());
            let must_grow = before.is_none() && *highest != stamp;
            if stamp < *highest || (must_grow && stamp <= *highest) {
                return Err(format!(
                    "{} went back from {highest:?} to {stamp:?} for {}",
                    entry.here.name, key.name.key_id
                ));
            }
            *highest = stamp;
            let promised = self
                .promised
                .entry((incarnation, key.name, copy.incarnation))
                .or_insert(copy.epoch_promised);
            if copy.epoch_promised < *promised || copy.epoch_promised < copy.epoch.counter {
                return Err(format!(
                    "{} broke its promise of epoch {promised} for {}",
                    entry.here.name, key.name.key_id
                ));
            }
            *promised = copy.epoch_promised;
            let authz_step = before.map_or(1, |b| key.revisions.authz.saturating_sub(b.revisions.authz));
            if authz_step > 1 {
                return Err("one log entry raised an authz revision twice".into());
            }
        }
        Ok(())
    }
}
