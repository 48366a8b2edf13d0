//! Decides what must happen for a lost revocation to be in force again.

use super::iam;
use crate::model::command::{
    ChangeKmipObject, DeleteAlias, EndGrant, OfferKey, PutKeyPolicy, PutRevocationList, SetAccessKeyStatus,
    SetAccountStatus, SetAlias, TagResource, UntagResource, WithdrawKey,
};
use crate::model::identity::{AccessKeyStatus, AccountStatus, IdentityId};
use crate::model::kmip::KmipObject;
use crate::model::lost_revocations::{LostAlias, LostKeyTag, LostKmipState, NewerIamResource, Revocation};
use crate::model::proxy_store::OfferedKey;
use crate::vocabulary::KmipState;
use crate::{Command, State};

/// The way to apply an outstanding revocation.
pub(crate) enum Remedy {
    /// Run an ordinary command.
    Run(Box<Command>),
    /// Leave it to the operator, with this advice.
    Manual(&'static str),
}

impl Revocation {
    /// Whether `state` gives the access that this revocation took away.
    pub(crate) fn is_outstanding(&self, state: &State) -> bool {
        self.remedy(state).is_some()
    }

    /// The identity that applying it changes.
    pub(crate) fn identity(&self) -> Option<IdentityId> {
        match self {
            Self::Account(id) => Some(IdentityId::Account(*id)),
            Self::InactiveAccessKey(id) | Self::DeletedAccessKey(id) => Some(IdentityId::AccessKey(*id)),
            Self::IamSetting(lost) => Some(IdentityId::IamResource(lost.id)),
            Self::IamResource(id) | Self::NewerIamResource(NewerIamResource { id, .. }) => {
                Some(IdentityId::IamResource(*id))
            }
            _ => None,
        }
    }

    /// Whether it concerns something that is newer than `state`. Any grant of a range may still be missing.
    pub(crate) fn lacks_subject(&self, state: &State) -> bool {
        match self {
            Self::Key(key) | Self::KmipValue(key) => state.key(key).is_none(),
            Self::KmipState(lost) => state.key(&lost.key).is_none(),
            Self::Grants(_) => true,
            Self::Block(block) => state.home_row(block.of).is_none(),
            _ => self.identity().is_some_and(|id| state.home_row(id).is_none()),
        }
    }

    /// Whether applying it can also grant access, because it writes a setting, removes a Deny statement, or
    /// removes a tag or an alias that such a statement may test.
    pub fn can_grant(&self, state: &State) -> bool {
        match self {
            Self::KeyPolicy(_) | Self::KeyTag(_) | Self::Alias(_) => true,
            Self::IamSetting(change) => iam::can_grant(state, change),
            Self::Key(_)
            | Self::Grant(_)
            | Self::Grants(_)
            | Self::KmipValue(_)
            | Self::KmipState(_)
            | Self::Account(_)
            | Self::InactiveAccessKey(_)
            | Self::DeletedAccessKey(_)
            | Self::IamResource(_)
            | Self::NewerIamResource(_)
            | Self::Block(_)
            | Self::Offer(_)
            | Self::ProxyCredential(_)
            | Self::Certificates(_)
            | Self::Peer(_)
            | Self::Manual(_) => false,
        }
    }

