//! The hypothetical callers that stand for everyone who could call with a key.

use super::named::{Named, is_service_linked};
use kms_authz::{Action, Caller, Context, Issuer, Session};
use kms_domain::model::iam::IamResource;
use kms_domain::model::identity::{AccessKey, AccessKeyStatus, IdentityId};
use kms_domain::model::key::Key;
use kms_domain::model::proxy_store::OfferedKey;
use kms_domain::vocabulary::{AccountId, IamKind, Principal};
use kms_domain::{Operation, State};
use kms_platform::identity::proxy_store_arn;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The position of the actor for unknown accounts, which follows those of all accounts.
const ANYONE_POSITION: &str = "anyone";

/// One subject of a report's rows.
pub(super) struct Actor {
    /// Sorts the actors of one key. It begins with the account, and has no spaces.
    pub(super) position: String,
    pub(super) name: String,
    pub(super) caller: Caller,
    pub(super) kind: ActorKind,
}

pub(super) enum ActorKind {
    User {
        has_access_key: bool,
    },
    /// All sessions of a role. The key policy may give the `named` ones less.
    Role {
        named: Vec<Caller>,
    },
    /// A session that the key policy or a grant names. It is listed where it differs from its `role`.
    Session {
        role: Option<Caller>,
    },
    /// The holders of an account's caller certificates, who administer it.
    Account,
    /// A certificate with a name that the key policy or a grant names. It is listed where it may do more than the `others`.
    Certificate {
        others: Vec<Caller>,
    },
    ProxyStore(OfferedKey),
}

impl ActorKind {
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::User { .. } => "user",
            Self::Role { .. } => "role",
            Self::Session { .. } => "session",
            Self::Account => "account",
            Self::Certificate { .. } => "certificate",
            Self::ProxyStore(_) => "proxy-store",
        }
    }

    /// The condition that no policy states.
    pub(super) const fn condition(&self) -> Option<&'static str> {
        match self {
            Self::User {
                has_access_key: false,
            } => Some("if the user gets a usable access key, or still has a session"),
            Self::Account => Some("if the caller has a certificate of the account"),
            Self::Certificate { .. } => Some("if the caller has a certificate with this name"),
            _ => None,
        }
    }

    /// The callers whose permissions are compared with the actor's.
    pub(super) fn related_callers(&self) -> &[Caller] {
        match self {
            Self::Role { named: callers } | Self::Certificate { others: callers } => callers,
            Self::Session { role } => role.as_slice(),
            Self::User { .. } | Self::Account | Self::ProxyStore(_) => &[],
        }
    }

    /// Whether the actor's protocol offers the action.
    pub(super) const fn can_request(&self, action: Action) -> bool {
        match (self, action) {
            (Self::ProxyStore(offer), Action::Kms(Operation::Encrypt)) => offer.encrypt,
            (Self::ProxyStore(offer), Action::Kms(Operation::Decrypt)) => offer.decrypt,
            (Self::ProxyStore(_), other) => matches!(other, Action::Kms(Operation::DescribeKey)),
            _ => true,
        }
    }
}

/// The actors of one key.
pub(super) struct Actors<'a> {
    pub(super) state: &'a State,
    pub(super) context: &'a Context,
    pub(super) key: &'a Key,
    pub(super) named: &'a Named<'a>,
}

