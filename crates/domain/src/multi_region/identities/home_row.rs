//! The replication rules that all identities share. Only an identity's home region changes it and increments
//! its revision; the other regions follow. [`ReplicatedIdentity`] supplies what differs between kinds of
//! identity.

use crate::model::home_row::HasHome;
use crate::model::multi_region::IdentityOutcome;
use crate::model::protocol_text::{bounded_reason, report_pending};
use crate::model::rows::{Region, Row};
use crate::multi_region::outbox::mark_dirty;
use crate::vocabulary::{RegionName, first_counter};
use crate::{Changes, KmsError, State};
use std::sync::Arc;

/// The replication rules that are specific to one kind of identity.
pub(crate) trait ReplicatedIdentity: HasHome + PartialEq + Sized {
    /// The refusal of a record that revives a deleted identity or changes an immutable field.
    const IMMUTABLE_MESSAGE: &'static str;
    /// This region's row with the same id.
    fn held<'a>(&self, state: &'a State) -> Option<&'a Arc<Self>>;
    /// Whether the identity is deleted. Its row remains, so that no old record can revive it.
    fn is_deleted(&self) -> bool;
    /// Whether this record agrees with `held` in every immutable field.
    fn keeps_immutable_fields(&self, held: &Self) -> bool;
    /// Whether this record has the same revision as `held`, and only adds a field that was omitted while this
    /// region's feature level was too low.
    fn completes(&self, _held: &Self) -> bool {
        false
    }
    /// Whether this is a different identity that reuses the id of `held`. That can happen only after all
    /// regions were restored from backups that lack `held`.
    fn is_recreation_of(&self, _held: &Self) -> bool {
        false
    }
    /// Whether the histories show that this row has an edit that `offered` lacks.
    fn has_edits_unknown_to(&self, _offered: &Self) -> bool {
        false
    }
    /// Returns the form in which to store a reported identity that the successor region does not know, and so
    /// cannot verify.
    fn without_permissions(self) -> Self;
    /// Merges a reported copy into the home's, so that a permission that it has revoked stays revoked.
    fn with_report(self, state: &State, other: &Self) -> Self;
    /// Returns the row as this region stores it when it takes over. The row still names its previous home and revision.
    fn taken_over(self, _state: &State) -> Self {
        self
    }
    /// Returns the row without the parts that can differ between regions: its secret, which each wraps
    /// differently, and its history, deactivations, disputes and former homes, which older regions do not store.
    fn comparable(&self) -> Self;
    /// Validates the fields, as if a local caller had supplied them.
    fn check(&self) -> Result<(), KmsError>;
    /// Refuses an identity that is new here if a limit is reached, or if its home is not its account's home.
    fn check_new(&self, state: &State) -> Result<(), IdentityOutcome>;
}

/// Checks a record that its sender offers as the identity's home. Returns `Ok` if it is to be stored, and the
/// response otherwise.
pub(crate) fn check_row<T: ReplicatedIdentity>(state: &State, offered: &T) -> Result<(), IdentityOutcome> {
    offered.check().map_err(|error| refused(error.to_string()))?;
    if state.has_lost_home(offered.home(), offered.revision()) {
        return Err(refused(format!("{} was declared lost", offered.home())));
    }
    if state.awaits_home(offered) {
        return Err(refused(format!("{} has given the account back", offered.home())));
    }
    let Some(held) = offered.held(state) else {
        return offered.check_new(state);
    };

    let is_lost = state.awaits_home(&**held);
    if !is_from_successor(state, offered, held) {
        check_home(offered.home(), held.home())?;
    } else if offered.home() != held.home() && state.outbox_row(offered.home(), &held.id().into()).is_some() {
        // This region's pending report may revoke a permission, so the new home must merge it first.
        return Err(refused(report_pending(offered.home())));
    }

    check_revision(&held.comparable(), &offered.comparable())?;
    if is_lost && replaces(state, offered, held) {
        return Ok(());
    }

    let comes_back = held.is_deleted() && !offered.is_deleted() && !must_report_first(state, offered);
    if comes_back || !offered.keeps_immutable_fields(held) {
        return Err(refused(T::IMMUTABLE_MESSAGE));
    }
    Ok(())
}

/// Whether the home of `offered` has inherited the identity from the home of `held`.
pub(super) fn is_from_successor<T: ReplicatedIdentity>(state: &State, offered: &T, held: &T) -> bool {
    state.was_successor(offered, held.home(), held.revision())
        || (state.awaits_home(held) && state.successor_of(held) == Some(offered.home()))
}

/// Whether `created` replaces `held`, an older identity with the same id that was forgotten when all regions
/// were restored.
pub(crate) fn replaces<T: ReplicatedIdentity>(state: &State, created: &T, held: &T) -> bool {
    created.is_recreation_of(held) && state.was_lost_at_reformation(held.home())
}

