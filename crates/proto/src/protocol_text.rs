//! The typed causes of errors, which other programs match on. None of them may be renamed.
//!
//! The text in receipts and replicated state is in `kms_domain::model::protocol_text`.
//! `crates/encoding/tests/golden/protocol_text.txt` lists and pins the contents of both modules.

/// The key in `google.rpc.ErrorInfo.metadata` that distinguishes errors with the same AWS exception.
pub const CAUSE_KEY: &str = "cause";

/// The cause of a DependencyTimeoutException for a change that is committed in this region, but that too few
/// other regions have acknowledged.
pub const CAUSE_UNCONFIRMED_CHANGE: &str = "UNCONFIRMED_CHANGE";
