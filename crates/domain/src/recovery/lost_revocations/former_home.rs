//! Lets a restored region revoke an identity that has already failed over from it.
//!
//! Only the new home can change such an identity, but it merges the reports of the former one, and a revocation in a
//! report wins. The fenced region therefore treats its copy as one from before the failover, changes it and reports it.
//! Its fence waits for the new home's record of that identity, so both have the revocation before callers enter.

use crate::feature_level::DECIDED_REVOCATIONS_LEVEL;
use crate::model::home_row::HasHome;
use crate::model::iam::IamResource;
use crate::model::identity::{AccessKey, Account, IdentityId};
use crate::state::RegionStatus;
use crate::vocabulary::first_counter;
use crate::{Row, State};

/// Returns the state with this identity at its former home. `None` unless that is this region, it is catching up, and
/// the new home would accept its report.
pub(crate) fn as_former_home(state: &State, id: IdentityId) -> Option<State> {
    let is_catching_up = matches!(
        state.region_status()?,
        RegionStatus::CatchingUp | RegionStatus::CatchingUpAsFounder
    );
    let own = &state.region()?.name;
    let held = state.home_row(id)?;
    let home = held.home();
    if !is_catching_up || home == own || !state.has_level(DECIDED_REVOCATIONS_LEVEL) {
        return None;
    }

    // Any revision of the generation before the loss marks the row as one that has failed over.
    let generation = held.revision() / first_counter(1);
    let losses = &state.loss(own)?.resolutions;
    let loss = losses.iter().rfind(|number| **number <= generation)?;
    let revision = first_counter(loss.saturating_sub(1)).saturating_add(1);

    // A refused report would keep the region fenced permanently, so these are the new home's own checks.
    let came_from_here = |row: &dyn HasHome| row.home() == home && state.was_successor(row, own, revision);
    let account = held
        .account()
        .and_then(|id| state.home_row(IdentityId::Account(id)));
    let is_accepted = came_from_here(held) && account.is_none_or(came_from_here);
    if !is_accepted || state.awaits_home(held) {
        return None;
    }

    let own = own.clone();
    let row: Row = match id {
        IdentityId::Account(id) => Account::clone(state.account(id)?)
            .changed_by(own, revision)
            .into(),
        IdentityId::AccessKey(id) => AccessKey::clone(state.access_key(&id)?)
            .changed_by(own, revision)
            .into(),
        IdentityId::IamResource(id) => IamResource::clone(state.iam_resource(&id)?)
            .changed_by(own, revision)
            .into(),
    };
    let mut view = state.clone();
    view.write_row(row.key(), Some(row));

    let is_reported_there = view.successor_of(view.home_row(id)?) == Some(home);
    is_reported_there.then_some(view)
}
