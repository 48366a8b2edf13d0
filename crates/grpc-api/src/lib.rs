//! The public gRPC API. It dispatches each call of `concord.kms.v1.Kms` to the operation of the same name.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod iam;

use http::{HeaderMap, Request};
use kms_authz::Caller;
use kms_domain::Operation;
use kms_domain::vocabulary::Principal;
use kms_operations::KmsRequest;
use kms_platform::errors::status;
use kms_platform::identity::Peer;
use kms_proto::kms::v1;
use kms_service::call::{deadline, request_id};
use kms_service::{Call, CallAction, RequestId, Service, batch};
use kms_transport::grpc::{
    Handler, PendingResponse, RequestBody, Router, in_own_task, timeout_of, user_agent, {self},
};
use prost::Message;
use std::sync::Arc;

const PATH_PREFIX: &str = "/concord.kms.v1.Kms/";

/// The gRPC KMS and IAM services of one node.
pub struct KmsService {
    service: Arc<Service>,
    others: Router,
}

impl KmsService {
    /// Creates the gRPC service on top of the node's operations. `others` receives all other calls.
    pub fn new(service: Arc<Service>, others: Router) -> Self {
        Self { service, others }
    }

    /// Reads a request of type `Q`, runs it and encodes its response.
    fn run<Q>(
        &self,
        operation: Operation,
        peer: &Peer<Principal>,
        request: Request<RequestBody>,
    ) -> PendingResponse
    where
        Q: KmsRequest + Message + Default + 'static,
        Q::Response: Message,
    {
        let service = Arc::clone(&self.service);
        let peer = peer.clone();
        grpc::with_message(request, move |headers, mut request| async move {
            let request_id = request_id(&headers, &mut request);
            let call = new_call(&service, operation, peer, request_id, &headers);
            drop(headers);
            let response = Q::handle(&service, call, request).await;
            let response = response.map_err(|error| status(&error))?;
            grpc::respond(&response.0, batch::RESPONSE_BYTES_MAX)
        })
    }

    fn run_iam(&self, peer: &Peer<Principal>, request: Request<RequestBody>) -> PendingResponse {
        let service = Arc::clone(&self.service);
        let peer = peer.clone();
        grpc::with_message(request, move |headers, request| async move {
            let response = iam::call(service, peer, headers, request).await;
            grpc::respond(&response.map_err(|error| status(&error))?.0, usize::MAX)
        })
    }
}

/// Whether the operation is so short that it should run in the task of its connection. Slow private key
/// operations leave that task in `Service::private_operation`.
const fn is_short(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::Encrypt
            | Operation::Decrypt
            | Operation::ReEncrypt
            | Operation::GenerateDataKey
            | Operation::GenerateDataKeyWithoutPlaintext
            | Operation::GenerateMac
            | Operation::VerifyMac
            | Operation::Sign
    )
}

macro_rules! operations {
    (
        single { $($method:ident $name:ident $kind:ident $request:ident -> $response:ident;)+ }
        batch { $($batch_method:ident $batch:ident $item:ident $items:ident -> $results:ident;)+ }
    ) => {
        impl Handler<Peer<Principal>> for KmsService {
            fn handle(&self, peer: &Peer<Principal>, request: Request<RequestBody>) -> PendingResponse {
                let (response, is_short) = match request.uri().path().strip_prefix(PATH_PREFIX) {
                    $(Some(stringify!($name)) => {
                        let operation = Operation::$name;
                        (self.run::<v1::$request>(operation, peer, request), is_short(operation))
                    })+
                    $(Some(stringify!($batch)) => {
                        (self.run::<v1::$items>(Operation::$item, peer, request), false)
                    })+
                    None if request.uri().path() == iam::PATH => (self.run_iam(peer, request), false),
                    _ => return self.others.handle(peer, request),
                };
                if is_short { response } else { in_own_task(response) }
            }
        }
    };
}

kms_proto::every_kms_rpc!(operations);

/// Builds a call from the request's caller, address, request id and timeout.
pub(crate) fn new_call<A: CallAction>(
    service: &Service,
    action: A,
    peer: Peer<Principal>,
    request_id: Option<RequestId>,
    headers: &HeaderMap,
) -> Call<A> {
    let caller = Caller::Administrator(peer.identity);
    let context = service.context(caller, (peer.address, true), user_agent(headers));
    let deadline = deadline(timeout_of(headers));
    Call::new(action, context, request_id, deadline)
}
