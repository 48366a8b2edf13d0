//! The input to authorization: caller, action, resources and request context.

use crate::{ConfiguredServices, Parameters, Session, WebIdentity, condition_parameters};
use kms_domain::key_states::{KeyState, verdict};
use kms_domain::model::grant::Grant;
use kms_domain::model::identity::{Creator, IdentityId};
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::tags::Tags;
use kms_domain::vocabulary::{
    AccessKeyId, AccountId, AliasName, EncryptionContext, IamId, KeyId, KmipOperation, KmipScope, Principal,
    RegionName, Timestamp,
};
use kms_domain::{Guard, KmsError, Operation, Resolved, State};
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

/// An authenticated caller. The server creates one only from a verified certificate, signature or token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Caller {
    /// The holder of a certificate from the client CA, who is an administrator of the principal's account.
    Administrator(Principal),
    /// A caller that signed the request with an access key. It is valid while the access key and its account
    /// are active.
    AccessKey {
        /// The access key's principal.
        principal: Principal,
        /// The access key id.
        id: AccessKeyId,
    },
    /// A caller that signed the request with temporary credentials and presented a valid session token.
    Session(Arc<Session>),
    /// A caller that presented a token from an OpenID Connect provider.
    WebIdentity(Arc<WebIdentity>),
    /// The holder of a certificate from the admin CA, who administers the region and has no permissions on
    /// keys.
    Operator(Principal),
    /// Another KMS that signed an XKS request with a proxy store's credential. The server admits it only to
    /// the keys that the store offers. On those, it is restricted only by the key policy, like an
    /// administrator of the store's account.
    ProxyStore {
        /// `arn:aws:iam::ACCOUNT:proxy-store/NAME`.
        principal: Principal,
        /// The credential's access key id.
        access_key_id: String,
    },
    /// The holder of a certificate from the KMIP CA, who has only the permissions of the user that it names.
    KmipClient {
        /// The user's ARN, in the certificate's account.
        principal: Principal,
        /// The user's unique id.
        user: IamId,
    },
}

impl Caller {
    /// The name of a hypothetical session or certificate that stands for all others. No policy can name it.
    pub const ANY_NAME: &'static str = "<any>";

    /// The authenticated principal.
    pub fn principal(&self) -> &Principal {
        match self {
            Self::Administrator(principal)
            | Self::AccessKey { principal, .. }
            | Self::ProxyStore { principal, .. }
            | Self::KmipClient { principal, .. }
            | Self::Operator(principal) => principal,
            Self::Session(session) => &session.principal,
            Self::WebIdentity(identity) => &identity.provider,
        }
    }

    /// Describes the caller as the creator of an access key.
    pub fn as_creator(&self) -> Creator {
        let access_key = match self {
            Self::AccessKey { id, .. } => Some(*id),
            Self::Session(session) => session.inherited.origins.iter().find_map(|origin| match origin {
                IdentityId::AccessKey(id) => Some(*id),
                IdentityId::Account(_) | IdentityId::IamResource(_) => None,
            }),
            Self::Administrator(_)
            | Self::WebIdentity(_)
            | Self::Operator(_)
            | Self::ProxyStore { .. }
            | Self::KmipClient { .. } => None,
        };
        Creator {
            principal: self.principal().clone(),
            access_key,
        }
    }

