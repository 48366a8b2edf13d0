//! Why a text is no policy.

use std::fmt;

/// Where and why a text is no policy.
///
/// Shown as one line that a caller may see. It names the place, `Statement[1].Condition.StringEquals` or a line and column,
/// and quotes little of what stands there.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{location}{}{why}", if location.is_empty() { "" } else { ": " })]
pub struct Malformed {
    location: String,
    why: String,
}

impl Malformed {
    /// What is wrong, with the place still to be said by those who know it.
    pub(crate) fn new(why: impl Into<String>) -> Self {
        Self {
            location: String::new(),
            why: why.into(),
        }
    }

    /// Says that it happened inside of `element`.
    pub(crate) fn within(mut self, element: impl fmt::Display) -> Self {
        self.location = match self.location.as_str() {
            "" => element.to_string(),
            inner if inner.starts_with('[') => format!("{element}{inner}"),
            inner => format!("{element}.{inner}"),
        };
        self
    }
}

/// Characters of a document that a refusal quotes.
const QUOTED_CHARACTERS_MAX: usize = 64;

/// What a document says, in quotation marks, on one line and not too long.
pub(crate) fn quoted(text: &str) -> String {
    let mut characters = text.chars();
    let start: String = characters.by_ref().take(QUOTED_CHARACTERS_MAX).collect();
    let more = if characters.next().is_some() { "…" } else { "" };
    format!("{start:?}{more}")
}
