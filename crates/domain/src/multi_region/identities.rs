//! How accounts, access keys and what goes with them reach the other regions: what their home says, and how the others judge it. Judged
//! twice, as keys' records are: by the receiving leader, and again in apply, where alone it counts.
//!
//! A compromised region can speak only for what has its home there. So access keys live where their account does:
//! otherwise any region could make callers of any account.

use super::examine::address_problem;
use super::home_row::{
    HomeRow, Homed, check_home, examine_row, is_reported, is_to_learn, note_report, refused,
};
use super::identity_record::{
    AccessKeyRecord, AccountRecord, IdentityOutcome, IdentityReceipt, IdentityRecord, IdentityShipment,
};
use super::reseal::{Reseal, ResealError, SecretBinding};
use super::shared_change::mark_dirty;
use crate::commands::rules::{check_account_name, check_user};
use crate::iam::IamResource;
use crate::identity::{AccessKey, AccessKeyStatus, Account, AccountStatus, IdentityId};
use crate::key::WrappedMaterial;
use crate::limits::{ACCESS_KEY_ROWS_MAX, ACCESS_KEYS_MAX, ACCOUNT_ROWS_MAX, ACCOUNTS_MAX};
use crate::protocol_text::report_pending;
use crate::rows::{PeerRegion, Region, RowKey};
use crate::vocabulary::{AccessKeyId, AccountId, Principal, RegionName};
use crate::{Changes, KmsError, State};
use std::sync::Arc;

/// The shipment due to `peer` about `id`; `None` when this is not its home. A fenced region only tells what it holds of lost homes. Errors are
/// those of sealing.
pub fn ship_identity<R: Reseal>(
    state: &State,
    peer: &PeerRegion,
    id: IdentityId,
    reseal: &R,
) -> Result<Option<IdentityShipment<R::Sealed>>, ResealError> {
    let Some(region) = state.region().filter(|_| state.may_ask()) else {
        return Ok(None);
    };
    let Some(row) = state.home_row(id) else {
        return Ok(None);
    };
    let reported = is_reported(state, region, row, &peer.name);
    let speaks = !region.fenced || state.has_founded_council();
    let Some(reported) = reported.filter(|reported| *reported || speaks) else {
        return Ok(None);
    };
    let record = match id {
        IdentityId::Account(id) => state
            .account(id)
            .map(|row| IdentityRecord::Account(AccountRecord::from(&**row))),
        IdentityId::AccessKey(id) => {
            let row = state.access_key(&id);
            row.map(|row| sealed_record(region, peer, row, reseal))
                .transpose()?
                .map(IdentityRecord::AccessKey)
        }
        IdentityId::IamResource(id) => {
            let row = state.iam_resource(&id);
            row.map(|row| IdentityRecord::IamResource(Box::new(IamResource::clone(row))))
        }
    };
    Ok(record.map(|record| IdentityShipment {
        from: region.name.clone(),
        from_incarnation: region.incarnation,
        to: peer.name.clone(),
        lost_home: reported.then(|| row.home().clone()),
        record,
    }))
}

fn sealed_record<R: Reseal>(
    region: &Region,
    peer: &PeerRegion,
    row: &AccessKey,
    reseal: &R,
) -> Result<AccessKeyRecord<R::Sealed>, ResealError> {
    let binding = binding_of(&row.principal, row.id, row.revision);
    let seal = |secret| reseal.seal_secret(region, peer, &binding, secret);
    Ok(AccessKeyRecord::of(
        row,
        row.secret.as_ref().map(seal).transpose()?,
    ))
}

fn binding_of(principal: &Principal, id: AccessKeyId, revision: u64) -> SecretBinding {
    SecretBinding {
        account: principal.account(),
        id,
        revision,
    }
}

