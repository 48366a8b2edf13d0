//! Wildcards and variables.

use std::collections::BTreeMap;

use crate::query::FactValue;

pub(super) type Facts = BTreeMap<String, FactValue>;

/// A piece of a pattern.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Piece {
    /// A literal character.
    Char(char),
    /// `?`
    One,
    /// `*`
    Any,
    /// `?` for any character but a colon.
    OneWithin,
    /// `*` for any characters but colons.
    AnyWithin,
}

/// Parses a pattern. With `facts`, variables are substituted as literal text. Returns `None` if a variable
/// has no value, because the pattern then matches nothing.
pub(super) fn pieces(pattern: &str, facts: Option<&Facts>) -> Option<Vec<Piece>> {
    let mut pieces = Vec::new();
    let mut rest = pattern;
    while let Some(next) = rest.chars().next() {
        if let (Some(facts), Some((variable, after))) =
            (facts, rest.strip_prefix("${").and_then(|it| it.split_once('}')))
        {
            pieces.extend(value(variable, facts)?.chars().map(Piece::Char));
            rest = after;
            continue;
        }
        pieces.push(match next {
            '*' => Piece::Any,
            '?' => Piece::One,
            other => Piece::Char(other),
        });
        rest = &rest[next.len_utf8()..];
    }
    Some(pieces)
}

/// Expands a variable to an escaped character, the value of a single-valued key, or its default.
fn value(variable: &str, facts: &Facts) -> Option<String> {
    if ["*", "?", "$"].contains(&variable) {
        return Some(variable.to_owned());
    }
    let (key, default) = match variable.split_once(", ") {
        Some((key, default)) => (key, Some(default.trim_matches('\'').to_owned())),
        None => (variable, None),
    };
    match facts.get(&key.to_lowercase()) {
        Some(FactValue::One(value)) => Some(value.clone()),
        _ => default,
    }
}

pub(super) fn like(pattern: &[Piece], text: &[char]) -> bool {
    match (pattern.split_first(), text.split_first()) {
        (None, None) => true,
        (Some((Piece::Any, later)), _) => {
            like(later, text) || (!text.is_empty() && like(pattern, &text[1..]))
        }
        (Some((Piece::AnyWithin, later)), _) => {
            like(later, text) || (text.first().is_some_and(|it| *it != ':') && like(pattern, &text[1..]))
        }
        (Some((Piece::One, later)), Some((_, rest))) => like(later, rest),
        (Some((Piece::OneWithin, later)), Some((found, rest))) => *found != ':' && like(later, rest),
        (Some((Piece::Char(expected), later)), Some((found, rest))) => expected == found && like(later, rest),
        _ => false,
    }
}

pub(super) fn matches_action(pattern: &str, action: &str) -> bool {
    let text: Vec<_> = action.to_lowercase().chars().collect();
    like(&pieces(&pattern.to_lowercase(), None).unwrap(), &text)
}

/// Matches a resource ARN. A short pattern is completed with asterisks. A wildcard stays within its part of
/// the ARN, except that an asterisk at the end of a part may also match colons.
pub(super) fn matches_resource(pattern: &str, resource: &str, facts: Option<&Facts>) -> bool {
    let parts = pattern.split(':').count();
    let missing = if pattern.starts_with("arn:") && parts < 6 {
        ":*".repeat(6 - parts)
    } else {
        String::new()
    };
    let text: Vec<_> = resource.chars().collect();
    // Also try the original pattern, whose trailing asterisk may cover all the missing parts.
    let readings = [format!("{pattern}{missing}"), pattern.to_owned()];
    readings
        .iter()
        .filter_map(|it| pieces(it, facts))
        .any(|it| like(&kept_within_parts(it), &text))
}

fn kept_within_parts(mut pieces: Vec<Piece>) -> Vec<Piece> {
    let mut colons = 0;
    for at in 0..pieces.len() {
        let ends_part = pieces.get(at + 1).is_none_or(|next| *next == Piece::Char(':'));
        match pieces[at] {
            Piece::Char(':') => colons += 1,
            Piece::Any if colons < 5 && !ends_part => pieces[at] = Piece::AnyWithin,
            Piece::One if colons < 5 => pieces[at] = Piece::OneWithin,
            _ => {}
        }
    }
    pieces
}

/// Matches the six parts of an ARN separately.
pub(super) fn like_arn(pattern: &[Piece], text: &str) -> bool {
    let patterns: Vec<_> = pattern.splitn(6, |it| *it == Piece::Char(':')).collect();
    let parts: Vec<_> = text.splitn(6, ':').collect();
    patterns.len() == 6
        && parts.len() == 6
        && patterns
            .iter()
            .zip(parts)
            .all(|(pattern, part)| like(pattern, &part.chars().collect::<Vec<_>>()))
}
