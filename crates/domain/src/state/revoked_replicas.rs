//! The index of this region's replicas of revoked and destroyed KMIP objects.

use crate::model::key::{Key, KeyName};
use crate::vocabulary::{KmipState, RegionName};
use imbl::{OrdMap, OrdSet};
use std::ops::Bound;

/// Lists each such object under every region that has a replica of it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct RevokedReplicas(OrdMap<RegionName, List>);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct List {
    keys: OrdSet<KeyName>,
    checksum: u64,
}

impl RevokedReplicas {
    pub(super) fn insert(&mut self, key: &Key) {
        let Some((regions, summand)) = entries_of(key) else {
            return;
        };

        for region in regions {
            let list = self.0.entry(region.clone()).or_default();
            list.keys.insert(key.name);
            list.checksum = list.checksum.wrapping_add(summand);
        }
    }

    pub(super) fn remove(&mut self, key: &Key) {
        let Some((regions, summand)) = entries_of(key) else {
            return;
        };

        for region in regions {
            let list = self.0.entry(region.clone()).or_default();
            list.keys.remove(&key.name);
            list.checksum = list.checksum.wrapping_sub(summand);
            if list.keys.is_empty() {
                self.0.remove(region);
            }
        }
    }

    pub(crate) fn shared_with(
        &self,
        region: &RegionName,
        after: Option<KeyName>,
    ) -> impl Iterator<Item = KeyName> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let list = self.0.get(region).into_iter();
        list.flat_map(move |list| list.keys.range((start, Bound::Unbounded)).copied())
    }

    pub(crate) fn checksum(&self, region: &RegionName) -> u64 {
        self.0.get(region).map_or(0, |list| list.checksum)
    }
}

/// Returns the regions under which a key is listed, and its part of their checksums. Every new record
/// changes that part.
fn entries_of(key: &Key) -> Option<(impl Iterator<Item = &RegionName>, u64)> {
    let kmip = key.kmip.as_deref()?;
    let copy = key.multi_region.as_deref()?;
    if !key.is_replica() || kmip.recorded_state() < KmipState::Deactivated {
        return None;
    }

    let version = kmip.object.last_change_date.0.wrapping_add(copy.shared_revision);
    Some((
        copy.replicas.keys(),
        version.wrapping_mul(key.creation_date.0 | 1),
    ))
}
