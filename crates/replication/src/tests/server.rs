//! Serves a receiver on a loopback port, and records which RPCs are called.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use kms_proto::internal::replication::v1::replication_internal_server::{
    ReplicationInternalServer, SERVICE_NAME,
};
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::NamedService;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;

use super::fixture::{TestRegion, identity_of};
use crate::{CallingRegion, Receiver, ReceiverOptions, receiver};

type Inner = ReplicationInternalServer<Receiver>;

#[derive(Clone)]
pub(super) struct TestServer {
    pub(super) address: SocketAddr,
    inner: Inner,
    identity: CallingRegion,
    called: Arc<Mutex<BTreeSet<String>>>,
    lacks_heartbeats: bool,
}

impl TestServer {
    /// Every call is treated as coming from `caller`.
    pub(super) async fn start(options: ReceiverOptions, caller: &TestRegion) -> Self {
        Self::listen(options, caller, false).await
    }

    /// Starts a node that does not implement heartbeats, and so reports no level.
    pub(super) async fn start_without_heartbeats(options: ReceiverOptions, caller: &TestRegion) -> Self {
        Self::listen(options, caller, true).await
    }

    async fn listen(options: ReceiverOptions, caller: &TestRegion, lacks_heartbeats: bool) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = Self {
            address: listener.local_addr().unwrap(),
            inner: receiver(options),
            identity: identity_of(caller),
            called: Arc::default(),
            lacks_heartbeats,
        };
        tokio::spawn(
            Server::builder()
                .add_service(server.clone())
                .serve_with_incoming(TcpIncoming::from(listener)),
        );
        server
    }

    /// The names of the RPCs that were called, in alphabetical order.
    pub(super) fn called(&self) -> Vec<String> {
        self.called.lock().unwrap().iter().cloned().collect()
    }
}

impl NamedService for TestServer {
    const NAME: &'static str = SERVICE_NAME;
}

impl Service<http::Request<Body>> for TestServer {
    type Response = http::Response<Body>;
    type Error = std::convert::Infallible;
    type Future = <Inner as Service<http::Request<Body>>>::Future;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let method = request.uri().path().rsplit('/').next().unwrap().to_owned();
        if self.lacks_heartbeats && method == "Greet" {
            *request.uri_mut() = http::Uri::from_static("/unknown");
        }
        self.called.lock().unwrap().insert(method);

        request.extensions_mut().insert(self.identity.clone());
        self.inner.call(request)
    }
}
