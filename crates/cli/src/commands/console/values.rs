//! The text that a page may put into a change. It appears in the terminal, so its form and length are
//! limited.

use std::fmt;

use serde::Deserialize;

/// The longest ARN of a user or role has about 600 characters.
const NAME_BYTES_MAX: usize = 640;

/// The limit of the service.
const REASON_CHARACTERS_MAX: usize = 256;

/// A region, id, ARN or approval. It has only visible ASCII characters, so it cannot pass for a sentence.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Name(String);

impl TryFrom<String> for Name {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        if (1..=NAME_BYTES_MAX).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Ok(Self(text));
        }
        Err(format!(
            "a name or ID must have 1 to {NAME_BYTES_MAX} ASCII characters, without spaces"
        ))
    }
}

impl fmt::Display for Name {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

/// The reason for a change, in any script.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Reason(String);

impl TryFrom<String> for Reason {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        match text.chars().count() {
            1..=REASON_CHARACTERS_MAX => Ok(Self(text)),
            _ => Err(format!(
                "a reason must have 1 to {REASON_CHARACTERS_MAX} characters"
            )),
        }
    }
}

impl Reason {
    /// The text to send to the service.
    pub(super) fn text(&self) -> String {
        self.0.clone()
    }

    /// The text in quotes, with line ends, terminal controls and invisible characters escaped.
    pub(super) fn quoted(&self) -> String {
        format!("{:?}", self.0)
    }
}
