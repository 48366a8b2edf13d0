//! What a caller's own account lets it do: its policies, those of its groups, those attached to them, and what bounds them.

use crate::{Caller, Decision};
use kms_domain::iam::{ADMINISTRATOR_ACCESS, BUILT_IN_POLICIES, BuiltInPolicy, IamResource};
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

/// What bears on a caller's requests, whatever they are for.
#[derive(Debug, Default)]
pub(crate) struct Identity<'s> {
    /// The user whom it proves, if there is a row.
    pub(crate) user: Option<&'s IamResource>,
    /// What allows and denies, in the order in which it was found.
    pub(crate) documents: Vec<&'s Document>,
    /// What bounds it.
    pub(crate) boundary: Option<&'s Document>,
    /// What bounds its session.
    pub(crate) session: Vec<&'s Document>,
    /// Its only policy is the one that makes administrators, which is not among the documents yet.
    is_administrator: bool,
    /// Something that bears on it is not here or cannot be read: a Deny may stand in it.
    pub(crate) is_incomplete: bool,
}

impl<'s> Identity<'s> {
    /// `None` for a caller whose user or role is gone, or not here yet.
    pub(crate) fn of(state: &'s State, caller: &'s Caller, guard: &mut Guard) -> Option<Self> {
        let Some(id) = principal_id(state, caller) else {
            return Some(Self::administrator());
        };
        let row = state.iam_resource(&id);
        guard.iam.push((id, row.map(|row| row.revision)));
        let row = row.filter(|row| !row.deleted)?;
        if let Caller::WebIdentity(_) = caller {
            // It has no policies, and is nobody of the account.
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

    /// Of a user or role.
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

    /// The policies of a user, role or group.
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

    /// Whether it may do everything that its account may: nothing else is to be looked at.
    pub(crate) fn is_unrestricted(&self) -> bool {
        self.is_administrator && self.session.is_empty() && !self.is_incomplete
    }

    /// The same for policies that mean one of several administrators: who a certificate's bearer is, and what an administrator is allowed.
    pub(crate) fn resolve_administrator(mut self, state: &'s State, caller: &Caller) -> Self {
        if let (None, Caller::Administrator(principal)) = (self.user, caller) {
            let (_, name) = principal.arn().rsplit_once('/').unwrap_or_default();
            let user = state.iam_named(principal.account(), IamKind::User, name);
            self.user = user.map(|user| &**user);
        }
        self.with_administrator_policy()
    }

    /// The same with the policy that makes an administrator among the others.
    pub(crate) fn with_administrator_policy(mut self) -> Self {
        if std::mem::take(&mut self.is_administrator) {
            let document = ADMINISTRATOR.as_ref().and_then(|id| BUILT_IN.get(id));
            self.is_incomplete |= document.is_none();
            self.documents.extend(document);
        }
        self
    }
}

/// The user, role or provider whom a caller proves.
fn principal_id(state: &State, caller: &Caller) -> Option<IamId> {
    match caller {
        // Whoever holds a certificate administers the account.
        Caller::Administrator(_) | Caller::Operator(_) => None,
        Caller::AccessKey { id, .. } => state.access_key(id).and_then(|row| row.user),
        Caller::Session(session) => Some(session.of),
        Caller::WebIdentity(identity) => Some(identity.provider_id),
    }
}

/// The name of the policy that stands at this place among the documents of a user or role.
pub(crate) fn policy_name<'s>(state: &'s State, of: &'s IamResource, mut index: usize) -> Option<&'s str> {
    let groups = of
        .groups
        .iter()
        .filter_map(|group| Some(&**state.iam_resource(group)?));
    for row in std::iter::once(of).chain(groups) {
        if let Some(name) = row.inline_policies.keys().nth(index) {
            return Some(name);
        }
        index -= row.inline_policies.len();
        if let Some(id) = row.attached_policies.iter().nth(index) {
            let own = state.iam_resource(id).map(|policy| policy.name.as_str());
            return own.or_else(|| Some(BuiltInPolicy::of(id)?.name));
        }
        index -= row.attached_policies.len();
    }
    None
}

impl Decision {
    /// The name of the caller's policy that a reason has by its place; `None` if places may have changed since.
    pub fn policy_name<'s>(&self, state: &'s State, caller: &Caller, index: usize) -> Option<&'s str> {
        let mut holders = self
            .depended_on
            .iam
            .iter()
            .filter(|(id, _)| id.kind() != IamKind::Policy);
        let is_as_read = holders.all(|(id, read)| state.iam_resource(id).map(|row| row.revision) == *read);
        let row = state
            .iam_resource(&principal_id(state, caller)?)
            .filter(|_| is_as_read)?;
        policy_name(state, row, index)
    }
}

/// What a managed policy says.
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
