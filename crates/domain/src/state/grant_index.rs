//! Finding the grant that allows a request among tens of thousands: a service has one for each of its volumes.

use crate::limits::GRANT_CONSTRAINT_PAIRS_MAX;
use crate::model::grant::{Grant, folded};
use crate::model::key::KeyName;
use crate::vocabulary::{GrantId, GrantOperation};
use imbl::OrdMap;
use std::hash::{DefaultHasher, Hash, Hasher};

/// Pairs of a request by which grants are looked up; with more, all outlines are gone through.
const PAIRS_LOOKED_UP_MAX: usize = 8;

/// Outlines by the key that their grants are on and whom they are for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct GrantIndex(OrdMap<KeyName, OrdMap<String, Outlines>>);

/// By the sum of their marks.
type Outlines = OrdMap<(u64, GrantId), Outline>;

/// Enough of a grant to pass it over without fetching it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Outline {
    operations: u32,
    /// A request may have no other pairs.
    is_exact: bool,
    pairs: usize,
    marks: [u64; GRANT_CONSTRAINT_PAIRS_MAX],
}

/// What a grant has to allow.
#[derive(Debug, Clone)]
pub struct Sought {
    operations: u32,
    /// Of the pairs that its constraint is held against, in order; `None` where no constraint counts.
    marks: Option<Vec<u64>>,
    is_exact: bool,
}

impl Sought {
    /// All of these operations.
    pub fn new(operations: impl Iterator<Item = GrantOperation>) -> Self {
        Self {
            operations: bits_of(operations),
            marks: None,
            is_exact: false,
        }
    }

    /// With these pairs of an encryption context; unless `is_exact`, with any others beside them.
    pub fn with_pairs<'a>(self, pairs: impl Iterator<Item = (&'a str, &'a str)>, is_exact: bool) -> Self {
        let mut marks: Vec<u64> = pairs.map(mark_of).collect();
        marks.sort_unstable();
        Self {
            marks: Some(marks),
            is_exact,
            ..self
        }
    }

    fn may_be(&self, outline: &Outline) -> bool {
        let fits = |marks: &Vec<u64>| {
            let mut needed = outline.marks.iter().take(outline.pairs);
            (!outline.is_exact || (self.is_exact && outline.pairs == marks.len()))
                && needed.all(|mark| marks.binary_search(mark).is_ok())
        };
        outline.operations & self.operations == self.operations && self.marks.as_ref().is_none_or(fits)
    }
}

impl Outline {
    fn of(grant: &Grant) -> Self {
        let mut marks = [0; GRANT_CONSTRAINT_PAIRS_MAX];
        for (mark, pair) in marks.iter_mut().zip(grant.pairs()) {
            *mark = mark_of(pair);
        }
        Self {
            operations: bits_of(grant.operations.iter().copied()),
            is_exact: grant
                .constraint
                .as_ref()
                .is_some_and(|constraint| !constraint.is_subset),
            pairs: grant.pairs().count(),
            marks,
        }
    }

    fn sum(&self) -> u64 {
        self.marks.into_iter().fold(0, u64::wrapping_add)
    }
}

impl GrantIndex {
    pub(crate) fn insert(&mut self, grant: &Grant) {
        let (grantees, outline) = (self.0.entry(grant.key).or_default(), Outline::of(grant));
        let outlines = grantees.entry(grant.grantee.key().to_owned()).or_default();
        outlines.insert((outline.sum(), grant.id), outline);
    }

    pub(crate) fn remove(&mut self, grant: &Grant) {
        let Some(grantees) = self.0.get_mut(&grant.key) else {
            return;
        };
        if let Some(outlines) = grantees.get_mut(grant.grantee.key()) {
            outlines.remove(&(Outline::of(grant).sum(), grant.id));
            if outlines.is_empty() {
                grantees.remove(grant.grantee.key());
            }
        }
        if grantees.is_empty() {
            self.0.remove(&grant.key);
        }
    }

    /// Whether `allows` accepts one of the grantee's grants on the key whose outline matches `sought`.
    pub(super) fn any(
        &self,
        grantee: &str,
        key: KeyName,
        sought: impl FnOnce() -> Sought,
        allows: impl Fn(&GrantId) -> bool,
    ) -> bool {
        let grantees = self.0.get(&key);
        let Some(outlines) = grantees.and_then(|grantees| grantees.get(grantee)) else {
            return false;
        };
        let sought = sought();
        let is_it = |((_, id), outline): (&(u64, GrantId), &Outline)| sought.may_be(outline) && allows(id);
        // A constraint that fits consists of some of the pairs: each choice of them is looked up, unless there are fewer grants.
        let are_few =
            |marks: &&Vec<u64>| marks.len() <= PAIRS_LOOKED_UP_MAX && 1 << marks.len() < outlines.len();
        let Some(marks) = sought.marks.as_ref().filter(are_few) else {
            return outlines.iter().any(is_it);
        };
        let is_among = |choice: usize| {
            let chosen = marks.iter().enumerate().filter(|(at, _)| choice >> at & 1 == 1);
            let sum = chosen.map(|(_, mark)| *mark).fold(0, u64::wrapping_add);
            outlines
                .range((sum, GrantId([0; 32]))..=(sum, GrantId([0xff; 32])))
                .any(is_it)
        };
        (0..1 << marks.len()).any(is_among)
    }
}

fn bits_of(operations: impl Iterator<Item = GrantOperation>) -> u32 {
    operations.fold(0, |bits, operation| bits | 1 << operation as u32)
}

/// A number that other pairs hardly ever have. It never leaves the process.
fn mark_of((name, value): (&str, &str)) -> u64 {
    let mut hasher = DefaultHasher::new();
    folded(name).for_each(|letter| letter.hash(&mut hasher));
    value.hash(&mut hasher);
    hasher.finish()
}
