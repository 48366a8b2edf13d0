//! Connects the request of each KMS operation to the function that runs it.

// The macros know each operation's name, but not its group.
#![allow(clippy::wildcard_imports)]

use super::aliases::*;
use super::encryption::*;
use super::grants::*;
use super::import::*;
use super::key_stores::*;
use super::keys::*;
use super::multi_region::*;
use super::policies::*;
use super::rotation::*;
use super::shared_secrets::*;
use super::signatures::*;
use super::tags::*;
use crate::errors::OperationError;
use crate::secret_fields::{SecretFields, ZeroizingResponse};
use crate::service::{Call, Service};
use futures_util::TryFutureExt;
use futures_util::future::BoxFuture;
use kms_proto::kms::v1;
use std::sync::Arc;

/// An operation in progress. Dropping it cancels the call.
pub(crate) type Running<'s, R> = BoxFuture<'s, Result<ZeroizingResponse<R>, OperationError>>;

/// The request of a KMS operation, single or batch.
pub(crate) trait KmsRequest: Sized {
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
pub(crate) struct Decoded<Q> {
    /// The request with all its items.
    pub(crate) request: Q,
    /// The positions of the items that could not be decoded, and their errors. `request` has empty items
    /// there.
    pub(crate) unreadable: Vec<(usize, OperationError)>,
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
