//! Names of condition operators
//! (<https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_elements_condition_operators.html>).

use std::cmp::Ordering;

use crate::Malformed;
use crate::malformed::quoted;
use crate::template::Comparison;

/// A condition operator with what may stand around its name.
#[derive(Debug, Clone, Copy)]
pub(super) struct Operator {
    /// `ForAllValues:` or `ForAnyValue:`
    pub(super) set: Option<Set>,
    /// `…IfExists`: holds for a request that lacks the key.
    pub(super) if_exists: bool,
    /// Whether it holds where no value matches.
    pub(super) negated: bool,
    pub(super) test: Test,
}

/// How a list of values in the request is tested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Set {
    /// Each must hold; none at all do.
    All,
    /// One must hold.
    Any,
}

/// What it means for a value to match.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Test {
    Text(Comparison),
    /// Each of the six parts of an ARN for itself, with wildcards.
    Arn,
    Number(Relation),
    Date(Relation),
    Bool,
    Binary,
    Address,
    /// Whether the key is absent.
    Null,
}

/// How the request's value relates to the policy's.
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

/// What an operator tests, and whether it is negated.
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
