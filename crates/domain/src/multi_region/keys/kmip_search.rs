//! Decides when the regions that replied to a search hold every acknowledged KMIP object, and merges their results.

use crate::State;
use crate::limits::KMIP_EXCEPTIONS_MAX;
use crate::model::key::{Key, KeyName};
use crate::model::kmip::KmipObject;
use crate::model::kmip_regions::{
    AccountScope, KmipCoverage, KmipRegion, KmipReservation, ReserveKmipChange,
};
use crate::vocabulary::{AccountId, Incarnation, KeyId, RegionName, Timestamp};
use itertools::Itertools;
use std::collections::BTreeSet;

/// An object that a search has found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KmipMatch {
    /// Its creation date, by which all regions order their results.
    pub created: Timestamp,
    /// Its id.
    pub key_id: KeyId,
    /// Its imported identifier.
    pub identifier: Option<String>,
    /// The epoch counter and the shared revision of its record.
    pub version: (u64, u64),
    /// Whether the searching region is meant to have a copy.
    pub is_shared: bool,
}

impl KmipMatch {
    /// Describes an object for the region that holds it.
    pub fn of(key: &Key) -> Self {
        let copy = key.multi_region.as_deref();
        Self {
            created: key.creation_date,
            key_id: key.name.key_id,
            identifier: key.kmip_object().and_then(|object| object.identifier.clone()),
            version: copy.map_or((0, 0), |copy| (copy.epoch.counter, copy.shared_revision)),
            is_shared: true,
        }
    }

    /// The Unique Identifier that clients see.
    pub fn unique_identifier(&self) -> String {
        self.identifier.clone().unwrap_or_else(|| self.key_id.to_string())
    }

    const fn position(&self) -> (Timestamp, KeyId) {
        (self.created, self.key_id)
    }
}

/// The result of a search in another region.
#[derive(Debug, Clone)]
pub struct KmipReply {
    /// That region.
    pub region: RegionName,
    /// Its oldest matches, in order.
    pub matches: Vec<KmipMatch>,
    /// Whether it has no further match that the search needs.
    pub is_complete: bool,
    /// Its [`State::kmip_coverage_in`] the scope.
    pub coverage: Vec<KmipRegion>,
}

/// A region with matches that this region cannot serve, or cannot place in the order.
#[derive(Debug)]
pub struct KmipGap(pub RegionName);

impl State {
    /// The incarnation of this region, or the pinned one of a peer.
    pub(crate) fn current_incarnation(&self, region: &RegionName) -> Option<Incarnation> {
        let own = self.region().filter(|own| own.name == *region);
        own.map(|own| own.incarnation)
            .or_else(|| Some(self.peer(region)?.incarnation))
    }

    /// The coverage and reservations of a region's current incarnation.
    pub fn kmip_region(&self, region: &RegionName) -> Option<&KmipRegion> {
        let row = self.kmip_regions.get(region)?;
        (self.current_incarnation(region) == Some(row.incarnation)).then_some(row)
    }

    /// The [quorum](State::kmip_quorum) of an object that has a replica in every peer.
    pub fn full_kmip_quorum(&self) -> (usize, Vec<RegionName>) {
        self.kmip_quorum(self.sites().map(|peer| &peer.name))
    }

