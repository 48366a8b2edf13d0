//! Dispatches AWS JSON requests to the KMS operation that their target names.

use crate::json::{
    ReadError, Shape, {self},
};
use crate::refusal::Refusal;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kms_domain::{KmsError, Operation};
use kms_operations::KmsRequest;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::{Call, Service};

/// A running operation, which yields its encoded response.
pub(crate) type PendingResponse<'s> = BoxFuture<'s, Result<Bytes, Refusal>>;

impl From<ReadError> for OperationError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Validation(text) => KmsError::Validation(text).into(),
            ReadError::Serialization(text) => Self::Unreadable(text),
        }
    }
}

fn start_typed<'s, Q>(service: &'s Service, call: Call, body: &[u8]) -> PendingResponse<'s>
where
    Q: Shape + KmsRequest<Response: Shape + 'static> + 'static,
{
    let running = Q::handle(service, call, json::read(body).map_err(Into::into));
    running.map(|response| Ok(json::write(&response?.0))).boxed()
}

macro_rules! operations {
    ($($method:ident $name:ident $kind:ident $request:ident -> $response:ident;)+) => {
        /// Decodes an authenticated KMS request and returns the future that runs it. The future does not
        /// borrow `body`, so the caller can free the request before it waits.
        pub(crate) fn start<'s>(
            service: &'s Service,
            operation: Operation,
            call: Call,
            body: &[u8],
        ) -> PendingResponse<'s> {
            match operation {
                $(Operation::$name => start_typed::<v1::$request>(service, call, body),)+
            }
        }
    };
}

kms_proto::every_kms_operation!(operations);
