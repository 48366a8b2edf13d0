//! The error for an invalid policy document.

use std::fmt;

/// The location and cause of an error in a policy document.
///
/// It displays as one line that is safe to show to the caller. The location is a path such as
/// `Statement[1].Condition.StringEquals`, or a line and column. Quoted values are truncated.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{location}{}{why}", if location.is_empty() { "" } else { ": " })]
pub struct Malformed {
    location: String,
    why: String,
}

impl Malformed {
    /// Creates an error without a location. Callers add one with `within`.
    pub(crate) fn new(why: impl Into<String>) -> Self {
        Self {
            location: String::new(),
            why: why.into(),
        }
    }

    /// Prepends `element` to the error's location.
    pub(crate) fn within(mut self, element: impl fmt::Display) -> Self {
        self.location = match self.location.as_str() {
            "" => element.to_string(),
            inner if inner.starts_with('[') => format!("{element}{inner}"),
            inner => format!("{element}.{inner}"),
        };
        self
    }
}

/// The most characters of a value that an error message quotes.
const QUOTED_CHARACTERS_MAX: usize = 64;

/// Quotes a value for an error message: escaped to fit on one line, and truncated.
pub(crate) fn quoted(text: &str) -> String {
    let mut characters = text.chars();
    let start: String = characters.by_ref().take(QUOTED_CHARACTERS_MAX).collect();
    let more = if characters.next().is_some() { "…" } else { "" };
    format!("{start:?}{more}")
}
