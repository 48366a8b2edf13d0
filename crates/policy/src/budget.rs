//! Limits the work that one decision can cause.
//!
//! Policy authors choose the patterns and callers choose the values, and neither must be able to tie up a
//! node. Evaluation therefore counts steps, and denies a request that exceeds its budget.

use crate::{Fact, Facts};

/// The step budget of one decision, across all policies.
///
/// A step takes about a nanosecond: one character comparison next to a wildcard, or one comparison of short
/// strings. A caller with the most and largest policies that AWS allows, filled with key ARNs, uses a fifth
/// of it.
pub(crate) const DECISION_STEPS_MAX: usize = 250_000;

/// The steps charged for looking up a condition key.
const FACT_STEPS: usize = 50;

/// The bytes compared or copied per step outside wildcard matching.
const STEP_BYTES: usize = 16;

/// Policy evaluation exceeded its step budget. The request is denied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BudgetExhausted;

/// The request's condition keys and the remaining step budget.
pub(crate) struct Context<'a> {
    facts: &'a dyn Facts,
    steps_left: usize,
}

impl<'a> Context<'a> {
    pub(crate) fn new(facts: &'a dyn Facts) -> Self {
        Self {
            facts,
            steps_left: DECISION_STEPS_MAX,
        }
    }

    pub(crate) const fn steps_taken(&self) -> usize {
        DECISION_STEPS_MAX - self.steps_left
    }

    /// Deducts `steps` from the budget. Call it before doing the work.
    pub(crate) fn charge(&mut self, steps: usize) -> Result<(), BudgetExhausted> {
        self.steps_left = self.steps_left.checked_sub(steps).ok_or(BudgetExhausted)?;
        Ok(())
    }

    /// Deducts the cost of one pass over `bytes` bytes.
    pub(crate) fn charge_bytes(&mut self, bytes: usize) -> Result<(), BudgetExhausted> {
        self.charge(1 + bytes / STEP_BYTES)
    }

    /// Looks up a condition key, given in lower case. An empty list counts as absent.
    pub(crate) fn fact(&mut self, key: &str) -> Result<Fact<'a>, BudgetExhausted> {
        self.charge(FACT_STEPS)?;
        match self.facts.fact(key) {
            Fact::Many(values) if values.is_empty() => Ok(Fact::Absent),
            Fact::Many(values) => self.charge(values.len()).map(|()| Fact::Many(values)),
            one => Ok(one),
        }
    }
}
