//! Finds the revocations that only a stand-in partner's record of this region's multi-Region keys still shows.
//!
//! A copy's settings and grants are regional, so no shipment brings them back after a restore. The restored region would
//! even replace the record with its older settings. It therefore compares the two before it lifts its fence.

use crate::model::command::EndGrant;
use crate::model::key::Key;
use crate::model::lost_revocations::{Decision, LostAlias, LostKeyPolicy, LostRevocation, Revocation};
use crate::model::parcels::Exchange;
use crate::model::peer_keys::PeerKey;
use crate::model::rows::Region;
use crate::recovery::lost_revocations::comparison::changed_tags;
use crate::vocabulary::{GrantId, RegionName, Timestamp};
use crate::{Row, State};
use std::collections::BTreeSet;
use std::sync::Arc;

impl State {
    /// The number of the last change for `partner` that the restore has seen. Only later records can show anything new.
    pub fn last_restored_change(&self, partner: &RegionName) -> u64 {
        self.exchanges.get(partner).map_or(0, |row| row.newest)
    }

    /// Sets how a state that has just been restored treats its partners' records. `later` are the exchanges of a later
    /// state whose revocations the restore has listed: an item that the operator discards must not return from a record.
    pub fn prepare_comparison(&mut self, is_newest_source: bool, later: Vec<Arc<Exchange>>) {
        let region = self.region().filter(|_| self.has_parcels());
        if let Some(mut region) = region.map(|region| Region::clone(region)) {
            region.applies_removals = is_newest_source;
            let row = Row::Region(Arc::new(region));
            self.write_row(row.key(), Some(row));
        }

        for exchange in later {
            if self.site(&exchange.peer).is_some() {
                let row = Row::Exchange(exchange);
                self.write_row(row.key(), Some(row));
            }
        }
    }

    /// Lists the revocations that a newer record of a key has, with its `grants`, and that this region's copy lacks.
    pub fn revocations_in_record(&self, record: &PeerKey, grants: &BTreeSet<GrantId>) -> Vec<LostRevocation> {
        let Some(own) = self.key(&record.key).filter(|own| own.has_regional_settings()) else {
            return Vec::new();
        };
        let key = own.name;

        // Parcels wait for the fence, so the changes that a successor has made to the record count here too.
        let record = &record
            .change
            .as_ref()
            .map_or_else(|| record.clone(), |change| record.after(change));
        let is_unusable = !record.is_enabled_beside(own)
            || record.deletion.is_some()
            || (record.usable_until == Some(Timestamp(0)) && !own.awaits_import());

        let mut found = Vec::new();
        if is_unusable {
            found.push(Revocation::Key(key));
        }
        for grant in self.grants_after(key, None) {
            if !grants.contains(&grant.id) {
                found.push(Revocation::Grant(EndGrant { key, id: grant.id }));
            }
        }

        // The settings of a linked key come with the record of its primary.
        let mut settings = Vec::new();
        if !record.is_linked_with(own) {
            settings = self.replaced_settings(own, record);
        }

        // A removal may be half of a replacement, so the operator decides about a key that has other changes too.
        let is_plain = settings.is_empty() && grants.iter().all(|id| self.grant(&key, id).is_some());
        let decision = if is_plain && self.region().is_some_and(|region| region.applies_removals) {
            Decision::Accepted
        } else {
            Decision::Undecided
        };

        let outstanding = found
            .into_iter()
            .chain(settings)
            .filter(|lost| lost.is_outstanding(self));
        outstanding
            .map(|revocation| LostRevocation {
                id: 0,
                revocation,
                decision: Some(decision),
            })
            .collect()
    }

    fn replaced_settings(&self, own: &Key, record: &PeerKey) -> Vec<Revocation> {
        let mut found: Vec<Revocation> = changed_tags(own, &record.tags).collect();
        if own.policy != record.policy {
            found.push(Revocation::KeyPolicy(LostKeyPolicy {
                key: own.name,
                restored: own.policy.clone(),
                later: record.policy.clone(),
            }));
        }

        if record.disputed_policy.is_some() && record.disputed_policy.as_ref() != own.disputed_policy() {
            found.push(Revocation::Manual(format!(
                "Check the policy of key {}: a second, disputed policy also applied to it, and the audit trail has that one",
                own.name
            )));
        }

        let aliases = self.aliases_of_key(&own.name);
        for alias in aliases.filter(|alias| !record.aliases.contains(alias)) {
            found.push(Revocation::Alias(LostAlias {
                alias: alias.clone(),
                restored: own.name,
                later: None,
            }));
        }
        found
    }
}
