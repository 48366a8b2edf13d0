//! Generates IAM users for access keys that have none.
//!
//! An access key that an operator creates names its user only by ARN. Below the IAM feature level, every such
//! key administers its account. To preserve that, the generated user gets the `AdministratorAccess` policy,
//! which the account's administrators can then change.

use super::home_row::change_home_row;
use crate::model::iam::{ADMINISTRATOR_ACCESS, IamResource};
use crate::model::identity::{AccessKey, AccessKeyStatus};
use crate::vocabulary::{AccessKeyId, AccountId, IamId, IamKind, Principal, RegionName, Timestamp};
use crate::{Changes, State};
use std::collections::BTreeMap;

/// Finds or generates the users of access keys. It remembers those that the current command has generated,
/// because they are not in the state yet.
pub(crate) struct LegacyUsers<'a> {
    state: &'a State,
    home: &'a RegionName,
    created: BTreeMap<(AccountId, String), IamId>,
}

impl<'a> LegacyUsers<'a> {
    pub(crate) fn new(state: &'a State, home: &'a RegionName) -> Self {
        let created = BTreeMap::new();
        Self { state, home, created }
    }

    /// Returns the user that `principal` names, and generates it if it does not exist.
    pub(crate) fn of(
        &mut self,
        changes: &mut Changes,
        principal: &Principal,
        access_key: &AccessKeyId,
        now: Timestamp,
    ) -> IamId {
        let name = principal.arn().rsplit_once('/').map_or("", |(_, name)| name);
        let account = principal.account();
        let mut alike = self.state.iam_named_alike(account, IamKind::User, name);
        if let Some(user) = alike.find(|user| user.name == name) {
            return user.id;
        }
        let named = (account, name.to_owned());
        if let Some(id) = self.created.get(&named) {
            return *id;
        }
        let id = IamId::of_access_key(access_key);
        let user = IamResource {
            attached_policies: ADMINISTRATOR_ACCESS.id().into_iter().collect(),
            revision: 1,
            changed: 1,
            ..IamResource::new(id, account, name, now, self.home.clone())
        };
        change_home_row(self.state, changes, user);
        self.created.insert(named, id);
        id
    }

    /// Links an access key to its user, and writes it with this region as its home.
    pub(crate) fn give_to(&mut self, changes: &mut Changes, row: &AccessKey) {
        let user = self.of(changes, &row.principal, &row.id, row.creation_date);
        let row = AccessKey {
            user: Some(user),
            revision: row.revision.saturating_add(1),
            ..row.clone()
        };
        change_home_row(self.state, changes, row);
    }
}

/// Whether an access key has no user and is not deleted.
pub(crate) fn lacks_user(row: &AccessKey) -> bool {
    row.user.is_none() && row.status != AccessKeyStatus::Deleted
}

/// Links every access key whose home is this region to a user. Skips those that have failed over, because
/// only their new home may change them.
pub(crate) fn give_access_keys_users(state: &State, changes: &mut Changes, home: &RegionName) {
    let mut users = LegacyUsers::new(state, home);
    let is_home = |row: &AccessKey| row.home == *home && !state.has_lost_home(home, row.revision);
    let without = state.access_keys().filter(|row| lacks_user(row) && is_home(row));
    for row in without {
        users.give_to(changes, row);
    }
}
