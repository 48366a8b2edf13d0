//! Access keys that operators make prove users by name. Before there were rows for users, each was an administrator of its account. It stays
//! one: the user gets a row that says so, which the account's administrators can change.

use super::home_row::change_home_row;
use crate::model::iam::{ADMINISTRATOR_ACCESS, IamResource};
use crate::model::identity::{AccessKey, AccessKeyStatus};
use crate::vocabulary::{AccessKeyId, AccountId, IamId, IamKind, Principal, RegionName, Timestamp};
use crate::{Changes, State};
use std::collections::BTreeMap;

/// The users whom access keys prove, those included that are made by the same command.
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

    /// The user of this name, made if there is none.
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

    /// Writes an access key that has its home here from now on, with the user whom it proves.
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

/// Whether it was made before users had rows, and still proves something.
pub(crate) fn lacks_user(row: &AccessKey) -> bool {
    row.user.is_none() && row.status != AccessKeyStatus::Deleted
}

/// Gives every access key that has its home here its user. What a loss has taken from here is another region's to change.
pub(crate) fn give_access_keys_users(state: &State, changes: &mut Changes, home: &RegionName) {
    let mut users = LegacyUsers::new(state, home);
    let is_home = |row: &AccessKey| row.home == *home && !state.has_lost_home(home, row.revision);
    let without = state.access_keys().filter(|row| lacks_user(row) && is_home(row));
    for row in without {
        users.give_to(changes, row);
    }
}
