//! Failover of identities. The successor region becomes the home of a lost region's identities, and the other
//! regions report their copies to it so that no revoked permission returns.

use crate::feature_level::{KEPT_REVOCATIONS_LEVEL, READMISSION_LEVEL};
use crate::model::council::Resolution;
use crate::model::home_row::HasHome;
use crate::model::iam::IamResource;
use crate::model::identity::{AccessKey, AccessKeyStatus, Account, IdentityId};
use crate::model::key::WrappedMaterial;
use crate::model::multi_region::{IdentityOutcome, IdentityRecord, IdentityShipment};
use crate::model::rows::{Region, Row, RowKey};
use crate::multi_region::identities::home_row::{ReplicatedIdentity, change_home_row, refused, replaces};
use crate::multi_region::merging::iam::merge_reported_resource;
use crate::multi_region::outbox::mark_dirty;
use crate::rules::validation::{check_account_name, check_user};
use crate::vocabulary::{AccountId, RegionName, Timestamp, first_counter};
use crate::{Changes, State};

impl State {
    /// The time at which the region `lost` was declared lost, if that failover gave an identity its current
    /// `home` and `revision`. Sessions that `lost` issued before then stay valid.
    pub fn taken_from(&self, lost: &RegionName, home: &RegionName, revision: u64) -> Option<Timestamp> {
        let motion = &self.resolution(revision / first_counter(1))?.motion;
        (motion.lost.contains(lost) && motion.order.first() == Some(home))
            .then(|| motion.last_session_of(lost))
    }

    /// Whether `region` is the successor region, and some identities here still have a lost home.
    pub fn has_homes_to_take(&self, region: &RegionName) -> bool {
        let waits = |row: &dyn HasHome| self.has_lost_home(row.home(), row.revision());
        self.home_successor() == Some(region) && self.home_rows().any(waits)
    }

    /// The identities that this region must take over. The leader does so once all other regions have
    /// reported their copies. Those of a failback wait for its giver instead, in [`State::homes_given_back`].
    pub fn homes_to_take(&self) -> Vec<IdentityId> {
        self.home_rows()
            .filter(|row| self.needs_takeover_revision(*row))
            .filter(|row| self.unfinished_failback(row.account_or_self()).is_none())
            .map(HasHome::id)
            .collect()
    }
}

