//! Error text that released programs parse, and the typed codes that replace it. None of it may be reworded.
//!
//! A sender sets the typed code and keeps the text for released receivers. A receiver parses the text only if
//! the code is absent, which means that the sender is a released version.
//!
//! The text in receipts and replicated state is in `kms_domain::model::protocol_text`.
//! `crates/encoding/tests/golden/protocol_text.txt` lists and pins the contents of both modules.

/// The key in `google.rpc.ErrorInfo.metadata` that distinguishes errors with the same AWS exception.
pub const CAUSE_KEY: &str = "cause";

/// The cause of a DependencyTimeoutException for a change that is committed in this region, but that too few
/// other regions have acknowledged.
pub const CAUSE_UNCONFIRMED_CHANGE: &str = "UNCONFIRMED_CHANGE";

const UNCONFIRMED_CHANGE_FRAGMENT: &str = "not confirmed by";
const DISK_FULL_PREFIX: &str = "disk full: ";

/// The message of an error with [`CAUSE_UNCONFIRMED_CHANGE`]. `peers` lists the regions that are awaited.
pub fn unconfirmed_change(region: &str, peers: &str) -> String {
    format!("made in {region}, {UNCONFIRMED_CHANGE_FRAGMENT} {peers}: it may be undone if {region} is lost")
}

/// Whether a DependencyTimeoutException reports an unconfirmed change. `cause` is the value of [`CAUSE_KEY`].
pub fn is_unconfirmed_change(cause: Option<&str>, message: &str) -> bool {
    match cause {
        Some(cause) => cause == CAUSE_UNCONFIRMED_CHANGE,
        None => message.contains(UNCONFIRMED_CHANGE_FRAGMENT),
    }
}

/// The message with which a leader rejects a proposal for lack of disk space. The wording of `details` is not
/// part of the protocol.
pub fn disk_full(details: &str) -> String {
    format!("{DISK_FULL_PREFIX}{details}")
}

/// Whether a leader rejected a forwarded proposal for lack of disk space. `flag` is
/// `ForwardProposalResponse.disk_full`.
pub fn is_disk_full(flag: Option<bool>, message: &str) -> bool {
    flag.unwrap_or_else(|| message.starts_with(DISK_FULL_PREFIX))
}
