//! Strings in a Resource or Condition, which may contain wildcards and policy variables.
//!
//! `${key}` expands to the request's value for that key, and `${key, 'default'}` adds a fallback. `${*}`,
//! `${?}` and `${$}` expand to those characters. Substituted text is literal, so an asterisk in a user name
//! is not a wildcard (<https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_variables.html>).

use std::borrow::Cow;

use crate::budget::{BudgetExhausted, Context};
use crate::condition::key_name;
use crate::malformed::quoted;
use crate::wildcard::{Pattern, wildcard_or_byte};
use crate::{Fact, Malformed};

/// The bytes of a variable's value that are copied into a pattern and scanned per step.
const COPIED_BYTES: usize = 4;

/// The steps charged per byte for converting to lower case.
const LETTER_STEPS: usize = 10;

/// How strings are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Comparison {
    /// Exact and case-sensitive.
    Exact,
    /// Case-insensitive.
    IgnoreCase,
    /// `*` and `?` are wildcards.
    Like,
}

/// Whether `${…}` is a policy variable, as it is in Version 2012-10-17, or literal text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Variables {
    Replaced,
    Literal,
}

/// A compiled policy string that request values are matched against.
#[derive(Debug, Clone)]
pub(crate) struct Template {
    comparison: Comparison,
    text: Text,
}

#[derive(Debug, Clone)]
enum Text {
    Fixed(Pattern),
    Composed(Vec<Piece>),
}

#[derive(Debug, Clone)]
enum Piece {
    /// Pattern bytes, with wildcards encoded as `Pattern` expects.
    Fixed(Vec<u8>),
    Variable {
        key: String,
        default: Option<String>,
    },
}

impl Template {
    pub(crate) fn parse(text: &str, comparison: Comparison, variables: Variables) -> Result<Self, Malformed> {
        let mut pieces = Vec::new();
        let mut fixed = Vec::new();
        let mut rest = text;

        while variables == Variables::Replaced
            && rest.contains('$')
            && let Some((before, remainder)) = rest.split_once("${")
        {
            fixed.extend(comparison.pattern(before));
            let (variable, after) = Variable::parse(remainder)?;
            rest = after;
            match variable {
                Variable::Character(character) => fixed.push(character),
                Variable::Key { key, default } => {
                    pieces.push(Piece::Fixed(std::mem::take(&mut fixed)));
                    pieces.push(Piece::Variable { key, default });
                }
            }
        }
        fixed.extend(comparison.pattern(rest));

        let text = if pieces.is_empty() {
            Text::Fixed(Pattern::new(fixed))
        } else {
            pieces.push(Piece::Fixed(fixed));
            Text::Composed(pieces)
        };
        Ok(Self { comparison, text })
    }

    /// The condition keys of the template's variables, in lower case.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &str> {
        let pieces = match &self.text {
            Text::Fixed(_) => &[],
            Text::Composed(pieces) => pieces.as_slice(),
        };
        pieces.iter().filter_map(|piece| match piece {
            Piece::Fixed(_) => None,
            Piece::Variable { key, .. } => Some(key.as_str()),
        })
    }

    /// The text with which every matching value ends, or `None` if the template has variables.
    pub(crate) fn suffix(&self) -> Option<&str> {
        match &self.text {
            Text::Fixed(pattern) => pattern.suffix(),
            Text::Composed(_) => None,
        }
    }

    /// Whether the template matches `value`, which must have passed through [`Comparison::normalize`]. A
    /// template with a variable that has neither a value nor a default matches nothing.
    pub(crate) fn matches(&self, value: &str, context: &mut Context<'_>) -> Result<bool, BudgetExhausted> {
        self.matches_segmented(value, 0, context)
    }

    /// Like [`Self::matches`], but wildcards cannot match a colon before byte offset `segments_end`.
    pub(crate) fn matches_segmented(
        &self,
        value: &str,
        segments_end: usize,
        context: &mut Context<'_>,
    ) -> Result<bool, BudgetExhausted> {
        let composed;
        let pattern = match &self.text {
            Text::Fixed(pattern) => pattern,
            Text::Composed(pieces) => match self.compose(pieces, context)? {
                None => return Ok(false),
                Some(pattern) => {
                    composed = pattern;
                    &composed
                }
            },
        };
        pattern.matches_segmented(value, segments_end, context)
    }

    /// Builds the pattern by substituting the request's values. Returns `None` if a variable has no value.
    fn compose(
        &self,
        pieces: &[Piece],
        context: &mut Context<'_>,
    ) -> Result<Option<Pattern>, BudgetExhausted> {
        let mut bytes = Vec::new();
        for piece in pieces {
            match piece {
                Piece::Fixed(fixed) => bytes.extend_from_slice(fixed),
                Piece::Variable { key, default } => {
                    let fact = context.fact(key)?;
                    // A multivalued key cannot be a variable, because the value to use would be ambiguous.
                    let value = match &fact {
                        Fact::One(value) => Some(value.as_ref()),
                        Fact::Absent | Fact::Many(_) => default.as_deref(),
                    };
                    let Some(value) = value else {
                        return Ok(None);
                    };
                    context.charge(1 + value.len() / COPIED_BYTES)?;
                    bytes.extend_from_slice(self.comparison.normalize(value, context)?.as_bytes());
                }
            }
        }
        Ok(Some(Pattern::new(bytes)))
    }
}

