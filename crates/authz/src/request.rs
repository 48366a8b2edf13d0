//! What is asked: by whom, from where and when, for what, on what.

use crate::{ConfiguredServices, Parameters, Session, WebIdentity};
use kms_domain::grant::Grant;
use kms_domain::key::KeyName;
use kms_domain::vocabulary::tags::Tags;
use kms_domain::vocabulary::{
    AccessKeyId, AccountId, AliasName, EncryptionContext, Principal, RegionName, Timestamp,
};
use kms_domain::{Guard, Operation, Resolved, State};
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

/// Who asks, as authentication found. A [`Caller`] is made only from a verified certificate or signature.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Caller {
    /// Holds a certificate of the client CA: the administrator of the principal's account.
    Administrator(Principal),
    /// Signed the request with an access key that was at this revision when the signature was verified: administers
    /// the principal's account while access key and account are active.
    AccessKey {
        /// The access key's principal.
        principal: Principal,
        /// Which access key.
        id: AccessKeyId,
        /// Its revision.
        revision: u64,
    },
    /// Signed the request with the temporary credentials of a session, whose token held when the signature was verified.
    Session(Arc<Session>),
    /// Shows a token of a provider of web identities.
    WebIdentity(Arc<WebIdentity>),
    /// Holds a certificate of the admin CA: runs the service, and has no rights on anybody's keys.
    Operator(Principal),
}

impl Caller {
    /// The authenticated principal.
    pub fn principal(&self) -> &Principal {
        match self {
            Self::Administrator(principal)
            | Self::AccessKey { principal, .. }
            | Self::Operator(principal) => principal,
            Self::Session(session) => &session.principal,
            Self::WebIdentity(identity) => &identity.provider,
        }
    }

    /// Names in the guard what is read of the caller, absence included. A certificate is good without an account's
    /// row, but not against one.
    pub(crate) fn add_to(&self, state: &State, guard: &mut Guard) {
        match self {
            Self::Operator(_) => return,
            // Its role, user or provider is named with its policies.
            Self::Administrator(_) | Self::WebIdentity(_) => {}
            Self::Session(session) => session.lasting.guard_origins(state, guard),
            Self::AccessKey { id, .. } => {
                let revision = state.access_key(id).map(|row| row.revision);
                guard.access_keys.push((*id, revision));
            }
        }
        let account = self.principal().account();
        let revision = state.account(account).map(|row| row.revision);
        guard.accounts.push((account, revision));
    }
}

/// What a caller wants to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// An operation of the service model.
    Kms(Operation),
    /// ReEncrypt, for the key of the ciphertext.
    ReEncryptFrom,
    /// ReEncrypt, for the key of the new ciphertext.
    ReEncryptTo,
    /// An operation of AWS IAM, by its name.
    Iam(&'static str),
    /// A call of the operators' API, by its name.
    Operate(&'static str),
    /// An operation of AWS STS that begins a session, by its name.
    Sts(&'static str),
    /// To hear who it is.
    GetCallerIdentity,
    /// LookupEvents of AWS CloudTrail: what became of the account's calls.
    LookupEvents,
}

impl Action {
    /// Its name, as its API spells it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Kms(operation) => operation.as_str(),
            Self::ReEncryptFrom => "ReEncryptFrom",
            Self::ReEncryptTo => "ReEncryptTo",
            Self::Operate(name) | Self::Iam(name) | Self::Sts(name) => name,
            Self::GetCallerIdentity => "GetCallerIdentity",
            Self::LookupEvents => "LookupEvents",
        }
    }
}

impl From<Operation> for Action {
    fn from(operation: Operation) -> Self {
        Self::Kms(operation)
    }
}

impl fmt::Display for Action {
    /// As policies name it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let service = match self {
            Self::Kms(_) | Self::ReEncryptFrom | Self::ReEncryptTo => "kms",
            Self::Iam(_) => "iam",
            Self::Operate(_) => "operate",
            Self::Sts(_) | Self::GetCallerIdentity => "sts",
            Self::LookupEvents => "cloudtrail",
        };
        write!(f, "{service}:{}", self.name())
    }
}