    /// Returns `None` if the revocation is in force, or if its subject does not exist.
    pub(crate) fn remedy(&self, state: &State) -> Option<Remedy> {
        match self {
            Self::Key(name) => {
                let key = state.key(name)?;
                run_if(key.enabled && key.deletion.is_none(), Command::DisableKey(*name))
            }
            Self::KeyPolicy(lost) => {
                replace(&state.key(&lost.key)?.policy, &lost.restored, &lost.later, || {
                    Command::PutKeyPolicy(PutKeyPolicy {
                        key: lost.key,
                        policy: lost.later.to_string(),
                    })
                })
            }
            Self::KeyTag(lost) => key_tag(state, lost),
            Self::Alias(lost) => alias(state, lost),
            Self::Grant(end) => run_if(
                state.grant(&end.key, &end.id).is_some(),
                Command::EndGrant(end.clone()),
            ),
            Self::Grants(range) => {
                let mut live = state
                    .grants
                    .range((range.key, range.first)..=(range.key, range.last));
                let (&(key, id), _) = live.next()?;
                run_if(true, Command::EndGrant(EndGrant { key, id }))
            }
            Self::KmipValue(name) => {
                let key = state.key(name)?;
                let is_served = key.deletion.is_none() && !key.is_disabled_kmip_object();
                let change = ChangeKmipObject {
                    key: *name,
                    revision: key.revisions.authz,
                    object: KmipObject {
                        is_disabled: true,
                        ..key.recorded_kmip_object()?
                    },
                };
                run_if(is_served, Command::ChangeKmipObject(Box::new(change)))
            }
            Self::KmipState(lost) => kmip_state(state, lost),
            Self::Account(id) => run_if(
                state.account(*id)?.status == AccountStatus::Active,
                Command::SetAccountStatus(SetAccountStatus {
                    id: *id,
                    enabled: false,
                }),
            ),
            Self::InactiveAccessKey(id) => run_if(
                state.access_key(id)?.status == AccessKeyStatus::Active,
                Command::SetAccessKeyStatus(SetAccessKeyStatus {
                    id: *id,
                    enabled: false,
                }),
            ),
            Self::DeletedAccessKey(id) => run_if(
                state.access_key(id)?.status != AccessKeyStatus::Deleted,
                Command::DeleteAccessKey(*id),
            ),
            Self::IamSetting(lost) => iam::remedy(state, lost),
            Self::IamResource(id) | Self::NewerIamResource(NewerIamResource { id, .. }) => {
                let row = state.iam_resource(id)?;
                run_if(!row.deleted, Command::PutIamResource(Box::new(row.ended())))
            }
            Self::Block(block) => {
                state.home_row(block.of)?;
                let is_blocked = state
                    .blocks
                    .get(&block.of)
                    .is_some_and(|held| held.all_regions || !block.all_regions);
                run_if(!is_blocked, Command::BlockIdentity(Box::new(block.clone())))
            }
            Self::Offer(lost) => offer(state, lost),
            Self::ProxyCredential(removal) => {
                let held = state
                    .proxy_stores
                    .get(&removal.store)?
                    .credential(&removal.access_key_id);
                run_if(held.is_some(), Command::RemoveProxyCredential(removal.clone()))
            }
            Self::Certificates(list) => {
                let put = PutRevocationList {
                    list: list.clone(),
                    replaces: Vec::new(),
                };
                run_if(
                    !state.revocation_lists.contains_key(&list.id),
                    Command::PutRevocationList(Box::new(put)),
                )
            }
            // Unpairing has its own approval and checks.
            Self::Peer(name) => state
                .peer(name)
                .map(|_| Remedy::Manual("run `kmsctl region unpair`")),
            Self::Manual(_) => Some(Remedy::Manual("do this by hand, and then discard the item")),
        }
    }
}

fn run_if(is_needed: bool, command: Command) -> Option<Remedy> {
    is_needed.then(|| Remedy::Run(Box::new(command)))
}

/// Replaces a restored value with the lost one. It never overwrites a third value, which may be a newer
/// revocation.
pub(super) fn replace<T: PartialEq>(
    current: T,
    restored: T,
    later: T,
    command: impl FnOnce() -> Command,
) -> Option<Remedy> {
    if current == later {
        None
    } else if current == restored {
        Some(Remedy::Run(Box::new(command())))
    } else {
        Some(Remedy::Manual(
            "the setting has changed since the restore: have its owner check it, and then discard the item",
        ))
    }
}

fn key_tag(state: &State, lost: &LostKeyTag) -> Option<Remedy> {
    let key = lost.key;
    let name = lost.name.clone();
    let current = state.key(&key)?.tags.get(&name);

    replace(
        current,
        lost.restored.as_ref(),
        lost.later.as_ref(),
        || match lost.later.clone() {
            Some(value) => Command::TagResource(TagResource {
                key,
                tags: vec![(name, value)],
            }),
            None => Command::UntagResource(UntagResource {
                key,
                tag_keys: vec![name],
            }),
        },
    )
}

fn alias(state: &State, lost: &LostAlias) -> Option<Remedy> {
    let account = lost.restored.account;
    let alias = lost.alias.clone();
    let is_unchanged = state.alias(account, &alias)?.key_id == lost.restored.key_id;

    let command = match lost.later {
        Some(key) => Command::UpdateAlias(SetAlias { alias, key }),
        None => Command::DeleteAlias(DeleteAlias { account, alias }),
    };
    run_if(is_unchanged, command)
}

/// Gives an object the lost compromise and the earlier deactivation date. It never destroys the object.
fn kmip_state(state: &State, lost: &LostKmipState) -> Option<Remedy> {
    let (key, held) = state.kmip_object(&lost.key)?;
    let later = &lost.later;
    if key.deletion.is_some() || held.state == KmipState::Compromised {
        return None;
    }

    let mut object = held.clone();
    if later.compromise_date.is_some() {
        object.state = KmipState::Compromised;
        object.compromise_date = later.compromise_date;
    } else if held.state == KmipState::Deactivated {
        return None;
    } else if later.revocation.is_some() {
        object.state = KmipState::Deactivated;
    }
    object.deactivation_date = held
        .deactivation_date
        .into_iter()
        .chain(later.deactivation_date)
        .min();
    let is_changed = object != *held;

    object.revocation.clone_from(&later.revocation);
    object.last_change_date = held.last_change_date.max(later.last_change_date);
    let change = ChangeKmipObject {
        key: lost.key,
        revision: key.revisions.authz,
        object,
    };
    run_if(is_changed, Command::ChangeKmipObject(Box::new(change)))
}

fn offer(state: &State, lost: &OfferKey) -> Option<Remedy> {
    let store = lost.store.clone();
    let key_id = lost.offer.key_id;
    let held = state.proxy_stores.get(&store)?.offer(key_id)?;
    let offer = OfferedKey {
        key_id,
        encrypt: held.encrypt && lost.offer.encrypt,
        decrypt: held.decrypt && lost.offer.decrypt,
    };

    let is_narrower = offer != *held;
    if offer.encrypt || offer.decrypt {
        run_if(is_narrower, Command::OfferKey(OfferKey { store, offer }))
    } else {
        run_if(is_narrower, Command::WithdrawKey(WithdrawKey { store, key_id }))
    }
}
