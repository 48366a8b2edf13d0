//! Converts the Raft layer's errors to API errors.

use crate::errors::OperationError;
use kms_domain::KmsError;
use kms_raft::{BootstrapError, MembershipError, ProposeError, ReadError};

impl From<MembershipError> for OperationError {
    fn from(error: MembershipError) -> Self {
        match error {
            MembershipError::NotLeader { leader: Some(leader) } => Self::Unavailable(format!(
                "only the leader can do this: send the request to node {leader}"
            )),
            MembershipError::NotLeader { leader: None } => Self::Unavailable(
                "only the leader can do this, and no leader is known: try again shortly".to_owned(),
            ),
            // Another node may succeed, so let the client retry.
            MembershipError::Unconfirmed(text) => Self::Unavailable(text),
            MembershipError::Refused(text) => KmsError::Validation(text).into(),
            MembershipError::Unreachable(text) => Self::Timeout(text),
            MembershipError::InProgress(text) => Self::in_progress(text),
            MembershipError::Unknown(_) => Self::Unknown(error.to_string()),
            MembershipError::Fatal(_) => Self::Unavailable(error.to_string()),
        }
    }
}

impl From<BootstrapError> for OperationError {
    fn from(error: BootstrapError) -> Self {
        match error {
            BootstrapError::Refused(text) => KmsError::Bootstrap(text).into(),
            BootstrapError::Propose(error) => error.into(),
        }
    }
}

impl From<ProposeError> for OperationError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::DiskFull(reason) => Self::Unavailable(reason),
            ProposeError::Unknown(_) => Self::Unknown(error.to_string()),
            ProposeError::TooNew(reason) => KmsError::UnsupportedOperation(reason).into(),
            ProposeError::Overloaded(_) => Self::Throttled(error.to_string()),
            ProposeError::NotLeader { .. } | ProposeError::Unavailable(_) | ProposeError::Fatal(_) => {
                Self::Unavailable(error.to_string())
            }
        }
    }
}

impl From<ReadError> for OperationError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Overloaded(_) => Self::Throttled(error.to_string()),
            ReadError::Unavailable(_) | ReadError::Fatal(_) => Self::Unavailable(error.to_string()),
        }
    }
}