    /// Adds the caller's rows to the guard, including absent ones. A certificate is valid if its account has
    /// no row, but not if the row is disabled or deleted.
    pub(crate) fn add_to(&self, state: &State, guard: &mut Guard) {
        match self {
            Self::Operator(_) => return,
            // The user, role or provider row is added when the policies are collected.
            Self::Administrator(_)
            | Self::WebIdentity(_)
            | Self::ProxyStore { .. }
            | Self::KmipClient { .. } => {}
            Self::Session(session) => session.inherited.guard_origins(state, guard),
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

/// The action that a caller requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// An AWS KMS operation.
    Kms(Operation),
    /// A KMIP operation.
    Kmip(KmipOperation),
    /// A KMIP request that is malformed or unsupported. It is only audited.
    KmipUnknown,
    /// ReEncrypt, on the source key.
    ReEncryptFrom,
    /// ReEncrypt, on the destination key.
    ReEncryptTo,
    /// An AWS IAM operation, by name.
    Iam(&'static str),
    /// An admin API operation, by name.
    Operate(&'static str),
    /// An AWS STS action that starts a session, by name.
    Sts(&'static str),
    /// GetCallerIdentity of AWS STS.
    GetCallerIdentity,
    /// LookupEvents of AWS CloudTrail, which searches the account's audit records.
    LookupEvents,
}

impl Action {
    /// The actions that are authorized on a key.
    pub fn on_keys() -> impl Iterator<Item = Self> {
        let is_on_key = |operation: &Operation| {
            let has_key_states = verdict(*operation, KeyState::Enabled).is_some();
            has_key_states && !matches!(operation, Operation::ReEncrypt | Operation::ListAliases)
        };
        let operations = Operation::ALL.iter().copied().filter(is_on_key).map(Self::Kms);
        operations.chain([Self::ReEncryptFrom, Self::ReEncryptTo])
    }

    /// Finds one of [`Self::on_keys`] by a name such as `kms:Decrypt`, without regard to case.
    ///
    /// # Errors
    /// [`KmsError::Validation`] if there is none.
    pub fn on_key_named(name: &str) -> Result<Self, KmsError> {
        let found = Self::on_keys().find(|action| action.to_string().eq_ignore_ascii_case(name));
        found.ok_or_else(|| {
            KmsError::Validation(format!(
                "{name:.64} is not an action on a key; use one such as kms:Decrypt or kms:ReEncryptFrom"
            ))
        })
    }

    /// The operation that defines the condition keys of an action on a key. Both ReEncrypt actions use those of Encrypt.
    pub const fn key_operation(self) -> Operation {
        match self {
            Self::Kms(operation) => operation,
            _ => Operation::Encrypt,
        }
    }

    /// Whether a call for this action on a key has an encryption context.
    pub fn has_encryption_context(self) -> bool {
        condition_parameters(self.key_operation())
            .iter()
            .any(|(key, ..)| *key == "kms:encryptionalgorithm")
    }

    /// The prefix of the action in policies, such as `kms`.
    pub(crate) const fn service(self) -> &'static str {
        match self {
            Self::Kms(_) | Self::Kmip(_) | Self::KmipUnknown | Self::ReEncryptFrom | Self::ReEncryptTo => {
                "kms"
            }
            Self::Iam(_) => "iam",
            Self::Operate(_) => "operate",
            Self::Sts(_) | Self::GetCallerIdentity => "sts",
            Self::LookupEvents => "cloudtrail",
        }
    }

    /// The action's name without the service prefix.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Kms(operation) => operation.as_str(),
            Self::Kmip(operation) => operation.as_str(),
            Self::KmipUnknown => "KmipUnknown",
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

impl From<KmipOperation> for Action {
    fn from(operation: KmipOperation) -> Self {
        Self::Kmip(operation)
    }
}

impl fmt::Display for Action {
    /// Formats the action as policies write it, such as `kms:Encrypt`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.service(), self.name())
    }
}

/// The target of an action.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Resource {
    /// The account itself: CreateKey, ListKeys, ListAliases, GenerateRandom.
    Account(AccountId),
    /// An existing key, with the alias that the request used for it, if any.
    Key(Resolved),
    /// A key that does not exist. It is evaluated like an existing key, so that an unauthorized caller cannot
    /// learn which keys exist.
    AbsentKey(KeyName),
    /// A grant of this key that an earlier attempt of the same request has retired. The permission may have come
    /// from the grant itself, so the retry needs only a valid caller.
    RetiredGrant(KeyName),
    /// An alias itself, which need not exist. Used by the alias operations, and when a `KeyId` names an
    /// unknown alias.
    Alias(AccountId, AliasName),
    /// A KMIP object, which need not exist, or without an id its whole scope.
    Kmip(AccountId, KmipScope, Option<KeyId>),
    /// An IAM resource, by owning account and ARN. It need not exist.
    Iam(AccountId, String),
    /// A role to assume, by owning account and ARN. It need not exist.
    Role(AccountId, String),
    /// This region, as administered by operators: its nodes, accounts and peers.
    Region,
    /// The caller's own identity.
    Caller,
}

impl Resource {
    /// The account that owns the resource, if any.
    pub fn account(&self) -> Option<AccountId> {
        match self {
            Self::Account(account)
            | Self::Alias(account, _)
            | Self::Kmip(account, ..)
            | Self::Iam(account, _)
            | Self::Role(account, _) => Some(*account),
            Self::Key(resolved) => Some(resolved.name().account),
            Self::AbsentKey(name) | Self::RetiredGrant(name) => Some(name.account),
            Self::Region | Self::Caller => None,
        }
    }

    /// The ARN that policies match. An action on the account uses a wildcard ARN for all its resources in the
    /// region.
    pub fn arn(&self, region: &RegionName) -> String {
        match self {
            Self::Account(account) => format!("arn:aws:kms:{region}:{account}:*"),
            Self::Key(resolved) => resolved.arn.to_text(),
            Self::AbsentKey(name) | Self::RetiredGrant(name) => {
                format!("arn:aws:kms:{region}:{}:key/{}", name.account, name.key_id)
            }
            Self::Alias(account, alias) => format!("arn:aws:kms:{region}:{account}:{alias}"),
            Self::Kmip(account, scope, Some(id)) => {
                format!("arn:aws:kms:{region}:{account}:kmip/{scope}/{id}")
            }
            Self::Kmip(account, scope, None) => format!("arn:aws:kms:{region}:{account}:kmip/{scope}/*"),
            Self::Iam(_, arn) | Self::Role(_, arn) => arn.clone(),
            Self::Region | Self::Caller => "*".to_owned(),
        }
    }

    /// This key or role without any of its stored attributes, for a caller that must not learn whether it
    /// exists. Returns `None` for other resources, and for a key named by an alias, because its id is private
    /// to its account.
    pub(crate) fn as_absent(&self) -> Option<Self> {
        match self {
            Self::Key(resolved) if resolved.alias.is_none() => Some(Self::AbsentKey(resolved.name())),
            Self::AbsentKey(name) => Some(Self::AbsentKey(*name)),
            Self::Role(account, arn) => Some(Self::Iam(*account, arn.clone())),
            _ => None,
        }
    }

    /// Adds the rows read for this resource to the guard, including absent ones.
    pub(crate) fn add_to(&self, state: &State, guard: &mut Guard) {
        match self {
            Self::Account(_)
            | Self::Iam(..)
            | Self::Kmip(..)
            | Self::Role(..)
            | Self::RetiredGrant(_)
            | Self::Region
            | Self::Caller => {}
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
    /// Formats the resource for operators.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Account(account) => write!(f, "account {account}"),
            Self::Key(resolved) => write!(f, "{}", resolved.arn),
            Self::AbsentKey(name) => write!(f, "absent key {} of account {}", name.key_id, name.account),
            Self::RetiredGrant(name) => write!(f, "a retired grant of key {}", name.key_id),
            Self::Alias(account, alias) => write!(f, "{alias} of account {account}"),
            Self::Kmip(account, scope, _) => write!(f, "KMIP scope {scope} of account {account}"),
            Self::Iam(_, arn) | Self::Role(_, arn) => f.write_str(arn),
            Self::Region => f.write_str("the region"),
            Self::Caller => f.write_str("the caller"),
        }
    }
}

/// The context of a call, shared by all authorization checks for that call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Context {
    /// The authenticated caller.
    pub caller: Caller,
    /// The caller's IP address.
    pub source: IpAddr,
    /// The arrival time, by the clock of the node that handles the call.
    pub time: Timestamp,
    /// The region that the call was sent to.
    pub region: RegionName,
    /// The region that the request is signed for, if this region stands in for it. Its blocks apply too, but no policy
    /// can read it.
    pub addressed_region: Option<RegionName>,
    /// Whether the call arrived over TLS.
    pub is_secure: bool,
    /// The caller's `User-Agent` header, which is not verified.
    pub user_agent: Option<Arc<str>>,
    /// The services configured on the node that handles the call.
    pub services: ConfiguredServices,
}

/// One authorization check.
#[derive(Debug, Clone)]
pub struct Request<'a> {
    /// The caller and the context of the call.
    pub context: &'a Context,
    /// The requested action.
    pub action: Action,
    /// The target resources, all of which must be allowed. Never empty: an operation without a key targets
    /// the caller's account.
    pub resources: Vec<Resource>,
    /// The encryption context, if the operation has one.
    pub encryption_context: Option<&'a EncryptionContext>,
    /// The tags that the request would set.
    pub tags: Option<&'a Tags>,
    /// The request parameters that conditions can read and that have no field of their own here.
    pub parameters: &'a Parameters,
    /// The grant that the request would create or retire.
    pub grant: Option<&'a Grant>,
}
