//! Shortens the errors of parsers, which quote lines and values of any length.

use serde::de::DeserializeOwned;

/// The most lines of an error. A quoted key can contain line breaks.
const LINES_MAX: usize = 12;

/// The longest line that quotes the file.
const QUOTE_CHARS_MAX: usize = 160;

/// The longest other line. It has room for the names of all valid keys of a table.
const MESSAGE_CHARS_MAX: usize = 1_000;

/// A shortened TOML error. Its first line has the position, and quotes nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TomlError(String);

impl From<toml::de::Error> for TomlError {
    fn from(error: toml::de::Error) -> Self {
        Self(shorten_error(&error.to_string()))
    }
}

/// Parses TOML that a person has supplied.
///
/// # Errors
/// When the text is malformed or does not match `T`.
pub fn parse_toml<T: DeserializeOwned>(text: &str) -> Result<T, TomlError> {
    Ok(toml::from_str(text)?)
}

/// Omits the middle of each long line in a parser's error.
pub fn shorten_error(error: &str) -> String {
    let lines: Vec<String> = error.lines().take(LINES_MAX).map(shorten_line).collect();
    lines.join("\n")
}

fn shorten_line(line: &str) -> String {
    let is_quote = line
        .trim_start_matches(|character: char| character == ' ' || character.is_ascii_digit())
        .starts_with('|');
    let chars_max = if is_quote {
        QUOTE_CHARS_MAX
    } else {
        MESSAGE_CHARS_MAX
    };

    let length = line.chars().count();
    if length <= chars_max {
        return line.to_owned();
    }
    let start: String = line.chars().take(chars_max / 2).collect();
    let end: String = line.chars().skip(length - chars_max / 2).collect();
    format!("{start}...{end}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    fn error_of(text: &str) -> String {
        let parsed = parse_toml::<BTreeMap<String, u8>>(text);
        parsed.expect_err("it is invalid").to_string()
    }

    #[test]
    fn error_quotes_only_the_ends_of_a_long_line() {
        let long = "ä".repeat(100_000);
        for (text, cause) in [(format!("a = '{long}'"), "expected u8"), (long, "expected `=`")] {
            let error = error_of(&text);
            assert!(error.chars().count() < 1_500, "{}", error.len());
            assert!(error.contains("line 1") && error.contains(cause), "{error}");
        }
    }

    #[test]
    fn short_error_keeps_its_quote() {
        let error = error_of("a = 1\nb = 'two'");
        assert!(error.contains("2 | b = 'two'\n"), "{error}");
    }
}
