//! What a caller could learn about keys from DescribeKey, ListAliases and ListResourceTags.
//!
//! A search reads keys only through this module, so its matches, order, total and markers depend on nothing else.

use kms_authz::{Request, Resource, Verdict, evaluate};
use kms_domain::key_states::KeyState;
use kms_domain::model::key::{Key, KeyName};
use kms_domain::state::Direction;
use kms_domain::vocabulary::tags::Tags;
use kms_domain::vocabulary::{AliasName, KeyArn, KeyId, KeyReference, RegionName};
use kms_domain::{Operation, Resolved, State};
use kms_proto::kms::v1;
use kms_service::Call;
use kms_service::metadata::key_metadata;
use std::cell::OnceCell;

/// One caller's view of the keys of its account.
pub(super) struct Viewer<'a> {
    state: &'a State,
    call: &'a Call,
    sees_aliases: bool,
}

impl<'a> Viewer<'a> {
    pub(super) fn new(state: &'a State, call: &'a Call) -> Self {
        let mut viewer = Self {
            state,
            call,
            sees_aliases: false,
        };
        viewer.sees_aliases = viewer.may(Operation::ListAliases, Resource::Account(call.account()));
        viewer
    }

    pub(super) fn sees_aliases(&self) -> bool {
        self.sees_aliases
    }

    pub(super) fn key_count(&self) -> usize {
        self.state.listed_key_count_of(self.call.account())
    }

    /// The keys that a service manages, including those whose manager is hidden from the caller.
    pub(super) fn service_keys(&self) -> impl Iterator<Item = VisibleKey<'_>> {
        let ids = self.state.service_key_ids_of(self.call.account());
        ids.into_iter().filter_map(|id| self.key(id))
    }

    /// The ids of the keys with a visible alias in the order of those, and then the other ids. The list starts after a
    /// key with this alias in lower case, which is empty if it has none.
    pub(super) fn ids_by_alias(
        &self,
        after: Option<(&str, KeyId)>,
        direction: Direction,
    ) -> impl Iterator<Item = KeyId> {
        let state = self.state;
        let account = self.call.account();
        let sees_aliases = self.sees_aliases;
        let after_unnamed = after.and_then(|(alias, id)| alias.is_empty().then_some(id));
        let named = state
            .key_ids_by_alias(account, after, direction)
            .take_while(move |_| sees_aliases && after_unnamed.is_none());
        let unnamed = state
            .key_ids_of(account, after_unnamed, direction)
            .filter(move |&key_id| {
                !sees_aliases
                    || state
                        .aliases_of_key(&KeyName { account, key_id })
                        .next()
                        .is_none()
            });
        named.chain(unnamed)
    }

    pub(super) fn key(&self, id: KeyId) -> Option<VisibleKey<'_>> {
        Some(VisibleKey {
            viewer: self,
            resolved: self
                .state
                .resolve_for(self.call.account(), &KeyReference::KeyId(id), self.addressed())
                .ok()?
                .for_scan(),
            may_describe: OnceCell::new(),
        })
    }

    /// The region whose keys the caller lists, if this site manages it as a successor.
    fn addressed(&self) -> Option<&RegionName> {
        self.call.context.addressed_region.as_ref()
    }

    /// Unlike the call's authorizer, this keeps the decision out of the audit record, which could not hold one
    /// for every key.
    fn may(&self, operation: Operation, resource: Resource) -> bool {
        let request = Request {
            context: &self.call.context,
            action: operation.into(),
            resources: vec![resource],
            encryption_context: None,
            tags: None,
            parameters: &self.call.parameters,
            grant: None,
        };
        evaluate(self.state, &request).verdict == Verdict::Allow
    }
}

/// A key whose properties are absent unless the caller may read them. Policies are evaluated on demand.
pub(super) struct VisibleKey<'a> {
    viewer: &'a Viewer<'a>,
    resolved: Resolved,
    may_describe: OnceCell<bool>,
}

impl VisibleKey<'_> {
    pub(super) fn id(&self) -> KeyId {
        self.resolved.key.name.key_id
    }

    pub(super) fn aliases(&self) -> Vec<&str> {
        if !self.viewer.sees_aliases {
            return Vec::new();
        }
        self.viewer
            .state
            .visible_aliases(&self.resolved.key)
            .filter(|alias| self.has_alias_where_addressed(alias))
            .map(AliasName::as_str)
            .collect()
    }

    /// A multi-Region key can have aliases here that it lacks in the addressed region.
    fn has_alias_where_addressed(&self, alias: &AliasName) -> bool {
        let Some(addressed) = self.viewer.addressed() else {
            return true;
        };
        let state = self.viewer.state;
        let key = &self.resolved.key;

        key.link_in_force()
            .is_some_and(|link| link.aliases.contains(alias))
            || state
                .alias(key.name.account, alias)
                .is_some_and(|row| state.has_same_alias(addressed, row))
    }

    /// Returns the key's row, for the properties that DescribeKey shows.
    pub(super) fn described(&self) -> Option<&Key> {
        let is_allowed = *self
            .may_describe
            .get_or_init(|| self.allows(Operation::DescribeKey));
        is_allowed.then_some(&*self.resolved.key)
    }

    pub(super) fn state(&self) -> Option<KeyState> {
        self.described().map(|key| self.viewer.state.key_state(key))
    }

    pub(super) fn tags(&self) -> Option<&Tags> {
        let tags: &Tags = &self.resolved.key.tags;
        self.allows(Operation::ListResourceTags).then_some(tags)
    }

    /// Whether the key's alias or metadata tells the caller that a service manages the key.
    pub(super) fn is_service_key(&self) -> bool {
        self.viewer.state.is_service_key(&self.resolved.key.name)
            && (self.viewer.sees_aliases || self.described().is_some())
    }

    pub(super) fn details(&self) -> v1::KeyDetails {
        let arn = KeyArn {
            region: self
                .viewer
                .addressed()
                .unwrap_or(&self.resolved.arn.region)
                .clone(),
            ..self.resolved.arn
        };

        v1::KeyDetails {
            key_metadata: self
                .described()
                .map(|key| key_metadata(self.viewer.state, key, &arn)),
            aliases: self.aliases().into_iter().map(str::to_owned).collect(),
        }
    }

    fn allows(&self, operation: Operation) -> bool {
        self.viewer.may(operation, Resource::Key(self.resolved.clone()))
    }
}
