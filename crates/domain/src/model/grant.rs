//! Grants, which allow a principal to use a key in addition to what the key policy allows. Those of a protected
//! key follow it to its partners, and all others are regional.

use crate::model::key::KeyName;
use crate::vocabulary::{
    AccountId, EncryptionContext, GrantId, GrantOperation, IamId, RegionName, Timestamp,
};
use std::collections::{BTreeMap, BTreeSet};

/// A grant on a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grant {
    /// The key on which the grant allows operations.
    pub key: KeyName,
    /// The grant id. It is random, except that the grants of a protected key count up from a random id.
    pub id: GrantId,
    /// An optional name, which makes CreateGrant idempotent. Empty if there is none.
    pub name: String,
    /// The creation time that callers see.
    pub creation_date: Timestamp,
    /// The principal that may use the key.
    pub grantee: GrantPrincipal,
    /// An additional principal that may retire the grant.
    pub retiring: Option<GrantPrincipal>,
    /// The account of the caller who created the grant.
    pub issuing_account: AccountId,
    /// The allowed operations.
    pub operations: BTreeSet<GrantOperation>,
    /// The encryption context that requests must have.
    pub constraint: Option<GrantConstraint>,
}

/// The tombstone of a protected key's revoked or retired grants with consecutive ids. The ranges of one key
/// neither overlap nor touch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EndedGrants {
    /// The key that the grants were on.
    pub key: KeyName,
    /// The lowest id in the range.
    pub first: GrantId,
    /// The highest id in the range.
    pub last: GrantId,
}

/// A peer for which no grants are queued, because its feature level is too low.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PausedGrants {
    /// The peer's name.
    pub peer: RegionName,
}

/// Stops or resumes the replication of grants to a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PauseGrants {
    /// The peer's name.
    pub peer: RegionName,
    /// Whether the peer's feature level is too low for grants.
    pub pauses: bool,
}

/// A grantee or retiring principal: a user, role, session, account or service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GrantPrincipal {
    /// The principal as the caller wrote it and as ListGrants shows it.
    pub arn: String,
    /// The unique id of the user or role. A principal that is re-created under the same name gets a new id,
    /// and so does not inherit the grant.
    pub id: Option<IamId>,
}

/// A grant's condition on the encryption context of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GrantConstraint {
    /// `true` for EncryptionContextSubset, which allows additional pairs. `false` for
    /// EncryptionContextEquals.
    pub is_subset: bool,
    /// The required pairs.
    pub context: BTreeMap<String, String>,
}

/// The number of leading bytes that the ids of one series have in common. The others are a counter.
const SERIES_BYTES: usize = 16;

impl GrantId {
    /// The id that sorts first.
    pub(crate) const FIRST: Self = Self([0; 32]);
    /// The id that sorts last.
    pub(crate) const LAST: Self = Self([0xff; 32]);

    /// The following id of the same series, or `None` if this is its last.
    pub(crate) fn next(mut self) -> Option<Self> {
        let counter = self.0.last_chunk_mut()?;
        *counter = u128::from_be_bytes(*counter).checked_add(1)?.to_be_bytes();
        Some(self)
    }
}

impl EndedGrants {
    /// The range of a single grant.
    pub(crate) const fn only(key: KeyName, id: GrantId) -> Self {
        Self {
            key,
            first: id,
            last: id,
        }
    }

    /// Whether the range is in order and within one series, so that it cannot cover the ids of a new series.
    pub(crate) fn is_valid(&self) -> bool {
        self.first <= self.last && self.first.0[..SERIES_BYTES] == self.last.0[..SERIES_BYTES]
    }
}

impl GrantPrincipal {
    /// The index key of this principal: its unique id if it has one, and otherwise its ARN.
    pub fn key(&self) -> &str {
        self.id.as_ref().map_or(&self.arn, IamId::as_str)
    }
}

/// Lowercases the key of an encryption context pair for comparison. Constraints ignore case in keys, but not
/// in values.
pub(crate) fn folded(name: &str) -> impl Iterator<Item = char> {
    name.chars().flat_map(char::to_lowercase)
}

impl GrantConstraint {
    fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.context
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Whether each pair of this constraint matches a distinct pair in `candidates`.
    fn is_contained_in<'a, I: Iterator<Item = (&'a str, &'a str)>>(
        &self,
        candidates: impl Fn() -> I,
    ) -> bool {
        self.pairs().all(|(name, value)| {
            let is_same = |pair: &(&str, &str)| pair.1 == value && folded(pair.0).eq(folded(name));
            self.pairs().filter(is_same).count() <= candidates().filter(is_same).count()
        })
    }

    /// Whether a request with this encryption context satisfies the constraint.
    pub fn fits(&self, context: &EncryptionContext) -> bool {
        let has_all = self.is_contained_in(|| context.pairs());
        has_all && (self.is_subset || context.len() == self.context.len())
    }

    /// Whether this constraint is at least as strict as `other`: every context that satisfies it also
    /// satisfies `other`.
    pub fn is_within(&self, other: &Self) -> bool {
        let has_all = other.is_contained_in(|| self.pairs());
        if other.is_subset {
            has_all
        } else {
            !self.is_subset && has_all && self.context.len() == other.context.len()
        }
    }
}

impl Grant {
    /// The pairs of the grant's constraint, if it has one.
    pub fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.constraint.iter().flat_map(GrantConstraint::pairs)
    }

    /// Whether both grants are equal apart from their ids and creation dates.
    pub fn has_same_terms(&self, other: &Self) -> bool {
        let as_other = Self {
            id: other.id,
            creation_date: other.creation_date,
            ..self.clone()
        };
        as_other == *other
    }
}
