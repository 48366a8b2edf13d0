//! Parses condition operators
//! (<https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_elements_condition_operators.html>).

use std::cmp::Ordering;

use crate::Malformed;
use crate::malformed::quoted;
use crate::template::Comparison;

/// A condition operator and its modifiers.
#[derive(Debug, Clone, Copy)]
pub(super) struct Operator {
    /// The `ForAllValues:` or `ForAnyValue:` prefix, if any.
    pub(super) set: Option<Set>,
    /// Whether it ends in `IfExists`, and therefore holds for a request that lacks the key.
    pub(super) if_exists: bool,
    /// Whether it is a `Not` operator, which holds if no value matches.
    pub(super) negated: bool,
    pub(super) test: Test,
}

/// A set operator, which determines how a multivalued key is tested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Set {
    /// Every request value must match. True for an empty list.
    All,
    /// At least one request value must match.
    Any,
}

/// The comparison that an operator applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Test {
    Text(Comparison),
    /// Matches the six parts of an ARN separately, with wildcards.
    Arn,
    Number(Relation),
    Date(Relation),
    Bool,
    Binary,
    Address,
    /// Tests whether the key is absent.
    Null,
}

/// The required ordering of the request's value relative to the policy's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Relation {
    Equal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Relation {
    pub(super) fn holds(self, ordering: Ordering) -> bool {
        match self {
            Self::Equal => ordering.is_eq(),
            Self::Less => ordering.is_lt(),
            Self::LessOrEqual => ordering.is_le(),
            Self::Greater => ordering.is_gt(),
            Self::GreaterOrEqual => ordering.is_ge(),
        }
    }
}

impl Operator {
    pub(super) fn parse(name: &str) -> Result<Self, Malformed> {
        let (set, rest) = match name.split_once(':') {
            Some(("ForAllValues", rest)) => (Some(Set::All), rest),
            Some(("ForAnyValue", rest)) => (Some(Set::Any), rest),
            _ => (None, name),
        };
        let (plain, if_exists) = match rest.strip_suffix("IfExists") {
            Some(plain) => (plain, true),
            None => (rest, false),
        };
        let unknown = || Malformed::new(format!("{} is not a valid condition operator", quoted(name)));
        let (test, negated) = test(plain).ok_or_else(unknown)?;
        if test == Test::Null && (if_exists || set.is_some()) {
            return Err(unknown());
        }
        Ok(Self {
            set,
            if_exists,
            negated,
            test,
        })
    }
}

/// Maps an operator name to its comparison and whether it is negated.
fn test(name: &str) -> Option<(Test, bool)> {
    use Comparison::{Exact, IgnoreCase, Like};
    use Relation::{Equal, Greater, GreaterOrEqual, Less, LessOrEqual};
    let matching = |test| Some((test, false));
    let negated = |test| Some((test, true));
    match name {
        "StringEquals" => matching(Test::Text(Exact)),
        "StringNotEquals" => negated(Test::Text(Exact)),
        "StringEqualsIgnoreCase" => matching(Test::Text(IgnoreCase)),
        "StringNotEqualsIgnoreCase" => negated(Test::Text(IgnoreCase)),
        "StringLike" => matching(Test::Text(Like)),
        "StringNotLike" => negated(Test::Text(Like)),
        "NumericEquals" => matching(Test::Number(Equal)),
        "NumericNotEquals" => negated(Test::Number(Equal)),
        "NumericLessThan" => matching(Test::Number(Less)),
        "NumericLessThanEquals" => matching(Test::Number(LessOrEqual)),
        "NumericGreaterThan" => matching(Test::Number(Greater)),
        "NumericGreaterThanEquals" => matching(Test::Number(GreaterOrEqual)),
        "DateEquals" => matching(Test::Date(Equal)),
        "DateNotEquals" => negated(Test::Date(Equal)),
        "DateLessThan" => matching(Test::Date(Less)),
        "DateLessThanEquals" => matching(Test::Date(LessOrEqual)),
        "DateGreaterThan" => matching(Test::Date(Greater)),
        "DateGreaterThanEquals" => matching(Test::Date(GreaterOrEqual)),
        "Bool" => matching(Test::Bool),
        "BinaryEquals" => matching(Test::Binary),
        "IpAddress" => matching(Test::Address),
        "NotIpAddress" => negated(Test::Address),
        "ArnEquals" | "ArnLike" => matching(Test::Arn),
        "ArnNotEquals" | "ArnNotLike" => negated(Test::Arn),
        "Null" => matching(Test::Null),
        _ => None,
    }
}
