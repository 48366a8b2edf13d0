//! The public gRPC API. It dispatches each call of `concord.kms.v1.Kms` to the operation of the same name.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod addressing;
mod iam;

use addressing::Addressing;
use http::{HeaderMap, Request};
use kms_authz::Caller;
use kms_domain::Operation;
use kms_domain::vocabulary::Principal;
use kms_operations::KmsRequest;
use kms_platform::errors::status;
use kms_platform::identity::Peer;
use kms_platform::readiness::Readiness;
use kms_proto::kms::v1;
use kms_service::call::{deadline, request_id};
use kms_service::{Call, CallAction, RequestId, Service, batch};
use kms_transport::grpc::{
    Handler, PendingResponse, RequestBody, Router, in_own_task, timeout_of, user_agent, {self},
};
use prost::Message;
use std::sync::Arc;

const PATH_PREFIX: &str = "/concord.kms.v1.Kms/";

/// A second name of the same service, for calls that address a region. Clients use it so that a server which
/// cannot address regions rejects the call, instead of using its own keys.
const ADDRESSED_PATH_PREFIX: &str = "/concord.kms.v1.AddressedKms/";

/// The gRPC KMS and IAM services of one node.
pub struct KmsService {
    node: Arc<Node>,
    others: Router,
}

/// The parts of the node that all calls share.
struct Node {
    service: Arc<Service>,
    /// Records the regions for which the node stands in.
    readiness: Readiness,
}

impl KmsService {
    /// Creates the gRPC service on top of the node's operations. `others` receives all other calls.
    pub fn new(service: Arc<Service>, readiness: Readiness, others: Router) -> Self {
        let node = Arc::new(Node { service, readiness });
        Self { node, others }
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
        let node = Arc::clone(&self.node);
        let peer = peer.clone();
        grpc::with_message(request, move |headers, mut request| async move {
            let service = &*node.service;
            let request_id = request_id(&headers, &mut request);
            let mut call = new_call(service, operation, peer, request_id, &headers);
            let mut addressing = Addressing::of(service, &node.readiness, &headers, &mut call);
            drop(headers);

            let response = Q::handle(service, call, addressing.check().and(request)).await;
            let response = response.map_err(|error| status(&addressing.error_for_caller(service, error)))?;
            grpc::respond(&response.0, batch::RESPONSE_BYTES_MAX)
        })
    }

    fn run_iam(&self, peer: &Peer<Principal>, request: Request<RequestBody>) -> PendingResponse {
        let service = Arc::clone(&self.node.service);
        let peer = peer.clone();
        grpc::with_message(request, move |headers, request| async move {
            let response = iam::call(service, peer, headers, request).await;
            grpc::respond(&response.map_err(|error| status(&error))?.0, usize::MAX)
        })
    }
}

/// Returns the method that a path names, if it belongs to the KMS service.
fn method_of(path: &str) -> Option<&str> {
    path.strip_prefix(PATH_PREFIX)
        .or_else(|| path.strip_prefix(ADDRESSED_PATH_PREFIX))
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
                let (response, is_short) = match method_of(request.uri().path()) {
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
