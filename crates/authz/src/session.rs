//! Sessions: temporary credentials for a role or user.

use crate::Caller;
use kms_domain::model::iam::IamResource;
use kms_domain::model::identity::IdentityId;
use kms_domain::model::policy_text::PolicyText;
use kms_domain::vocabulary::tags::Tags;
use kms_domain::vocabulary::{AccessKeyId, IamId, IamKind, Malformed, Principal, RegionName, Timestamp};
use kms_domain::{Guard, State};
use kms_policy::Fact;

/// A service that acts on behalf of a caller who sent it a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Via {
    /// The service's name, such as `s3`.
    pub service: String,
    /// The resource that the service acts for, such as an object's ARN. Supplied by the service and not
    /// verified.
    pub source_arn: Option<String>,
    /// The account that owns that resource, if its ARN does not include one.
    pub source_account: Option<String>,
}

/// The claims of the web identity that started a session. As in AWS, any policy can read these.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Federated {
    /// The provider's ARN.
    pub provider: String,
    /// The `sub` claim.
    pub subject: String,
    /// The provider's client id that the token matched: the `azp` claim if it is a registered client id, and
    /// otherwise the first `aud` value that is one. Conditions read it as `ADDRESS:aud`.
    pub audience: String,
    /// The `amr` claim: the methods by which the provider authenticated the subject.
    pub methods: Vec<String>,
}

impl Federated {
    /// The value of a lower-case condition key, or `None` if the key does not refer to these claims.
    pub(crate) fn fact(&self, key: &str) -> Option<Fact<'_>> {
        let (_, address) = self.provider.split_once("oidc-provider/")?;
        let (named, claim) = key.rsplit_once(':')?;
        match claim {
            "federatedprovider" if named == "aws" => Some(Fact::One(self.provider.as_str().into())),
            _ if !named.eq_ignore_ascii_case(address) => None,
            "sub" => Some(Fact::One(self.subject.as_str().into())),
            "aud" => Some(Fact::One(self.audience.as_str().into())),
            "amr" => Some(Fact::Many(
                self.methods.iter().map(|method| method.as_str().into()).collect(),
            )),
            _ => None,
        }
    }
}

/// The attributes that a session passes on to sessions started from it (role chaining).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct InheritedAttributes {
    /// The keys of the transitive session tags.
    pub tag_keys: Vec<String>,
    /// The `SourceIdentity` supplied when the chain was started.
    pub source_identity: Option<String>,
    /// The access keys, users, roles and accounts that started this session or an earlier one in its chain.
    /// Blocking any of them invalidates the session. As in AWS, deactivating or deleting them does not.
    pub origins: Vec<IdentityId>,
}

impl InheritedAttributes {
    /// Records that `caller` starts the session.
    pub fn add_origin(&mut self, state: &State, caller: &Caller) {
        match caller {
            Caller::AccessKey { id, .. } => {
                let user = state.access_key(id).and_then(|row| row.user);
                self.origins.push(IdentityId::AccessKey(*id));
                self.origins.extend(user.map(IdentityId::IamResource));
            }
            Caller::Session(session) => {
                self.origins.push(IdentityId::IamResource(session.of));
                self.origins.extend(&session.inherited.origins);
            }
            Caller::Administrator(_)
            | Caller::WebIdentity(_)
            | Caller::Operator(_)
            | Caller::KmipClient { .. }
            | Caller::ProxyStore { .. } => {}
        }
        self.origins
            .push(IdentityId::Account(caller.principal().account()));
        self.origins.sort_unstable();
        self.origins.dedup();
    }

    /// Adds the origins to a guard, so that a change authorized before a block is not applied after it.
    pub(crate) fn guard_origins(&self, state: &State, guard: &mut Guard) {
        for origin in self.origins.iter().copied() {
            match origin {
                IdentityId::Account(id) => guard
                    .accounts
                    .push((id, state.account(id).map(|row| row.revision))),
                IdentityId::AccessKey(id) => guard
                    .access_keys
                    .push((id, state.access_key(&id).map(|row| row.revision))),
                IdentityId::IamResource(id) => guard
                    .iam
                    .push((id, state.iam_resource(&id).map(|row| row.revision))),
            }
        }
    }
}

/// The region that issued a session, as seen by the region that accepts it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Issuer {
    /// The accepting region itself.
    #[default]
    ThisRegion,
    /// A peer that is the home of the role or user, or was at the time.
    Home,
    /// Another peer, which makes it a guest session.
    Guest(RegionName),
}

/// A session, as decoded from its token. It is valid only while its role or user exists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Session {
    /// The temporary access key id.
    pub id: AccessKeyId,
    /// `arn:aws:sts::ACCOUNT:assumed-role/ROLE/NAME`, or the user's ARN.
    pub principal: Principal,
    /// The unique id of the session's role or user.
    pub of: IamId,
    /// The role session name. Empty for a user's session.
    pub name: String,
    /// Inline session policies, which further restrict the permissions of the role or user.
    pub policies: Vec<PolicyText>,
    /// Managed session policies. Each request uses their current version.
    pub managed_policies: Vec<IamId>,
    /// The session tags.
    pub tags: Tags,
    /// The attributes that chained sessions inherit.
    pub inherited: InheritedAttributes,
    /// The web identity that started the session, if any.
    pub federated: Option<Federated>,
    /// The service that uses this session on the caller's behalf, if any.
    pub via: Option<Via>,
    /// The region that issued the session.
    pub issuer: Issuer,
    /// When the session was issued.
    pub issued_at: Timestamp,
    /// When the session expires.
    pub expires_at: Timestamp,
}

impl Session {
    /// Returns a session of a role or user that starts at `now`, without policies or tags. It has no credentials,
    /// and serves only to evaluate calls.
    pub fn simulated(
        of: &IamResource,
        name: &str,
        issuer: Issuer,
        now: Timestamp,
    ) -> Result<Self, Malformed> {
        let arn = match of.kind() {
            IamKind::Role => of.session_arn(name),
            _ => of.arn(),
        };
        Ok(Self {
            id: AccessKeyId::temporary([0; 10]),
            principal: arn.parse()?,
            of: of.id,
            name: name.to_owned(),
            policies: Vec::new(),
            managed_policies: Vec::new(),
            tags: Tags::new(),
            inherited: InheritedAttributes::default(),
            federated: None,
            via: None,
            issuer,
            issued_at: now,
            expires_at: now.plus_days(1),
        })
    }
}
