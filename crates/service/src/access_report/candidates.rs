//! Finds the callers that could be allowed to use a key, so that the readiness report need not try every caller on every key.

use super::actions::SERVED_ACTIONS;
use super::named::{Named, is_service_linked};
use kms_authz::key_names_in_policies;
use kms_domain::State;
use kms_domain::model::iam::IamResource;
use kms_domain::model::identity::AccessKeyStatus;
use kms_domain::model::key::Key;
use kms_domain::vocabulary::{AccountId, IamKind, Principal};
use std::collections::{BTreeMap, BTreeSet};

/// The active access keys and the roles of one account, as ids.
#[derive(Default)]
struct AccountCallers<'s> {
    all: Vec<&'s str>,
    /// Those whose own policies could allow any key.
    unrestricted: Vec<&'s str>,
    /// The others, under each key id that their policies name.
    by_key_id: BTreeMap<&'s str, Vec<&'s str>>,
}

impl<'s> AccountCallers<'s> {
    fn of(state: &'s State, account: AccountId) -> Self {
        let access_keys = state
            .access_keys_of(account, None)
            .filter(|key| key.status == AccessKeyStatus::Active)
            .map(|key| {
                (
                    key.id.as_str(),
                    key.user.and_then(|user| state.iam_resource(&user)),
                )
            });
        let roles = state
            .iam_of(account, IamKind::Role)
            .filter(|role| !is_service_linked(role))
            .map(|role| (role.id.as_str(), Some(role)));
        let mut callers = Self::default();
        for (id, row) in access_keys.chain(roles) {
            callers.all.push(id);
            match row.and_then(|row| key_names_in_policies(state, row, &SERVED_ACTIONS)) {
                None => callers.unrestricted.push(id),
                Some(names) => {
                    for name in names {
                        callers.by_key_id.entry(name).or_default().push(id);
                    }
                }
            }
        }
        callers
    }
}

/// The callers of the accounts that one page has needed so far.
pub struct Callers<'s> {
    state: &'s State,
    accounts: BTreeMap<AccountId, AccountCallers<'s>>,
}

impl<'s> Callers<'s> {
    /// Reads no account until a key needs it.
    pub const fn new(state: &'s State) -> Self {
        Self {
            state,
            accounts: BTreeMap::new(),
        }
    }

    /// Returns the ids of the callers that the key's policy or grants name. In the accounts that they name, and in
    /// the key's own, it adds the callers whose policies could allow the key. No other caller is ever allowed.
    pub fn of_key(&mut self, key: &Key) -> BTreeSet<&'s str> {
        let state = self.state;
        let mut named = Named::by(state, key);
        if named.has_anyone || named.has_service {
            return self.all();
        }
        named.accounts.insert(key.name.account);
        named
            .accounts
            .extend(named.administrators.values().map(Principal::account));

        let rows = named.principals.values();
        let mut found: BTreeSet<&str> = rows.flat_map(|row| ids_of(state, row)).collect();
        let key_id = key.name.key_id.to_string();
        for account in named.accounts {
            let callers = self.of_account(account);
            found.extend(&callers.unrestricted);
            found.extend(callers.by_key_id.get(key_id.as_str()).into_iter().flatten());
        }
        found
    }

    fn all(&mut self) -> BTreeSet<&'s str> {
        let mut found = BTreeSet::new();
        for account in self.state.accounts() {
            found.extend(&self.of_account(account.id).all);
        }
        found
    }

    fn of_account(&mut self, account: AccountId) -> &AccountCallers<'s> {
        let state = self.state;
        self.accounts
            .entry(account)
            .or_insert_with(|| AccountCallers::of(state, account))
    }
}

/// The callers that act as this user or role.
fn ids_of<'s>(state: &'s State, row: &'s IamResource) -> impl Iterator<Item = &'s str> {
    let is_sampled_role = row.kind() == IamKind::Role && !row.deleted && !is_service_linked(row);
    state
        .access_keys_of_user(row.id)
        .filter(|key| key.status == AccessKeyStatus::Active)
        .map(|key| key.id.as_str())
        .chain(is_sampled_role.then(|| row.id.as_str()))
}
