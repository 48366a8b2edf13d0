//! Per-operation metrics, shared by the gRPC and HTTP APIs.

use crate::errors::OperationError;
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

    /// Awaits an operation and records its duration and outcome.
    pub(crate) async fn count<R>(
        &self,
        future: impl Future<Output = Result<R, OperationError>>,
    ) -> Result<R, OperationError> {
        let began = Instant::now();
        let result = future.await;
        self.seconds.record(began.elapsed().as_secs_f64());
        let Err(error) = &result else {
            self.succeeded.increment(1);
            return result;
        };
        let (operation, outcome) = (self.operation, error.outcome());
        metrics::counter!("kms_operations_total", "operation" => operation, "outcome" => outcome)
            .increment(1);
        tracing::debug!(operation, outcome, %error, "request failed");
        result
    }
}
