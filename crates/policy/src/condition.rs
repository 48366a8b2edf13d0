//! Parses and evaluates a statement's `Condition` element.
//!
//! Every operator and key must hold. A key holds if any of the policy's values matches or, with a negated
//! operator, if none does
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

/// One operator applied to one condition key, with the values to compare against.
#[derive(Debug)]
pub(crate) struct Condition {
    /// The condition key, in lower case.
    key: String,
    operator: Operator,
    values: Values,
    /// The key, the operator and the values, as the policy spells them.
    text: Box<str>,
}

/// Parses a `Condition` element into one entry per operator and key.
pub(crate) fn parse(condition: &Json, variables: Variables) -> Result<Vec<Condition>, Malformed> {
    let mut conditions = Vec::new();
    for (name, keys) in object(condition)? {
        let within = |malformed: Malformed| malformed.within(name);
        let operator = Operator::parse(name)?;
        let mut seen = BTreeSet::new();
        for (key, values) in object(keys).map_err(within)? {
            let condition = Condition::parse((name, operator), key, values, variables);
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

/// Formats a value, or a list of them in brackets. Strings are quoted, so that they cannot pass for a sentence.
fn values_text(values: &Json) -> String {
    match values {
        Json::Text(text) => format!("{text:?}"),
        Json::Number(text) => text.clone(),
        Json::Bool(value) => value.to_string(),
        Json::List(values) => format!("[{}]", Vec::from_iter(values.iter().map(values_text)).join(", ")),
        Json::Null | Json::Object(_) => String::new(),
    }
}

impl Condition {
    fn parse(
        (name, operator): (&str, Operator),
        key: &str,
        values: &Json,
        variables: Variables,
    ) -> Result<Self, Malformed> {
        Ok(Self {
            key: key_name(key)?,
            operator,
            values: Values::parse(operator.test, values, variables)?,
            text: [key, name, &values_text(values)].join(" ").into(),
        })
    }

    /// The condition for people to read.
    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    /// The condition key, in lower case.
    pub(crate) fn key(&self) -> &str {
        &self.key
    }

    pub(crate) fn is_for_all_values(&self) -> bool {
        self.operator.set == Some(Set::All)
    }

    /// The keys that the condition reads, including those in policy variables.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &str> {
        std::iter::once(self.key.as_str()).chain(self.values.keys())
    }

    /// Whether any of the condition's values contains a policy variable.
    pub(crate) fn has_variables(&self) -> bool {
        self.values.keys().next().is_some()
    }

    /// Evaluates the condition for a request.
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
            // AWS requires a set operator for a multivalued key and does not define the result without one.
            // `Unknown` ensures that no Allow depends on it.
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

    /// Evaluates one request value: it must match a policy value or, if the operator is negated, match none.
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
