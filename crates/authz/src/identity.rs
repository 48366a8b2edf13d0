//! Collects a caller's identity-based policies: inline, attached and group policies, the permissions boundary
//! and session policies.

use crate::{Caller, Decision};
use kms_domain::model::iam::{ADMINISTRATOR_ACCESS, BUILT_IN_POLICIES, BuiltInPolicy, IamResource};
use kms_domain::vocabulary::{IamId, IamKind};
use kms_domain::{Guard, State};
use kms_policy::{Document, Kind};
use std::collections::BTreeMap;
use std::sync::LazyLock;

static BUILT_IN: LazyLock<BTreeMap<IamId, Document>> = LazyLock::new(|| {
    let read = |policy: &BuiltInPolicy| {
        let document = Document::parse(policy.document, Kind::Identity).ok()?;
        Some((policy.id()?, document))
    };
    BUILT_IN_POLICIES.iter().filter_map(read).collect()
});

static ADMINISTRATOR: LazyLock<Option<IamId>> = LazyLock::new(|| ADMINISTRATOR_ACCESS.id());

/// The policies that apply to all requests of a caller.
#[derive(Debug, Default)]
pub(crate) struct Identity<'s> {
    /// The caller's user or role, if it has a row.
    pub(crate) user: Option<&'s IamResource>,
    /// The identity-based policies. [`policy_name`] relies on their order.
    pub(crate) documents: Vec<&'s Document>,
    /// The permissions boundary.
    pub(crate) boundary: Option<&'s Document>,
    /// The session policies.
    pub(crate) session: Vec<&'s Document>,
    /// Whether the caller's only policy is AdministratorAccess. That policy is not added to `documents` until
    /// it is needed.
    is_administrator: bool,
    /// Whether an applicable policy or group is missing or cannot be parsed. It could contain a Deny.
    pub(crate) is_incomplete: bool,
}

impl<'s> Identity<'s> {
    /// Collects the caller's policies and adds the rows read to `guard`. Returns `None` if the caller's user
    /// or role was deleted or has not been replicated to this region yet.
    pub(crate) fn of(state: &'s State, caller: &'s Caller, guard: &mut Guard) -> Option<Self> {
        let Some(id) = principal_id(state, caller) else {
            return Some(Self::administrator());
        };
        let row = state.iam_resource(&id);
        guard.iam.push((id, row.map(|row| row.revision)));
        let row = row.filter(|row| !row.deleted)?;
        if let Caller::WebIdentity(_) = caller {
            // A web identity is not a principal of the account and has no policies.
            return Some(Self::default());
        }
        let mut identity = Self::of_user(state, row, guard);
        if let Caller::Session(session) = caller {
            let own = session.policies.iter().map(|text| text.document(Kind::Identity));
            let named = session
                .managed_policies
                .iter()
                .map(|id| managed(state, *id, guard));
            for document in own.chain(named) {
                match document {
                    Some(document) => identity.session.push(document),
                    None => identity.is_incomplete = true,
                }
            }
        }
        Some(identity)
    }

    fn administrator() -> Self {
        Self {
            is_administrator: true,
            ..Self::default()
        }
    }

    /// Collects the policies of a user or role.
    pub(crate) fn of_user(state: &'s State, user: &'s IamResource, guard: &mut Guard) -> Self {
        if user.administers() {
            return Self {
                user: Some(user),
                ..Self::administrator()
            };
        }
        let mut identity = Self {
            user: Some(user),
            ..Self::default()
        };
        identity.add(state, user, guard);
        for group in &user.groups {
            let row = state.iam_resource(group);
            guard.iam.push((*group, row.map(|row| row.revision)));
            match row.filter(|row| !row.deleted) {
                Some(group) => identity.add(state, group, guard),
                None => identity.is_incomplete = true,
            }
        }
        if let Some(boundary) = user.boundary {
            identity.boundary = managed(state, boundary, guard);
            identity.is_incomplete |= identity.boundary.is_none();
        }
        identity
    }

    /// Adds the inline and attached policies of a user, role or group.
    fn add(&mut self, state: &'s State, of: &'s IamResource, guard: &mut Guard) {
        self.documents
            .reserve(of.inline_policies.len() + of.attached_policies.len());
        guard.iam.reserve(of.attached_policies.len());
        let own = of
            .inline_policies
            .values()
            .map(|text| text.document(Kind::Identity));
        let attached = of.attached_policies.iter().map(|id| managed(state, *id, guard));
        for document in own.chain(attached) {
            match document {
                Some(document) => self.documents.push(document),
                None => self.is_incomplete = true,
            }
        }
    }

    /// Whether the caller is an administrator without session policies, so that its own policies need no
    /// evaluation.
    pub(crate) fn is_unrestricted(&self) -> bool {
        self.is_administrator && self.session.is_empty() && !self.is_incomplete
    }

