//! Who there is in an account and what they are allowed: users, groups, roles, managed policies and providers of web identities, as AWS
//! IAM has them. Each has its account's region for its home, and every other region holds a copy, by which it decides alone.

mod built_in_policies;

pub use built_in_policies::{
    ADMINISTRATOR_ACCESS, BUILT_IN_POLICIES, BuiltInPolicy, MULTI_REGION_KEYS_SERVICE_ROLE_POLICY,
};

use super::policy_text::PolicyText;
use crate::vocabulary::tags::Tags;
use crate::vocabulary::{AccountId, IamId, IamKind, RegionName, Timestamp};
use kms_policy::SessionArn;
use std::collections::{BTreeMap, BTreeSet};

/// A user, a group, a role, a managed policy or a provider of web identities: which one its id tells, and with it which fields say anything. A deleted one stays as a
/// row that says nothing, so that nothing said about it before can bring it back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IamResource {
    /// Its unique id.
    pub id: IamId,
    /// The account that it is in.
    pub account: AccountId,
    /// `/`, or names between slashes.
    pub path: String,
    /// Its name, of which no other of its kind in the account differs in case only. A provider's is its address without `https://`.
    pub name: String,
    /// When it was made, as shown.
    pub creation_date: Timestamp,
    /// The one region that changes it: its account's.
    pub home: RegionName,
    /// Counts its changes.
    pub revision: u64,
    /// The revision that its home gave it when somebody changed it last. Of two copies whose home was lost, the one with the higher
    /// is newer.
    pub changed: u64,
    /// It exists no more.
    pub deleted: bool,
    /// Of roles and policies.
    pub description: String,
    /// Of all but groups.
    pub tags: Tags,
    /// Policies of its own, by name: of users, groups and roles.
    pub inline_policies: BTreeMap<String, PolicyText>,
    /// Managed policies: of users, groups and roles.
    pub attached_policies: BTreeSet<IamId>,
    /// The managed policy that bounds what all others allow: of users and roles.
    pub boundary: Option<IamId>,
    /// The groups of a user.
    pub groups: BTreeSet<IamId>,
    /// Who may assume a role.
    pub trust: Option<PolicyText>,
    /// How long a session of a role may last, in seconds.
    pub session_seconds_max: u32,
    /// What a managed policy has said and says, by number.
    pub versions: BTreeMap<u32, PolicyVersion>,
    /// The version that counts; its document is empty where there is none.
    pub default_version: u32,
    /// The number of the newest version that there ever was.
    pub last_version: u32,
    /// What a provider of web identities is known by.
    pub provider: Option<Provider>,
}

/// Whose tokens are believed, and which of them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Provider {
    /// For whom a token has to be meant: its audience.
    pub client_ids: BTreeSet<String>,
    /// Of certificates, as tools give them. They are kept and shown; a provider proves itself by the authorities that a node trusts.
    pub thumbprints: Vec<String>,
    /// The keys with which it signs, as JSON, where an administrator has given them by hand; else empty, and nodes ask the provider.
    pub key_set: String,
}

/// The keys with which a provider signs, as a node of this region heard them from the provider.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProviderKeys {
    /// Whose.
    pub id: IamId,
    /// The key set, as JSON.
    pub key_set: String,
    /// When.
    pub fetched: Timestamp,
}

/// A version of a managed policy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PolicyVersion {
    /// What it says.
    pub document: PolicyText,
    /// When it was made, as shown.
    pub creation_date: Timestamp,
}

impl IamResource {
    /// Whether it has the policy that makes administrators, and nothing that could take from that.
    pub fn administers(&self) -> bool {
        let has_no_other_policy =
            self.inline_policies.is_empty() && self.groups.is_empty() && self.boundary.is_none();
        has_no_other_policy
            && !self.deleted
            && self.attached_policies.len() == 1
            && self.attached_policies.first() == ADMINISTRATOR_ACCESS.id().as_ref()
    }

    /// A resource of which nothing is said yet, as a request for a new one carries it: no region is its home, and revision 0 was read.
    pub fn new(
        id: IamId,
        account: AccountId,
        name: &str,
        creation_date: Timestamp,
        home: RegionName,
    ) -> Self {
        Self {
            id,
            account,
            path: "/".to_owned(),
            name: name.to_owned(),
            creation_date,
            home,
            revision: 0,
            changed: 0,
            deleted: false,
            description: String::new(),
            tags: Tags::new(),
            inline_policies: BTreeMap::new(),
            attached_policies: BTreeSet::new(),
            boundary: None,
            groups: BTreeSet::new(),
            trust: None,
            session_seconds_max: 0,
            versions: BTreeMap::new(),
            default_version: 0,
            last_version: 0,
            provider: None,
        }
    }

    /// What it is.
    pub fn kind(&self) -> IamKind {
        self.id.kind()
    }

    /// Its ARN.
    pub fn arn(&self) -> String {
        let (account, kind) = (self.account, self.kind().as_str());
        format!("arn:aws:iam::{account}:{kind}{}{}", self.path, self.name)
    }

    /// The ARN of a role's session with this name.
    pub fn session_arn(&self, name: &str) -> String {
        let (account, role) = (self.account.as_str(), self.name.as_str());
        SessionArn { account, role, name }.to_string()
    }

    /// What a managed policy says.
    pub fn document(&self) -> Option<&PolicyText> {
        let version = self.versions.get(&self.default_version);
        version.map(|version| &version.document)
    }

    /// The same row after its end: it says nothing but that.
    #[must_use]
    pub fn ended(&self) -> Self {
        let (name, home) = (&self.name, self.home.clone());
        Self {
            path: self.path.clone(),
            revision: self.revision,
            changed: self.changed,
            deleted: true,
            ..Self::new(self.id, self.account, name, self.creation_date, home)
        }
    }

    /// Every other resource that it names.
    pub fn references(&self) -> impl Iterator<Item = IamId> + '_ {
        let policies = self.attached_policies.iter().chain(&self.boundary);
        policies.chain(&self.groups).copied()
    }
}
