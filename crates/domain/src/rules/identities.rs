//! Checks that the identity commands share. A region may change only identities whose home region it is.

use super::region::current_region;
use crate::feature_level::KEPT_REVOCATIONS_LEVEL;
use crate::model::home_row::HasHome;
use crate::model::identity::{AccessKey, Account, AccountStatus, IdentityId};
use crate::model::rows::Region;
use crate::state::RegionStatus;
use crate::vocabulary::{AccessKeyId, AccountId};
use crate::{KmsError, State};
use std::sync::Arc;

/// Returns this region if it may change identities.
///
/// # Errors
/// [`KmsError::IdentityConflict`] if the region is fenced, because it may lack the newest records.
pub(crate) fn deciding_region(state: &State) -> Result<&Region, KmsError> {
    let region = current_region(state)?;
    if region.fenced {
        return Err(KmsError::IdentityConflict(
            "the region is fenced: it was restored and has not caught up with its peers yet. Run `kmsctl \
             status` to see what it is waiting for"
                .into(),
        ));
    }
    Ok(region)
}

/// Whether this region is restored and still fenced, but may take access away from `row` because it was the
/// row's home. The new home merges that change at the readmission. The state of a region that runs on old
/// disks is never merged.
pub(crate) fn may_revoke_while_fenced(state: &State, row: &dyn HasHome) -> bool {
    let is_restored = matches!(
        state.region_status(),
        Some(
            RegionStatus::AwaitingReadmission | RegionStatus::CatchingUp | RegionStatus::CatchingUpAsFounder
        )
    );
    let was_home = state.region().is_some_and(|region| region.name == *row.home());
    is_restored && was_home && state.has_level(KEPT_REVOCATIONS_LEVEL)
}

/// Returns an account that this region may change, even if it is deleted.
///
/// # Errors
/// [`KmsError::IdentityNotFound`], [`KmsError::NotHomeRegion`].
pub(crate) fn home_account(state: &State, id: AccountId) -> Result<&Arc<Account>, KmsError> {
    let region = deciding_region(state)?;
    let name = IdentityId::Account(id);
    let row = state.account(id).ok_or(KmsError::IdentityNotFound(name))?;
    check_home(state, name, &**row, region)?;
    Ok(row)
}

/// Returns an active account that this region may change.
///
/// # Errors
/// Those of [`home_account`], and [`KmsError::IdentityConflict`] if the account is disabled.
pub(crate) fn active_home_account(state: &State, id: AccountId) -> Result<&Arc<Account>, KmsError> {
    let row = home_account(state, id)?;
    match row.status {
        AccountStatus::Active => Ok(row),
        AccountStatus::Disabled => Err(KmsError::IdentityConflict(format!("account {id} is disabled"))),
        AccountStatus::Deleted => Err(KmsError::IdentityNotFound(IdentityId::Account(id))),
    }
}

/// Returns an access key that this region may change, even if it is deleted.
///
/// # Errors
/// [`KmsError::IdentityNotFound`], [`KmsError::NotHomeRegion`].
pub(crate) fn home_access_key<'a>(
    state: &'a State,
    id: &AccessKeyId,
) -> Result<&'a Arc<AccessKey>, KmsError> {
    let region = deciding_region(state)?;
    let name = IdentityId::AccessKey(*id);
    let row = state.access_key(id).ok_or(KmsError::IdentityNotFound(name))?;
    check_home(state, name, &**row, region)?;
    Ok(row)
}

impl State {
    /// Checks that no other region must make the changes to an identity. An unknown one passes.
    ///
    /// # Errors
    /// [`KmsError::NotHomeRegion`].
    pub fn check_not_managed_elsewhere(&self, id: IdentityId) -> Result<(), KmsError> {
        let Some((row, region)) = self.home_row(id).zip(self.region()) else {
            return Ok(());
        };
        match check_home(self, id, row, region) {
            Err(error @ KmsError::NotHomeRegion(..)) => Err(error),
            _ => Ok(()),
        }
    }
}

fn check_home(state: &State, id: IdentityId, row: &dyn HasHome, region: &Region) -> Result<(), KmsError> {
    let home = row.home();
    let successor = state.successor_of(row);
    if state.awaits_home(row) {
        if successor == Some(&region.name) && !state.has_lost_home(home, row.revision()) {
            return Err(KmsError::IdentityConflict(format!(
                "{home} is giving {id} back to this region, and has not confirmed that yet; try again"
            )));
        }
        if successor == Some(&region.name) {
            return Err(KmsError::IdentityConflict(format!(
                "the home region of {id}, {home}, was lost, and failover to this region is still in \
                 progress; try again"
            )));
        }
        return Err(KmsError::NotHomeRegion(id, successor.unwrap_or(home).clone()));
    }

    if *home != region.name {
        return Err(KmsError::NotHomeRegion(id, home.clone()));
    }
    Ok(())
}
