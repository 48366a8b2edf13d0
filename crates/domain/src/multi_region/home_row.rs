//! Rows that have a home: one region changes them and counts their changes, all others follow. What holds for every kind of
//! them stands here once; [`HomeRow`] is what a kind says of itself.

use super::identity_record::IdentityOutcome;
use super::shared_change::mark_dirty;
use crate::commands::adopt_resolution::gets_new_life;
use crate::council::Resolution;
use crate::iam::IamResource;
use crate::identity::{AccessKey, Account, IdentityId};
use crate::protocol_text::{bounded_reason, report_pending};
use crate::rows::{Region, Row, RowKey};
use crate::vocabulary::{AccountId, RegionName, first_counter};
use crate::{Changes, KmsError, State};
use std::sync::Arc;

/// A row with a home, of whatever kind.
pub(crate) trait Homed {
    /// Which row.
    fn id(&self) -> IdentityId;
    /// The one region that changes it.
    fn home(&self) -> &RegionName;
    /// The account whose home it has to have, if it belongs to one.
    fn account(&self) -> Option<AccountId>;
    /// Counts its changes.
    fn revision(&self) -> u64;
    /// The same row, changed by that region.
    fn changed_by(self, home: RegionName, revision: u64) -> Self
    where
        Self: Sized;
}

/// A kind of rows with a home.
pub(crate) trait HomeRow: Homed + PartialEq + Sized {
    /// What may never change in a row, or come back to one, in words.
    const LASTING: &'static str;
    /// The row here of the same id.
    fn held<'a>(&self, state: &'a State) -> Option<&'a Arc<Self>>;
    /// Whether it is there only so that nothing brings it back.
    fn is_deleted(&self) -> bool;
    /// Whether `held` has the same in all that never changes.
    fn lasts(&self, held: &Self) -> bool;
    /// Whether it says of the same revision what `held` was not told yet.
    fn completes(&self, _held: &Self) -> bool {
        false
    }
    /// Whether it is another one than `held`, which was made under the same id where nobody knew of that any more.
    fn is_another(&self, _held: &Self) -> bool {
        false
    }
    /// The same row, if nobody can vouch for it.
    fn without_rights(self) -> Self;
    /// The same row with the stricter status of both: a right that was taken away stays away.
    fn with_stricter_status(self, other: &Self) -> Self;
    /// The row without what is sealed when it travels.
    fn without_secret(&self) -> Self;
    /// Refuses what no home may say.
    fn check(&self) -> Result<(), KmsError>;
    /// Refuses a row that is new here: there are too many, or its home may not make it.
    fn check_new(&self, state: &State) -> Result<(), IdentityOutcome>;
}

/// Holds a row, as the region says that it claims for its home, against the state: `Ok` when it is newer than what is held.
pub(super) fn examine_row<T: HomeRow>(state: &State, offered: &T) -> Result<(), IdentityOutcome> {
    offered.check().map_err(|error| refused(error.to_string()))?;
    if state.has_lost_home(offered.home(), offered.revision()) {
        return Err(refused(format!("{} was named lost", offered.home())));
    }
    let Some(held) = offered.held(state) else {
        return offered.check_new(state);
    };
    let is_lost = state.has_lost_home(held.home(), held.revision());
    let heir = state.was_heir(offered.home(), offered.revision(), held.home(), held.revision())
        || (is_lost && state.heir_of(&**held) == Some(offered.home()));
    if !heir {
        check_home(offered.home(), held.home())?;
    } else if offered.home() != held.home() && state.outbox_row(offered.home(), &held.id().into()).is_some() {
        // It may take a right away.
        return Err(refused(report_pending(offered.home())));
    }
    check_revision(&held.without_secret(), offered)?;
    if is_lost && replaces(state, offered, held) {
        return Ok(());
    }
    let comes_back = held.is_deleted() && !offered.is_deleted() && !is_to_learn(state, offered);
    if comes_back || !offered.lasts(held) {
        return Err(refused(T::LASTING));
    }
    Ok(())
}

