//! Queries about IAM resources, blocks and grants.

use super::State;
use super::grant_index::{GrantQuery, hash_principal, hash_terms};
use crate::model::grant::Grant;
use crate::model::iam::{IamResource, ProviderKeys};
use crate::model::identity::{AccessKey, Block, IdentityId};
use crate::model::key::KeyName;
use crate::model::last_use::LastUse;
use crate::vocabulary::{AccessKeyId, AccountId, GrantId, IamId, IamKind, Principal};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

impl State {
    /// Returns an IAM resource, even if it is deleted.
    pub fn iam_resource(&self, id: &IamId) -> Option<&Arc<IamResource>> {
        self.iam_resources.get(id)
    }

    /// Finds the newest deleted resource that had this name, ignoring case. This reads every IAM resource, because
    /// the deleted ones have no index.
    pub fn deleted_iam_named(
        &self,
        account: AccountId,
        kind: IamKind,
        name: &str,
    ) -> Option<&Arc<IamResource>> {
        self.iam_resources
            .values()
            .filter(|row| row.deleted && row.account == account && row.id.kind() == kind)
            .filter(|row| row.name.eq_ignore_ascii_case(name))
            .max_by_key(|row| row.creation_date)
    }

    /// The users whose ids could derive from an access key, with that key's id. This includes deleted users, and
    /// reads every IAM resource.
    pub(crate) fn generated_users(&self) -> impl Iterator<Item = (&Arc<IamResource>, AccessKeyId)> {
        self.iam_resources
            .values()
            .filter_map(|user| Some((user, user.id.access_key()?)))
    }

    /// The number of IAM resources, including deleted ones.
    pub fn iam_row_count(&self) -> usize {
        self.iam_resources.len()
    }

    /// An account's IAM resources of one kind, sorted by name without regard to case.
    pub fn iam_of(&self, account: AccountId, kind: IamKind) -> impl Iterator<Item = &Arc<IamResource>> {
        self.iam_from(account, kind, "")
    }