    /// Prepares an administrator for full policy evaluation: finds the IAM user that its certificate names,
    /// because a key policy may refer to that user, and adds the AdministratorAccess policy.
    pub(crate) fn resolve_administrator(mut self, state: &'s State, caller: &Caller) -> Self {
        if let (None, Caller::Administrator(principal)) = (self.user, caller) {
            let user = state.iam_named(principal.account(), IamKind::User, principal.name());
            self.user = user.map(|user| &**user);
        }
        self.with_administrator_policy()
    }

    /// Adds the AdministratorAccess policy to `documents` if the caller is an administrator.
    pub(crate) fn with_administrator_policy(mut self) -> Self {
        if std::mem::take(&mut self.is_administrator) {
            let document = ADMINISTRATOR.as_ref().and_then(|id| BUILT_IN.get(id));
            self.is_incomplete |= document.is_none();
            self.documents.extend(document);
        }
        self
    }
}

/// Returns the ids of the keys on which the policies of a user or role could allow one of `actions`, or `None` if they
/// could do so on any key. See [`Document::allowed_resource_names`].
pub fn key_names_in_policies<'s>(
    state: &'s State,
    user: &'s IamResource,
    actions: &[String],
) -> Option<Vec<&'s str>> {
    let identity = Identity::of_user(state, user, &mut Guard::default()).with_administrator_policy();
    let mut names = Vec::new();
    for document in identity.documents {
        names.extend(document.allowed_resource_names(actions)?);
    }
    Some(names)
}

/// Whether the trust policy of a role lets anyone give a session tags.
pub(crate) fn allows_session_tags(role: &IamResource) -> bool {
    let trust = role.trust.as_ref().and_then(|trust| trust.document(Kind::Trust));
    trust.is_some_and(|trust| {
        trust
            .allowed_resource_names(&["sts:TagSession".to_owned()])
            .is_none()
    })
}

/// The id of the user, role or identity provider that the caller authenticated as.
pub(crate) fn principal_id(state: &State, caller: &Caller) -> Option<IamId> {
    match caller {
        // A certificate holder has no policies of its own.
        Caller::Administrator(_) | Caller::Operator(_) | Caller::ProxyStore { .. } => None,
        Caller::AccessKey { id, .. } => state.access_key(id).and_then(|row| row.user),
        Caller::Session(session) => Some(session.of),
        Caller::KmipClient { user, .. } => Some(*user),
        Caller::WebIdentity(identity) => Some(identity.provider_id),
    }
}

/// The name of the policy at `index` in the `documents` of a user or role.
pub(crate) fn policy_name<'s>(state: &'s State, of: &'s IamResource, index: usize) -> Option<&'s str> {
    policy_at(state, of, index).map(|(name, _)| name)
}

/// Like [`policy_name`], with the user, role or group that has the policy.
pub(crate) fn policy_at<'s>(
    state: &'s State,
    of: &'s IamResource,
    mut index: usize,
) -> Option<(&'s str, &'s IamResource)> {
    let groups = of
        .groups
        .iter()
        .filter_map(|group| Some(&**state.iam_resource(group)?));
    for row in std::iter::once(of).chain(groups) {
        if let Some(name) = row.inline_policies.keys().nth(index) {
            return Some((name, row));
        }
        index -= row.inline_policies.len();
        if let Some(id) = row.attached_policies.iter().nth(index) {
            let own = state.iam_resource(id).map(|policy| policy.name.as_str());
            return Some((own.or_else(|| Some(BuiltInPolicy::of(id)?.name))?, row));
        }
        index -= row.attached_policies.len();
    }
    None
}

impl Decision {
    /// The name of the caller's policy at `index`, as referenced by a [`Reason`](crate::Reason). Returns
    /// `None` if the user, role or a group has changed since the decision, because the indexes may have
    /// shifted.
    pub fn policy_name<'s>(&self, state: &'s State, caller: &Caller, index: usize) -> Option<&'s str> {
        let mut holders = self
            .iam_rows
            .iter()
            .filter(|(id, _)| id.kind() != IamKind::Policy);
        let is_as_read = holders.all(|(id, read)| state.iam_resource(id).map(|row| row.revision) == *read);
        if !is_as_read {
            return None;
        }

        let row = state.iam_resource(&principal_id(state, caller)?)?;
        policy_name(state, row, index)
    }
}

/// Returns the document of a built-in or customer managed policy, and adds the latter's row to `guard`.
fn managed<'s>(state: &'s State, id: IamId, guard: &mut Guard) -> Option<&'s Document> {
    if let Some(built_in) = BUILT_IN.get(&id) {
        return Some(built_in);
    }
    let row = state.iam_resource(&id);
    guard.iam.push((id, row.map(|row| row.revision)));
    row.filter(|row| !row.deleted)?
        .document()?
        .document(Kind::Identity)
}
