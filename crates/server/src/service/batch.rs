//! The service's support for batch operations: rate limits for many items, and one decision at a time on a
//! shared view. The operations themselves are in `operations/encryption/batch.rs`.

use super::authorization::Authorizer;
use super::handler::KmsRequest;
use super::{Call, Service, TimedView, rates};
use crate::errors::OperationError;
use crate::secret_fields::ZeroizingResponse;
use futures_util::TryFutureExt;
use futures_util::future::BoxFuture;
use kms_authz::Ruling;
use kms_proto::kms::v1;
use std::sync::Arc;

/// The most items in one batch.
pub(crate) const ITEMS_MAX: usize = 1_000;

/// An upper bound for an encoded gRPC response: [`ITEMS_MAX`] of the longest ciphertext, with a key ARN each.
pub(crate) const RESPONSE_BYTES_MAX: usize = 8 << 20;

/// The request of a batch operation, as its protocol decoded it.
pub(crate) struct Decoded<Q> {
    pub(crate) request: Q,
    /// The positions of the items that could not be decoded, and their errors. `request` has empty items
    /// there.
    pub(crate) unreadable: Vec<(usize, OperationError)>,
}

impl Service {
    /// Counts `items` against the rate limits of the call. If not all are within the limits, returns how many
    /// are, and the error for the others.
    pub(crate) fn admit_items(&self, call: &Call, items: usize) -> Result<(), (usize, OperationError)> {
        match self.rates.admit(call, items) {
            admitted if admitted == items => Ok(()),
            admitted => Err((admitted, OperationError::Throttled(rates::EXCEEDED.to_owned()))),
        }
    }
}

impl TimedView {
    /// Runs one of a call's decisions on this view. Returns its result and its own rulings.
    pub(crate) fn decide<T>(
        &self,
        call: &Call,
        decide: impl FnOnce(&Authorizer<'_>) -> T,
    ) -> (T, Vec<Arc<Ruling>>) {
        let decided = decide(&Authorizer::new(call, &self.view.state));
        (decided, std::mem::take(&mut *call.rulings()))
    }
}

macro_rules! batches {
    ($($method:ident $name:ident $single:ident $request:ident -> $response:ident;)+) => {
        $(impl KmsRequest for v1::$request {
            type Response = v1::$response;

            fn handle(
                service: &Service,
                call: Result<Call, OperationError>,
                request: Result<Self, OperationError>,
            ) -> BoxFuture<'_, Result<ZeroizingResponse<Self::Response>, OperationError>> {
                let decoded = request.map(|request| Decoded { request, unreadable: Vec::new() });
                Box::pin(service.$method(call, decoded).map_ok(ZeroizingResponse))
            }
        })+
    };
}

kms_proto::every_batch_operation!(batches);
