//! Rows that have a home: one region changes them and counts their changes, all others follow. What holds for every kind of
//! them stands here once; [`HomeRow`] is what a kind says of itself.

use crate::model::home_row::Homed;
use crate::model::multi_region::IdentityOutcome;
use crate::model::protocol_text::{bounded_reason, report_pending};
use crate::model::rows::{Region, Row};
use crate::multi_region::outbox::mark_dirty;
use crate::vocabulary::{RegionName, first_counter};
use crate::{Changes, KmsError, State};
use std::sync::Arc;

/// A kind of rows with a home.
pub(crate) trait HomeRow: Homed + PartialEq + Sized {
    /// What may never change in a row, or come back to one, in words.
    const IMMUTABLE_MESSAGE: &'static str;
    /// The row here of the same id.
    fn held<'a>(&self, state: &'a State) -> Option<&'a Arc<Self>>;
    /// Whether it is there only so that nothing brings it back.
    fn is_deleted(&self) -> bool;
    /// Whether `held` has the same in all that never changes.
    fn keeps_immutable_fields(&self, held: &Self) -> bool;
    /// Whether it says of the same revision what `held` was not told yet.
    fn completes(&self, _held: &Self) -> bool {
        false
    }
    /// Whether it is another one than `held`, which was made under the same id where nobody knew of that any more.
    fn is_recreation_of(&self, _held: &Self) -> bool {
        false
    }
    /// The same row, if nobody can vouch for it.
    fn without_permissions(self) -> Self;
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
pub(crate) fn check_row<T: HomeRow>(state: &State, offered: &T) -> Result<(), IdentityOutcome> {
    offered.check().map_err(|error| refused(error.to_string()))?;
    if state.has_lost_home(offered.home(), offered.revision()) {
        return Err(refused(format!("{} was declared lost", offered.home())));
    }
    let Some(held) = offered.held(state) else {
        return offered.check_new(state);
    };
    let is_lost = state.has_lost_home(held.home(), held.revision());
    let is_successor = state.was_heir(offered.home(), offered.revision(), held.home(), held.revision())
        || (is_lost && state.heir_of(&**held) == Some(offered.home()));
    if !is_successor {
        check_home(offered.home(), held.home())?;
    } else if offered.home() != held.home() && state.outbox_row(offered.home(), &held.id().into()).is_some() {
        // It may take a right away.
        return Err(refused(report_pending(offered.home())));
    }
    check_revision(&held.without_secret(), offered)?;
    if is_lost && replaces(state, offered, held) {
        return Ok(());
    }
    let comes_back = held.is_deleted() && !offered.is_deleted() && !must_report_first(state, offered);
    if comes_back || !offered.keeps_immutable_fields(held) {
        return Err(refused(T::IMMUTABLE_MESSAGE));
    }
    Ok(())
}

/// Whether a row that was made anew takes the place of one that others have forgotten since they were restored.
pub(crate) fn replaces<T: HomeRow>(state: &State, created: &T, held: &T) -> bool {
    created.is_recreation_of(held) && state.was_lost_with_all(held.home())
}

/// Whether a new home is to learn what is held here of a lost one before this region follows it: that may take a right away. So is one
/// that goes on as its own heir from an older state.
pub(super) fn must_report_first<T: HomeRow>(state: &State, offered: &T) -> bool {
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
    Err(refused(format!("its home region is {home}, not {from}")))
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
        false => Err(refused(format!(
            "this region has a different record at revision {revision}"
        ))),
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
pub(crate) fn is_reported(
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
            let is_successor = state.heir_of(row) == Some(peer);
            let knows_less = peer != row.home() || state.was_renewed(peer);
            (knows_less && (is_due || is_successor)).then_some(true)
        }
    }
}

/// Makes dirty for `peer` every row of which this region has to tell it.
pub(crate) fn mark_home_rows_dirty(state: &State, changes: &mut Changes, region: &Region, peer: &RegionName) {
    let must_send = |row: &&dyn Homed| is_reported(state, region, *row, peer).is_some();
    for row in state.home_rows().filter(must_send) {
        mark_dirty(state, changes, peer, row.id().into());
    }
}

pub(crate) fn refused(reason: impl Into<String>) -> IdentityOutcome {
    IdentityOutcome::Refused {
        reason: bounded_reason(&reason.into()),
    }
}
