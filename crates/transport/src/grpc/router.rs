//! Passes calls to the services that tonic generates.

use super::body::RequestBody;
use super::server::{Handler, PendingResponse, in_own_task};
use futures_util::FutureExt;
use http::Request;
use tonic::service::Routes;
use tower::Service;

/// Routes each call to its service, with the peer's identity in the request's extensions.
pub struct Router {
    routes: Routes,
    short_calls: &'static [&'static str],
}

impl Router {
    /// Creates a router that runs every call in a task of its own.
    pub fn new(routes: Routes) -> Self {
        Self {
            routes: routes.prepare(),
            short_calls: &[],
        }
    }

    /// Runs the calls with these paths in the task of their connection. They must never block.
    pub fn with_short_calls(self, short_calls: &'static [&'static str]) -> Self {
        Self { short_calls, ..self }
    }
}

impl<I: Clone + Send + Sync + 'static> Handler<I> for Router {
    fn handle(&self, peer: &I, mut request: Request<RequestBody>) -> PendingResponse {
        let is_short = self.short_calls.contains(&request.uri().path());
        request.extensions_mut().insert(peer.clone());
        // Routes are always ready.
        let response = self.routes.clone().call(request);
        let response = response.map(|Ok(response)| response).boxed();
        if is_short { response } else { in_own_task(response) }
    }
}
