//! Generates IAM users for access keys that have none.
//!
//! An access key that an operator creates names its user only by ARN. Below the IAM feature level, every such
//! key administers its account. To preserve that, the generated user gets the `AdministratorAccess` policy,
//! which the account's administrators can then change.

use super::home_row::change_home_row;
use crate::feature_level::GENERATED_USERS_LEVEL;
use crate::model::iam::{ADMINISTRATOR_ACCESS, IamResource};
use crate::model::identity::{AccessKey, AccessKeyStatus};
use crate::vocabulary::{AccessKeyId, AccountId, IamId, IamKind, Principal, RegionName, Timestamp};
use crate::{Changes, State};
use std::collections::BTreeMap;

type UsersByName = BTreeMap<(AccountId, String), IamId>;

/// Finds or generates the users of access keys. It remembers those that the current command has generated,
/// because they are not in the state yet.
pub(crate) struct LegacyUsers<'a> {
    state: &'a State,
    home: &'a RegionName,
    created: UsersByName,
    /// The users that earlier commands generated. It is filled on first use.
    earlier: Option<UsersByName>,
}

impl<'a> LegacyUsers<'a> {
    pub(crate) fn new(state: &'a State, home: &'a RegionName) -> Self {
        Self {
            state,
            home,
            created: BTreeMap::new(),
            earlier: None,
        }
    }

    /// Returns the user that `principal` names, and generates it if it does not exist.
    pub(crate) fn of(
        &mut self,
        changes: &mut Changes,
        principal: &Principal,
        access_key: &AccessKeyId,
        now: Timestamp,
    ) -> IamId {
        let account = principal.account();
        let name = principal.name();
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
        let user = self
            .existing_user(row)
            .unwrap_or_else(|| self.of(changes, &row.principal, &row.id, row.creation_date));
        let row = AccessKey {
            user: Some(user),
            revision: row.revision.saturating_add(1),
            ..row.clone()
        };
        change_home_row(self.state, changes, row);
    }

    /// Returns the user to which a lost home has already linked an access key, even if it was deleted or renamed
    /// since. The user's row can arrive without the key's. Generating it again would restore an administrator.
    fn existing_user(&mut self, row: &AccessKey) -> Option<IamId> {
        let state = self.state;
        if !state.has_level(GENERATED_USERS_LEVEL) {
            return None;
        }
        if let Some(user) = state.iam_resource(&IamId::of_access_key(&row.id)) {
            return Some(user.id);
        }
        // The user may have been generated for another of its access keys.
        let earlier = self.earlier.get_or_insert_with(|| first_generated_users(state));
        let name = (row.principal.account(), row.principal.name().to_owned());
        earlier.get(&name).copied()
    }
}

/// Returns the oldest user that was generated under each name. A user's access key keeps the original name. If that
/// key has not arrived here, the user's most recent name is used.
fn first_generated_users(state: &State) -> UsersByName {
    let mut users: Vec<_> = state.generated_users().collect();
    users.sort_by_key(|(user, _)| user.creation_date);
    let mut first = UsersByName::new();
    for (user, key) in users {
        let name = state
            .access_key(&key)
            .map_or(user.name.as_str(), |key| key.principal.name());
        first.entry((user.account, name.to_owned())).or_insert(user.id);
    }
    first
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
