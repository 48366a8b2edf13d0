//! Finds the key and the principal that a request asks about.

use super::actors::{Actor, Actors, administrator};
use super::named::{Named, principal_named};
use crate::stand_in::check_shared;
use kms_authz::{Action, key_names_in_policies};
use kms_domain::model::iam::IamResource;
use kms_domain::model::key::{Key, KeyName};
use kms_domain::vocabulary::{AccountId, AliasName, IamKind, KeyReference, RegionName};
use kms_domain::{KmsError, State};
use kms_policy::{ActionSet, SessionArn};
use std::collections::BTreeMap;

/// Finds this site's copy of a key. An alias name is looked up in `region`, among all accounts.
pub(super) fn find_key(
    state: &State,
    reference: &KeyReference,
    region: &RegionName,
) -> Result<KeyName, KmsError> {
    let found = match reference {
        KeyReference::KeyId(key_id) => state.key_of_any_account(*key_id).map(|key| key.name),
        KeyReference::KeyArn(arn) => Some(KeyName {
            account: arn.account,
            key_id: arn.key_id,
        }),
        KeyReference::AliasArn(arn) => key_with_alias(state, &arn.region, arn.account, &arn.alias),
        KeyReference::Alias(alias) => {
            let accounts = state.accounts_with_keys(KeyName::FIRST.account);
            let mut keys = accounts.filter_map(|account| key_with_alias(state, region, account, alias));
            match (keys.next(), keys.next()) {
                (Some(one), Some(other)) => {
                    return Err(KmsError::Validation(format!(
                        "accounts {} and {} both have {alias}: give its ARN, such as arn:aws:kms:{region}:{}:{alias}",
                        one.account, other.account, one.account
                    )));
                }
                (one, _) => one,
            }
        }
    };
    found
        .filter(|name| state.key(name).is_some_and(|key| key.kmip.is_none()))
        .ok_or_else(|| KmsError::NotFound("There is no such key or alias.".to_owned()))
}

fn key_with_alias(
    state: &State,
    region: &RegionName,
    account: AccountId,
    alias: &AliasName,
) -> Option<KeyName> {
    let addressed = Some(region).filter(|region| state.region().is_some_and(|own| own.name != **region));
    let resolved = state
        .resolve_for(account, &KeyReference::Alias(alias.clone()), addressed)
        .ok()?;

    // This site's own alias of that name may lead to another key than the one in `region`.
    let is_of_region = addressed.is_none_or(|addressed| check_shared(state, &resolved, addressed).is_ok());
    is_of_region.then(|| resolved.name())
}

/// The principal whose keys are listed.
pub(super) struct Subject<'s> {
    account: AccountId,
    /// The user or role. `None` for the account itself.
    row: Option<&'s IamResource>,
    session: Option<&'s str>,
    /// The actions that the principal's own policies could allow on any key.
    on_any_key: ActionSet,
    /// The further actions that they could allow, by key id.
    on_named_keys: BTreeMap<&'s str, ActionSet>,
}

impl<'s> Subject<'s> {
    pub(super) fn find(state: &'s State, name: &'s str, actions: &[Action]) -> Result<Self, KmsError> {
        let in_arn = name
            .strip_prefix("arn:aws:iam::")
            .and_then(|rest| rest.strip_suffix(":root"));
        let row = principal_named(state, name)
            .filter(|row| !row.deleted && matches!(row.kind(), IamKind::User | IamKind::Role));
        let account = row
            .map(|row| row.account)
            .or_else(|| in_arn.unwrap_or(name).parse().ok());
        let account = account.ok_or_else(|| {
            KmsError::NotFound(format!(
                "There is no such user, role or account: {name:.256}. Give its ID, or an ARN such as \
                 arn:aws:iam::ACCOUNT:user/NAME: see `kmsctl policy access --help`."
            ))
        })?;

        let mut subject = Self {
            account,
            row,
            session: SessionArn::of(name).map(|session| session.name),
            on_any_key: 0,
            on_named_keys: BTreeMap::new(),
        };
        for (position, action) in actions.iter().enumerate() {
            match row.and_then(|row| key_names_in_policies(state, row, &[action.to_string()])) {
                None => subject.on_any_key |= 1 << position,
                Some(keys) => {
                    for key_id in keys {
                        *subject.on_named_keys.entry(key_id).or_default() |= 1 << position;
                    }
                }
            }
        }
        Ok(subject)
    }

    /// Returns the actions that are worth evaluating on a key. For most keys there are none.
    pub(super) fn actions_on(&self, key: &Key, named: &Named<'_>) -> ActionSet {
        if named.has_anyone || self.row.is_some_and(|row| named.principals.contains_key(&row.id)) {
            return ActionSet::MAX;
        }
        if !named.accounts.contains(&self.account) {
            return 0;
        }

        let on_this_key = self.on_named_keys.get(key.name.key_id.to_string().as_str());
        self.on_any_key | on_this_key.copied().unwrap_or(0)
    }

    pub(super) fn actors(&self, actors: &Actors<'_>) -> Vec<Actor> {
        match (self.row, self.session) {
            (Some(role), Some(session)) => Vec::from_iter(actors.of_session(role, session, None)),
            (Some(row), None) => actors.of_principal(row),
            (None, _) => Vec::from_iter(administrator(self.account)),
        }
    }
}
