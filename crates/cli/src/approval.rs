//! The values of two-person approval: the requests that nodes return, the approvals that `kmsctl` sends, and
//! the instructions for break-glass.

use tonic::metadata::AsciiMetadataValue;

/// Nodes issue approvals of at most about 240 characters.
const APPROVAL_BYTES_MAX: usize = 512;

/// A call that a node has refused for lack of an approval.
#[derive(Debug)]
pub(crate) struct ApprovalRequest {
    /// The node's explanation.
    pub(crate) message: String,
    /// The argument for `kmsctl approve`.
    pub(crate) code: String,
}

/// Explains the refusals, and gives the command that approves all of them.
pub(crate) fn describe(requests: &[ApprovalRequest]) -> String {
    let messages: Vec<&str> = requests.iter().map(|request| request.message.as_str()).collect();
    let codes: Vec<_> = requests
        .iter()
        .map(|request| kms_text::shell_word(&request.code))
        .collect();
    format!(
        "{}\nAsk another operator to run:\n  kmsctl approve {}",
        messages.join("\n"),
        codes.join(" ")
    )
}

/// Parses an approval. The error is a message for the user.
pub(crate) fn parse(text: &str) -> Result<AsciiMetadataValue, String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"+-_".contains(&byte);
    let fits = (1..=APPROVAL_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_allowed);
    match text.parse::<AsciiMetadataValue>() {
        Ok(mut value) if fits => {
            value.set_sensitive(true);
            Ok(value)
        }
        _ => Err("expected the approval that `kmsctl approve` prints for a request code".to_owned()),
    }
}

/// The instructions for the first of the two operators that break-glass requires.
pub(crate) fn approval_instructions(approval: &str) -> String {
    format!(
        "Nothing has changed yet. A second operator must repeat the command within 15 minutes with:\n\n  \
         --break-glass {approval}"
    )
}