/// Queues a report of every identity whose home `resolution` declares lost, or that still has an earlier lost
/// home. Each report goes to that identity's successor region only.
pub(crate) fn queue_reports_to_successor(state: &State, changes: &mut Changes, resolution: &Resolution) {
    let (Some(region), Some(successor)) = (state.region(), resolution.motion.order.first()) else {
        return;
    };

    let number = first_counter(resolution.number);
    let is_lost = |row: &dyn HasHome| {
        let named = resolution.motion.lost.contains(row.home()) && row.revision() < number;
        named || state.awaits_home(row)
    };

    for row in state.home_rows().filter(|row| is_lost(*row)) {
        // An account that was given back goes to its former home, unless that is lost now.
        let successor = state
            .standing_failback(row.account_or_self())
            .map(|(_, failback)| &failback.to)
            .filter(|region| !resolution.motion.lost.contains(region))
            .unwrap_or(successor);
        let account = row.account().and_then(|id| state.account(id));
        let account = account.filter(|account| !is_lost(&***account));
        let successor = account.map_or(successor, |account| &account.home);
        // A region that succeeds itself already has the newest version, unless it was restored.
        let is_renewed =
            state.was_restored(successor) || readmits_new_incarnation(state, resolution, successor);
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

/// Merges another region's copy of an identity into this successor region's, so that a revoked permission
/// stays revoked. `reported` still names the lost home.
fn merge_report<T: ReplicatedIdentity + Clone>(state: &State, changes: &mut Changes, reported: T)
where
    Row: From<T>,
{
    let Some(held) = reported.held(state) else {
        // It was created shortly before the loss. Neither the reporter nor the lost region can be verified,
        // so it grants no access until an operator enables it.
        return changes.put(Row::from(reported.without_permissions()));
    };
    if replaces(state, &**held, &reported) {
        return;
    }
    let merged = T::clone(held).with_report(state, &reported);
    if merged != **held {
        let revision = held.revision().saturating_add(1);
        let home = held.home().clone();
        change_home_row(state, changes, merged.changed_by(home, revision));
    }
}

macro_rules! take_homes {
    ($($(#[$doc:meta])* $kind:ident($id:ident) $called:literal in $rows:ident;)+) => {
        /// Makes this region the home of an identity that it inherits, and queues it for all peers.
        pub(crate) fn take_home(state: &State, changes: &mut Changes, id: IdentityId) {
            match id {
                $(IdentityId::$kind(id) => {
                    let row = state.$rows.get(&id);
                    if let Some(row) = row.filter(|row| state.needs_takeover_revision(&***row)) {
                        change_home_row(state, changes, $kind::clone(row).taken_over(state));
                    }
                })+
            }
        }
    };
}

crate::every_home_row!(take_homes);

/// Whether `resolution` replaces the council member `region` with a new incarnation.
pub(crate) fn readmits_new_incarnation(state: &State, resolution: &Resolution, region: &RegionName) -> bool {
    let mut council = state.council().iter();
    let before = council.find(|member| member.region == *region);
    state.has_level(READMISSION_LEVEL) && before != resolution.motion.member(region)
}

/// Checks a report on an identity whose home was `lost_home`. Only the successor region accepts reports, only
/// from council members, and only on identities that really failed over. A compromised region could otherwise
/// use reports to change any identity.
pub(crate) fn check_report<M>(
    state: &State,
    region: &Region,
    shipment: &IdentityShipment<M>,
    lost_home: &RegionName,
) -> Result<(), IdentityOutcome> {
    let record = &shipment.record;
    let account = record.account_or_self();
    let failback = state.failbacks_of(account).next_back();
    let newest = state.resolution(failback.map_or(0, |(number, _)| number).max(state.generation()));
    if newest.is_none_or(|newest| newest.motion.member(&shipment.from).is_none()) {
        return Err(refused(format!(
            "{} was not a council member when {lost_home} was declared lost",
            shipment.from
        )));
    }

    let successor = match record {
        IdentityRecord::Account(record) => state.successor_of(&record.row(lost_home)),
        IdentityRecord::AccessKey(record) => state.successor_of(&record.with_secret(None).row(lost_home)),
        IdentityRecord::IamResource(row) => state.successor_of(&row.at_home(lost_home)),
    };
    let held = state.home_row(record.id());
    let is_misdirected = held.is_none() && successor != Some(&region.name);
    if is_misdirected || !state.has_left_home(account, lost_home, record.revision()) {
        return Err(refused(format!(
            "{} is not the successor of {lost_home}",
            region.name
        )));
    }

    check_failed_over(state, region, record, held, lost_home)?;
    check_reported_record(state, record, held, lost_home)
}

/// Checks that the reported identity and its account came from `lost_home`. `held` is this region's row of
/// the identity.
fn check_failed_over<M>(
    state: &State,
    region: &Region,
    record: &IdentityRecord<M>,
    held: Option<&dyn HasHome>,
    lost_home: &RegionName,
) -> Result<(), IdentityOutcome> {
    let is_lost = |row: &dyn HasHome| state.awaits_home(row);
    // Wait until this region has taken the identity over. A version that another region inherited in an
    // earlier failover must arrive first.
    if held.is_some_and(is_lost) {
        return Err(refused(format!(
            "{} has not yet taken over the identities of {lost_home}",
            region.name
        )));
    }

    // The identity must have failed over from `lost_home` to this region, possibly in an earlier failover.
    // Any other identity is changed only by its home.
    let came_from_there = |row: &dyn HasHome| {
        let is_here = *row.home() == region.name;
        is_here && state.was_successor(row, lost_home, record.revision())
    };
    if let Some(held) = held.filter(|held| !came_from_there(*held)) {
        return Err(refused(format!("its home region is {}", held.home())));
    }

    let account_row = owning_account(record).and_then(|account| state.home_row(IdentityId::Account(account)));
    let is_there = |row: &dyn HasHome| {
        row.home() == lost_home && (is_lost(row) || state.was_lost_at_reformation(lost_home))
    };
    let was_there = |row: &dyn HasHome| came_from_there(row) || is_there(row);
    if let Some(account) = account_row.filter(|row| !was_there(*row)) {
        return Err(refused(format!(
            "the account's home region is {}, and it did not fail over from {lost_home}",
            account.home()
        )));
    }
    Ok(())
}

/// Validates a reported record. If this region has no row of the identity, also checks that it may add one.
fn check_reported_record<M>(
    state: &State,
    record: &IdentityRecord<M>,
    held: Option<&dyn HasHome>,
    lost_home: &RegionName,
) -> Result<(), IdentityOutcome> {
    let checked = match record {
        IdentityRecord::Account(record) => check_account_name(&record.name),
        IdentityRecord::AccessKey(record) => check_user(&record.principal),
        IdentityRecord::IamResource(row) => row.check(),
    };
    checked.map_err(|error| refused(error.to_string()))?;

    // The account may already have its new home.
    let account = owning_account(record).and_then(|account| state.account(account));
    let home = account.map_or(lost_home, |account| &account.home);
    let is_new = held.is_none();
    match record {
        IdentityRecord::Account(record) if is_new => record.row(lost_home).check_new(state),
        IdentityRecord::AccessKey(record) if is_new => record.with_secret(None).row(home).check_new(state),
        IdentityRecord::IamResource(row) if is_new => row.at_home(home).check_new(state),
        _ => Ok(()),
    }
}

/// The account to which an identity belongs. `None` for an account itself.
fn owning_account<M>(record: &IdentityRecord<M>) -> Option<AccountId> {
    match record {
        IdentityRecord::Account(_) => None,
        IdentityRecord::AccessKey(record) => Some(record.principal.account()),
        IdentityRecord::IamResource(row) => Some(row.account),
    }
}

/// Applies a report that [`check_report`] has accepted.
pub(crate) fn accept_identity_report(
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
        IdentityRecord::IamResource(row) if state.has_level(KEPT_REVOCATIONS_LEVEL) => {
            let merged = merge_reported_resource(state, changes, &shipment.from, row.at_home(lost_home));
            if let Err(error) = merged {
                return refused(error.to_string());
            }
        }
        IdentityRecord::IamResource(row) => merge_report(state, changes, row.at_home(lost_home)),
    }
    IdentityOutcome::Adopted {
        revision: shipment.record.revision(),
    }
}
