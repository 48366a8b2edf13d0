//! Accepts the last changes that a region made to an account before it gave the account back.
//!
//! The giver may acknowledge a change between the council's decision and its own adoption of it. Merged as a report,
//! a new access key would arrive inactive. Until the successor has taken the account, every region therefore follows
//! the giver as before, and the successor waits for those records.

use super::home_row::{ReplicatedIdentity, check_revision, refused};
use crate::State;
use crate::model::multi_region::{IdentityOutcome, IdentityShipment};
use crate::vocabulary::first_counter;

/// Whether the shipment is such a record. It has the form of a report if its sender knows of the failback.
pub(crate) fn is_late_record<M>(state: &State, shipment: &IdentityShipment<M>) -> bool {
    let (giver, record) = (&shipment.from, &shipment.record);
    let Some((number, failback)) = state.unfinished_failback(record.account_or_self()) else {
        return false;
    };

    // A restored giver repeats revisions, so its record may be older than it looks.
    let member = state
        .resolution(number)
        .and_then(|resolution| resolution.motion.member(giver));
    let is_from_giver = failback.from == *giver
        && member.is_some_and(|member| member.incarnation == shipment.from_incarnation)
        && shipment.lost_home.as_ref().is_none_or(|home| home == giver);

    // A copy from another tenure may have a revocation that the record lacks.
    let is_of_tenure = |revision| revision < first_counter(number) && !state.has_lost_home(giver, revision);
    let follows_giver = state
        .home_row(record.id())
        .is_none_or(|held| held.home() == giver && is_of_tenure(held.revision()));

    is_from_giver && is_of_tenure(record.revision()) && follows_giver
}

/// Checks a late record. Returns `Ok` if it is to be stored, and the response otherwise.
pub(crate) fn check_late_row<T: ReplicatedIdentity>(
    state: &State,
    offered: &T,
) -> Result<(), IdentityOutcome> {
    offered.check().map_err(|error| refused(error.to_string()))?;
    let Some(held) = offered.held(state) else {
        return offered.check_new(state);
    };

    check_revision(&held.comparable(), &offered.comparable())?;
    if (held.is_deleted() && !offered.is_deleted()) || !offered.keeps_immutable_fields(held) {
        return Err(refused(T::IMMUTABLE_MESSAGE));
    }
    Ok(())
}
