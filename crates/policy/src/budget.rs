//! What a decision may cost. Patterns and values come from whoever writes policies and from whoever asks; neither may keep a
//! node busy. Work is therefore counted, and a decision that asks for too much of it is No.

use crate::{Fact, Facts};

/// Steps of one decision, all documents together. A step is about a nanosecond: one character compared with a wildcard's
/// surroundings, or one short text with another. A caller with as many and as large documents as AWS allows,
/// full of ARNs of keys, needs a fifth.
pub(crate) const DECISION_STEPS_MAX: usize = 250_000;

/// Steps for asking whoever knows the request.
const FACT_STEPS: usize = 50;

/// Bytes that are compared or copied in one step where no wildcard is near.
const STEP_BYTES: usize = 16;

/// There are no steps left.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BudgetExhausted;

/// What the request says, for as many questions as there are steps.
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

    /// Pays for work that is about to be done.
    pub(crate) fn charge(&mut self, steps: usize) -> Result<(), BudgetExhausted> {
        self.steps_left = self.steps_left.checked_sub(steps).ok_or(BudgetExhausted)?;
        Ok(())
    }

    /// Pays for going once over so many bytes.
    pub(crate) fn charge_bytes(&mut self, bytes: usize) -> Result<(), BudgetExhausted> {
        self.charge(1 + bytes / STEP_BYTES)
    }

    /// What the request says under a key, whose name is in lower case. A list without values says nothing.
    pub(crate) fn fact(&mut self, key: &str) -> Result<Fact<'a>, BudgetExhausted> {
        self.charge(FACT_STEPS)?;
        match self.facts.fact(key) {
            Fact::Many(values) if values.is_empty() => Ok(Fact::Absent),
            Fact::Many(values) => self.charge(values.len()).map(|()| Fact::Many(values)),
            one => Ok(one),
        }
    }
}
