//! Connects the request of each KMS operation to the function that runs it.

// The macros know each operation's name, but not its group.
#![allow(clippy::wildcard_imports)]

use crate::aliases::*;
use crate::encryption::*;
use crate::grants::*;
use crate::import::*;
use crate::key_stores::*;
use crate::keys::*;
use crate::multi_region::*;
use crate::policies::*;
use crate::rotation::*;
use crate::shared_secrets::*;
use crate::signatures::*;
use crate::tags::*;
use futures_util::TryFutureExt;
use futures_util::future::BoxFuture;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::secret_fields::{SecretFields, ZeroizingResponse};
use kms_service::{Call, Service};
use std::sync::Arc;

/// An operation in progress. Dropping it cancels the call.
pub(crate) type Running<'s, R> = BoxFuture<'s, Result<ZeroizingResponse<R>, OperationError>>;

/// The request of a KMS operation, single or batch.
pub trait KmsRequest: Sized {
    /// The operation's response.
    type Response: SecretFields;

    /// Runs the operation through [`Service::handle`]. `request` is an error if it could not be parsed.
    fn handle(
        service: &Service,
        call: Call,
        request: Result<Self, OperationError>,
    ) -> Running<'_, Self::Response>;
}

/// The request of a batch operation, as its protocol decoded it.
pub struct Decoded<Q> {
    /// The request with all its items.
    pub request: Q,
    /// The positions of the items that could not be decoded, and their errors. `request` has empty items
    /// there.
    pub unreadable: Vec<(usize, OperationError)>,
}

macro_rules! requests {
    ($($function:ident $name:ident $kind:ident $request:ident -> $response:ident;)+) => {
        $(impl KmsRequest for v1::$request {
            type Response = v1::$response;

            fn handle(
                service: &Service,
                call: Call,
                request: Result<Self, OperationError>,
            ) -> Running<'_, Self::Response> {
                let call = match &request {
                    Ok(request) => call.with_request(request),
                    Err(_) => call,
                };
                let execute = move |call: Arc<Call>, request: Self| async move {
                    $function(service, &call, request).await.map(ZeroizingResponse)
                };
                Box::pin(service.handle(call, request, execute))
            }
        })+
    };
}

kms_proto::every_kms_operation!(requests);

macro_rules! batches {
    ($($function:ident $name:ident $single:ident $request:ident -> $response:ident;)+) => {
        $(impl KmsRequest for Decoded<v1::$request> {
            type Response = v1::$response;

            fn handle(
                service: &Service,
                call: Call,
                request: Result<Self, OperationError>,
            ) -> Running<'_, Self::Response> {
                Box::pin($function(service, call, request).map_ok(ZeroizingResponse))
            }
        }

        impl KmsRequest for v1::$request {
            type Response = v1::$response;

            fn handle(
                service: &Service,
                call: Call,
                request: Result<Self, OperationError>,
            ) -> Running<'_, Self::Response> {
                let decoded = request.map(|request| Decoded { request, unreadable: Vec::new() });
                KmsRequest::handle(service, call, decoded)
            }
        })+
    };
}

kms_proto::every_batch_operation!(batches);
