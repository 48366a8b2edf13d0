//! A log entry, and the result of applying it.

use super::command::Command;
use super::effect::Effect;
use super::error::KmsError;
use super::guard::Guard;
use super::reply::Reply;
use super::rows::RowChange;
use crate::vocabulary::{Principal, Timestamp};

/// One log entry: a command with all the non-deterministic inputs that it needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposal {
    /// The proposing node's clock. It is only displayed to callers, never compared with a deadline.
    pub time: Timestamp,
    /// The caller. `None` for the service's internal commands.
    pub principal: Option<Principal>,
    /// Identifies retries of the request. `None` for the service's internal commands, which are idempotent.
    pub request: Option<RequestKey>,
    /// The preconditions of the command.
    pub guard: Guard,
    /// The command to apply.
    pub command: Command,
}

impl Proposal {
    /// A command that the service proposes on its own behalf, without preconditions.
    pub fn internal(time: Timestamp, command: Command) -> Self {
        Self {
            time,
            principal: None,
            request: None,
            guard: Guard::default(),
            command,
        }
    }
}

/// Identifies a request across retries. Unique per principal.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestKey {
    /// The AWS operation name.
    pub operation: String,
    /// The request id from the caller or from `amz-sdk-invocation-id`, of at most
    /// [`crate::limits::REQUEST_ID_BYTES_MAX`] bytes.
    pub id: String,
    /// SHA-256 of the canonical parameters. Reusing an id with a different hash is an error.
    pub parameters_hash: [u8; 32],
}

/// The outcome of applying one proposal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied {
    /// The result that the proposer receives.
    pub result: Result<Reply, KmsError>,
    /// The follow-up work. Empty if the proposal was rejected.
    pub effects: Vec<Effect>,
    /// Every row that changed, with its value before and after, in row key order.
    pub changes: Vec<RowChange>,
}