/// Whether a row that was made anew takes the place of one that others have forgotten since they were restored.
fn replaces<T: HomeRow>(state: &State, made: &T, held: &T) -> bool {
    made.is_another(held) && state.was_lost_with_all(held.home())
}

/// Whether a new home is to learn what is held here of a lost one before this region follows it: that may take a right away. So is one
/// that goes on as its own heir from an older state.
pub(super) fn is_to_learn<T: HomeRow>(state: &State, offered: &T) -> bool {
    let Some(held) = offered.held(state) else {
        return false;
    };
    let id = held.id().into();
    let is_due = || {
        state
            .peers()
            .any(|peer| state.outbox_row(&peer.name, &id).is_some())
    };
    let may_know_less = held.home() != offered.home() || state.was_lost_with_all(held.home());
    state.has_lost_home(held.home(), held.revision())
        && may_know_less
        && !replaces(state, offered, held)
        && (is_due() || (held.is_deleted() && !offered.is_deleted()))
}

/// Refuses what `from` says about something that has its home elsewhere.
pub(super) fn check_home(from: &RegionName, home: &RegionName) -> Result<(), IdentityOutcome> {
    if from == home {
        return Ok(());
    }
    Err(refused(format!("its home is {home}, not {from}")))
}

/// One revision stands for one record.
fn check_revision<T: HomeRow>(held: &T, offered: &T) -> Result<(), IdentityOutcome> {
    let revision = held.revision();
    if offered.revision() > revision {
        return Ok(());
    }
    if offered.revision() < revision {
        return Err(IdentityOutcome::Stale { revision });
    }
    if held == offered {
        return Err(IdentityOutcome::Adopted { revision });
    }
    match offered.completes(held) {
        true => Ok(()),
        false => Err(refused(format!("another record of revision {revision} is held"))),
    }
}

/// Writes a row that has its home here, and tells every pinned region.
pub(crate) fn change_home_row<T: Homed>(state: &State, changes: &mut Changes, row: T)
where
    Row: From<T>,
{
    let id = row.id();
    let home = state
        .region()
        .map_or_else(|| row.home().clone(), |region| region.name.clone());
    // Not ended by a loss that is over; of a row that is taken over, above all that its lost home can have counted to. So its
    // generation tells for ever that it was.
    let over = state
        .loss(&home)
        .and_then(|loss| loss.resolutions.last())
        .copied();
    let is_taken = *row.home() != home
        || state.has_lost_home(&home, row.revision())
        || state.home_row(id).is_some_and(|held| state.is_renewed_here(held));
    let generation = match is_taken && state.home_row(id).is_some() {
        true => state.generation(),
        false => over.unwrap_or(0),
    };
    let revision = row.revision().max(first_counter(generation));
    let row = row.changed_by(home, revision);
    changes.put(row.into());
    for peer in state.peers() {
        mark_dirty(state, changes, &peer.name, id.into());
    }
}

/// Whether a row is told to another region as a report on a lost home, or as what this home says; `None` if it is not told.
pub(super) fn is_reported(
    state: &State,
    region: &Region,
    row: &dyn Homed,
    peer: &RegionName,
) -> Option<bool> {
    match state.has_lost_home(row.home(), row.revision()) {
        false => (*row.home() == region.name).then_some(false),
        true => {
            // Its new home may be the heir of an earlier loss.
            let is_due = state.outbox_row(peer, &row.id().into()).is_some();
            let is_heir = state.heir_of(row) == Some(peer);
            let knows_less = peer != row.home() || state.was_renewed(peer);
            (knows_less && (is_due || is_heir)).then_some(true)
        }
    }
}

/// Makes dirty for `peer` every row of which this region has to tell it.
pub(crate) fn mark_home_rows_dirty(state: &State, changes: &mut Changes, region: &Region, peer: &RegionName) {
    let is_told = |row: &&dyn Homed| is_reported(state, region, *row, peer).is_some();
    for row in state.home_rows().filter(is_told) {
        mark_dirty(state, changes, peer, row.id().into());
    }
}