/// Turns a shipment from `peer` into the one to propose as [`crate::Command::AcceptIdentity`], or answers it at once.
///
/// `peer` is the pinned region that the transport has authenticated. A secret that is held already is left out.
/// Nothing is decided for good here: apply judges again.
pub fn receive_identity<R: Reseal>(
    state: &State,
    peer: &PeerRegion,
    shipment: &IdentityShipment<R::Sealed>,
    reseal: &R,
) -> Result<IdentityShipment<WrappedMaterial>, IdentityOutcome> {
    let Some(region) = state.region() else {
        return Err(refused("this region has not been bootstrapped"));
    };
    if shipment.from != peer.name {
        return Err(refused(format!("{} speaks for {}", peer.name, shipment.from)));
    }
    examine_identity(state, region, shipment)?;
    let record = match &shipment.record {
        IdentityRecord::Account(record) => IdentityRecord::Account(record.clone()),
        IdentityRecord::AccessKey(record) => {
            let secret = wrapped_secret(state, region, peer, record, reseal)?;
            IdentityRecord::AccessKey(record.with_secret(secret))
        }
        IdentityRecord::IamResource(row) => IdentityRecord::IamResource(row.clone()),
    };
    Ok(IdentityShipment {
        from: shipment.from.clone(),
        from_incarnation: shipment.from_incarnation,
        to: shipment.to.clone(),
        lost_home: shipment.lost_home.clone(),
        record,
    })
}

fn wrapped_secret<R: Reseal>(
    state: &State,
    region: &Region,
    peer: &PeerRegion,
    record: &AccessKeyRecord<R::Sealed>,
    reseal: &R,
) -> Result<Option<WrappedMaterial>, IdentityOutcome> {
    if record.secret.is_some() != (record.status != AccessKeyStatus::Deleted) {
        return Err(refused("an access key has a secret until it is deleted"));
    }
    let held = state.access_key(&record.id).and_then(|row| row.secret.as_ref());
    let Some(sealed) = record.secret.as_ref().filter(|_| held.is_none()) else {
        return Ok(None);
    };
    let binding = binding_of(&record.principal, record.id, record.revision);
    reseal
        .open_and_wrap_secret(region, peer, &binding, sealed)
        .map(Some)
        .map_err(|error| refused(error.0))
}

/// The answer to send back for `shipment` after `outcome`; `None` before bootstrap, when there is nobody to answer.
pub fn identity_receipt<M>(
    state: &State,
    shipment: &IdentityShipment<M>,
    outcome: IdentityOutcome,
) -> Option<IdentityReceipt> {
    let region = state.region()?;
    Some(IdentityReceipt {
        from: region.name.clone(),
        from_incarnation: region.incarnation,
        id: shipment.record.id(),
        revision: shipment.record.revision(),
        outcome,
    })
}

/// Holds a record against the state: `Ok` when it is newer than what is held.
pub(crate) fn examine_identity<M>(
    state: &State,
    region: &Region,
    shipment: &IdentityShipment<M>,
) -> Result<(), IdentityOutcome> {
    let addressed = address_problem(
        state,
        region,
        (&shipment.from, shipment.from_incarnation),
        &shipment.to,
    );
    if let Some(problem) = addressed {
        return Err(refused(problem));
    }
    if let Some(home) = &shipment.lost_home {
        return examine_report(state, region, shipment, home);
    }
    match &shipment.record {
        IdentityRecord::Account(record) => examine_row(state, &record.row(&shipment.from)),
        IdentityRecord::AccessKey(record) => {
            examine_row(state, &record.with_secret(None).row(&shipment.from))
        }
        IdentityRecord::IamResource(row) => examine_row(state, &row.at_home(&shipment.from)),
    }
}

