//! Grants, which allow a principal to use a key in addition to what the key policy allows. Like key policies,
//! they are regional.

use crate::model::key::KeyName;
use crate::vocabulary::{AccountId, EncryptionContext, GrantId, GrantOperation, IamId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// A grant on a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grant {
    /// The key on which the grant allows operations.
    pub key: KeyName,
    /// The random grant id.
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
