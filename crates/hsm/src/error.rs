//! The errors of this crate. Their text is printable ASCII and contains no secret.

/// The length at which text from a vendor's module is cut.
const DETAIL_CHARACTERS_MAX: usize = 400;

/// The failure of an operation on a cluster.
#[derive(Clone, Debug, thiserror::Error)]
pub enum HsmError {
    /// One HSM failed.
    #[error(transparent)]
    Member(#[from] MemberError),
    /// The cluster's queue is full, or the call waited too long for a session.
    #[error("too many calls are waiting for the HSMs")]
    Busy,
    /// No member could serve the call. The text gives each member's reason.
    #[error("no HSM is available: {0}")]
    Unavailable(String),
    /// A new key did not reach two HSMs. The text gives the reasons.
    #[error("a new key must be stored in two HSMs: {0}")]
    TooFewMembers(String),
    /// A working HSM that holds the key rejected the ciphertext.
    #[error("the HSM rejected the ciphertext")]
    InvalidCiphertext,
    /// A configuration or an argument is invalid.
    #[error("{0}")]
    InvalidInput(String),
}

/// The failure of one HSM.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("HSM {member}: {detail}")]
pub struct MemberError {
    /// The member's name in the configuration.
    pub member: String,
    /// The kind of failure.
    pub cause: Cause,
    /// A description of the failure, for an operator.
    pub detail: String,
}

impl MemberError {
    pub(crate) fn new(member: &str, cause: Cause, detail: impl AsRef<str>) -> Self {
        Self {
            member: printable(member),
            cause,
            detail: printable(detail.as_ref()),
        }
    }
}

/// The kind of a [`MemberError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Cause {
    /// The token is absent, a session or the device failed, or the worker ended.
    Unreachable = 0,
    /// The HSM did not respond in time.
    TimedOut = 1,
    /// The HSM rejected the PIN.
    PinRejected = 2,
    /// The HSM has locked the PIN, or would after one more wrong attempt.
    PinLocked = 3,
    /// The token has no user PIN.
    UserNotFound = 4,
    /// The worker cannot start, or cannot load the PKCS#11 module.
    ModuleNotLoaded = 5,
    /// The HSM does not treat AES-GCM IVs as `gcm_iv` states.
    IvMismatch = 6,
    /// The HSM lacks the cluster's transfer key.
    NotPrepared = 7,
    /// The HSM does not hold the key.
    KeyNotFound = 8,
    /// The HSM responded, but refused the operation.
    Refused = 9,
    /// The HSM cannot perform the operation at the moment. This says nothing about the PIN or the data.
    Busy = 10,
    /// A session cannot leave an operation that failed, so the worker must be replaced.
    SessionStuck = 11,
}

impl Cause {
    /// Returns whether the failure is expected to end without a repair.
    pub const fn is_temporary(self) -> bool {
        matches!(self, Self::Busy | Self::SessionStuck)
    }
}

/// Shortens foreign text, and replaces everything that a terminal or a log could interpret.
fn printable(text: &str) -> String {
    let replace = |character| match character {
        ' '..='~' => character,
        '\n' | '\t' => ' ',
        _ => '?',
    };
    text.trim()
        .chars()
        .take(DETAIL_CHARACTERS_MAX)
        .map(replace)
        .collect()
}

/// Lists the failures of several members in one line.
pub(crate) fn join<'a>(errors: impl IntoIterator<Item = &'a MemberError>) -> String {
    let texts: Vec<String> = errors.into_iter().map(ToString::to_string).collect();
    texts.join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn vendor_text_is_shortened_and_loses_control_characters() {
        let error = MemberError::new("a", Cause::Refused, "one\ntwo\u{1b}[2J\u{202e}");
        assert_eq!(error.to_string(), "HSM a: one two?[2J?");
        let long = MemberError::new("a", Cause::Refused, "x".repeat(10_000));
        assert_eq!(long.detail.len(), DETAIL_CHARACTERS_MAX);
    }
}
