//! Evaluates conditions. Every operator and key must hold. A key holds if any value matches or, with a
//! negated operator, if none does.

use std::net::IpAddr;

use serde_json::Value;

use super::one_or_many;
use super::patterns::{Facts, Piece, like, like_arn, pieces};
use crate::query::FactValue;

/// The inputs that all conditions of a statement share.
struct Context<'a> {
    facts: &'a Facts,
    with_variables: bool,
    /// The result of a comparison that cannot be evaluated. AWS denies a request on an evaluation error, so
    /// this is true in a Deny and false in an Allow.
    if_unclear: bool,
}

pub(super) fn hold(statement: &Value, facts: &Facts, with_variables: bool) -> bool {
    let context = Context {
        facts,
        with_variables,
        if_unclear: statement["Effect"] == "Deny",
    };
    statement["Condition"]
        .as_object()
        .into_iter()
        .flatten()
        .all(|(operator, tests)| {
            tests.as_object().unwrap().iter().all(|(key, expected)| {
                let expected: Vec<_> = one_or_many(expected).map(text).collect();
                test(operator, facts.get(&key.to_lowercase()), &expected, &context)
            })
        })
}

/// Returns a value as text. Numbers and booleans may be written without quotation marks.
fn text(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), ToOwned::to_owned)
}

fn test(operator: &str, actual: Option<&FactValue>, expected: &[String], context: &Context<'_>) -> bool {
    let (set, operator) = operator
        .split_once(':')
        .map_or(("", operator), |(set, operator)| (set, operator));
    // An empty list counts as absent.
    let values: Option<&[String]> = match actual {
        None => None,
        Some(FactValue::One(value)) => Some(std::slice::from_ref(value)),
        Some(FactValue::Many(values)) => Some(values.as_slice()).filter(|values| !values.is_empty()),
    };
    if operator == "Null" {
        return expected.contains(&values.is_none().to_string());
    }
    let (operator, if_exists) = operator
        .strip_suffix("IfExists")
        .map_or((operator, false), |it| (it, true));
    let (operator, negated) = positive(operator);
    let Some(values) = values else {
        return if_exists || set == "ForAllValues" || (set.is_empty() && negated);
    };
    let variables = context.with_variables.then_some(context.facts);
    let holds = |value: &String| {
        if is_unclear(&operator, value) {
            return context.if_unclear;
        }
        expected
            .iter()
            .any(|expected| compare(&operator, value, expected, variables))
            != negated
    };
    match (set, actual) {
        ("ForAllValues", _) => values.iter().all(holds),
        ("ForAnyValue", _) => values.iter().any(holds),
        // A list needs a set operator; without one it cannot be compared.
        (_, Some(FactValue::Many(_))) => context.if_unclear,
        _ => holds(&values[0]),
    }
}

/// Strips `Not` from an operator, and returns whether it was there.
fn positive(operator: &str) -> (String, bool) {
    let name = operator.replacen("Not", "", 1);
    let negated = name != operator;
    (name, negated)
}

/// Whether a value has the wrong type for the operator.
fn is_unclear(operator: &str, value: &str) -> bool {
    if operator.starts_with("Numeric") {
        decimal(value).is_none()
    } else if operator.starts_with("Date") {
        moment(value).is_none()
    } else {
        operator == "IpAddress" && value.parse::<IpAddr>().is_err()
    }
}

fn compare(operator: &str, value: &str, expected: &str, variables: Option<&Facts>) -> bool {
    let pattern = || pieces(expected, variables);
    let chars = |text: &str| text.chars().collect::<Vec<_>>();
    let plain = || pattern().map(|pieces| pieces.into_iter().map(character).collect::<String>());
    match operator {
        "StringEquals" => plain().is_some_and(|expected| expected == value),
        "StringEqualsIgnoreCase" => {
            plain().is_some_and(|expected| expected.to_lowercase() == value.to_lowercase())
        }
        "StringLike" => pattern().is_some_and(|pattern| like(&pattern, &chars(value))),
        "ArnLike" | "ArnEquals" => pattern().is_some_and(|pattern| like_arn(&pattern, value)),
        "Bool" => value.eq_ignore_ascii_case(expected),
        "IpAddress" => is_within(value, expected),
        "BinaryEquals" => base64(value.as_bytes()) == expected,
        _ => {
            if let Some(how) = operator.strip_prefix("Numeric") {
                in_order(how, decimal(value), decimal(expected))
            } else {
                in_order(
                    operator.strip_prefix("Date").unwrap(),
                    moment(value),
                    moment(expected),
                )
            }
        }
    }
}