impl Comparison {
    /// Prepares a request value for this comparison, by folding its case if needed.
    pub(crate) fn normalize<'v>(
        self,
        value: &'v str,
        context: &mut Context<'_>,
    ) -> Result<Cow<'v, str>, BudgetExhausted> {
        match self {
            Self::Exact | Self::Like => Ok(Cow::Borrowed(value)),
            Self::IgnoreCase => {
                context.charge(value.len() * LETTER_STEPS)?;
                Ok(Cow::Owned(fold_case(value)))
            }
        }
    }

    /// Converts literal policy text to pattern bytes.
    fn pattern(self, text: &str) -> Vec<u8> {
        match self {
            Self::Exact => text.into(),
            Self::IgnoreCase => fold_case(text).into(),
            Self::Like => text.bytes().map(wildcard_or_byte).collect(),
        }
    }
}

/// Converts text to lower case. Non-ASCII characters whose lower case is ASCII, such as the Kelvin sign, stay
/// unchanged, so that they cannot imitate ASCII letters.
fn fold_case(text: &str) -> String {
    let mut lower = String::with_capacity(text.len());
    for character in text.chars() {
        let is_look_alike = !character.is_ascii() && character.to_lowercase().any(|lower| lower.is_ascii());
        if is_look_alike {
            lower.push(character);
        } else {
            lower.extend(character.to_lowercase());
        }
    }
    lower
}

/// The contents of `${…}`: an escaped character or a condition key.
enum Variable {
    Character(u8),
    Key { key: String, default: Option<String> },
}

impl Variable {
    /// Parses the text after `${`. Returns the variable and the text after its `}`.
    fn parse(text: &str) -> Result<(Self, &str), Malformed> {
        for character in ["*", "?", "$"] {
            let remainder = text
                .strip_prefix(character)
                .and_then(|rest| rest.strip_prefix('}'));
            if let Some(remainder) = remainder {
                return Ok((Self::Character(character.as_bytes()[0]), remainder));
            }
        }

        let unreadable = || {
            let why = "is not a valid variable: use ${key}, ${key, 'default'}, ${*}, ${?} or ${$}";
            Malformed::new(format!("{} {why}", quoted(&format!("${{{text}"))))
        };
        let end = text.find(['}', ',']).ok_or_else(unreadable)?;
        let (key, remainder) = text.split_at(end);
        let key = key_name(key.trim())?;
        if let Some(remainder) = remainder.strip_prefix('}') {
            return Ok((Self::Key { key, default: None }, remainder));
        }

        let default = remainder.trim_start_matches([',', ' ']).strip_prefix('\'');
        let (default, remainder) = default
            .and_then(|rest| rest.split_once('\''))
            .ok_or_else(unreadable)?;
        let remainder = remainder.trim_start().strip_prefix('}').ok_or_else(unreadable)?;
        let default = Some(default.to_owned());
        Ok((Self::Key { key, default }, remainder))
    }
}

#[cfg(test)]
mod tests {
    use super::{Comparison, Template, Variables};
    use crate::budget::Context;
    use crate::tests::TestFacts;

    fn matches(comparison: Comparison, template: &str, value: &str) -> bool {
        let known = TestFacts::new(&[("aws:username", "a*ice"), ("aws:principaltag/team", "Rot")]);
        let template = Template::parse(template, comparison, Variables::Replaced).unwrap();
        let mut context = Context::new(&known);
        let value = comparison.normalize(value, &mut context).unwrap();
        template.matches(&value, &mut context).unwrap()
    }

    #[test]
    fn substituted_values_are_literal() {
        assert!(matches(
            Comparison::Like,
            "user/${aws:username}/*",
            "user/a*ice/x"
        ));
        assert!(!matches(
            Comparison::Like,
            "user/${aws:username}/*",
            "user/alice/x"
        ));
        assert!(matches(Comparison::Like, "${aws:nobody, 'b*'}", "b*"));
        assert!(!matches(Comparison::Like, "${aws:nobody, 'b*'}", "bob"));
    }

    #[test]
    fn names_of_variables_ignore_case() {
        assert!(matches(Comparison::Exact, "${AWS:UserName}", "a*ice"));
        assert!(matches(Comparison::Exact, "${aws:PrincipalTag/TEAM}", "Rot"));
    }

    #[test]
    fn unset_variable_matches_nothing_unless_it_has_a_default() {
        assert!(!matches(Comparison::Like, "${aws:nobody}*", "anything"));
        assert!(!matches(Comparison::Exact, "${aws:nobody}", ""));
        assert!(matches(Comparison::Exact, "${aws:nobody, 'x}y'}-z", "x}y-z"));
        assert!(matches(Comparison::Exact, "${aws:username,'bob'}", "a*ice"));
    }

    #[test]
    fn special_characters_can_be_escaped() {
        assert!(matches(Comparison::Like, "${*}${?}${$}{x}", "*?${x}"));
        assert!(!matches(Comparison::Like, "${*}", "x"));
        assert!(!matches(Comparison::Like, "${?}", "x"));
    }

    #[test]
    fn invalid_variables_are_rejected() {
        for text in [
            "${",
            "${}",
            "${aws:username",
            "${username}",
            "${aws:username, alice}",
            "${aws:username, 'alice}",
            "${aws:username, 'alice'",
            "${aws:usernаme}",
        ] {
            let result = Template::parse(text, Comparison::Exact, Variables::Replaced);
            assert!(result.is_err(), "{text}");
            assert!(Template::parse(text, Comparison::Exact, Variables::Literal).is_ok());
        }
    }

    #[test]
    fn case_folding_covers_unicode_but_not_ascii_look_alikes() {
        assert!(matches(Comparison::IgnoreCase, "STRASSE-ÄÖ", "strasse-äö"));
        assert!(matches(
            Comparison::IgnoreCase,
            "x-${aws:principaltag/team}",
            "X-ROT"
        ));
        assert!(!matches(Comparison::IgnoreCase, "kelvin", "\u{212A}elvin"));
    }
}
