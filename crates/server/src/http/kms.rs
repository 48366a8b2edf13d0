//! Dispatches AWS JSON requests to the KMS operation that their target names.

use super::json::{self, ReadError, Shape};
use super::refusal::Refusal;
use crate::audit::{Audit, AuditPayload};
use crate::errors::OperationError;
use crate::service::handler::handle_call;
use crate::service::operation_metrics::OperationMetrics;
use crate::service::{Call, Members, Service};
use kms_domain::{KmsError, Operation};
use kms_proto::kms::v1;
use std::future::Future;
use std::sync::{Arc, LazyLock};
use zeroize::Zeroizing;

/// Decodes a request, runs `operation` and encodes its response, which may contain plaintext.
async fn execute_typed<Q, R, F>(
    (measures, audit): (&OperationMetrics, &Audit),
    call: Result<Call, OperationError>,
    body: &[u8],
    operation: impl FnOnce(Arc<Call>, Q) -> F,
) -> Result<Zeroizing<Vec<u8>>, Refusal>
where
    Q: Shape + Members + AuditPayload + Sync,
    R: Shape + AuditPayload,
    F: Future<Output = Result<R, OperationError>>,
{
    let request = match json::read(body) {
        Ok(request) => Ok(request),
        Err(ReadError::Validation(text)) => Err(OperationError::Kms(KmsError::Validation(text))),
        Err(ReadError::Serialization(text)) => return Err(Refusal::Serialization(text)),
    };
    let call = match &request {
        Ok(request) => call.map(|call| call.with_request(request)),
        Err(_) => call,
    };
    let answer = measures
        .count(handle_call(audit, call, request, operation))
        .await?;
    Ok(json::write(&answer))
}

macro_rules! operations {
    ($($method:ident $name:ident $kind:ident $request:ident -> $response:ident;)+) => {
        /// Runs an authenticated KMS request.
        ///
        /// # Errors
        /// If the body is not a valid request, or the operation fails.
        pub(crate) async fn execute(
            service: &Service,
            operation: Operation,
            call: Result<Call, OperationError>,
            body: &[u8],
        ) -> Result<Zeroizing<Vec<u8>>, Refusal> {
            match operation {
                $(Operation::$name => {
                    static MEASURES: LazyLock<OperationMetrics> = LazyLock::new(|| OperationMetrics::of(Operation::$name.as_str()));
                    let handler = async |call: Arc<Call>, request: v1::$request| service.$method(&call, request).await;
                    // Boxed, or every call's future would be as large as that of the largest operation.
                    Box::pin(execute_typed((&MEASURES, &service.audit), call, body, handler)).await
                })+
            }
        }

        /// Whether an operation changes the state.
        pub(crate) fn is_change(operation: Operation) -> bool {
            match operation {
                $(Operation::$name => stringify!($kind) == "change",)+
            }
        }
    };
}

kms_proto::every_kms_operation!(operations);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_operations_that_modify_state_are_changes() {
        for change in [
            Operation::EnableKey,
            Operation::DisableKey,
            Operation::UpdateAlias,
        ] {
            assert!(is_change(change), "{change}");
        }
        for read_only in [Operation::Encrypt, Operation::ListKeys, Operation::ListGrants] {
            assert!(!is_change(read_only), "{read_only}");
        }
    }
}