/// Converts a piece back to its character, for operators that do not support wildcards.
const fn character(piece: Piece) -> char {
    match piece {
        Piece::Char(character) => character,
        Piece::One | Piece::OneWithin => '?',
        Piece::Any | Piece::AnyWithin => '*',
    }
}

fn in_order<T: PartialOrd>(how: &str, value: Option<T>, expected: Option<T>) -> bool {
    let (Some(value), Some(expected)) = (value, expected) else {
        return false;
    };
    match how {
        "Equals" => value == expected,
        "LessThan" => value < expected,
        "LessThanEquals" => value <= expected,
        "GreaterThan" => value > expected,
        "GreaterThanEquals" => value >= expected,
        other => panic!("{other}"),
    }
}

/// Parses a decimal number into units of 10^-20.
fn decimal(text: &str) -> Option<i128> {
    let (sign, digits) = text.strip_prefix('-').map_or((1, text), |digits| (-1, digits));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, "0"));
    Some(sign * format!("{whole}{fraction:0<20}").parse::<i128>().ok()?)
}

/// Parses Unix time, or ISO 8601 with a time zone, into seconds since 1970. A date alone means midnight UTC.
fn moment(text: &str) -> Option<i64> {
    if let Ok(seconds) = text.parse() {
        return Some(seconds);
    }
    let (date, time) = text.split_once('T').unwrap_or((text, "00:00:00Z"));
    let mut date = date.split('-').map(|part| part.parse::<i64>().unwrap());
    let (year, month, day) = (date.next()?, date.next().unwrap_or(1), date.next().unwrap_or(1));
    let (clock, offset) = match time.find(['Z', '+', '-']) {
        Some(at) if &time[at..] != "Z" => (&time[..at], &time[at..]),
        _ => (time.trim_end_matches('Z'), "+00:00"),
    };
    let seconds = |clock: &str| {
        clock
            .split(':')
            .zip([3600.0, 60.0, 1.0])
            .map(|(part, unit)| part.parse::<f64>().unwrap() * unit)
            .sum::<f64>() as i64
    };
    let shift = match offset.strip_prefix('-') {
        Some(behind) => -seconds(behind),
        None => seconds(&offset[1..]),
    };
    Some(days_since_1970(year, month, day) * 86_400 + seconds(clock) - shift)
}

fn days_since_1970(year: i64, month: i64, day: i64) -> i64 {
    let is_leap = |year: i64| year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    let years: i64 = if year >= 1970 {
        (1970..year).map(|it| 365 + i64::from(is_leap(it))).sum()
    } else {
        -(year..1970).map(|it| 365 + i64::from(is_leap(it))).sum::<i64>()
    };
    let lengths = [
        31,
        28 + i64::from(is_leap(year)),
        31,
        30,
        31,
        30,
        31,
        31,
        30,
        31,
        30,
        31,
    ];
    years + lengths[..month as usize - 1].iter().sum::<i64>() + day - 1
}

/// Whether `address` is in `range` and has the same IP version.
fn is_within(address: &str, range: &str) -> bool {
    let (network, length) = range.split_once('/').map_or((range, None), |(network, length)| {
        (network, length.parse::<u32>().ok())
    });
    let bits = |address: &str| match address.parse::<IpAddr>().ok()? {
        IpAddr::V4(address) => Some((32, u128::from(u32::from(address)) << 96)),
        IpAddr::V6(address) => Some((128, u128::from(address))),
    };
    match (bits(address), bits(network)) {
        (Some((width, address)), Some((same, network))) if width == same => {
            let length = length.unwrap_or(width);
            length == 0 || (address ^ network) >> (128 - length) == 0
        }
        _ => false,
    }
}

fn base64(bytes: &[u8]) -> String {
    const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut text = String::new();
    for group in bytes.chunks(3) {
        let bits = (0..3).fold(0, |bits, at| {
            bits << 8 | usize::from(*group.get(at).unwrap_or(&0))
        });
        for at in 0..4 {
            let letter = char::from(LETTERS[bits >> (18 - 6 * at) & 63]);
            text.push(if at <= group.len() { letter } else { '=' });
        }
    }
    text
}