/// Whether this region must report its copy of an identity before it follows the new home's record. The copy
/// may hold a revocation that the new home lacks. This also applies if the home is the same region but was
/// restored.
pub(super) fn must_report_first<T: ReplicatedIdentity>(state: &State, offered: &T) -> bool {
    let Some(held) = offered.held(state) else {
        return false;
    };
    let id = held.id().into();
    let is_due = || {
        state
            .peers()
            .any(|peer| state.outbox_row(&peer.name, &id).is_some())
    };
    let may_know_less = held.home() != offered.home()
        || state.was_lost_at_reformation(held.home())
        || state.has_returned_home(&**held);
    if !state.awaits_home(&**held) || replaces(state, offered, held) {
        return false;
    }

    let may_report = may_know_less || state.was_restored(held.home());
    if may_report && held.has_edits_unknown_to(offered) {
        return true;
    }
    may_know_less && (is_due() || (held.is_deleted() && !offered.is_deleted()))
}

/// Refuses a record from any region other than the identity's home.
pub(super) fn check_home(from: &RegionName, home: &RegionName) -> Result<(), IdentityOutcome> {
    if from == home {
        return Ok(());
    }
    Err(refused(format!("its home region is {home}, not {from}")))
}

/// Accepts a record only if its revision is newer. Two different records must never share a revision.
pub(super) fn check_revision<T: ReplicatedIdentity>(held: &T, offered: &T) -> Result<(), IdentityOutcome> {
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
    if !offered.completes(held) {
        return Err(refused(format!(
            "this region has a different record at revision {revision}"
        )));
    }
    Ok(())
}

/// Writes an identity with this region as its home, and queues it for every peer.
pub(crate) fn change_home_row<T: HasHome>(state: &State, changes: &mut Changes, row: T)
where
    Row: From<T>,
{
    let id = row.id();
    let home = state
        .region()
        .map_or_else(|| row.home().clone(), |region| region.name.clone());
    // The upper bits of a revision hold a generation, like those of an epoch. A region that was lost once
    // continues in the generation of that loss, so that the resolution does not invalidate its new revisions.
    // An inherited identity jumps to the newest generation, which is above any revision that the lost home
    // can have reached and permanently shows that it failed over. A failback begins a generation too, for its accounts.
    let over = state
        .loss(&home)
        .and_then(|loss| loss.resolutions.last())
        .copied();
    let is_taken = *row.home() != home
        || state.has_left_home(row.account_or_self(), &home, row.revision())
        || state
            .home_row(id)
            .is_some_and(|held| state.needs_takeover_revision(held));
    let generation = if is_taken && state.home_row(id).is_some() {
        state.generation()
    } else {
        over.unwrap_or(0)
    };
    let failback = state.failbacks_of(row.account_or_self()).next_back();
    let generation = failback.map_or(generation, |(number, _)| number.max(generation));
    let revision = row.revision().max(first_counter(generation));
    let row = row.changed_by(home, revision);
    changes.put(row.into());
    for peer in state.sites() {
        mark_dirty(state, changes, &peer.name, id.into());
    }
}

/// Like [`change_home_row`], for a change that a fenced region may make too. Such a region must not take back
/// an identity that has failed over, so it reports the change to the successor instead.
pub(crate) fn edit_home_row<T: HasHome>(state: &State, changes: &mut Changes, row: T)
where
    Row: From<T>,
{
    if state.check_fence().is_ok() || !state.awaits_home(&row) {
        return change_home_row(state, changes, row);
    }

    if let Some(successor) = state.successor_of(&row).filter(|region| *region != row.home()) {
        mark_dirty(state, changes, successor, row.id().into());
    }
    changes.put(row.into());
}

/// The form in which a region ships an identity.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ShipmentKind {
    /// The record of an identity whose home is this region.
    OwnRecord,
    /// A report on an identity whose home is lost, or has given it back.
    Report,
}

/// Returns how an identity is shipped to `peer`, or `None` if it is not shipped.
pub(crate) fn shipment_kind(
    state: &State,
    region: &Region,
    row: &dyn HasHome,
    peer: &RegionName,
) -> Option<ShipmentKind> {
    if !state.awaits_home(row) {
        return (*row.home() == region.name).then_some(ShipmentKind::OwnRecord);
    }

    // A queued report may be for the successor of an earlier failover.
    let is_due = state.outbox_row(peer, &row.id().into()).is_some();
    let is_successor = state.successor_of(row) == Some(peer);
    let knows_less = peer != row.home() || state.was_restored(peer) || state.has_returned_home(row);
    (knows_less && (is_due || is_successor)).then_some(ShipmentKind::Report)
}

/// Queues every identity that this region must ship or report to `peer`.
pub(crate) fn mark_home_rows_dirty(state: &State, changes: &mut Changes, region: &Region, peer: &RegionName) {
    let must_send = |row: &&dyn HasHome| shipment_kind(state, region, *row, peer).is_some();
    for row in state.home_rows().filter(must_send) {
        mark_dirty(state, changes, peer, row.id().into());
    }
}

pub(crate) fn refused(reason: impl Into<String>) -> IdentityOutcome {
    IdentityOutcome::Refused {
        reason: bounded_reason(&reason.into()),
    }
}
