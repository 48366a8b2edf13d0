//! An index that finds the grant for a request among tens of thousands. A service may hold one grant per
//! volume on the same key.

use crate::limits::GRANT_CONSTRAINT_PAIRS_MAX;
use crate::model::grant::{Grant, folded};
use crate::model::key::KeyName;
use crate::vocabulary::{GrantId, GrantOperation};
use imbl::OrdMap;
use std::hash::{DefaultHasher, Hash, Hasher};

/// Maximum number of encryption context pairs for an indexed lookup. With more pairs, all of the grantee's
/// summaries are scanned.
const PAIRS_LOOKED_UP_MAX: usize = 8;

/// Grant summaries, by key and grantee.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct GrantIndex(OrdMap<KeyName, OrdMap<String, GrantSummaries>>);

/// Grant summaries, ordered by the sum of their pair hashes.
type GrantSummaries = OrdMap<(u64, GrantId), GrantSummary>;

/// The parts of a grant that are needed to rule it out without loading its row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct GrantSummary {
    operations: u32,
    /// Whether the constraint forbids additional pairs.
    is_exact: bool,
    pairs: usize,
    hashes: [u64; GRANT_CONSTRAINT_PAIRS_MAX],
}

/// Describes what a grant must allow.
#[derive(Debug, Clone)]
pub struct GrantQuery {
    operations: u32,
    /// The sorted hashes of the request's pairs. `None` if constraints do not apply.
    hashes: Option<Vec<u64>>,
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
        let mut hashes: Vec<u64> = pairs.map(hash_pair).collect();
        hashes.sort_unstable();
        Self {
            hashes: Some(hashes),
            is_exact,
            ..self
        }
    }

    fn may_match(&self, summary: &GrantSummary) -> bool {
        let fits = |hashes: &Vec<u64>| {
            let mut needed = summary.hashes.iter().take(summary.pairs);
            (!summary.is_exact || (self.is_exact && summary.pairs == hashes.len()))
                && needed.all(|hash| hashes.binary_search(hash).is_ok())
        };
        summary.operations & self.operations == self.operations && self.hashes.as_ref().is_none_or(fits)
    }
}

impl GrantSummary {
    fn of(grant: &Grant) -> Self {
        let mut hashes = [0; GRANT_CONSTRAINT_PAIRS_MAX];
        for (hash, pair) in hashes.iter_mut().zip(grant.pairs()) {
            *hash = hash_pair(pair);
        }
        Self {
            operations: bits_of(grant.operations.iter().copied()),
            is_exact: grant
                .constraint
                .as_ref()
                .is_some_and(|constraint| !constraint.is_subset),
            pairs: grant.pairs().count(),
            hashes,
        }
    }

    fn sum(&self) -> u64 {
        self.hashes.into_iter().fold(0, u64::wrapping_add)
    }
}

impl GrantIndex {
    pub(crate) fn insert(&mut self, grant: &Grant) {
        let grantees = self.0.entry(grant.key).or_default();
        let summary = GrantSummary::of(grant);
        let summaries = grantees.entry(grant.grantee.key().to_owned()).or_default();
        summaries.insert((summary.sum(), grant.id), summary);
    }

    pub(crate) fn remove(&mut self, grant: &Grant) {
        let Some(grantees) = self.0.get_mut(&grant.key) else {
            return;
        };
        if let Some(summaries) = grantees.get_mut(grant.grantee.key()) {
            summaries.remove(&(GrantSummary::of(grant).sum(), grant.id));
            if summaries.is_empty() {
                grantees.remove(grant.grantee.key());
            }
        }
        if grantees.is_empty() {
            self.0.remove(&grant.key);
        }
    }

    /// Whether `allows` accepts one of the grantee's grants on the key whose summary matches `query`.
    pub(super) fn any(
        &self,
        grantee: &str,
        key: KeyName,
        query: impl FnOnce() -> GrantQuery,
        allows: impl Fn(&GrantId) -> bool,
    ) -> bool {
        let grantees = self.0.get(&key);
        let Some(summaries) = grantees.and_then(|grantees| grantees.get(grantee)) else {
            return false;
        };

        let query = query();
        let is_match =
            |((_, id), summary): (&(u64, GrantId), &GrantSummary)| query.may_match(summary) && allows(id);

        // A matching constraint is a subset of the request's pairs. Look up each subset by its hash sum,
        // unless scanning the grants is cheaper.
        let are_few =
            |hashes: &&Vec<u64>| hashes.len() <= PAIRS_LOOKED_UP_MAX && 1 << hashes.len() < summaries.len();
        let Some(hashes) = query.hashes.as_ref().filter(are_few) else {
            return summaries.iter().any(is_match);
        };

        let subset_matches = |choice: usize| {
            let chosen = hashes.iter().enumerate().filter(|(at, _)| choice >> at & 1 == 1);
            let sum = chosen.map(|(_, hash)| *hash).fold(0, u64::wrapping_add);
            summaries
                .range((sum, GrantId([0; 32]))..=(sum, GrantId([0xff; 32])))
                .any(is_match)
        };
        (0..1 << hashes.len()).any(subset_matches)
    }
}

fn bits_of(operations: impl Iterator<Item = GrantOperation>) -> u32 {
    operations.fold(0, |bits, operation| bits | 1 << operation as u32)
}

/// Hashes an encryption context pair. The hash need not be stable, because it never leaves the process.
fn hash_pair((name, value): (&str, &str)) -> u64 {
    let mut hasher = DefaultHasher::new();
    folded(name).for_each(|letter| letter.hash(&mut hasher));
    value.hash(&mut hasher);
    hasher.finish()
}
