//! The common path of every authenticated call on every API: audit, execution within the deadline, and
//! metrics.

use super::Service;
use super::call::{Call, RequestId};
use super::operation_metrics::{Measurement, count_rejection};
use crate::audit::{Audit, AuditPayload};
use crate::errors::OperationError;
use crate::secret_fields::{SecretFields, ZeroizingResponse};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kms_authz::Action;
use kms_domain::{KmsError, Operation};
use kms_proto::kms::v1;
use std::future::Future;
use std::sync::Arc;
use tokio::task::JoinSet;
use tracing::{Instrument, Span};

/// The request of a KMS operation. Every protocol runs the operation through this trait.
pub(crate) trait KmsRequest: Sized {
    /// The operation's response.
    type Response: SecretFields;

    /// Runs, audits and measures the operation. `request` is an error if it could not be parsed.
    fn handle(
        service: &Service,
        call: Result<Call, OperationError>,
        request: Result<Self, OperationError>,
    ) -> BoxFuture<'_, Result<ZeroizingResponse<Self::Response>, OperationError>>;
}

macro_rules! requests {
    ($($method:ident $name:ident $kind:ident $request:ident -> $response:ident;)+) => {
        $(impl KmsRequest for v1::$request {
            type Response = v1::$response;

            fn handle(
                service: &Service,
                call: Result<Call, OperationError>,
                request: Result<Self, OperationError>,
            ) -> BoxFuture<'_, Result<ZeroizingResponse<Self::Response>, OperationError>> {
                let call = call.inspect_err(|error| count_rejection(Operation::$name, error));
                let call = match &request {
                    Ok(request) => call.map(|call| call.with_request(request)),
                    Err(_) => call,
                };
                let execute = move |call: Arc<Call>, request: Self| async move {
                    service.$method(&call, request).await.map(ZeroizingResponse)
                };
                Box::pin(handle_call(&service.audit, call, request, execute))
            }
        })+
    };
}

kms_proto::every_kms_operation!(requests);

/// Runs an authenticated call and writes its outcome to the audit trail. For a change, an intent record is
/// written first. A request that could not be parsed is audited too. Dropping the future cancels the call,
/// which is still audited and counted.
///
/// `execute` does not receive the state. It can reach the state only through an authorization check
/// ([`super::authorization::Authorizer`]).
pub(crate) fn handle_call<A, Q, R, F>(
    audit: &Audit,
    call: Result<Call<A>, OperationError>,
    request: Result<Q, OperationError>,
    execute: impl FnOnce(Arc<Call<A>>, Q) -> F,
) -> impl Future<Output = Result<R, OperationError>>
where
    A: Copy + Into<Action>,
    Q: AuditPayload + Sync,
    R: AuditPayload,
    F: Future<Output = Result<R, OperationError>>,
{
    // Move the call to the heap first, so that the future neither contains nor copies it.
    let call = call.map(Arc::new);
    async move {
        let call = call?;
        let measurement = Measurement::of(&call);
        let parameters = request.as_ref().ok().map(|request| request as _);
        let recording = match audit.begin(&call, parameters).await {
            Ok(recording) => recording,
            Err(unrecorded) => {
                measurement.finish(Some(&unrecorded));
                return Err(unrecorded);
            }
        };
        let mut result = match request {
            Err(unreadable) => Err(unreadable),
            Ok(request) => run_within_deadline(&call, execute(Arc::clone(&call), request)).await,
        };
        if let Some(recording) = recording {
            let written = recording.end(result.as_ref().map(|response| response as _));
            if let Err(unrecorded) = written.await {
                result = Err(unrecorded);
            }
        }
        measurement.finish(result.as_ref().err());
        result
    }
}

/// Runs `work` in the call's span, and cancels it at the call's deadline.
pub(crate) fn run_within_deadline<A, R, F>(
    call: &Call<A>,
    work: F,
) -> impl Future<Output = Result<R, OperationError>> + use<A, R, F>
where
    A: Copy + Into<Action>,
    F: Future<Output = Result<R, OperationError>>,
{
    // Operations have large futures, which every enclosing future would otherwise contain and copy.
    let work = Box::pin(work).instrument(span_of(call.action.into(), call.request_id.as_ref()));
    tokio::time::timeout_at(call.deadline, work)
        .map(|result| result.unwrap_or_else(|_| Err(OperationError::deadline_exceeded())))
}

/// Runs a computation in a task of its own. The calls of one gRPC connection can share a task, and would
/// otherwise compute one after another.
pub(super) async fn run_in_parallel<T: Send + 'static>(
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
