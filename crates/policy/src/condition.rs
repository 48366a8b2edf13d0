//! What a statement's Condition asks of a request.
//!
//! Operators and keys must all hold, one value of several is enough, and for a negated operator none may match
//! (<https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_condition-logic-multiple-context-keys-or-values.html>).

mod base64;
mod date;
mod key;
mod network;
mod number;
mod operator;
mod truth;
mod values;

use std::borrow::Cow;
use std::collections::BTreeSet;

pub(crate) use self::key::key_name;
use self::operator::{Operator, Set};
pub(crate) use self::truth::Truth;
use self::values::Values;
use crate::budget::{BudgetExhausted, Context};
use crate::json::{Json, Members};
use crate::malformed::quoted;
use crate::template::Variables;
use crate::{Fact, Malformed};

/// One operator on one key.
#[derive(Debug)]
pub(crate) struct Condition {
    /// In lower case.
    key: String,
    operator: Operator,
    values: Values,
}

/// Reads a Condition.
pub(crate) fn parse(condition: &Json, variables: Variables) -> Result<Vec<Condition>, Malformed> {
    let mut conditions = Vec::new();
    for (name, keys) in object(condition)? {
        let within = |malformed: Malformed| malformed.within(name);
        let operator = Operator::parse(name)?;
        let mut seen = BTreeSet::new();
        for (key, values) in object(keys).map_err(within)? {
            let condition = Condition::parse(operator, key, values, variables);
            let condition = condition.map_err(|malformed| malformed.within(key).within(name))?;
            if !seen.insert(condition.key.clone()) {
                let why = format!(
                    "{} appears twice: condition key names are case-insensitive",
                    quoted(key)
                );
                return Err(within(Malformed::new(why)));
            }
            conditions.push(condition);
        }
    }
    Ok(conditions)
}

fn object(json: &Json) -> Result<&Members, Malformed> {
    match json {
        Json::Object(members) => Ok(members),
        other => Err(Malformed::new(format!(
            "expected an object, found {}",
            other.type_name()
        ))),
    }
}

impl Condition {
    fn parse(operator: Operator, key: &str, values: &Json, variables: Variables) -> Result<Self, Malformed> {
        Ok(Self {
            key: key_name(key)?,
            operator,
            values: Values::parse(operator.test, values, variables)?,
        })
    }

    /// The key that it tests, in lower case.
    pub(crate) fn key(&self) -> &str {
        &self.key
    }

    pub(crate) fn is_for_all_values(&self) -> bool {
        self.operator.set == Some(Set::All)
    }

    /// The keys that it reads, those of variables included.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &str> {
        std::iter::once(self.key.as_str()).chain(self.values.keys())
    }

    /// Whether it compares the key with policy variables.
    pub(crate) fn has_variables(&self) -> bool {
        self.values.keys().next().is_some()
    }

    /// Whether it holds for a request.
    pub(crate) fn holds(&self, context: &mut Context<'_>) -> Result<Truth, BudgetExhausted> {
        let fact = context.fact(&self.key)?;
        if let Values::Null(expected) = &self.values {
            return Ok(Truth::from(expected.contains(&(fact == Fact::Absent))));
        }
        let Operator {
            set,
            if_exists,
            negated,
            ..
        } = self.operator;
        match (fact, set) {
            (Fact::Absent, _) if if_exists => Ok(Truth::True),
            (Fact::Absent, None) => Ok(Truth::from(negated)),
            (Fact::Absent, Some(set)) => Ok(Truth::from(set == Set::All)),
            (Fact::One(value), None) => self.holds_for(&value, context),
            // AWS requires a set operator for such a key, and does not say what happens without one. No Allow rests on that.
            (Fact::Many(_), None) => Ok(Truth::Unknown),
            (Fact::One(value), Some(set)) => self.holds_for_set(set, &[value], context),
            (Fact::Many(values), Some(set)) => self.holds_for_set(set, &values, context),
        }
    }

    fn holds_for_set(
        &self,
        set: Set,
        values: &[Cow<'_, str>],
        context: &mut Context<'_>,
    ) -> Result<Truth, BudgetExhausted> {
        let (start, end) = match set {
            Set::All => (Truth::True, Truth::False),
            Set::Any => (Truth::False, Truth::True),
        };
        let mut so_far = start;
        for value in values {
            let holds = self.holds_for(value, context)?;
            so_far = match set {
                Set::All => so_far.min(holds),
                Set::Any => so_far.max(holds),
            };
            if so_far == end {
                break;
            }
        }
        Ok(so_far)
    }

    /// Whether it holds for one value of the request: one that matches any of the policy's, or none if it is negated.
    fn holds_for(&self, value: &str, context: &mut Context<'_>) -> Result<Truth, BudgetExhausted> {
        let matches = self.values.any_matches(value, context)?;
        Ok(if self.operator.negated {
            matches.not()
        } else {
            matches
        })
    }
}

#[cfg(test)]
mod tests;