/// A report is for the heir, about what had its home in a lost region.
fn examine_report<M>(
    state: &State,
    region: &Region,
    shipment: &IdentityShipment<M>,
    lost_home: &RegionName,
) -> Result<(), IdentityOutcome> {
    let record = &shipment.record;
    let newest = state.newest_loss();
    if newest.is_none_or(|newest| newest.motion.member(&shipment.from).is_none()) {
        return Err(refused(format!("{} had no say about {lost_home}", shipment.from)));
    }
    let heir = match record {
        IdentityRecord::Account(record) => state.heir_of(&record.row(lost_home)),
        IdentityRecord::AccessKey(record) => state.heir_of(&record.with_secret(None).row(lost_home)),
        IdentityRecord::IamResource(row) => state.heir_of(&row.at_home(lost_home)),
    };
    let held = state.home_row(record.id());
    if (held.is_none() && heir != Some(&region.name)) || !state.has_lost_home(lost_home, record.revision()) {
        return Err(refused(format!("{} is not the heir of {lost_home}", region.name)));
    }
    let is_lost = |row: &dyn Homed| state.has_lost_home(row.home(), row.revision());
    // What other regions have taken over before is to arrive first.
    if held.is_some_and(is_lost) {
        return Err(refused(format!(
            "{} is about to take over what {lost_home} had",
            region.name
        )));
    }
    // Perhaps as the heir of an earlier loss. Of what never had its home there, nobody but its home has a word to say.
    let came_from_there = |row: &dyn Homed| {
        let is_here = *row.home() == region.name;
        is_here && state.was_heir(&region.name, row.revision(), lost_home, record.revision())
    };
    if let Some(held) = held.filter(|held| !came_from_there(*held)) {
        return Err(refused(format!("its home is {}", held.home())));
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
            "the account's home is {}, and was not {lost_home}",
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

impl HomeRow for Account {
    const LASTING: &'static str = "a deleted account stays deleted, and none changes its date";

    fn held<'a>(&self, state: &'a State) -> Option<&'a Arc<Self>> {
        state.account(self.id)
    }

    fn is_deleted(&self) -> bool {
        self.status == AccountStatus::Deleted
    }

    fn lasts(&self, held: &Self) -> bool {
        self.creation_date == held.creation_date
    }

    fn is_another(&self, held: &Self) -> bool {
        self.creation_date != held.creation_date
    }

    fn without_rights(self) -> Self {
        self
    }

    fn with_stricter_status(self, other: &Self) -> Self {
        let status = match (self.status, other.status) {
            (AccountStatus::Deleted, _) | (_, AccountStatus::Deleted) => AccountStatus::Deleted,
            (AccountStatus::Disabled, _) | (_, AccountStatus::Disabled) => AccountStatus::Disabled,
            _ => AccountStatus::Active,
        };
        Self { status, ..self }
    }

    fn without_secret(&self) -> Self {
        self.clone()
    }

    fn check(&self) -> Result<(), KmsError> {
        check_account_name(&self.name)
    }

    fn check_new(&self, state: &State) -> Result<(), IdentityOutcome> {
        let full = !self.is_deleted() && state.account_count() >= ACCOUNTS_MAX;
        if full || state.accounts().len() >= ACCOUNT_ROWS_MAX {
            return Err(refused("this region has as many accounts as it may have"));
        }
        Ok(())
    }
}

impl HomeRow for AccessKey {
    const LASTING: &'static str =
        "a deleted access key stays deleted, and none changes its principal or date";

    fn held<'a>(&self, state: &'a State) -> Option<&'a Arc<Self>> {
        state.access_key(&self.id)
    }

    fn is_deleted(&self) -> bool {
        self.status == AccessKeyStatus::Deleted
    }

    fn lasts(&self, held: &Self) -> bool {
        // Two regions that were apart may each have given it a user; the home's counts. Without one it would administer its account.
        let has_user = held.user.is_none() || self.user.is_some() || self.is_deleted();
        self.principal == held.principal && self.creation_date == held.creation_date && has_user
    }

    fn completes(&self, held: &Self) -> bool {
        let without_user = Self {
            user: None,
            ..self.clone()
        };
        self.user.is_some() && without_user == *held
    }

    fn without_rights(self) -> Self {
        match self.status {
            AccessKeyStatus::Active => Self {
                status: AccessKeyStatus::Inactive,
                ..self
            },
            _ => self,
        }
    }

    /// Whose it is may be known to the other alone: without a user an access key would administer its account.
    fn with_stricter_status(self, other: &Self) -> Self {
        let user = self.user.or(other.user);
        match (self.status, other.status) {
            (AccessKeyStatus::Deleted, _) | (_, AccessKeyStatus::Deleted) => Self {
                status: AccessKeyStatus::Deleted,
                secret: None,
                user,
                ..self
            },
            (AccessKeyStatus::Inactive, _) | (_, AccessKeyStatus::Inactive) => Self {
                status: AccessKeyStatus::Inactive,
                user,
                ..self
            },
            _ => Self { user, ..self },
        }
    }

    fn without_secret(&self) -> Self {
        Self {
            secret: None,
            ..self.clone()
        }
    }

    fn check(&self) -> Result<(), KmsError> {
        check_user(&self.principal)
    }

    fn check_new(&self, state: &State) -> Result<(), IdentityOutcome> {
        let account = self.principal.account();
        let Some(account) = state.account(account) else {
            return Err(refused(format!("account {account} is not known here")));
        };
        if !state.was_heir(&self.home, self.revision, &account.home, account.revision) {
            check_home(&self.home, &account.home)?;
        }
        let full = !self.is_deleted() && state.access_key_count() >= ACCESS_KEYS_MAX;
        if full || state.access_keys().len() >= ACCESS_KEY_ROWS_MAX {
            return Err(refused("this region has as many access keys as it may have"));
        }
        Ok(())
    }
}

