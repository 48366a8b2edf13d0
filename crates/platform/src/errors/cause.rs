//! Typed causes, which distinguish errors that share an AWS exception. Programs decide on these, never on the
//! wording of a message.

use super::OperationError;
use kms_domain::KmsError;
use kms_proto::admin_access::CAUSE_IN_PROGRESS;
use kms_proto::protocol_text::CAUSE_UNCONFIRMED_CHANGE;

/// The cause of an error to which a program can react.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The call is denied because another region issued the session.
    GuestSession,
    /// The new key policy would deny its author PutKeyPolicy.
    PolicyLockout,
    /// The managed policy has the maximum number of versions.
    PolicyVersionLimit,
    /// A stand-in has refused the call, which changed nothing. Only another region can run it.
    NotServed,
    /// The work of an operator's call is advancing. Repeating the call continues to wait for it.
    InProgress,
}

impl OperationError {
    /// Returns the error that reports the progress of a long call to an operator.
    pub fn in_progress(progress: String) -> Self {
        Self::Caused(KmsError::DependencyTimeout(progress), Cause::InProgress)
    }

    /// Returns the name of the error's cause, as callers receive it.
    pub const fn cause_name(&self) -> Option<&'static str> {
        match self {
            Self::Caused(_, Cause::GuestSession) => Some("GUEST_SESSION"),
            Self::Caused(_, Cause::PolicyLockout) => Some("POLICY_LOCKOUT"),
            Self::Caused(_, Cause::PolicyVersionLimit) => Some("POLICY_VERSION_LIMIT"),
            Self::Caused(_, Cause::NotServed) => Some("NOT_SERVED"),
            Self::Caused(_, Cause::InProgress) => Some(CAUSE_IN_PROGRESS),
            Self::Unconfirmed(_) => Some(CAUSE_UNCONFIRMED_CHANGE),
            _ => None,
        }
    }
}
