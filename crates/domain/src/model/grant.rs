//! Grants: what the owner of a key lets somebody do with it, beside its policy. Regional, as key policies are.

use crate::model::key::KeyName;
use crate::vocabulary::{AccountId, EncryptionContext, GrantId, GrantOperation, IamId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// A grant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grant {
    /// The key.
    pub key: KeyName,
    /// Random.
    pub id: GrantId,
    /// Tells a repeated request from another one; may be empty.
    pub name: String,
    /// When it was made, as shown.
    pub creation_date: Timestamp,
    /// Whom it lets use the key.
    pub grantee: GrantPrincipal,
    /// Who may retire it, if anybody but those who may anyway.
    pub retiring: Option<GrantPrincipal>,
    /// The account whose caller made it.
    pub issuing_account: AccountId,
    /// What it allows.
    pub operations: BTreeSet<GrantOperation>,
    /// What encryption context it wants.
    pub constraint: Option<GrantConstraint>,
}

/// A user, a role, a session, an account or a service, as a grant names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GrantPrincipal {
    /// As it was named, which is how it is shown.
    pub arn: String,
    /// The unique id that this stood for, if it is a user's or role's: one made again under the same name inherits nothing.
    pub id: Option<IamId>,
}

/// What the encryption context of a request has to be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GrantConstraint {
    /// It may have other pairs as well.
    pub is_subset: bool,
    /// The pairs that it has to have.
    pub context: BTreeMap<String, String>,
}

impl GrantPrincipal {
    /// What it is looked up by.
    pub fn key(&self) -> &str {
        self.id.as_ref().map_or(&self.arn, IamId::as_str)
    }
}

/// The key of a constraint's pair as it is compared. Keys ignore case; values do not.
pub(crate) fn folded(name: &str) -> impl Iterator<Item = char> {
    name.chars().flat_map(char::to_lowercase)
}

impl GrantConstraint {
    fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.context
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Whether each of its pairs has a counterpart of its own among `candidates`.
    fn is_contained_in<'a, I: Iterator<Item = (&'a str, &'a str)>>(
        &self,
        candidates: impl Fn() -> I,
    ) -> bool {
        self.pairs().all(|(name, value)| {
            let is_same = |pair: &(&str, &str)| pair.1 == value && folded(pair.0).eq(folded(name));
            self.pairs().filter(is_same).count() <= candidates().filter(is_same).count()
        })
    }

    /// Whether a request with this encryption context fits.
    pub fn fits(&self, context: &EncryptionContext) -> bool {
        let has_all = self.is_contained_in(|| context.pairs());
        has_all && (self.is_subset || context.len() == self.context.len())
    }

    /// Whether all requests that fit it fit `other`, too.
    pub fn is_within(&self, other: &Self) -> bool {
        let has_all = other.is_contained_in(|| self.pairs());
        match other.is_subset {
            true => has_all,
            false => !self.is_subset && has_all && self.context.len() == other.context.len(),
        }
    }
}

impl Grant {
    /// Those of its constraint.
    pub fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.constraint.iter().flat_map(GrantConstraint::pairs)
    }

    /// Whether it says the same as `other`, but for what tells one grant from the next.
    pub fn has_same_terms(&self, other: &Self) -> bool {
        let as_other = Self {
            id: other.id,
            creation_date: other.creation_date,
            ..self.clone()
        };
        as_other == *other
    }
}
