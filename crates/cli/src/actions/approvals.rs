//! Collects the request codes of several calls, so that a second operator can approve them together.

use kms_proto::admin::v1::CheckApprovalRequest;

use crate::connection::{Connection, Rpc};
use crate::failure::Failure;

/// Fails with the request codes of all `calls` that lack an approval, so that a command can stop before it has
/// changed any region.
pub(crate) async fn check_all(calls: Vec<(&Connection, CheckApprovalRequest)>) -> Result<(), Failure> {
    call_all(calls).await
}

/// Makes the calls in turn. It continues after one that lacks an approval, and then fails with all their
/// request codes.
pub(super) async fn call_all(calls: Vec<(&Connection, impl Rpc)>) -> Result<(), Failure> {
    let mut missing = Vec::new();
    for (connection, request) in calls {
        match connection.call(request).await {
            Ok(_) => {}
            Err(Failure::ApprovalRequired(requests)) => missing.extend(requests),
            Err(failure) => return Err(failure),
        }
    }
    if missing.is_empty() {
        Ok(())
    } else {
        Err(Failure::ApprovalRequired(missing))
    }
}