    /// Whether an object with copies in these regions has fewer than this region's coverage guarantees.
    pub fn are_too_few_kmip_copies<'a>(&self, regions: impl Iterator<Item = &'a RegionName>) -> bool {
        let (needed, holders) = self.full_kmip_quorum();
        regions.filter(|region| holders.contains(region)).count() < needed
    }

    /// Returns this region's coverage. Its cost depends on the number of scopes, not of objects.
    pub fn kmip_coverage(&self, log_index: u64) -> KmipCoverage {
        let (mut copies, holders) = self.full_kmip_quorum();
        // Only its lost primary knew which replicas of an orphan exist.
        let mut exceptions: BTreeSet<_> = self
            .derived
            .kmip
            .placements()
            .filter(|(_, group)| {
                self.ended_by(&group.epoch).is_some() || self.are_too_few_kmip_copies(group.holders.iter())
            })
            .map(|(scope, _)| scope.clone())
            .collect();
        if exceptions.len() > KMIP_EXCEPTIONS_MAX || self.check_fence().is_err() {
            copies = 0;
            exceptions = BTreeSet::new();
        }
        KmipCoverage {
            log_index,
            copies: u32::try_from(copies).unwrap_or(0),
            holders: holders
                .iter()
                .filter_map(|region| self.current_incarnation(region))
                .collect(),
            exceptions,
        }
    }

    /// Whether a new object with too few copies needs a reservation first, because the peers may rely on its scope.
    pub fn is_kmip_scope_replicated(&self, scope: &AccountScope) -> bool {
        self.derived
            .kmip
            .placements_in(scope)
            .all(|group| !self.are_too_few_kmip_copies(group.intended.iter()))
    }

    /// Whether any object of a scope is meant to have enough copies.
    pub fn has_replicated_kmip_object(&self, scope: &AccountScope) -> bool {
        self.derived
            .kmip
            .placements_in(scope)
            .any(|group| !self.are_too_few_kmip_copies(group.intended.iter()))
    }

    /// Returns objects that include all which are pending, lack a copy, or have fewer copies than others of their
    /// scope. An object may repeat. A healthy region has almost none.
    pub fn suspect_kmip_objects(&self) -> impl Iterator<Item = (&Key, &KmipObject)> {
        let own = self.region().map(|own| &own.name);
        let in_mixed_scopes = self
            .derived
            .kmip
            .placements()
            .filter(move |(_, group)| {
                Some(&group.epoch.region) == own && self.are_too_few_kmip_copies(group.intended.iter())
            })
            .map(|(scope, _)| scope)
            .dedup()
            .filter(|scope| self.has_replicated_kmip_object(scope))
            .flat_map(|scope| self.kmip_objects_in(scope.account, &scope.scope, None));
        self.incomplete_kmip_objects().chain(in_mixed_scopes)
    }

    /// Returns the peers whose coverage applies to a scope, without the parts that concern other scopes.
    pub fn kmip_coverage_in(&self, scope: &AccountScope) -> Vec<KmipRegion> {
        let applicable = |row: &KmipRegion| {
            let coverage = row.coverage.as_ref()?;
            let is_exception = coverage.exceptions.contains(scope)
                || row
                    .reservations
                    .iter()
                    .any(|held| held.has_too_few_copies && held.is_in(scope.account, &scope.scope));
            (!is_exception).then(|| KmipRegion {
                region: row.region.clone(),
                incarnation: row.incarnation,
                coverage: Some(KmipCoverage {
                    holders: coverage.holders.clone(),
                    exceptions: BTreeSet::new(),
                    ..*coverage
                }),
                reservations: Vec::new(),
            })
        };
        self.sites()
            .filter_map(|peer| applicable(self.kmip_region(&peer.name)?))
            .collect()
    }

    /// Whether this region and those that replied hold every object that a `silent` region has acknowledged in a scope.
    ///
    /// They must all agree, because a new exception reaches only as many regions as an object does.
    pub fn can_search_without(
        &self,
        silent: &RegionName,
        scope: &AccountScope,
        replies: &[KmipReply],
    ) -> bool {
        let searched: Vec<Incarnation> = replies
            .iter()
            .filter_map(|reply| self.current_incarnation(&reply.region))
            .chain(self.region().map(|own| own.incarnation))
            .collect();
        let shows_coverage = |rows: &[KmipRegion]| {
            rows.iter()
                .filter(|row| {
                    row.region == *silent && self.current_incarnation(silent) == Some(row.incarnation)
                })
                .filter_map(|row| row.coverage.as_ref())
                .any(|coverage| {
                    coverage
                        .holders
                        .iter()
                        .filter(|holder| !searched.contains(holder))
                        .count()
                        < coverage.copies as usize
                })
        };
        shows_coverage(&self.kmip_coverage_in(scope))
            && replies.iter().all(|reply| shows_coverage(&reply.coverage))
    }

    /// Whether a search here has examined neither the record that another region found, nor a newer one. A lagging
    /// region therefore does not hide a destruction or a renaming.
    pub fn lacks_kmip_record(&self, account: AccountId, found: &KmipMatch) -> bool {
        self.key(&KeyName {
            account,
            key_id: found.key_id,
        })
        .is_none_or(|key| {
            key.was_destroyed()
                || self.is_kmip_object_pending(key)
                || KmipMatch::of(key).version < found.version
        })
    }

    /// Extends this region's `count` oldest matches to the `count` oldest of all regions.
    pub fn merge_kmip_matches(
        &self,
        account: AccountId,
        matches: &mut Vec<KmipMatch>,
        replies: &[KmipReply],
        count: usize,
    ) -> Result<(), KmipGap> {
        let remote = replies.iter().flat_map(|reply| &reply.matches);
        matches.extend(
            remote
                .filter(|found| self.lacks_kmip_record(account, found))
                .cloned(),
        );
        matches.sort_by_key(|found| (found.position(), !found.is_shared));
        matches.dedup_by_key(|found| found.key_id);
        matches.truncate(count);
        let end = if matches.len() == count {
            matches.last().map(KmipMatch::position)
        } else {
            None
        };
        let unshared = matches.iter().find(|found| !found.is_shared);
        let has_gap = |reply: &&KmipReply| {
            let reaches_end = end
                .zip(reply.matches.last())
                .is_some_and(|(end, last)| end <= last.position());
            !(reply.is_complete || reaches_end) || unshared.is_some_and(|found| reply.matches.contains(found))
        };
        replies
            .iter()
            .find(has_gap)
            .map_or(Ok(()), |reply| Err(KmipGap(reply.region.clone())))
    }

    /// Whether a reserved change has arrived here, so that a search finds its labels.
    pub(crate) fn has_reserved_change(&self, reservation: &KmipReservation) -> bool {
        self.key(&reservation.key)
            .is_some_and(|key| KmipMatch::of(key).version.1 >= reservation.revision)
    }

    /// The reservations by which other regions may have assigned one of the command's labels, unseen by this region.
    pub fn rival_kmip_reservations<'a>(
        &'a self,
        command: &'a ReserveKmipChange,
    ) -> impl Iterator<Item = (&'a RegionName, &'a KmipReservation)> {
        let new = &command.reservation;
        self.kmip_regions
            .values()
            .filter(|row| row.region != command.region && self.kmip_region(&row.region).is_some())
            .flat_map(|row| row.reservations.iter().map(|held| (&row.region, held)))
            .filter(|(_, held)| {
                held.is_in(new.key.account, &new.scope)
                    && held.labels.iter().any(|label| new.labels.contains(label))
                    && !self.has_reserved_change(held)
            })
    }
}
