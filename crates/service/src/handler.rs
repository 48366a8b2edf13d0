//! The interface between the protocols and the service. Every authenticated call passes through it.

use crate::audit::AuditPayload;
use crate::batch::ItemGroup;
use crate::call::{Call, RequestId};
use crate::operation_metrics::Measurement;
use crate::{CallAction, Service};
use futures_util::FutureExt;
use kms_authz::Action;
use kms_domain::KmsError;
use kms_platform::errors::OperationError;
use std::future::ready;
use std::sync::Arc;
use tokio::task::JoinSet;
use tracing::{Instrument, Span};

impl Service {
    /// Runs an authenticated call within its deadline, audits it and measures it. For a change, an intent
    /// record is written first. `request` is an error if it could not be parsed. Dropping the future cancels
    /// the call, which is still audited and counted.
    ///
    /// `execute` does not receive the state. It reaches the state through [`Service::read`] or
    /// [`Service::change`], which apply the rate limits and require an authorization check.
    pub fn handle<A, Q, R, F>(
        &self,
        mut call: Call<A>,
        request: Result<Q, OperationError>,
        execute: impl FnOnce(Arc<Call<A>>, Q) -> F,
    ) -> impl Future<Output = Result<R, OperationError>>
    where
        A: CallAction,
        Q: AuditPayload + Sync,
        R: AuditPayload,
        F: Future<Output = Result<R, OperationError>>,
    {
        call.shares_node = self.scheduler.record_arrival(&call);
        // Move the call to the heap first, so that the future neither contains nor copies it.
        let call = Arc::new(call);
        async move {
            let measurement = Measurement::of(&call);
            let parameters = request.as_ref().ok().map(|request| request as _);
            let recording = match self.audit.begin(&call, parameters).await {
                Ok(recording) => recording,
                Err(unrecorded) => {
                    measurement.finish(Some(&unrecorded));
                    return Err(unrecorded);
                }
            };
            let in_progress = self.scheduler.begin(&call);
            if let Some(call) = &in_progress {
                Box::pin(call.give_way()).await;
            }
            let mut result = match request {
                Err(unreadable) => Err(unreadable),
                Ok(request) => run_within_deadline(&call, execute(Arc::clone(&call), request)).await,
            };
            if let Some(recording) = recording {
                let written = match item_groups(&result) {
                    Some(groups) => Box::pin(recording.end_items(groups)).left_future(),
                    None => recording
                        .end(result.as_ref().map(|response| response as _))
                        .right_future(),
                };
                let written = written.await;
                if let Err(unrecorded) = written {
                    result = Err(unrecorded);
                }
            }
            // A response makes the caller send its next request, which the node must read and authenticate.
            if let Some(call) = &in_progress {
                Box::pin(call.give_way()).await;
            }
            match item_groups(&result) {
                Some(groups) => measurement.finish_items(groups),
                None => measurement.finish(result.as_ref().err()),
            }
            result
        }
    }

    /// Audits and counts a call that failed with `error` before its parameters were known. Returns the error
    /// for the caller, which is another one if the record cannot be written.
    pub async fn reject<A: CallAction>(&self, call: Call<A>, error: OperationError) -> OperationError {
        // Boxing keeps this rare path out of the future of every call.
        let handling = Box::pin(self.handle(call, Err(error.clone()), |_, ()| ready(Ok(()))));
        handling.await.err().unwrap_or(error)
    }
}

fn item_groups(result: &Result<impl AuditPayload, OperationError>) -> Option<&[ItemGroup]> {
    result.as_ref().ok()?.item_groups()
}

/// Runs `work` in the call's span, and cancels it at the call's deadline.
fn run_within_deadline<A, R, F>(
    call: &Call<A>,
    work: F,
) -> impl Future<Output = Result<R, OperationError>> + use<A, R, F>
where
    A: CallAction,
    F: Future<Output = Result<R, OperationError>>,
{
    // Operations have large futures, which every enclosing future would otherwise contain and copy.
    let work = Box::pin(work).instrument(span_of(call.action.into(), call.request_id.as_ref()));
    tokio::time::timeout_at(call.deadline, work)
        .map(|result| result.unwrap_or_else(|_| Err(OperationError::deadline_exceeded())))
}

/// Runs a computation in a task of its own. The calls of one gRPC connection can share a task, and would
/// otherwise compute one after another.
pub(crate) async fn run_in_parallel<T: Send + 'static>(
    compute: impl FnOnce() -> T + Send + 'static,
) -> Result<T, OperationError> {
    // Dropping the set discards a computation that has not started.
    let mut task = JoinSet::new();
    task.spawn(async move { compute() });
    let computed = task.join_next().await.and_then(Result::ok);
    computed.ok_or_else(|| KmsError::Internal("a computation failed; see the node's log".into()).into())
}

fn span_of(action: Action, request_id: Option<&RequestId>) -> Span {
    let request_id = request_id.map(RequestId::as_str);
    tracing::debug_span!("call", operation = action.name(), request_id)
}
