//! A grant of a protected key ends only if some region has revoked it, and never returns to a copy that knew of that.
//! Once the regions have converged, all copies have the same grants. A revocation then holds unless every
//! copy that knew of it is gone. A creation holds unless its region was restored, or the key was erased somewhere.

use super::{AppliedEntry, Invariant, key_changes};
use crate::released_levels::SHARED_GRANTS_LEVEL;
use crate::simulation::harness::region::SimRegion;
use kms_domain::model::grant::EndedGrants;
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::{GrantId, Incarnation};
use kms_domain::{Command, Row, RowKey, State};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default, Clone)]
pub(crate) struct GrantsFollowKeys {
    /// Each grant, with the incarnation of the region that created it.
    created: BTreeMap<(KeyName, GrantId), Incarnation>,
    /// Each revoked grant, with the incarnations of the regions whose present copies have learned of that.
    revoked: BTreeMap<(KeyName, GrantId), BTreeSet<Incarnation>>,
    erased: BTreeSet<KeyName>,
    /// Each tombstone that was removed together with its key, with the incarnation of the region that removed it.
    dropped: Vec<(EndedGrants, Incarnation)>,
}

impl Invariant for GrantsFollowKeys {
    fn observe(&mut self, entry: &AppliedEntry<'_>) -> Result<(), String> {
        let state = &entry.here.state;
        let here = &entry.here.name;
        if entry.here.region().feature_level < SHARED_GRANTS_LEVEL {
            return Ok(());
        }

        let incarnation = entry.here.region().incarnation;
        let erased = key_changes(entry).filter(|(_, after)| after.is_none());
        for name in erased.filter_map(|(before, _)| Some(before?.name)) {
            self.erased.insert(name);
            for (_, informed) in self.revoked.iter_mut().filter(|((key, _), _)| *key == name) {
                informed.remove(&incarnation);
            }
        }

        let is_received = matches!(entry.proposal.command, Command::AcceptGrant(_));
        for change in entry.changes {
            if let (Some(Row::EndedGrants(range)), None) = (&change.before, &change.after)
                && state.key(&range.key).is_none()
            {
                self.dropped.push((**range, incarnation));
            }

            let RowKey::Grant(key, id) = change.key else {
                continue;
            };
            // A grant can leave a tombstone before its key is converted.
            let has_tombstone = state.ended_range(key, id).is_some();
            if state
                .key(&key)
                .is_none_or(|key| key.owner().is_none() && !has_tombstone)
            {
                continue;
            }

            let is_live = change.after.is_some();
            if is_live == has_tombstone {
                return Err(format!(
                    "{here} revived grant {id}, or removed it without a tombstone"
                ));
            }
            match (is_live, is_received) {
                (true, false) if self.created.insert((key, id), incarnation).is_some() => {
                    return Err(format!("{here} used the id of grant {id} again"));
                }
                (false, true) if !self.revoked.contains_key(&(key, id)) => {
                    return Err(format!("{here} ended grant {id}, which no region has revoked"));
                }
                (false, _) => drop(self.revoked.entry((key, id)).or_default().insert(incarnation)),
                _ => {}
            }
        }
        Ok(())
    }

    fn converged(&self, regions: &[SimRegion]) -> Result<(), String> {
        let is_current = |incarnation: &Incarnation| {
            regions
                .iter()
                .any(|region| region.region().incarnation == *incarnation)
        };
        let has_restore = regions.iter().any(|region| region.restored);

        for region in regions {
            let state = &region.state;
            let here = &region.name;
            let holds = |name: &KeyName| state.key(name).is_some_and(|key| !key.was_destroyed());

            for ((key, id), by) in &self.revoked {
                let is_remembered = !has_restore || by.iter().any(is_current);
                if is_remembered && holds(key) && state.grant(key, id).is_some() {
                    return Err(format!("the revoked grant {id} on {key} is live in {here}"));
                }
            }
            for ((key, id), by) in &self.created {
                let is_kept =
                    is_current(by) && !self.erased.contains(key) && !self.revoked.contains_key(&(*key, *id));
                if is_kept && holds(key) && state.grant(key, id).is_none() {
                    return Err(format!("grant {id} on {key} is missing in {here}"));
                }
            }
            self.check_equal_to_primaries(region, regions)?;
        }
        Ok(())
    }
}

impl GrantsFollowKeys {
    fn check_equal_to_primaries(&self, region: &SimRegion, regions: &[SimRegion]) -> Result<(), String> {
        let state = &region.state;
        for key in state
            .keys()
            .filter(|key| key.owner().is_some() && !key.was_destroyed())
        {
            let primary = &key.multi_region.as_ref().unwrap().epoch.region;
            let manager = regions.iter().find(|other| other.name == *primary).unwrap();
            let other = &manager.state;

            let is_shared = state.shares_grants_with(primary) && other.shares_grants_with(&region.name);
            let is_equal = state.grants_on(key.name).eq(other.grants_on(key.name))
                && (state.ended_grants(key.name).eq(other.ended_grants(key.name))
                    || self.lacks_only_dropped_tombstones(manager, state, key.name));
            if is_shared && !is_equal {
                return Err(format!(
                    "the grants on {} differ between {} and {primary}",
                    key.name, region.name
                ));
            }
        }
        Ok(())
    }

    /// Whether two copies differ only in tombstones that the primary removed when it erased an earlier copy of the
    /// key. It does so once all its peers have them. A replica may keep them, and accept the earlier copy's receipt.
    fn lacks_only_dropped_tombstones(&self, primary: &SimRegion, replica: &State, key: KeyName) -> bool {
        let has_tombstone = |state: &State, id: GrantId| state.ended_range(key, id).is_some();
        let was_dropped = |id: GrantId| {
            self.dropped.iter().any(|(range, by)| {
                *by == primary.region().incarnation
                    && range.key == key
                    && (range.first..=range.last).contains(&id)
            })
        };

        let mut has_difference = false;
        for (_, id) in self.revoked.keys().filter(|(name, _)| *name == key) {
            match (has_tombstone(&primary.state, *id), has_tombstone(replica, *id)) {
                (true, true) | (false, false) => {}
                (false, true) if was_dropped(*id) => has_difference = true,
                _ => return false,
            }
        }
        has_difference
    }
}
