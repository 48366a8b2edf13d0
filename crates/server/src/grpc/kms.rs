//! `concord.kms.v1.Kms`: dispatches each gRPC call to the operation of the same name.

use crate::errors::{OperationError, status};
use crate::identity::Peer;
use crate::service::call::{REQUEST_ID_HEADER, deadline};
use crate::service::handler::handle_call;
use crate::service::operation_metrics::OperationMetrics;
use crate::service::{Call, RequestId, Service};
use kms_authz::Caller;
use kms_domain::vocabulary::Principal;
use kms_domain::{KmsError, Operation};
use kms_proto::kms::v1;
use kms_proto::kms::v1::kms_server::Kms;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

/// The gRPC KMS service of one node.
pub struct KmsService {
    service: Arc<Service>,
}

impl KmsService {
    /// Creates the gRPC service on top of the node's operations.
    pub fn new(service: Arc<Service>) -> Self {
        Self { service }
    }
}

/// Returns the request id that the caller sent, if any.
pub(crate) fn request_id(metadata: &MetadataMap) -> Result<Option<RequestId>, OperationError> {
    let value = metadata.get(REQUEST_ID_HEADER);
    Ok(RequestId::from_header(
        value.map(|value| value.as_encoded_bytes()),
    )?)
}

/// Returns the caller's address and the principal in its client certificate.
pub(super) fn peer_of<T>(request: &Request<T>) -> Result<&Peer<Principal>, OperationError> {
    request.extensions().get::<Peer<Principal>>().ok_or_else(|| {
        OperationError::from(KmsError::AccessDenied(
            "the caller has no client certificate that identifies an account".into(),
        ))
    })
}

pub(super) fn user_agent(metadata: &MetadataMap) -> Option<&str> {
    metadata.get("user-agent").and_then(|agent| agent.to_str().ok())
}

/// Returns the caller's `grpc-timeout`, if it sent a valid one.
pub(super) fn timeout_of(metadata: &MetadataMap) -> Option<Duration> {
    metadata
        .get("grpc-timeout")
        .and_then(|value| value.to_str().ok())
        .and_then(timeout)
}

/// Builds a call from the request's caller, address, request id and timeout.
fn call<T>(service: &Service, operation: Operation, request: &Request<T>) -> Result<Call, OperationError> {
    let peer = peer_of(request)?;
    let caller = Caller::Administrator(peer.identity.clone());
    let request_id = request_id(request.metadata())?;
    let allowed = timeout_of(request.metadata());
    let context = service.context(caller, (peer.address, true), user_agent(request.metadata()));
    Ok(Call::new(operation, context, request_id, deadline(allowed)))
}

/// Parses a `TimeoutValue` of gRPC over HTTP/2: at most 8 digits and a unit.
pub fn timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    // `parse` alone would accept a leading sign.
    let well_formed = digits.len() <= 8 && digits.bytes().all(|digit| digit.is_ascii_digit());
    let number: u64 = digits.parse().ok().filter(|_| well_formed)?;
    match unit {
        "H" => Some(Duration::from_secs(number * 3_600)),
        "M" => Some(Duration::from_secs(number * 60)),
        "S" => Some(Duration::from_secs(number)),
        "m" => Some(Duration::from_millis(number)),
        "u" => Some(Duration::from_micros(number)),
        "n" => Some(Duration::from_nanos(number)),
        _ => None,
    }
}

macro_rules! operations {
    ($($method:ident $name:ident $kind:ident $request:ident -> $response:ident;)+) => {
        #[tonic::async_trait]
        impl Kms for KmsService {
            $(
                async fn $method(
                    &self,
                    request: Request<v1::$request>,
                ) -> Result<Response<v1::$response>, Status> {
                    static MEASURES: LazyLock<OperationMetrics> = LazyLock::new(|| OperationMetrics::of(Operation::$name.as_str()));
                    let call = call(&self.service, Operation::$name, &request);
                    let call = call.map(|call| call.with_request(request.get_ref()));
                    let execute = async |call: Arc<Call>, request| self.service.$method(&call, request).await;
                    MEASURES
                        .count(handle_call(&self.service.audit, call, Ok(request.into_inner()), execute))
                        .await
                        .map(Response::new)
                        .map_err(|error| status(&error))
                }
            )+
        }
    };
}

kms_proto::every_kms_operation!(operations);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grpc_timeout_header_is_parsed_strictly() {
        assert_eq!(timeout("250m"), Some(Duration::from_millis(250)));
        assert_eq!(timeout("5S"), Some(Duration::from_secs(5)));
        assert_eq!(
            timeout("99999999H"),
            Some(Duration::from_secs(99_999_999 * 3_600))
        );
        for hostile in ["", "S", "5", "-5S", "+5S", "5s", "999999999S", "ü"] {
            assert_eq!(timeout(hostile), None, "{hostile}");
        }
    }
}