/// After a resolution on a loss: rows whose home is lost have another one. Every region tells it once what it holds of them.
pub(crate) fn tell_heirs(state: &State, changes: &mut Changes, resolution: &Resolution) {
    let (Some(region), Some(heir)) = (state.region(), resolution.motion.order.first()) else {
        return;
    };
    let number = first_counter(resolution.number);
    let is_lost = |home: &RegionName, revision: u64| {
        let named = resolution.motion.lost.contains(home) && revision < number;
        named || state.has_lost_home(home, revision)
    };
    for row in state
        .home_rows()
        .filter(|row| is_lost(row.home(), row.revision()))
    {
        let account = row.account().and_then(|id| state.account(id));
        let account = account.filter(|account| !is_lost(&account.home, account.revision));
        let heir = account.map_or(heir, |account| &account.home);
        // A home that is its own heir knows more of it than anybody, unless it was restored.
        let is_renewed = state.was_renewed(heir) || gets_new_life(state, resolution, heir);
        let is_told = *heir != region.name && (heir != row.home() || is_renewed);
        for peer in state.peers().filter(|peer| !is_told || peer.name != *heir) {
            changes.remove(RowKey::Outbox(peer.name.clone(), row.id().into()));
        }
        if is_told {
            mark_dirty(state, changes, heir, row.id().into());
        }
    }
}

/// What another region holds of a row whose home was lost, told to its heir, which is this region: rights that were taken away stay
/// away. `told` names the lost home.
pub(super) fn note_report<T: HomeRow + Clone>(state: &State, changes: &mut Changes, told: T)
where
    Row: From<T>,
{
    let Some(held) = told.held(state) else {
        // Made shortly before the loss. Nobody can vouch for it, nor for the region that was lost.
        return changes.put(Row::from(told.without_rights()));
    };
    if replaces(state, &**held, &told) {
        return;
    }
    let merged = T::clone(held).with_stricter_status(&told);
    if merged != **held {
        let revision = held.revision().saturating_add(1);
        let home = held.home().clone();
        change_home_row(state, changes, merged.changed_by(home, revision));
    }
}

pub(super) fn refused(reason: impl Into<String>) -> IdentityOutcome {
    IdentityOutcome::Refused {
        reason: bounded_reason(&reason.into()),
    }
}

macro_rules! homed {
    ($($(#[$doc:meta])* $kind:ident($id:ident) $called:literal in $rows:ident;)+) => {
        $(
            impl Homed for $kind {
                fn id(&self) -> IdentityId {
                    IdentityId::$kind(self.id)
                }

                fn home(&self) -> &RegionName {
                    &self.home
                }

                fn account(&self) -> Option<AccountId> {
                    self.owner()
                }

                fn revision(&self) -> u64 {
                    self.revision
                }

                fn changed_by(self, home: RegionName, revision: u64) -> Self {
                    Self { home, revision, ..self }
                }
            }

            impl From<$kind> for Row {
                fn from(row: $kind) -> Self {
                    Self::$kind(Arc::new(row))
                }
            }
        )+

        /// Gives a row of a lost home this region for its home, and tells all others.
        pub(crate) fn take_home(state: &State, changes: &mut Changes, id: IdentityId) {
            match id {
                $(IdentityId::$kind(id) => {
                    let row = state.$rows.get(&id);
                    if let Some(row) = row.filter(|row| state.is_renewed_here(&***row)) {
                        change_home_row(state, changes, $kind::clone(row));
                    }
                })+
            }
        }

        impl State {
            /// A row that has a home.
            pub(crate) fn home_row(&self, id: IdentityId) -> Option<&dyn Homed> {
                match id {
                    $(IdentityId::$kind(id) => self.$rows.get(&id).map(|row| &**row as &dyn Homed),)+
                }
            }

            /// All rows that have a home.
            pub(crate) fn home_rows(&self) -> impl Iterator<Item = &dyn Homed> {
                let rows = std::iter::empty();
                $(let rows = rows.chain(self.$rows.values().map(|row| &**row as &dyn Homed));)+
                rows
            }
        }
    };
}

crate::every_home_row!(homed);