/// Takes over a record that [`examine_identity`] found newer.
pub(crate) fn adopt_identity(
    state: &State,
    changes: &mut Changes,
    shipment: &IdentityShipment<WrappedMaterial>,
) -> IdentityOutcome {
    let home = &shipment.from;
    if let Some(lost_home) = &shipment.lost_home {
        return take_report(state, changes, shipment, lost_home);
    }
    let is_to_learn = match &shipment.record {
        IdentityRecord::Account(record) => is_to_learn(state, &record.row(home)),
        IdentityRecord::AccessKey(record) => is_to_learn(state, &record.with_secret(None).row(home)),
        IdentityRecord::IamResource(row) => is_to_learn(state, &row.at_home(home)),
    };
    if is_to_learn {
        tell_only(state, changes, home, shipment.record.id());
        return refused(report_pending(home));
    }
    // What was to be told is out of date.
    let id = shipment.record.id().into();
    for peer in state
        .peers()
        .filter(|peer| state.outbox_row(&peer.name, &id).is_some())
    {
        changes.remove(RowKey::Outbox(peer.name.clone(), id));
    }
    match &shipment.record {
        IdentityRecord::Account(record) => {
            let has_new_home = |held: &Arc<Account>| {
                let is_lost = state.has_lost_home(&held.home, held.revision);
                held.home != *home || (is_lost && state.was_lost_with_all(home))
            };
            if state.account(record.id).is_some_and(has_new_home) {
                tell_new_home(state, changes, record.id, home);
            }
            changes.put(record.row(home).into());
        }
        IdentityRecord::AccessKey(record) => {
            let held = state.access_key(&record.id).and_then(|row| row.secret.clone());
            let secret = held
                .or_else(|| record.secret.clone())
                .filter(|_| record.status != AccessKeyStatus::Deleted);
            if secret.is_none() && record.status != AccessKeyStatus::Deleted {
                return refused("the secret of the access key is missing");
            }
            changes.put(record.with_secret(secret).row(home).into());
        }
        IdentityRecord::IamResource(row) => changes.put(row.at_home(home).into()),
    }
    IdentityOutcome::Adopted {
        revision: shipment.record.revision(),
    }
}

/// What is held here of an account whose home is lost is for its new home to know.
fn tell_new_home(state: &State, changes: &mut Changes, account: AccountId, home: &RegionName) {
    let owned = state.home_rows().filter(|row| row.account() == Some(account));
    for row in owned.filter(|row| state.has_lost_home(row.home(), row.revision())) {
        tell_only(state, changes, home, row.id());
    }
}

/// What is held here of a lost home is told to `home`, and to no other region.
fn tell_only(state: &State, changes: &mut Changes, home: &RegionName, id: IdentityId) {
    for peer in state.peers().filter(|peer| peer.name != *home) {
        changes.remove(RowKey::Outbox(peer.name.clone(), id.into()));
    }
    mark_dirty(state, changes, home, id.into());
}

/// Takes up what another region holds of a lost home's identity.
fn take_report(
    state: &State,
    changes: &mut Changes,
    shipment: &IdentityShipment<WrappedMaterial>,
    lost_home: &RegionName,
) -> IdentityOutcome {
    match &shipment.record {
        IdentityRecord::Account(record) => note_report(state, changes, record.row(lost_home)),
        IdentityRecord::AccessKey(record) => {
            let is_known = state.access_key(&record.id).is_some();
            if !is_known && record.secret.is_none() && record.status != AccessKeyStatus::Deleted {
                return refused("the secret of the access key is missing");
            }
            note_report(state, changes, record.row(lost_home));
        }
        IdentityRecord::IamResource(row) => note_report(state, changes, row.at_home(lost_home)),
    }
    IdentityOutcome::Adopted {
        revision: shipment.record.revision(),
    }
}
