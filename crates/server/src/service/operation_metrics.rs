//! Per-operation metrics, shared by the gRPC and HTTP APIs.

use crate::errors::OperationError;
use futures_util::FutureExt;
use metrics::{Counter, Histogram};
use std::future::Future;
use std::time::Instant;

/// The metrics of one operation. The handles are looked up once, because every call updates them.
pub(crate) struct OperationMetrics {
    operation: &'static str,
    succeeded: Counter,
    seconds: Histogram,
}

impl OperationMetrics {
    pub(crate) fn of(operation: &'static str) -> Self {
        Self {
            operation,
            succeeded: metrics::counter!("kms_operations_total", "operation" => operation, "outcome" => "ok"),
            seconds: metrics::histogram!("kms_operation_seconds", "operation" => operation),
        }
    }

    /// Records the duration and the outcome of an operation that starts now.
    pub(crate) fn count<R>(
        &self,
        operation: impl Future<Output = Result<R, OperationError>>,
    ) -> impl Future<Output = Result<R, OperationError>> {
        let began = Instant::now();
        operation.inspect(move |result| self.record(began, result.as_ref().err()))
    }

    fn record(&self, began: Instant, error: Option<&OperationError>) {
        self.seconds.record(began.elapsed().as_secs_f64());
        let Some(error) = error else {
            return self.succeeded.increment(1);
        };
        let (operation, outcome) = (self.operation, error.outcome());
        metrics::counter!("kms_operations_total", "operation" => operation, "outcome" => outcome)
            .increment(1);
        tracing::debug!(operation, outcome, %error, "request failed");
    }
}
