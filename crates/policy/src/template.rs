//! Texts of a Resource or Condition, in which wildcards and variables may stand.
//!
//! `${key}` stands for what the request says under that key, `${key, 'default'}` for the default if it says nothing, and
//! `${*}`, `${?}`, `${$}` for these characters. What is put in is literal: an asterisk in somebody's name is no wildcard
//! (<https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_variables.html>).

use std::borrow::Cow;

use crate::condition::key_name;
use crate::malformed::quoted;
use crate::steps::{Context, Spent};
use crate::wildcard::{Pattern, wildcard_or_byte};
use crate::{Fact, Malformed};

/// Bytes that are put into a pattern, and looked through there, in one step.
const COPIED_BYTES: usize = 4;

/// Steps for putting a letter into lower case.
const LETTER_STEPS: usize = 10;

/// How a text is compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Comparison {
    /// Character by character.
    Exact,
    /// Letters equal each other in either case.
    IgnoreCase,
    /// `*` and `?` are wildcards.
    Like,
}

/// Whether `${…}` stands for something: since Version 2012-10-17.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Variables {
    Replaced,
    Literal,
}

/// A text to compare others with.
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
    /// Bytes of a pattern.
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
            && let Some((before, behind)) = rest.split_once("${")
        {
            fixed.extend(comparison.pattern(before));
            let (variable, after) = Variable::parse(behind)?;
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

    /// The keys of its variables, in lower case.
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

    /// Whether it matches a value of the request that [`Comparison::ready`] has made ready. A variable that has neither value
    /// nor default matches nothing.
    pub(crate) fn matches(&self, value: &str, context: &mut Context<'_>) -> Result<bool, Spent> {
        self.matches_fenced(value, 0, context)
    }

    /// As [`Self::matches`], but wildcards take no colon that stands before `fence`.
    pub(crate) fn matches_fenced(
        &self,
        value: &str,
        fence: usize,
        context: &mut Context<'_>,
    ) -> Result<bool, Spent> {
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
        pattern.matches_fenced(value, fence, context)
    }

    /// The pattern with what the request says in place of the variables.
    fn compose(&self, pieces: &[Piece], context: &mut Context<'_>) -> Result<Option<Pattern>, Spent> {
        let mut bytes = Vec::new();
        for piece in pieces {
            match piece {
                Piece::Fixed(fixed) => bytes.extend_from_slice(fixed),
                Piece::Variable { key, default } => {
                    let fact = context.fact(key)?;
                    // A key with several values cannot be a variable: there is no telling which is meant.
                    let value = match &fact {
                        Fact::One(value) => Some(value.as_ref()),
                        Fact::Absent | Fact::Many(_) => default.as_deref(),
                    };
                    let Some(value) = value else {
                        return Ok(None);
                    };
                    context.pay(1 + value.len() / COPIED_BYTES)?;
                    bytes.extend_from_slice(self.comparison.ready(value, context)?.as_bytes());
                }
            }
        }
        Ok(Some(Pattern::new(bytes)))
    }
}

impl Comparison {
    /// A value of the request as templates of this comparison take it.
    pub(crate) fn ready<'v>(self, value: &'v str, context: &mut Context<'_>) -> Result<Cow<'v, str>, Spent> {
        match self {
            Self::Exact | Self::Like => Ok(Cow::Borrowed(value)),
            Self::IgnoreCase => {
                context.pay(value.len() * LETTER_STEPS)?;
                Ok(Cow::Owned(without_case(value)))
            }
        }
    }

    /// What a part of a document's text is in a pattern.
    fn pattern(self, text: &str) -> Vec<u8> {
        match self {
            Self::Exact => text.into(),
            Self::IgnoreCase => without_case(text).into(),
            Self::Like => text.bytes().map(wildcard_or_byte).collect(),
        }
    }
}

/// The text in lower case. A letter that only becomes an ASCII letter by that, such as the sign for kelvin, stays what it is.
fn without_case(text: &str) -> String {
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

/// What stands between `${` and `}`.
enum Variable {
    Character(u8),
    Key { key: String, default: Option<String> },
}

impl Variable {
    /// Reads what follows `${`, and returns what is left behind `}`.
    fn parse(text: &str) -> Result<(Self, &str), Malformed> {
        for character in ["*", "?", "$"] {
            let behind = text
                .strip_prefix(character)
                .and_then(|rest| rest.strip_prefix('}'));
            if let Some(behind) = behind {
                return Ok((Self::Character(character.as_bytes()[0]), behind));
            }
        }
        let unreadable = || {
            let why = "is not a valid variable: use ${key}, ${key, 'default'}, ${*}, ${?} or ${$}";
            Malformed::new(format!("{} {why}", quoted(&format!("${{{text}"))))
        };
        let end = text.find(['}', ',']).ok_or_else(unreadable)?;
        let (key, behind) = text.split_at(end);
        let key = key_name(key.trim())?;
        if let Some(behind) = behind.strip_prefix('}') {
            return Ok((Self::Key { key, default: None }, behind));
        }
        let default = behind.trim_start_matches([',', ' ']).strip_prefix('\'');
        let (default, behind) = default
            .and_then(|rest| rest.split_once('\''))
            .ok_or_else(unreadable)?;
        let behind = behind.trim_start().strip_prefix('}').ok_or_else(unreadable)?;
        let default = Some(default.to_owned());
        Ok((Self::Key { key, default }, behind))
    }
}

#[cfg(test)]
mod tests {
    use super::{Comparison, Template, Variables};
    use crate::steps::Context;
    use crate::tests::Known;

    fn matches(comparison: Comparison, template: &str, value: &str) -> bool {
        let known = Known::new(&[("aws:username", "a*ice"), ("aws:principaltag/team", "Rot")]);
        let template = Template::parse(template, comparison, Variables::Replaced).unwrap();
        let mut context = Context::new(&known);
        let value = comparison.ready(value, &mut context).unwrap();
        template.matches(&value, &mut context).unwrap()
    }

    #[test]
    fn what_a_variable_puts_in_is_literal() {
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
    fn a_variable_without_a_value_matches_nothing_unless_it_has_a_default() {
        assert!(!matches(Comparison::Like, "${aws:nobody}*", "anything"));
        assert!(!matches(Comparison::Exact, "${aws:nobody}", ""));
        assert!(matches(Comparison::Exact, "${aws:nobody, 'x}y'}-z", "x}y-z"));
        assert!(matches(Comparison::Exact, "${aws:username,'bob'}", "a*ice"));
    }

    #[test]
    fn the_characters_that_mean_something_can_be_written() {
        assert!(matches(Comparison::Like, "${*}${?}${$}{x}", "*?${x}"));
        assert!(!matches(Comparison::Like, "${*}", "x"));
        assert!(!matches(Comparison::Like, "${?}", "x"));
    }

    #[test]
    fn what_is_no_variable_is_refused() {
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
            let refused = Template::parse(text, Comparison::Exact, Variables::Replaced);
            assert!(refused.is_err(), "{text}");
            assert!(Template::parse(text, Comparison::Exact, Variables::Literal).is_ok());
        }
    }

    #[test]
    fn case_is_ignored_for_letters_of_every_alphabet_but_not_for_look_alikes() {
        assert!(matches(Comparison::IgnoreCase, "STRASSE-ÄÖ", "strasse-äö"));
        assert!(matches(
            Comparison::IgnoreCase,
            "x-${aws:principaltag/team}",
            "X-ROT"
        ));
        assert!(!matches(Comparison::IgnoreCase, "kelvin", "\u{212A}elvin"));
    }
}
