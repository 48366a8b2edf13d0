//! Queries about the resolutions that give accounts back to a former home.
//!
//! For the accounts that it lists, such a resolution ends the giver's tenure as a loss would, and names the successor.
//! The rules for the [failover of identities](crate::recovery::homes) then apply, with one difference: the giver is
//! running, so its last records still count until the successor takes over.

use super::State;
use crate::model::council::{Failback, Resolution};
use crate::model::home_row::HasHome;
use crate::model::identity::{Account, IdentityId};
use crate::model::multi_region::RecordId;
use crate::model::parcels::ChangeKind;
use crate::model::rows::Row;
use crate::vocabulary::{AccountId, RegionName, Timestamp, first_counter};
use imbl::{OrdMap, OrdSet};
use std::sync::Arc;

/// For this long after a failback, the giver can still issue sessions that other regions accept. It regards itself as
/// the home until the successor's records arrive.
const LATE_SESSIONS_MS: u64 = 300_000;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct FailbackIndex {
    /// Each account, with the number of each resolution that gives it back.
    resolutions: OrdSet<(AccountId, u64)>,
    by_former_home: OrdMap<RegionName, OrdSet<AccountId>>,
}

impl FailbackIndex {
    pub(super) fn insert(&mut self, row: &Row) {
        self.resolutions.extend(listed_accounts(row));
        if let Row::Account(account) = row {
            for home in &account.former_homes {
                let accounts = self.by_former_home.entry(home.clone()).or_default();
                accounts.insert(account.id);
            }
        }
    }

    pub(super) fn remove(&mut self, row: &Row) {
        for entry in listed_accounts(row) {
            self.resolutions.remove(&entry);
        }

        if let Row::Account(account) = row {
            for home in &account.former_homes {
                let accounts = self.by_former_home.entry(home.clone()).or_default();
                accounts.remove(&account.id);
                if accounts.is_empty() {
                    self.by_former_home.remove(home);
                }
            }
        }
    }
}

fn listed_accounts(row: &Row) -> Vec<(AccountId, u64)> {
    let Row::Resolution(resolution) = row else {
        return Vec::new();
    };
    let accounts = resolution
        .motion
        .failback
        .iter()
        .flat_map(|failback| &failback.accounts);
    accounts.map(|account| (*account, resolution.number)).collect()
}

impl State {
    /// The failbacks of an account with the numbers of their resolutions, oldest first.
    pub(crate) fn failbacks_of(
        &self,
        account: AccountId,
    ) -> impl DoubleEndedIterator<Item = (u64, &Failback)> {
        self.derived
            .failbacks
            .resolutions
            .range((account, 0)..=(account, u64::MAX))
            .filter_map(move |(_, number)| {
                Some((*number, self.resolution(*number)?.motion.failback.as_ref()?))
            })
    }

    /// The number of the first resolution by which `home` gave the account back after a row of it got `revision`.
    pub(crate) fn given_back_in(&self, account: AccountId, home: &RegionName, revision: u64) -> Option<u64> {
        self.failbacks_of(account)
            .find(|(number, failback)| failback.from == *home && revision < first_counter(*number))
            .map(|(number, _)| number)
    }

    /// The account's newest failback, unless the region that it names has been declared lost since.
    pub(crate) fn standing_failback(&self, account: AccountId) -> Option<(u64, &Failback)> {
        let newest = self.failbacks_of(account).next_back();
        newest.filter(|(number, failback)| !self.has_lost_home(&failback.to, first_counter(*number)))
    }

    /// The standing failback of an account, if this region's copy of that account is from before it.
    pub(crate) fn unfinished_failback(&self, account: AccountId) -> Option<(u64, &Failback)> {
        let (number, failback) = self.standing_failback(account)?;
        (self.account(account)?.revision < first_counter(number)).then_some((number, failback))
    }

    /// Whether the row's home has lost it and got it back by a failback. That region may be a new site, and so
    /// may lack what it knew then.
    pub(crate) fn has_returned_home(&self, row: &dyn HasHome) -> bool {
        self.failbacks_of(row.account_or_self())
            .any(|(number, failback)| failback.to == *row.home() && row.revision() < first_counter(number))
    }

    /// The latest start of a session from `region` that stays valid, if that region has given the account back.
    pub fn last_session_before_failback(&self, account: AccountId, region: &RegionName) -> Option<Timestamp> {
        let (number, _) = self
            .failbacks_of(account)
            .rfind(|(_, failback)| failback.from == *region)?;
        Some(self.resolution(number)?.motion.time.plus_ms(LATE_SESSIONS_MS))
    }

    /// The number of the newest resolution that gives any account back, or zero.
    pub(crate) fn newest_failback(&self) -> u64 {
        let mut resolutions = self.resolutions.values().rev();
        let newest = resolutions.find(|resolution| resolution.motion.failback.is_some());
        newest.map_or(0, |resolution| resolution.number)
    }
}

