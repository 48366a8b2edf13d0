//! IAM resources: users, groups, roles, managed policies and OIDC providers. Only the account's home region
//! changes them. Every other region holds a copy, and authorizes requests from that copy without contacting
//! the home region.

mod built_in_policies;

pub use built_in_policies::{
    ADMINISTRATOR_ACCESS, BUILT_IN_POLICIES, BuiltInPolicy, MULTI_REGION_KEYS_SERVICE_ROLE_POLICY,
};

use super::history::History;
use super::policy_text::PolicyText;
use crate::vocabulary::tags::Tags;
use crate::vocabulary::{AccountId, IamId, IamKind, RegionName, Timestamp};
use kms_policy::SessionArn;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A user, group, role, managed policy or OIDC provider. The id determines the kind, and with it which fields
/// are used. A deleted resource keeps an empty row, so that a delayed record cannot restore it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IamResource {
    /// The unique id.
    pub id: IamId,
    /// The owning account.
    pub account: AccountId,
    /// The IAM path, which begins and ends with `/`.
    pub path: String,
    /// The name, which is unique per kind and account when case is ignored. For a provider, it is the URL
    /// without `https://`.
    pub name: String,
    /// The creation time that callers see.
    pub creation_date: Timestamp,
    /// The only region that may change the resource: its account's home region.
    pub home: RegionName,
    /// The revision, which increases with every change and at failover.
    pub revision: u64,
    /// The revision of the last change to the content. Failover does not raise it, so it shows which of two
    /// copies is newer after the home region was lost.
    pub changed: u64,
    /// Whether the resource is deleted.
    pub deleted: bool,
    /// The description of a role or policy.
    pub description: String,
    /// The tags. Groups have none.
    pub tags: Tags,
    /// The inline policies of a user, group or role, by name.
    pub inline_policies: BTreeMap<String, PolicyText>,
    /// The managed policies attached to a user, group or role.
    pub attached_policies: BTreeSet<IamId>,
    /// The permissions boundary of a user or role.
    pub boundary: Option<IamId>,
    /// The groups to which a user belongs.
    pub groups: BTreeSet<IamId>,
    /// The trust policy of a role.
    pub trust: Option<PolicyText>,
    /// The maximum session duration of a role, in seconds.
    pub session_seconds_max: u32,
    /// The versions of a managed policy, by number.
    pub versions: BTreeMap<u32, PolicyVersion>,
    /// The number of the policy version that is in effect.
    pub default_version: u32,
    /// The highest version number ever assigned, including deleted versions.
    pub last_version: u32,
    /// The settings of an OIDC provider.
    pub provider: Option<Provider>,
    /// The devices that act as a user. Only operators change them.
    pub kmip_devices: Vec<super::kmip::KmipDevice>,
    /// The edits of the settings. `None` if the resource is deleted, or was written below feature level 14.
    pub history: Option<Arc<History>>,
    /// Whether this is a deleted policy that had a Deny statement. A lost region may have attached it to someone.
    pub had_deny: bool,
}

/// The settings that determine which of an OIDC provider's tokens are accepted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Provider {
    /// The accepted audiences.
    pub client_ids: BTreeSet<String>,
    /// Certificate thumbprints. They are stored and returned but not used: nodes verify a provider's
    /// certificate against their trusted CAs.
    pub thumbprints: Vec<String>,
    /// The provider's JSON Web Key Set, if an administrator supplied it. If empty, nodes fetch it from the
    /// provider.
    pub key_set: String,
}

/// The signing keys that a node of this region fetched from an OIDC provider.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProviderKeys {
    /// The provider.
    pub id: IamId,
    /// The JSON Web Key Set.
    pub key_set: String,
    /// When the keys were fetched.
    pub fetched: Timestamp,
}

/// A version of a managed policy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PolicyVersion {
    /// The JSON text of the policy in this version.
    pub document: PolicyText,
    /// The creation time that callers see.
    pub creation_date: Timestamp,
}

impl IamResource {
    /// Whether AdministratorAccess is this resource's only policy, with no group or permissions boundary that
    /// could restrict it.
    pub fn administers(&self) -> bool {
        let has_no_other_policy =
            self.inline_policies.is_empty() && self.groups.is_empty() && self.boundary.is_none();
        has_no_other_policy
            && !self.deleted
            && self.attached_policies.len() == 1
            && self.attached_policies.first() == ADMINISTRATOR_ACCESS.id().as_ref()
    }

    /// Creates an empty resource with revision 0, as the starting point for a create request.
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
            kmip_devices: Vec::new(),
            history: None,
            had_deny: false,
        }
    }

    /// The kind of resource.
    pub fn kind(&self) -> IamKind {
        self.id.kind()
    }

    /// The resource's ARN.
    pub fn arn(&self) -> String {
        let account = self.account;
        let kind = self.kind().as_str();
        format!("arn:aws:iam::{account}:{kind}{}{}", self.path, self.name)
    }

    /// The ARN of a role's session with this name.
    pub fn session_arn(&self, name: &str) -> String {
        let account = self.account.as_str();
        let role = self.name.as_str();
        SessionArn { account, role, name }.to_string()
    }

    /// The document of a managed policy's default version.
    pub fn document(&self) -> Option<&PolicyText> {
        let version = self.versions.get(&self.default_version);
        version.map(|version| &version.document)
    }

    /// Returns the row that remains after deletion. It keeps the identifying fields and revisions, and clears
    /// the rest.
    #[must_use]
    pub fn ended(&self) -> Self {
        let name = &self.name;
        let home = self.home.clone();
        Self {
            path: self.path.clone(),
            revision: self.revision,
            changed: self.changed,
            deleted: true,
            ..Self::new(self.id, self.account, name, self.creation_date, home)
        }
    }

    /// The ids of the managed policies, permissions boundary and groups that this resource refers to.
    pub fn references(&self) -> impl Iterator<Item = IamId> + '_ {
        let policies = self.attached_policies.iter().chain(&self.boundary);
        policies.chain(&self.groups).copied()
    }
}
