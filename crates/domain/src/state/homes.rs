//! Queries about the home regions of identities, including homes that were lost.

use super::State;
use crate::feature_level::USER_FAILOVER_LEVEL;
use crate::model::home_row::HasHome;
use crate::model::identity::IdentityId;
use crate::vocabulary::{AccountId, RegionName, first_counter};

macro_rules! home_rows {
    ($($(#[$doc:meta])* $kind:ident($id:ident) $label:literal in $rows:ident;)+) => {
        impl State {
            /// Returns the row of an identity of any kind.
            pub(crate) fn home_row(&self, id: IdentityId) -> Option<&dyn HasHome> {
                match id {
                    $(IdentityId::$kind(id) => self.$rows.get(&id).map(|row| &**row as &dyn HasHome),)+
                }
            }

            /// The rows of all identities.
            pub(crate) fn home_rows(&self) -> impl Iterator<Item = &dyn HasHome> {
                let rows = std::iter::empty();
                $(let rows = rows.chain(self.$rows.values().map(|row| &**row as &dyn HasHome));)+
                rows
            }
        }
    };
}

crate::every_home_row!(home_rows);

impl State {
    /// The region that takes over identities whose home region was lost: the first in the order of
    /// succession.
    pub fn home_successor(&self) -> Option<&RegionName> {
        self.newest_loss()?.motion.order.first()
    }

    /// The region that takes over this row after its home region was lost or gave it back. A row follows its
    /// account if that already has a new home region.
    pub(crate) fn successor_of(&self, row: &dyn HasHome) -> Option<&RegionName> {
        let account = row.account().and_then(|id| self.account(id));
        if let Some(account) = account.filter(|account| !self.awaits_home(&***account)) {
            return Some(&account.home);
        }

        match self.standing_failback(row.account_or_self()) {
            Some((_, failback)) => Some(&failback.to),
            None => self.home_successor(),
        }
    }

    /// The region that may change an account now, or will once it has taken the account over.
    pub fn manager_of_account(&self, id: AccountId) -> Option<&RegionName> {
        let account = &**self.account(id)?;
        if self.awaits_home(account) {
            self.successor_of(account)
        } else {
            Some(&account.home)
        }
    }

    /// Whether a resolution has declared `home` lost since a row got this revision.
    pub fn has_lost_home(&self, home: &RegionName, revision: u64) -> bool {
        let newest = self.loss(home).and_then(|loss| loss.resolutions.last());
        newest.is_some_and(|number| revision < first_counter(*number))
    }

    /// Whether `home` was declared lost, or has given the account back, since a row of it got this revision.
    pub(crate) fn has_left_home(&self, account: AccountId, home: &RegionName, revision: u64) -> bool {
        self.has_lost_home(home, revision) || self.given_back_in(account, home, revision).is_some()
    }

    /// Whether a resolution has taken the row from the home that it names.
    pub(crate) fn awaits_home(&self, row: &dyn HasHome) -> bool {
        self.has_left_home(row.account_or_self(), row.home(), row.revision())
    }

    /// Whether a resolution has taken an identity from the home that this region's copy names.
    pub fn is_changing_home(&self, id: IdentityId) -> bool {
        self.home_row(id).is_some_and(|row| self.awaits_home(row))
    }

    /// Whether the home of `row` was a successor in any resolution from the one that took the identity from `home`, up
    /// to the generation of `row`. The resolution in question is the first one after the stored revision, `held`.
    pub(crate) fn was_successor(&self, row: &dyn HasHome, home: &RegionName, held: u64) -> bool {
        let (account, region) = (row.account_or_self(), row.home());
        let mut losses = self.loss(home).into_iter().flat_map(|loss| &loss.resolutions);
        let lost = losses.find(|number| held < first_counter(**number)).copied();
        let given = self.given_back_in(account, home, held);
        let Some(first) = lost.into_iter().chain(given).min() else {
            return false;
        };

        let newest = row.revision() / first_counter(1);
        let has_inherited = (first..=newest.min(self.generation())).any(|number| {
            let resolution = self.resolution(number);
            resolution.is_some_and(|resolution| resolution.motion.order.first() == Some(region))
        });
        has_inherited
            || self
                .failbacks_of(account)
                .any(|(number, failback)| (first..=newest).contains(&number) && failback.to == *region)
    }

    /// Whether this region must give the row a revision in the current generation. That is the case if it
    /// succeeds the row's lost home region. It is also the case if it is the home region, the row's revision
    /// is from an earlier generation, and a lost region might have taken the row over as well.
    pub(crate) fn needs_takeover_revision(&self, row: &dyn HasHome) -> bool {
        let Some(own) = self.region().map(|region| &region.name) else {
            return false;
        };
        if self.awaits_home(row) {
            self.successor_of(row) == Some(own)
        } else {
            let is_older = row.home() == own && row.revision() < first_counter(self.generation());
            is_older && (self.is_break_glass() || self.may_be_duplicate_user(row))
        }
    }

    /// Whether the row is a user that this region generated for an access key that it took over. The lost
    /// region may have generated the same user, and replaces its own only with a revision from a newer
    /// generation.
    fn may_be_duplicate_user(&self, row: &dyn HasHome) -> bool {
        let IdentityId::IamResource(user) = row.id() else {
            return false;
        };
        if !self.has_level(USER_FAILOVER_LEVEL) {
            return false;
        }

        let generation = |revision: u64| revision / first_counter(1);
        let key = user.access_key().and_then(|id| self.access_key(&id));
        key.is_some_and(|key| {
            key.home == *row.home() && generation(key.revision) > generation(row.revision())
        })
    }
}
