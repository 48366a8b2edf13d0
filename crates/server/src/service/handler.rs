//! The common path of every authenticated call on every API: audit, execution within the deadline, and
//! response.

use super::call::{Call, RequestId};
use crate::audit::{Audit, AuditPayload};
use crate::errors::OperationError;
use kms_authz::Action;
use std::future::Future;
use std::sync::Arc;
use tracing::Instrument;

/// Runs an authenticated call and writes its outcome to the audit trail. For a change, an intent record is
/// written first. A request that could not be parsed is audited too.
///
/// `execute` does not receive the state. It can reach the state only through an authorization check
/// ([`super::authorization::Authorizer`]).
pub(crate) async fn handle_call<A, Q, R, F>(
    audit: &Audit,
    call: Result<Call<A>, OperationError>,
    request: Result<Q, OperationError>,
    execute: impl FnOnce(Arc<Call<A>>, Q) -> F,
) -> Result<R, OperationError>
where
    A: Copy + Into<Action>,
    Q: AuditPayload + Sync,
    R: AuditPayload,
    F: Future<Output = Result<R, OperationError>>,
{
    let call = Arc::new(call?);
    let recording = audit
        .begin(&call, request.as_ref().ok().map(|request| request as _))
        .await?;
    let result = match request {
        Err(unreadable) => Err(unreadable),
        Ok(request) => {
            let action: Action = call.action.into();
            let id = call.request_id.as_ref().map(RequestId::as_str);
            let span = tracing::debug_span!("call", operation = action.name(), request_id = id);
            let running = execute(Arc::clone(&call), request).instrument(span);
            match tokio::time::timeout_at(call.deadline, running).await {
                Ok(result) => result,
                Err(_) => Err(OperationError::Timeout(
                    "the request did not complete before its deadline".into(),
                )),
            }
        }
    };
    if let Some(recording) = recording {
        let written = recording.end(result.as_ref().map(|response| response as _));
        written.await?;
    }
    result
}
