//! Sessions: what somebody does with temporary credentials, in the name of a role or of a user.

use kms_domain::policy_text::PolicyText;
use kms_domain::vocabulary::tags::Tags;
use kms_domain::vocabulary::{AccessKeyId, IamId, Principal, Timestamp};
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