/// The giver's side.
impl State {
    fn accounts_from<'a>(&'a self, region: &RegionName) -> impl Iterator<Item = &'a Arc<Account>> + use<'a> {
        let accounts = self.derived.failbacks.by_former_home.get(region);
        accounts
            .into_iter()
            .flatten()
            .filter_map(move |id| self.account(*id))
    }

    fn is_given_back_to(&self, account: &Account, region: &RegionName) -> bool {
        self.region().is_some_and(|own| own.name == account.home)
            && account.former_homes.contains(region)
            && !self.awaits_home(account)
            && self.is_member(region)
            && !self.is_witness(region)
    }

    /// The accounts that this region manages, and whose home was `region` before a failover. They are in order.
    pub fn accounts_to_give_back<'a>(&'a self, region: &'a RegionName) -> impl Iterator<Item = AccountId> {
        self.accounts_from(region)
            .filter(move |account| self.is_given_back_to(account, region))
            .map(|account| account.id)
    }

    /// The accounts that this region has given back to `region`, and that it has not seen arrive there.
    pub fn accounts_moving_to<'a>(&'a self, region: &'a RegionName) -> impl Iterator<Item = AccountId> {
        let own = self.region().map(|own| &own.name);
        self.accounts_from(region)
            .map(|account| account.id)
            .filter(move |id| {
                self.unfinished_failback(*id)
                    .is_some_and(|(_, failback)| failback.to == *region && Some(&failback.from) == own)
            })
    }

    /// Returns a region that must first receive a change to the accounts that would move to `region`.
    ///
    /// `region` must have them all. It acknowledges a record only after its own copy was merged here, so nothing that
    /// it did while it was lost can bypass that merge. Any other site must have its parcels, because their queue does
    /// not move.
    pub fn site_behind_for_failback<'a>(&'a self, region: &'a RegionName) -> Option<&'a RegionName> {
        let moves = |id: IdentityId| {
            let account = self
                .home_row(id)
                .and_then(|row| self.account(row.account_or_self()));
            account.is_some_and(|account| self.is_given_back_to(account, region))
        };
        let record_moves = |record: RecordId| matches!(record, RecordId::Identity(id) if moves(id));

        // A row that only `region` knew has been reported, but not taken over yet.
        let is_behind = self.outbox_after_keys(region).any(|row| record_moves(row.record))
            || self
                .home_rows()
                .any(|row| self.awaits_home(row) && moves(row.id()));
        if is_behind {
            return Some(region);
        }

        let members = self.exchanges().map(|exchange| &exchange.peer);
        members.filter(|peer| self.is_member(peer)).find(|peer| {
            self.queued_changes(peer, 0)
                .any(|change| change.kind == ChangeKind::Shipped && record_moves(change.record))
        })
    }
}

/// The successor's side.
impl State {
    /// Whether this region was declared lost, and has keys or accounts that it has not merged with its successor's yet.
    pub fn has_unmerged_changes(&self) -> bool {
        let Some(own) = self
            .region()
            .map(|own| &own.name)
            .filter(|own| self.loss(own).is_some())
        else {
            return false;
        };
        let is_unmerged =
            |account: &Arc<Account>| account.home == *own && self.has_lost_home(own, account.revision);
        self.has_unmerged_keys(own) || self.accounts().any(is_unmerged)
    }

    /// Whether another site manages protected keys or accounts that a failback would return to this region.
    pub fn awaits_failback(&self) -> bool {
        self.region().is_some_and(|own| {
            self.has_keys_at_successor(&own.name) || self.accounts_from(&own.name).next().is_some()
        })
    }

    /// The resolutions that give this region accounts which it has yet to take.
    pub fn failbacks_to_complete(&self) -> impl Iterator<Item = &Arc<Resolution>> {
        let own = self.region().map(|own| &own.name);
        self.resolutions.values().filter(move |resolution| {
            let failback = resolution.motion.failback.as_ref();
            failback.is_some_and(|failback| {
                let mut accounts = failback.accounts.iter();
                Some(&failback.to) == own && accounts.any(|id| self.is_moved_by(*id, resolution))
            })
        })
    }

    /// The region that must first adopt the failback and ship its last changes. `None` if it has been declared lost
    /// since, or was dismissed.
    pub fn awaited_giver<'a>(&self, resolution: &'a Resolution) -> Option<&'a RegionName> {
        let giver = &resolution.motion.failback.as_ref()?.from;
        let is_lost = self.has_lost_home(giver, first_counter(resolution.number));
        (self.is_member(giver) && !is_lost).then_some(giver)
    }

    /// The identities that this region must take under a failback. The accounts come last, so that the arrival of an
    /// account shows that all of it has moved.
    pub fn homes_given_back(&self, resolution: &Resolution) -> Vec<IdentityId> {
        let mut identities: Vec<IdentityId> = self
            .home_rows()
            .filter(|row| self.is_moved_by(row.account_or_self(), resolution))
            .filter(|row| self.needs_takeover_revision(*row))
            .map(HasHome::id)
            .collect();
        identities.sort_by_key(|id| matches!(id, IdentityId::Account(_)));
        identities
    }

    fn is_moved_by(&self, account: AccountId, resolution: &Resolution) -> bool {
        self.unfinished_failback(account)
            .is_some_and(|(number, _)| number == resolution.number)
    }
}