/// What an action is done to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Resource {
    /// The account itself: CreateKey, ListKeys, ListAliases, GenerateRandom.
    Account(AccountId),
    /// A key, and the alias through which it was named.
    Key(Resolved),
    /// A key that is not there. Decided like one that is, so that a caller without rights learns nothing from it.
    AbsentKey(KeyName),
    /// An alias as such, there or not: DeleteAlias, and a `KeyId` naming an unknown alias.
    Alias(AccountId, AliasName),
    /// A user, a group, a role or a managed policy by its ARN, there or not; of an account.
    Iam(AccountId, String),
    /// A role that somebody wants to assume, by its ARN, there or not; of an account.
    Role(AccountId, String),
    /// The region that answers: its nodes, its accounts, whom it trusts.
    Region,
    /// The caller itself.
    Caller,
}

impl Resource {
    /// The account that owns it, if it is an account's.
    pub fn account(&self) -> Option<AccountId> {
        match self {
            Self::Account(account)
            | Self::Alias(account, _)
            | Self::Iam(account, _)
            | Self::Role(account, _) => Some(*account),
            Self::Key(resolved) => Some(resolved.name().account),
            Self::AbsentKey(name) => Some(name.account),
            Self::Region | Self::Caller => None,
        }
    }

    /// Its ARN as policies name it. What is done to no key in particular is done to all that an account has in the region.
    pub fn arn(&self, region: &RegionName) -> String {
        match self {
            Self::Account(account) => format!("arn:aws:kms:{region}:{account}:*"),
            Self::Key(resolved) => resolved.arn.to_string(),
            Self::AbsentKey(name) => format!("arn:aws:kms:{region}:{}:key/{}", name.account, name.key_id),
            Self::Alias(account, alias) => format!("arn:aws:kms:{region}:{account}:{alias}"),
            Self::Iam(_, arn) | Self::Role(_, arn) => arn.clone(),
            Self::Region | Self::Caller => "*".to_owned(),
        }
    }

    /// A key or role as callers see it who may not know whether it is there; `None` for what is named by something that only its account knows.
    pub(crate) fn as_absent(&self) -> Option<Self> {
        match self {
            Self::Key(resolved) if resolved.alias.is_none() => Some(Self::AbsentKey(resolved.name())),
            Self::AbsentKey(name) => Some(Self::AbsentKey(*name)),
            Self::Role(account, arn) => Some(Self::Iam(*account, arn.clone())),
            _ => None,
        }
    }

    /// Names in the guard what was read of this resource, absence included.
    pub(crate) fn add_to(&self, state: &State, guard: &mut Guard) {
        match self {
            Self::Account(_) | Self::Iam(..) | Self::Role(..) | Self::Region | Self::Caller => {}
            Self::Key(resolved) => resolved.add_to(guard),
            Self::AbsentKey(name) => guard.keys.push((*name, None)),
            Self::Alias(account, alias) => {
                let revision = state.alias(*account, alias).map(|row| row.revision);
                guard.aliases.push((*account, alias.clone(), revision));
            }
        }
    }
}

impl fmt::Display for Resource {
    /// For records and operators.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Account(account) => write!(f, "account {account}"),
            Self::Key(resolved) => write!(f, "{}", resolved.arn),
            Self::AbsentKey(name) => write!(f, "absent key {} of account {}", name.key_id, name.account),
            Self::Alias(account, alias) => write!(f, "{alias} of account {account}"),
            Self::Iam(_, arn) | Self::Role(_, arn) => f.write_str(arn),
            Self::Region => f.write_str("the region"),
            Self::Caller => f.write_str("the caller"),
        }
    }
}

/// Who asks, from where and when: the same for all that one call asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Context {
    /// Who asks.
    pub caller: Caller,
    /// The address that the call came from.
    pub source: IpAddr,
    /// When it came, by the answering node's clock.
    pub time: Timestamp,
    /// The region that was asked.
    pub region: RegionName,
    /// Whether it came over TLS.
    pub is_secure: bool,
    /// What the caller says it uses.
    pub user_agent: Option<Arc<str>>,
    /// The services in the configuration of the node that answers.
    pub services: ConfiguredServices,
}

/// One question for the evaluator.
#[derive(Debug, Clone)]
pub struct Request<'a> {
    /// Who asks, from where and when.
    pub context: &'a Context,
    /// For what.
    pub action: Action,
    /// Everything that it is done to; all of it must be allowed. Never empty: an operation without a key acts on the
    /// caller's account.
    pub resources: Vec<Resource>,
    /// The encryption context that comes with it, if it knows one.
    pub encryption_context: Option<&'a EncryptionContext>,
    /// The tags that it would set.
    pub tags: Option<&'a Tags>,
    /// What else conditions may read of it.
    pub parameters: &'a Parameters,
    /// The grant that it would make or end.
    pub grant: Option<&'a Grant>,
}
