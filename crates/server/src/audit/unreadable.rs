//! Records the requests of authenticated callers that cannot be parsed.

use super::Audit;
use crate::errors::OperationError;
use crate::service::Call;
use crate::service::handler::handle_call;
use kms_authz::Action;
use std::future::ready;

/// The `eventName` of an IAM or STS request whose operation cannot be read.
pub(crate) const UNKNOWN_OPERATION: &str = "Unknown";

impl Audit {
    /// Records that the call failed with `error` before its parameters were known. Returns the error for the
    /// caller, which is another one if the record cannot be written.
    pub(crate) async fn reject<A: Copy + Into<Action>>(
        &self,
        call: Call<A>,
        error: OperationError,
    ) -> OperationError {
        // Boxing keeps this rare path out of the future of every call.
        let handling = Box::pin(handle_call(self, Ok(call), Err(error.clone()), |_, ()| {
            ready(Ok(()))
        }));
        handling.await.err().unwrap_or(error)
    }
}