    /// Those of [`State::iam_of`] whose names in lower case are `first_name` or follow it.
    pub fn iam_from<'s>(
        &'s self,
        account: AccountId,
        kind: IamKind,
        first_name: &str,
    ) -> impl Iterator<Item = &'s Arc<IamResource>> + use<'s> {
        let first = (account, kind, first_name.to_owned(), FIRST);
        let rows = self.derived.iam_names.range(first..);
        let own = rows.take_while(move |(owner, of, ..)| (*owner, *of) == (account, kind));
        own.filter_map(|(.., id)| self.iam_resources.get(id))
    }

    /// Finds an IAM resource by name, ignoring case. Users that were generated for older access keys can have
    /// names that differ only in case, so an exact match is preferred.
    pub fn iam_named(&self, account: AccountId, kind: IamKind, name: &str) -> Option<&Arc<IamResource>> {
        let mut alike = self.iam_named_alike(account, kind, name).peekable();
        let first = alike.peek().copied();
        alike.find(|row| row.name == name).or(first)
    }

    /// The IAM resources whose names equal `name` when case is ignored.
    pub(crate) fn iam_named_alike(
        &self,
        account: AccountId,
        kind: IamKind,
        name: &str,
    ) -> impl Iterator<Item = &Arc<IamResource>> {
        let name = name.to_ascii_lowercase();
        let rows = self
            .derived
            .iam_names
            .range((account, kind, name.clone(), FIRST)..);
        let alike = rows.take_while(move |(owner, of, named, _)| {
            (*owner, *of, named.as_str()) == (account, kind, name.as_str())
        });
        alike.filter_map(|(.., id)| self.iam_resources.get(id))
    }

    /// Whether a group has members, or a policy is in use as an attachment or a permissions boundary.
    pub(crate) fn is_iam_referenced(&self, id: IamId) -> bool {
        let mut references = self.derived.iam_references.range((id, AccountId::FIRST, FIRST)..);
        references.next().is_some_and(|(named, ..)| *named == id)
    }

    /// The IAM resources of an account that refer to `id`, by id from `after` (exclusive).
    pub fn iam_referring_to(
        &self,
        id: IamId,
        account: AccountId,
        after: Option<IamId>,
    ) -> impl Iterator<Item = &Arc<IamResource>> {
        let start = Excluded((id, account, after.unwrap_or(FIRST)));
        self.derived
            .iam_references
            .range((start, Unbounded))
            .take_while(move |(named, owner, _)| (*named, *owner) == (id, account))
            .filter_map(|(.., by)| self.iam_resources.get(by))
    }

    /// The members of a group in the order of [`State::iam_from`].
    pub fn group_members<'s>(
        &'s self,
        group: IamId,
        first_name: &str,
    ) -> impl Iterator<Item = &'s Arc<IamResource>> + use<'s> {
        self.derived
            .group_members
            .range((group, first_name.to_owned(), FIRST)..)
            .take_while(move |(of, ..)| *of == group)
            .filter_map(|(.., user)| self.iam_resources.get(user))
    }

    /// A user's access keys, excluding deleted ones.
    pub fn access_keys_of_user(&self, user: IamId) -> impl Iterator<Item = &Arc<AccessKey>> {
        let rows = self
            .derived
            .access_keys_by_user
            .range((user, AccessKeyId::FIRST)..);
        let own = rows.take_while(move |(owner, _)| *owner == user);
        own.filter_map(|(_, id)| self.access_keys.get(id))
    }

    /// The principal that an access key authenticates, with the user's current name and path.
    pub fn principal_of(&self, access_key: &AccessKey) -> Principal {
        let named = &access_key.principal;
        let user = access_key.user.and_then(|user| self.iam_resource(&user));
        let renamed = user.filter(|user| user.path != "/" || user.name != named.name());
        let renamed = renamed.and_then(|user| user.arn().parse().ok());
        renamed.unwrap_or_else(|| named.clone())
    }

    /// The signing keys that were fetched from an OIDC provider.
    pub fn provider_keys(&self, id: &IamId) -> Option<&Arc<ProviderKeys>> {
        self.provider_keys.get(id)
    }

    /// Returns the deny list entry for an identity, if it is blocked.
    pub fn block(&self, of: &IdentityId) -> Option<&Arc<Block>> {
        self.blocks.get(of)
    }

    /// All entries of this region's deny list.
    pub fn blocks(&self) -> impl ExactSizeIterator<Item = &Arc<Block>> {
        self.blocks.values()
    }

    /// Returns the grant with this id on `key`, if it exists.
    pub fn grant(&self, key: &KeyName, id: &GrantId) -> Option<&Arc<Grant>> {
        self.grants.get(&(*key, *id))
    }

    /// Whether `allows` accepts any of the grantee's grants on the key. `grantee` is a
    /// [`crate::model::grant::GrantPrincipal::key`].
    ///
    /// `allows` is called only for grants that may match `query`. The query is built lazily, because most
    /// callers have no grants.
    pub fn has_grant(
        &self,
        grantee: &str,
        key: KeyName,
        query: impl FnOnce() -> GrantQuery,
        allows: impl Fn(&Grant) -> bool,
    ) -> bool {
        let allows = |id: &GrantId| self.grant(&key, id).is_some_and(|grant| allows(grant));
        self.derived.grants_by_grantee.any(grantee, key, query, allows)
    }

    /// All grants on a key, by id.
    pub fn grants_on(&self, key: KeyName) -> impl Iterator<Item = &Arc<Grant>> {
        self.grants_after(key, None)
    }

    /// Those of [`State::grants_on`] that follow `after`.
    pub fn grants_after(&self, key: KeyName, after: Option<GrantId>) -> impl Iterator<Item = &Arc<Grant>> {
        let start = after.map_or(Included((key, GrantId::FIRST)), |id| Excluded((key, id)));
        self.grants
            .range((start, Unbounded))
            .map_while(move |((on, _), grant)| (*on == key).then_some(grant))
    }

    /// Those of [`State::grants_after`] whose grantee is stored with this unique id or ARN. A collision of hashes
    /// can add others.
    pub fn grants_to(
        &self,
        key: KeyName,
        grantee: &str,
        after: Option<GrantId>,
    ) -> impl Iterator<Item = &Arc<Grant>> + use<'_> {
        let hash = hash_principal(grantee);
        let start = match after {
            Some(id) => Excluded((key, hash, id)),
            None => Included((key, hash, GrantId::FIRST)),
        };

        let rows = self.derived.grants_by_listed_grantee.range((start, Unbounded));
        rows.take_while(move |(on, of, _)| *on == key && *of == hash)
            .filter_map(move |(_, _, id)| self.grant(&key, id))
    }

    /// The number of grants on a key.
    pub fn grant_count_on(&self, key: &KeyName) -> u64 {
        self.derived.grants_per_key.get(key).copied().unwrap_or(0)
    }

    /// The grants that name `retiring` as their retiring principal, on the keys of any account that `is_visible`
    /// accepts. They are ordered by key and id, from `after` (exclusive).
    pub fn grants_retirable_by(
        &self,
        retiring: &str,
        after: Option<(KeyName, GrantId)>,
        is_visible: impl Fn(&KeyName) -> bool,
    ) -> impl Iterator<Item = &Arc<Grant>> {
        let wanted = retiring.to_owned();
        let start = match after {
            Some((key, id)) => Excluded((wanted.clone(), key, id)),
            None => Included((wanted.clone(), KeyName::FIRST, GrantId::FIRST)),
        };

        let index = &self.derived.grants_by_retiring;
        let mut rows = index.range((start, Unbounded));
        std::iter::from_fn(move || {
            loop {
                let (by, key, id) = rows.next()?;
                if *by != wanted {
                    return None;
                }
                if is_visible(key) {
                    return self.grant(key, id);
                }

                let last_of_key = (wanted.clone(), *key, GrantId::LAST);
                rows = index.range((Excluded(last_of_key), Unbounded));
            }
        })
    }

    /// The first grant that has a name and the same terms as `grant`.
    pub(crate) fn named_grant_like(&self, grant: &Grant) -> Option<&Arc<Grant>> {
        let hash = hash_terms(grant);
        let bound = |byte: u8| (grant.key, hash, GrantId([byte; 32]));
        let rows = self.derived.named_grants.range(bound(0)..=bound(0xff));
        rows.filter_map(|(key, _, id)| self.grant(key, id))
            .find(|existing| existing.has_same_terms(grant))
    }
}

/// The id that sorts first.
const FIRST: IamId = IamId::FIRST;

impl State {
    /// The last recorded use of an access key or role.
    pub fn last_use(&self, of: &IdentityId) -> Option<&Arc<LastUse>> {
        self.last_uses.get(of)
    }
}
