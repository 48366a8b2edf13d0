//! Queries about the home regions of identities, including homes that were lost.

use super::State;
use crate::feature_level::USER_FAILOVER_LEVEL;
use crate::model::home_row::HasHome;
use crate::model::identity::IdentityId;
use crate::vocabulary::{RegionName, first_counter};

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

    /// The region that takes over this row after its home region was lost. A row follows its account if that
    /// already has a new home region.
    pub(crate) fn successor_of(&self, row: &dyn HasHome) -> Option<&RegionName> {
        let account = row.account().and_then(|id| self.account(id));
        let account = account.filter(|account| !self.has_lost_home(&account.home, account.revision));
        account.map(|account| &account.home).or(self.home_successor())
    }

    /// Whether a resolution has declared `home` lost since a row got this revision.
    pub fn has_lost_home(&self, home: &RegionName, revision: u64) -> bool {
        let newest = self.loss(home).and_then(|loss| loss.resolutions.last());
        newest.is_some_and(|number| revision < first_counter(*number))
    }

    /// Whether `region` was first in the order of succession in any resolution from the loss of `home` up to
    /// the generation of `revision`. The loss in question is the first one after the stored revision, `held`.
    pub(crate) fn was_successor(
        &self,
        region: &RegionName,
        revision: u64,
        home: &RegionName,
        held: u64,
    ) -> bool {
        let Some(loss) = self.loss(home) else {
            return false;
        };
        let mut ending = loss.resolutions.iter();
        let first = ending.find(|number| held < first_counter(**number)).copied();
        let newest = revision / first_counter(1);
        let mut since = first.unwrap_or(u64::MAX)..=newest.min(self.generation());
        since.any(|number| {
            let resolution = self.resolution(number);
            resolution.is_some_and(|resolution| resolution.motion.order.first() == Some(region))
        })
    }

    /// Whether this region must give the row a revision in the current generation. That is the case if it
    /// succeeds the row's lost home region. It is also the case if it is the home region, the row's revision
    /// is from an earlier generation, and a lost region might have taken the row over as well.
    pub(crate) fn needs_takeover_revision(&self, row: &dyn HasHome) -> bool {
        let Some(own) = self.region().map(|region| &region.name) else {
            return false;
        };
        if self.has_lost_home(row.home(), row.revision()) {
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
