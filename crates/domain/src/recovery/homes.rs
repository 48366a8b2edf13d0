//! Failover of identities. The successor region becomes the home of a lost region's identities, and the other
//! regions report their copies to it so that no revoked permission returns.

use crate::feature_level::NEW_LIFE_LEVEL;
use crate::model::council::Resolution;
use crate::model::home_row::Homed;
use crate::model::iam::IamResource;
use crate::model::identity::{AccessKey, AccessKeyStatus, Account, IdentityId};
use crate::model::key::WrappedMaterial;
use crate::model::multi_region::{IdentityOutcome, IdentityRecord, IdentityShipment};
use crate::model::rows::{Region, Row, RowKey};
use crate::multi_region::identities::home_row::{HomeRow, change_home_row, refused, replaces};
use crate::multi_region::outbox::mark_dirty;
use crate::rules::validation::{check_account_name, check_user};
use crate::vocabulary::{RegionName, Timestamp, first_counter};
use crate::{Changes, State};

impl State {
    /// When `lost` was named lost, if that has given a row its present home and revision.
    pub fn taken_from(&self, lost: &RegionName, home: &RegionName, revision: u64) -> Option<Timestamp> {
        let motion = &self.resolution(revision / first_counter(1))?.motion;
        (motion.lost.contains(lost) && motion.order.first() == Some(home)).then_some(motion.time)
    }

    /// Whether a region is the heir of lost homes, some of which it has not taken yet.
    pub fn is_to_take_homes(&self, region: &RegionName) -> bool {
        let waits = |row: &dyn Homed| self.has_lost_home(row.home(), row.revision());
        self.heir() == Some(region) && self.home_rows().any(waits)
    }

    /// Accounts and access keys of lost homes that this region is to take over, once all others have told it what they hold.
    pub fn homes_to_take(&self) -> Vec<IdentityId> {
        let renewed = self.home_rows().filter(|row| self.is_renewed_here(*row));
        renewed.map(|row| row.id()).collect()
    }
}

/// After a resolution on a loss: rows whose home is lost have another one. Every region tells it once what it holds of them.
pub(crate) fn tell_heirs(state: &State, changes: &mut Changes, resolution: &Resolution) {
    let (Some(region), Some(successor)) = (state.region(), resolution.motion.order.first()) else {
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
        let successor = account.map_or(successor, |account| &account.home);
        // A home that is its own heir knows more of it than anybody, unless it was restored.
        let is_renewed = state.was_renewed(successor) || gets_new_life(state, resolution, successor);
        let must_report = *successor != region.name && (successor != row.home() || is_renewed);
        for peer in state
            .peers()
            .filter(|peer| !must_report || peer.name != *successor)
        {
            changes.remove(RowKey::Outbox(peer.name.clone(), row.id().into()));
        }
        if must_report {
            mark_dirty(state, changes, successor, row.id().into());
        }
    }
}

/// What another region holds of a row whose home was lost, told to its heir, which is this region: rights that were taken away stay
/// away. `reported` names the lost home.
fn merge_report<T: HomeRow + Clone>(state: &State, changes: &mut Changes, reported: T)
where
    Row: From<T>,
{
    let Some(held) = reported.held(state) else {
        // Made shortly before the loss. Nobody can vouch for it, nor for the region that was lost.
        return changes.put(Row::from(reported.without_permissions()));
    };
    if replaces(state, &**held, &reported) {
        return;
    }
    let merged = T::clone(held).with_stricter_status(&reported);
    if merged != **held {
        let revision = held.revision().saturating_add(1);
        let home = held.home().clone();
        change_home_row(state, changes, merged.changed_by(home, revision));
    }
}

