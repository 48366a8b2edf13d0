//! The interface between the protocols and the service. Every authenticated call passes through it.

use crate::audit::{AuditPayload, Recording};
use crate::batch::ItemGroup;
use crate::call::{Call, RequestId};
use crate::fairness::InProgress;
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

        // This block is compiled for every operation. Steps that need none of its types belong in `Handling`.
        async move {
            let parameters = request.as_ref().ok().map(|request| request as _);
            let mut handling = Handling::begin(self, &call, parameters).await?;

            let mut result = match request {
                Err(unreadable) => Err(unreadable),
                Ok(request) => run_within_deadline(&call, execute(Arc::clone(&call), request)).await,
            };

            let writing = handling.record(
                result.as_ref().map(|response| response as _),
                item_groups(&result),
            );
            let written = writing.await;
            if let Err(unrecorded) = written {
                result = Err(unrecorded);
            }

            // A response makes the caller send its next request, which the node must read and authenticate.
            give_way(handling.in_progress.as_ref()).await;
            handling.finish(result.as_ref().err(), item_groups(&result));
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

/// The scheduling, audit record and metrics of a call in progress. Dropping it records an interruption.
struct Handling<'a, A: CallAction> {
    service: &'a Service,
    action: Action,
    in_progress: Option<InProgress<'a>>,
    recording: Option<Recording<'a, A>>,
    measurement: Measurement<'a, A>,
}

impl<'a, A: CallAction> Handling<'a, A> {
    /// Starts measuring and recording a call, and waits until it may run.
    async fn begin(
        service: &'a Service,
        call: &'a Call<A>,
        parameters: Option<&(dyn AuditPayload + Sync)>,
    ) -> Result<Self, OperationError> {
        let measurement = Measurement::of(call);
        let recording = match service.audit.begin(call, parameters).await {
            Ok(recording) => recording,
            Err(unrecorded) => {
                measurement.finish(Some(&unrecorded));
                return Err(unrecorded);
            }
        };

        let in_progress = service.scheduler.begin(call);
        give_way(in_progress.as_ref()).await;
        Ok(Self {
            service,
            action: call.action.into(),
            in_progress,
            recording,
            measurement,
        })
    }

    /// Writes the outcome of an audited call, or for a batch those of its `groups`.
    fn record<'g>(
        &mut self,
        outcome: Result<&dyn AuditPayload, &OperationError>,
        groups: Option<&'g [ItemGroup]>,
    ) -> impl Future<Output = Result<(), OperationError>> + use<'a, 'g, A> {
        let Some(recording) = self.recording.take() else {
            return ready(Ok(())).left_future();
        };

        let writing = match groups {
            Some(groups) => Box::pin(recording.end_items(groups)).left_future(),
            None => recording.end(outcome).right_future(),
        };
        writing.right_future()
    }

    /// Counts the call, or for a batch the items in its `groups`.
    fn finish(self, error: Option<&OperationError>, groups: Option<&[ItemGroup]>) {
        self.service.record_refusal(self.action, error, 1);
        for group in groups.unwrap_or_default() {
            self.service
                .record_refusal(self.action, group.error.as_ref(), group.count);
        }

        match groups {
            Some(groups) => self.measurement.finish_items(groups),
            None => self.measurement.finish(error),
        }
    }
}

/// Lets other accounts' calls go first, if this call shares the node.
async fn give_way(in_progress: Option<&InProgress<'_>>) {
    if let Some(call) = in_progress {
        Box::pin(call.give_way()).await;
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
