//! A condition's values, parsed once into the type that its operator compares.

use super::base64;
use super::date::Date;
use super::network::{Network, address};
use super::number::Number;
use super::operator::{Relation, Test};
use super::truth::Truth;
use crate::Malformed;
use crate::budget::{BudgetExhausted, Context};
use crate::json::Json;
use crate::malformed::quoted;
use crate::template::{Comparison, Template, Variables};

/// The number of colons that separate the six parts of an ARN.
const ARN_COLONS: usize = 5;

/// The policy values that a condition key is compared with.
#[derive(Debug)]
pub(super) enum Values {
    Texts(Comparison, Vec<Template>),
    Arns(Vec<Template>),
    Numbers(Relation, Vec<Number>),
    Dates(Relation, Vec<Date>),
    Bools(Vec<bool>),
    Binary(Vec<Vec<u8>>),
    Networks(Vec<Network>),
    /// True requires the key to be absent, and false requires it to be present.
    Null(Vec<bool>),
}

impl Values {
    /// Parses the values for an operator. A value that could never match is rejected, because it would
    /// silently disable a Deny.
    pub(super) fn parse(test: Test, values: &Json, variables: Variables) -> Result<Self, Malformed> {
        match test {
            Test::Text(comparison) => each(values, |text| Template::parse(text, comparison, variables))
                .map(|templates| Self::Texts(comparison, templates)),
            Test::Arn => each(values, |text| arn(text, variables)).map(Self::Arns),
            Test::Number(relation) => each(values, read_as("a number", Number::parse))
                .map(|numbers| Self::Numbers(relation, numbers)),
            Test::Date(relation) => {
                let date = "a date: use 2026-12-24, 2026-12-24T18:00:00Z or seconds since 1970";
                each(values, read_as(date, Date::parse)).map(|dates| Self::Dates(relation, dates))
            }
            Test::Bool => each(values, read_as("true or false", parse_bool)).map(Self::Bools),
            Test::Binary => each(values, read_as("base64", base64::decode)).map(Self::Binary),
            Test::Address => {
                each(values, read_as("an IP address or range", Network::parse)).map(Self::Networks)
            }
            Test::Null => each(values, read_as("true or false", parse_bool)).map(Self::Null),
        }
    }

    /// The condition keys of the policy variables in the values.
    pub(super) fn keys(&self) -> impl Iterator<Item = &str> {
        let templates = match self {
            Self::Texts(_, templates) | Self::Arns(templates) => templates.as_slice(),
            _ => &[],
        };
        templates.iter().flat_map(Template::keys)
    }

    /// Whether any policy value matches the request's `value`.
    pub(super) fn any_matches(
        &self,
        value: &str,
        context: &mut Context<'_>,
    ) -> Result<Truth, BudgetExhausted> {
        context.charge_bytes(value.len())?;
        match self {
            Self::Texts(comparison, templates) => {
                any_template(templates, &comparison.normalize(value, context)?, 0, context)
            }
            Self::Arns(patterns) => match value.match_indices(':').nth(ARN_COLONS - 1) {
                Some((fifth, _)) => any_template(patterns, value, fifth + 1, context),
                None => Ok(Truth::False),
            },
            Self::Numbers(relation, numbers) => {
                any(numbers, Number::parse(value), context, |number, value| {
                    relation.holds(value.cmp(number))
                })
            }
            Self::Dates(relation, dates) => any(dates, Date::parse(value), context, |date, value| {
                relation.holds(value.cmp(date))
            }),
            Self::Bools(bools) => any(bools, parse_bool(value), context, PartialEq::eq),
            Self::Binary(binary) => any(binary, Some(value.as_bytes()), context, |bytes, value| {
                bytes == value
            }),
            Self::Networks(networks) => any(networks, address(value), context, Network::contains),
            // Null tests the key's presence, which `Condition::holds` handles before it gets here.
            Self::Null(_) => Ok(Truth::False),
        }
    }
}

/// Parses one value or a list of values. Numbers and booleans are parsed from their text.
fn each<T>(values: &Json, read: impl Fn(&str) -> Result<T, Malformed>) -> Result<Vec<T>, Malformed> {
    values.each(|value| match value {
        Json::Text(text) | Json::Number(text) => read(text),
        Json::Bool(true) => read("true"),
        Json::Bool(false) => read("false"),
        other => {
            let why = format!(
                "expected a string, number or boolean, found {}",
                other.type_name()
            );
            Err(Malformed::new(why))
        }
    })
}

fn read_as<T>(what: &str, read: impl Fn(&str) -> Option<T>) -> impl Fn(&str) -> Result<T, Malformed> {
    move |text| read(text).ok_or_else(|| Malformed::new(format!("{} is not {what}", quoted(text))))
}

fn arn(text: &str, variables: Variables) -> Result<Template, Malformed> {
    let template = Template::parse(text, Comparison::Like, variables)?;
    // A variable's value may supply the missing colons.
    if text.matches(':').count() < ARN_COLONS && template.keys().next().is_none() {
        let why = format!(
            "{} is not a valid ARN pattern: it needs six colon-separated parts, and a wildcard cannot span them",
            quoted(text)
        );
        return Err(Malformed::new(why));
    }
    Ok(template)
}

fn parse_bool(text: &str) -> Option<bool> {
    match text {
        _ if text.eq_ignore_ascii_case("true") => Some(true),
        _ if text.eq_ignore_ascii_case("false") => Some(false),
        _ => None,
    }
}

fn any_template(
    templates: &[Template],
    value: &str,
    segments_end: usize,
    context: &mut Context<'_>,
) -> Result<Truth, BudgetExhausted> {
    for template in templates {
        if template.matches_segmented(value, segments_end, context)? {
            return Ok(Truth::True);
        }
    }
    Ok(Truth::False)
}

/// Whether the request's value matches any policy value. `Unknown` if it could not be parsed (`None`).
fn any<T, V>(
    expected: &[T],
    value: Option<V>,
    context: &mut Context<'_>,
    matches: impl Fn(&T, &V) -> bool,
) -> Result<Truth, BudgetExhausted> {
    let Some(value) = value else {
        return Ok(Truth::Unknown);
    };
    context.charge(expected.len())?;
    Ok(Truth::from(
        expected.iter().any(|expected| matches(expected, &value)),
    ))
}