macro_rules! take_homes {
    ($($(#[$doc:meta])* $kind:ident($id:ident) $called:literal in $rows:ident;)+) => {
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
    };
}

crate::every_home_row!(take_homes);

/// Whether a resolution gives the place of a lost region to another life of it.
pub(crate) fn gets_new_life(state: &State, resolution: &Resolution, region: &RegionName) -> bool {
    let mut council = state.council().iter();
    let before = council.find(|member| member.region == *region);
    state.has_level(NEW_LIFE_LEVEL) && before != resolution.motion.member(region)
}

/// A report is for the heir, about what had its home in a lost region.
pub(crate) fn check_report<M>(
    state: &State,
    region: &Region,
    shipment: &IdentityShipment<M>,
    lost_home: &RegionName,
) -> Result<(), IdentityOutcome> {
    let record = &shipment.record;
    let newest = state.newest_loss();
    if newest.is_none_or(|newest| newest.motion.member(&shipment.from).is_none()) {
        return Err(refused(format!(
            "{} was not a council member when {lost_home} was declared lost",
            shipment.from
        )));
    }
    let successor = match record {
        IdentityRecord::Account(record) => state.heir_of(&record.row(lost_home)),
        IdentityRecord::AccessKey(record) => state.heir_of(&record.with_secret(None).row(lost_home)),
        IdentityRecord::IamResource(row) => state.heir_of(&row.at_home(lost_home)),
    };
    let held = state.home_row(record.id());
    if (held.is_none() && successor != Some(&region.name))
        || !state.has_lost_home(lost_home, record.revision())
    {
        return Err(refused(format!(
            "{} is not the successor of {lost_home}",
            region.name
        )));
    }
    let is_lost = |row: &dyn Homed| state.has_lost_home(row.home(), row.revision());
    // What other regions have taken over before is to arrive first.
    if held.is_some_and(is_lost) {
        return Err(refused(format!(
            "{} has not yet taken over the identities of {lost_home}",
            region.name
        )));
    }
    // Perhaps as the heir of an earlier loss. Of what never had its home there, nobody but its home has a word to say.
    let came_from_there = |row: &dyn Homed| {
        let is_here = *row.home() == region.name;
        is_here && state.was_heir(&region.name, row.revision(), lost_home, record.revision())
    };
    if let Some(held) = held.filter(|held| !came_from_there(*held)) {
        return Err(refused(format!("its home region is {}", held.home())));
    }
    let account = match record {
        IdentityRecord::Account(_) => None,
        IdentityRecord::AccessKey(record) => Some(record.principal.account()),
        IdentityRecord::IamResource(row) => Some(row.account),
    };
    let account_row = account.and_then(|account| state.home_row(IdentityId::Account(account)));
    let is_there =
        |row: &dyn Homed| row.home() == lost_home && (is_lost(row) || state.was_lost_with_all(lost_home));
    let was_there = |row: &dyn Homed| came_from_there(row) || is_there(row);
    if let Some(account) = account_row.filter(|row| !was_there(*row)) {
        return Err(refused(format!(
            "the account's home region is {}, and it did not fail over from {lost_home}",
            account.home()
        )));
    }
    let is_new = held.is_none();
    let checked = match record {
        IdentityRecord::Account(record) => check_account_name(&record.name),
        IdentityRecord::AccessKey(record) => check_user(&record.principal),
        IdentityRecord::IamResource(row) => row.check(),
    };
    checked.map_err(|error| refused(error.to_string()))?;
    // Whoever is the account's home by now.
    let account = account.and_then(|account| state.account(account));
    let home = account.map_or(lost_home, |account| &account.home);
    match record {
        IdentityRecord::Account(record) if is_new => record.row(lost_home).check_new(state),
        IdentityRecord::AccessKey(record) if is_new => record.with_secret(None).row(home).check_new(state),
        IdentityRecord::IamResource(row) if is_new => row.at_home(home).check_new(state),
        _ => Ok(()),
    }
}

/// Takes up what another region holds of a lost home's identity.
pub(crate) fn take_report(
    state: &State,
    changes: &mut Changes,
    shipment: &IdentityShipment<WrappedMaterial>,
    lost_home: &RegionName,
) -> IdentityOutcome {
    match &shipment.record {
        IdentityRecord::Account(record) => merge_report(state, changes, record.row(lost_home)),
        IdentityRecord::AccessKey(record) => {
            let is_known = state.access_key(&record.id).is_some();
            if !is_known && record.secret.is_none() && record.status != AccessKeyStatus::Deleted {
                return refused("the secret of the access key is missing");
            }
            merge_report(state, changes, record.row(lost_home));
        }
        IdentityRecord::IamResource(row) => merge_report(state, changes, row.at_home(lost_home)),
    }
    IdentityOutcome::Adopted {
        revision: shipment.record.revision(),
    }
}
