//! Serves the metrics and the probes: plain HTTP without authentication, with limits on connections.

use super::NodeError;
use super::listeners::bind;
use axum::Router;
use http::Request;
use http_body_util::{BodyExt, Full};
use kms_platform::config::Limits;
use kms_transport::admission::Capacity;
use kms_transport::http::{HandledRequest, HttpServer, RequestBody, RequestHandler};
use std::net::SocketAddr;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tower::ServiceExt;

/// A probe must never wait, and sends its request at once. A further connection therefore evicts the one that has
/// been idle for longest, or else the oldest.
const CAPACITY: Capacity = Capacity {
    slots: 64,
    waiting: 0,
    grace: Duration::ZERO,
};

struct Routes(Router);

impl RequestHandler for Routes {
    async fn handle(&self, request: Request<RequestBody>, _: SocketAddr) -> HandledRequest {
        let Ok(response) = self.0.clone().oneshot(request).await;
        let (head, body) = response.into_parts();
        // The routes respond with complete texts, so collecting one cannot fail.
        let body = body.collect().await.unwrap_or_default().to_bytes();
        HandledRequest {
            response: http::Response::from_parts(head, Full::new(body)),
            is_authenticated: false,
        }
    }
}

/// Binds `address`, and returns the future that serves `routes` until `stop` is cancelled.
pub(super) fn listen(
    name: &'static str,
    address: SocketAddr,
    routes: Router,
    limits: &Limits,
    stop: CancellationToken,
) -> Result<impl Future<Output = ()> + use<>, NodeError> {
    let listener = bind(name, address, CAPACITY, limits)?;
    Ok(HttpServer::new(name, Routes(routes), None, limits).serve(listener, stop))
}
