//! An index that finds the grant for a request among tens of thousands. A service may hold one grant per
//! volume on the same key.

use crate::model::grant::{Grant, folded};
use crate::model::key::KeyName;
use crate::vocabulary::{GrantId, GrantOperation};
use imbl::{OrdMap, OrdSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;

/// The constraints of grants, by key, grantee and kind.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct GrantIndex(OrdMap<KeyName, OrdMap<String, OrdMap<GrantKind, Constraints>>>);

/// The sorted hashes of encryption context pairs.
type PairHashes = Arc<[u64]>;

/// Grants in the lexicographic order of their constraints.
type Constraints = OrdSet<(PairHashes, GrantId)>;

/// The parts of a grant that many grants of one grantee have in common.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct GrantKind {
    operations: u32,
    /// Whether the constraint forbids additional pairs.
    is_exact: bool,
}

impl GrantKind {
    fn of(grant: &Grant) -> Self {
        Self {
            operations: bits_of(grant.operations.iter().copied()),
            is_exact: grant
                .constraint
                .as_ref()
                .is_some_and(|constraint| !constraint.is_subset),
        }
    }
}

/// Describes what a grant must allow.
#[derive(Debug, Clone)]
pub struct GrantQuery {
    operations: u32,
    /// The request's pairs. `None` if constraints do not apply.
    hashes: Option<PairHashes>,
    is_exact: bool,
}

impl GrantQuery {
    /// Matches grants that allow all of these operations.
    pub fn new(operations: impl Iterator<Item = GrantOperation>) -> Self {
        Self {
            operations: bits_of(operations),
            hashes: None,
            is_exact: false,
        }
    }

    /// Narrows the query to grants whose constraint allows these encryption context pairs. If `is_exact` is
    /// false, the constraint must allow additional pairs too.
    pub fn with_pairs<'a>(self, pairs: impl Iterator<Item = (&'a str, &'a str)>, is_exact: bool) -> Self {
        Self {
            operations: self.operations,
            hashes: Some(hash_pairs(pairs)),
            is_exact,
        }
    }

    /// Whether `allows` accepts one of the grants of one kind that match this query.
    fn finds(&self, kind: GrantKind, grants: &Constraints, allows: &dyn Fn(&GrantId) -> bool) -> bool {
        if kind.operations & self.operations != self.operations {
            return false;
        }

        match &self.hashes {
            None => grants.iter().any(|(_, id)| allows(id)),
            Some(request) if kind.is_exact => self.is_exact && any_equal(grants, request, allows),
            Some(request) => any_subset(grants, request, allows),
        }
    }
}

impl GrantIndex {
    pub(crate) fn insert(&mut self, grant: &Grant) {
        let grantees = self.0.entry(grant.key).or_default();
        let kinds = grantees.entry(grant.grantee.key().to_owned()).or_default();
        let grants = kinds.entry(GrantKind::of(grant)).or_default();
        grants.insert((hash_pairs(grant.pairs()), grant.id));
    }

    pub(crate) fn remove(&mut self, grant: &Grant) {
        let kind = GrantKind::of(grant);
        let Some(grantees) = self.0.get_mut(&grant.key) else {
            return;
        };
        let Some(kinds) = grantees.get_mut(grant.grantee.key()) else {
            return;
        };
        let Some(grants) = kinds.get_mut(&kind) else {
            return;
        };

        grants.remove(&(hash_pairs(grant.pairs()), grant.id));
        if grants.is_empty() {
            kinds.remove(&kind);
        }
        if kinds.is_empty() {
            grantees.remove(grant.grantee.key());
        }
        if grantees.is_empty() {
            self.0.remove(&grant.key);
        }
    }

    /// Whether `allows` accepts one of the grantee's grants on the key that match `query`.
    pub(super) fn any(
        &self,
        grantee: &str,
        key: KeyName,
        query: impl FnOnce() -> GrantQuery,
        allows: impl Fn(&GrantId) -> bool,
    ) -> bool {
        let grantees = self.0.get(&key);
        let Some(kinds) = grantees.and_then(|grantees| grantees.get(grantee)) else {
            return false;
        };

        let query = query();
        kinds
            .iter()
            .any(|(kind, grants)| query.finds(*kind, grants, &allows))
    }
}

/// The grants whose constraint is `first` or sorts after it.
fn starting_at(grants: &Constraints, first: PairHashes) -> impl Iterator<Item = &(PairHashes, GrantId)> {
    grants.range((Included((first, GrantId::FIRST)), Unbounded))
}

/// Whether `allows` accepts a grant that has exactly the request's pairs.
fn any_equal(grants: &Constraints, request: &PairHashes, allows: &dyn Fn(&GrantId) -> bool) -> bool {
    starting_at(grants, Arc::clone(request))
        .take_while(|(hashes, _)| hashes == request)
        .any(|(_, id)| allows(id))
}

/// Whether `allows` accepts a grant whose pairs all occur in the request. A pair that does not occur rules out all
/// constraints that begin in the same way, so the search jumps over them.
fn any_subset(grants: &Constraints, request: &[u64], allows: &dyn Fn(&GrantId) -> bool) -> bool {
    let mut remaining = starting_at(grants, Vec::<u64>::new().into());
    while let Some((hashes, id)) = remaining.next() {
        let missing = hashes
            .iter()
            .position(|hash| request.binary_search(hash).is_err());

        if let Some(missing) = missing {
            let Some(next) = next_subset(&hashes[..=missing], request) else {
                return false;
            };
            remaining = starting_at(grants, next);
        } else if allows(id) {
            return true;
        }
    }
    false
}

/// The first sequence of the request's hashes that sorts after all constraints that begin with `prefix`. Only the
/// last hash of `prefix` is missing from the request.
fn next_subset(prefix: &[u64], request: &[u64]) -> Option<PairHashes> {
    for (position, replaced) in prefix.iter().enumerate().rev() {
        let greater = request.partition_point(|hash| hash <= replaced);
        if let Some(hash) = request.get(greater) {
            let mut next = prefix[..position].to_vec();
            next.push(*hash);
            return Some(next.into());
        }
    }
    None
}

fn bits_of(operations: impl Iterator<Item = GrantOperation>) -> u32 {
    operations.fold(0, |bits, operation| bits | 1 << operation as u32)
}

fn hash_pairs<'a>(pairs: impl Iterator<Item = (&'a str, &'a str)>) -> PairHashes {
    let mut hashes: Vec<u64> = pairs.map(hash_pair).collect();
    hashes.sort_unstable();
    hashes.into()
}

/// Hashes an encryption context pair. The hash need not be stable, because it never leaves the process.
fn hash_pair((name, value): (&str, &str)) -> u64 {
    let mut hasher = DefaultHasher::new();
    folded(name).for_each(|letter| letter.hash(&mut hasher));
    value.hash(&mut hasher);
    hasher.finish()
}

/// Hashes a principal's unique id or ARN.
pub(super) fn hash_principal(principal: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    principal.hash(&mut hasher);
    hasher.finish()
}

/// Returns a hash that is equal for grants that have [the same terms](Grant::has_same_terms).
pub(super) fn hash_terms(grant: &Grant) -> u64 {
    let mut hasher = DefaultHasher::new();
    grant.name.hash(&mut hasher);
    grant.grantee.key().hash(&mut hasher);
    if let Some(principal) = &grant.retiring {
        principal.key().hash(&mut hasher);
    }
    for pair in grant.pairs() {
        pair.hash(&mut hasher);
    }
    hasher.finish()
}