impl Actors<'_> {
    /// The accounts in which anyone could be allowed.
    pub(super) fn accounts(&self) -> BTreeSet<AccountId> {
        let mut accounts = self.named.accounts.clone();
        accounts.extend(self.named.principals.values().map(|row| row.account));
        accounts.extend(self.named.administrators.values().map(Principal::account));
        if self.named.has_anyone {
            accounts.insert(self.key.name.account);
            accounts.extend(self.state.accounts().map(|account| account.id));
            // A condition can name an account that has only certificates, and therefore no row.
            let numbers = self.key.policy.split(|letter: char| !letter.is_ascii_digit());
            accounts.extend(numbers.filter_map(|number| number.parse::<AccountId>().ok()));
        }
        accounts
    }

    /// The actors of an account that could be allowed.
    pub(super) fn of_account(&self, account: AccountId) -> Vec<Actor> {
        let state = self.state;
        let is_admitted = self.named.has_anyone || self.named.accounts.contains(&account);
        let rows = [IamKind::Role, IamKind::User]
            .into_iter()
            .flat_map(|kind| state.iam_of(account, kind))
            .filter(|row| is_admitted || self.named.principals.contains_key(&row.id));
        let mut actors: Vec<Actor> = rows.flat_map(|row| self.of_principal(row)).collect();

        // An access key without a user administers its account.
        for key in state.access_keys_of(account, None) {
            if key.user.is_none() && self.is_usable(key) {
                actors.push(Actor {
                    position: format!("{account}/user/{}:{}", key.principal.name(), key.id),
                    name: key.principal.to_string(),
                    caller: self.holder_of(key),
                    kind: ActorKind::User { has_access_key: true },
                });
            }
        }

        let administrators = self.named.administrators.values();
        for principal in administrators.filter(|principal| principal.account() == account) {
            actors.push(certificate(principal.clone(), None));
        }
        actors.extend(administrator(account));
        actors.extend(self.proxy_stores(account));
        actors
    }

    /// A user and a certificate with its name, or a role and its named sessions.
    pub(super) fn of_principal(&self, row: &IamResource) -> Vec<Actor> {
        match row.kind() {
            IamKind::Role if is_service_linked(row) => Vec::new(),
            IamKind::Role => self.of_role(row),
            _ => self.of_user(row),
        }
    }

    fn of_user(&self, user: &IamResource) -> Vec<Actor> {
        let key = self
            .state
            .access_keys_of_user(user.id)
            .find(|key| self.is_usable(key));
        // Sessions outlive the access key that started them.
        let Some(caller) = key
            .map(|key| self.holder_of(key))
            .or_else(|| self.session(user, ""))
        else {
            return Vec::new();
        };

        let mut actors = Vec::new();
        if self.named.principals.contains_key(&user.id)
            && let Ok(principal) = format!("arn:aws:iam::{}:user/{}", user.account, user.name).parse()
        {
            actors.push(certificate(principal, Some(caller.clone())));
        }
        actors.push(Actor {
            position: format!("{}/user/{}", user.account, user.name),
            name: user.arn(),
            caller,
            kind: ActorKind::User {
                has_access_key: key.is_some(),
            },
        });
        actors
    }

    fn of_role(&self, role: &IamResource) -> Vec<Actor> {
        let Some(any) = self.session(role, Caller::ANY_NAME) else {
            return Vec::new();
        };
        let in_policy = self.named.sessions_in_policy.get(&role.id).into_iter().flatten();
        let in_grants = self.named.sessions_in_grants.get(&role.id).into_iter().flatten();

        let names: BTreeSet<&String> = in_policy.clone().chain(in_grants).collect();
        let sessions = names
            .into_iter()
            .filter_map(|name| self.of_session(role, name, Some(any.clone())));
        let mut actors: Vec<Actor> = sessions.collect();
        actors.push(Actor {
            position: format!("{}/role/{}", role.account, role.name),
            name: role.arn(),
            caller: any,
            kind: ActorKind::Role {
                named: in_policy.filter_map(|name| self.session(role, name)).collect(),
            },
        });
        actors
    }

    /// One session of a role. Without `any` session to compare it with, all its access is listed.
    pub(super) fn of_session(&self, role: &IamResource, name: &str, any: Option<Caller>) -> Option<Actor> {
        Some(Actor {
            position: format!("{}/role/{}/{name}", role.account, role.name),
            name: role.session_arn(name),
            caller: self.session(role, name)?,
            kind: ActorKind::Session { role: any },
        })
    }

    /// Stands for the certificates of all accounts other than the `known` ones, if the policy allows `*`.
    pub(super) fn anyone(&self, known: &BTreeSet<AccountId>) -> Option<Actor> {
        if !self.named.has_anyone {
            return None;
        }
        let mut accounts = (0..=999_999_999_999_u64)
            .rev()
            .map_while(|id| format!("{id:012}").parse().ok());
        Some(Actor {
            position: ANYONE_POSITION.to_owned(),
            name: "*".to_owned(),
            ..administrator(accounts.find(|account| !known.contains(account))?)?
        })
    }

    fn proxy_stores(&self, account: AccountId) -> impl Iterator<Item = Actor> {
        let key = self.key.name;
        let stores = self.state.proxy_stores();
        stores
            .filter(move |store| store.account == account && account == key.account)
            .filter_map(move |store| {
                let offer = store.keys.iter().find(|offer| offer.key_id == key.key_id)?;
                let name = proxy_store_arn(store);
                Some(Actor {
                    position: format!("{account}/proxy-store/{}", store.name),
                    caller: Caller::ProxyStore {
                        principal: name.parse().ok()?,
                        access_key_id: store.credentials.first()?.access_key_id.clone(),
                    },
                    name,
                    kind: ActorKind::ProxyStore(*offer),
                })
            })
    }

    fn is_usable(&self, key: &AccessKey) -> bool {
        let addressed = self.context.addressed_region.as_ref();
        key.status == AccessKeyStatus::Active
            && !self.state.is_blocked(IdentityId::AccessKey(key.id), addressed)
    }

    fn holder_of(&self, key: &AccessKey) -> Caller {
        Caller::AccessKey {
            principal: self.state.principal_of(key),
            id: key.id,
        }
    }

    fn session(&self, of: &IamResource, name: &str) -> Option<Caller> {
        let session = Session::simulated(of, name, Issuer::ThisRegion, self.context.time).ok()?;
        Some(Caller::Session(Arc::new(session)))
    }
}

/// The holder of any certificate of the account.
pub(super) fn administrator(account: AccountId) -> Option<Actor> {
    let principal = format!("arn:aws:iam::{account}:user/{}", Caller::ANY_NAME);
    Some(Actor {
        position: format!("{account}/account"),
        name: format!("arn:aws:iam::{account}:root"),
        caller: Caller::Administrator(principal.parse().ok()?),
        kind: ActorKind::Account,
    })
}

fn certificate(principal: Principal, user: Option<Caller>) -> Actor {
    let any = administrator(principal.account()).map(|actor| actor.caller);
    Actor {
        position: format!("{}/user/{}:certificate", principal.account(), principal.name()),
        name: principal.to_string(),
        caller: Caller::Administrator(principal),
        kind: ActorKind::Certificate {
            others: user.into_iter().chain(any).collect(),
        },
    }
}
