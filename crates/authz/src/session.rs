//! Sessions: what somebody does with temporary credentials, in the name of a role or of a user.

use crate::Caller;
use kms_domain::identity::IdentityId;
use kms_domain::policy_text::PolicyText;
use kms_domain::vocabulary::tags::Tags;
use kms_domain::vocabulary::{AccessKeyId, IamId, Principal, Timestamp};
use kms_domain::{Guard, State};
use kms_policy::Fact;

/// A service that acts for a caller who has asked it for something.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Via {
    /// Its name, such as `s3`.
    pub service: String,
    /// What it does that for, such as an object's ARN, as it says itself.
    pub source_arn: Option<String>,
    /// Whose that is, where its ARN does not say.
    pub source_account: Option<String>,
}

/// What a session knows of the web identity that has begun it: the claims that AWS lets every policy read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Federated {
    /// The provider's ARN.
    pub provider: String,
    /// `sub`.
    pub subject: String,
    /// `aud`.
    pub audience: String,
    /// `amr`: how the provider has made sure.
    pub methods: Vec<String>,
}

impl Federated {
    /// What it says under a condition key in lower case, if that is one of its own.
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

/// What a session passes on to those that are begun in it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Lasting {
    /// Names of its tags.
    pub tag_keys: Vec<String>,
    /// Who has begun the first of them, in that caller's words.
    pub source_identity: Option<String>,
    /// The access keys, users, roles and accounts that started this session or an earlier one in its chain.
    /// Blocking any of them ends the session. Deactivating or deleting them does not, as in AWS.
    pub origins: Vec<IdentityId>,
}

impl Lasting {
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
                self.origins.extend(&session.lasting.origins);
            }
            Caller::Administrator(_) | Caller::WebIdentity(_) | Caller::Operator(_) => {}
        }
        self.origins
            .push(IdentityId::Account(caller.principal().account()));
        self.origins.sort_unstable();
        self.origins.dedup();
    }

    /// Whether this region has blocked one of the session's origins.
    pub(crate) fn has_blocked_origin(&self, state: &State) -> bool {
        self.origins.iter().any(|origin| state.block(origin).is_some())
    }

    /// Names the origins in a guard, so that a change authorized before a block is not applied after it.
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

/// A session, as its token says. The role or user in whose name it is must still be there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Session {
    /// Its temporary access key.
    pub id: AccessKeyId,
    /// `arn:aws:sts::ACCOUNT:assumed-role/ROLE/NAME`, or the user's ARN.
    pub principal: Principal,
    /// In whose name it is.
    pub of: IamId,
    /// What it was called by whoever began it; empty for a user's.
    pub name: String,
    /// What bounds it beside the policies of its role or user.
    pub policies: Vec<PolicyText>,
    /// Managed policies that do the same, as they are at each call.
    pub managed_policies: Vec<IamId>,
    /// Given when it began, for conditions to read.
    pub tags: Tags,
    /// What it passes on.
    pub lasting: Lasting,
    /// The web identity that has begun it, if one has.
    pub federated: Option<Federated>,
    /// The service that acts for the caller, if it is a service's.
    pub via: Option<Via>,
    /// When it began.
    pub begun: Timestamp,
    /// When it ends.
    pub ends: Timestamp,
}
