//! The `[xks]` listener, through which AWS KMS or another cluster uses the keys that a proxy store offers.
//! docs/guides/xks-proxy.md describes it for operators.
//!
//! A request is checked in this order: path, signature, body, key, usage. All checks use one linearizable view
//! of the state. An authenticated operation on a key is then authorized and audited like any other call.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod health;
mod keys;
mod rejection;

use bytes::Bytes;
use http::header::{ALLOW, USER_AGENT};
use http::request::Parts;
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::Full;
use kms_authz::{Caller, Context};
use kms_domain::State;
use kms_domain::model::proxy_store::ProxyStore;
use kms_domain::vocabulary::Principal;
use kms_platform::config::{Config, XksListener};
use kms_platform::identity::proxy_store_arn;
use kms_platform::readiness::{Readiness, ReadinessStatus};
use kms_service::{Service, TimedView};
use kms_transport::http::{BodyLimits, HandledRequest, RequestBody, RequestHandler};
use kms_xks::ErrorName;
use kms_xks::messages::Operation;
use kms_xks::proxy::{PresentedSignature, REQUEST_BYTES_MAX, Rejection, Route};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};
use tokio::time::Instant;

/// The unauthenticated health check for load balancers.
const PING_PATH: &str = "/ping";

/// Serves the XKS proxy API for one node.
pub struct XksProxy {
    service: Arc<Service>,
    raft: kms_raft::Node,
    readiness: Readiness,
    bodies: BodyLimits,
    quorum_timeout: Duration,
    /// The second, counted from 1970, in which a rejection was last logged.
    last_logged: AtomicU64,
}

/// A request whose signature was verified, and the view in which its store was found.
struct Authenticated {
    store: Arc<ProxyStore>,
    context: Context,
    timed_view: TimedView,
}

/// The facts about a request that are known so far, for metrics and logs.
#[derive(Default)]
struct Progress {
    operation: Option<Operation>,
    store: Option<Arc<ProxyStore>>,
    is_authenticated: bool,
}

impl XksProxy {
    /// Creates the proxy for the `[xks]` listener.
    pub fn new(
        config: &Config,
        listener: &XksListener,
        service: Arc<Service>,
        raft: kms_raft::Node,
        readiness: Readiness,
    ) -> Self {
        Self {
            service,
            raft,
            readiness,
            bodies: BodyLimits::new(REQUEST_BYTES_MAX, config.limits.http_body()),
            quorum_timeout: Duration::from_millis(listener.quorum_ms_max),
            last_logged: AtomicU64::new(0),
        }
    }

    /// Allows one log line per second, so that unauthenticated clients cannot fill the disk.
    fn may_log(&self) -> bool {
        let second = self.service.clock.now().0 / 1000;
        self.last_logged.swap(second, Ordering::Relaxed) != second
    }

    fn ping(&self) -> Response<Bytes> {
        match self.readiness.status() {
            ReadinessStatus::Serving => empty_response(StatusCode::OK),
            ReadinessStatus::NotServing(_) => empty_response(StatusCode::SERVICE_UNAVAILABLE),
        }
    }

    async fn execute(
        &self,
        (parts, body): (Parts, RequestBody),
        from: SocketAddr,
        progress: &mut Progress,
    ) -> Result<Response<Bytes>, Rejection> {
        // The body is read first. An unread body would close the connection, and a slow one would hold an old view.
        let body = self.bodies.read(&parts.headers, body).await;
        let route = Route::parse(&parts.uri)?;
        if parts.method != Method::POST {
            let mut response = empty_response(StatusCode::METHOD_NOT_ALLOWED);
            response
                .headers_mut()
                .insert(ALLOW, HeaderValue::from_static("POST"));
            return Ok(response);
        }
        progress.operation = Some(route.operation);
        let body = body.map_err(rejection::of_body)?;
        let now = SystemTime::UNIX_EPOCH + Duration::from_millis(self.service.clock.now().0);
        let signature = match PresentedSignature::parse(&parts, now) {
            Ok(signature) => signature,
            Err(rejection) => {
                // The request fails whatever the state is, so it does not cost a round trip to the leader.
                progress.find_store(&self.raft.view().state, &route)?;
                return Err(rejection);
            }
        };
        let timed_view = self.service.read_view(Instant::now() + self.quorum_timeout).await;
        let timed_view = timed_view.map_err(rejection::of_read)?;
        let state = &timed_view.view.state;
        let store = progress.find_store(state, &route)?;
        let caller = self.authenticate(state, &store, &signature, &body.bytes)?;
        progress.is_authenticated = true;

        let user_agent = parts
            .headers
            .get(USER_AGENT)
            .and_then(|agent| agent.to_str().ok());
        let context = self.service.context(caller, (from, true), user_agent);
        let authenticated = Authenticated {
            store,
            context,
            timed_view,
        };
        match route.operation {
            Operation::GetHealthStatus => self.health(authenticated, &body.bytes),
            _ => self.key_operation(authenticated, &route, &body.bytes).await,
        }
    }

    fn authenticate(
        &self,
        state: &State,
        store: &ProxyStore,
        signature: &PresentedSignature<'_>,
        body: &[u8],
    ) -> Result<Caller, Rejection> {
        let stored = store.credential(signature.access_key_id).ok_or_else(|| {
            Rejection::new(
                ErrorName::AuthenticationFailed,
                "the store has no credential with this access key id",
            )
        })?;
        let credential = self.service.keyring.unwrap_proxy_credential(state, store, stored);
        signature.verify(
            &credential.map_err(rejection::of_call)?,
            store.aws_region.as_str(),
            body,
        )?;
        let principal = proxy_store_arn(store).parse::<Principal>();
        Ok(Caller::ProxyStore {
            principal: principal
                .map_err(|malformed| Rejection::new(ErrorName::Internal, malformed.reason))?,
            access_key_id: stored.access_key_id.clone(),
        })
    }
}

impl RequestHandler for XksProxy {
    async fn handle(&self, request: Request<RequestBody>, from: SocketAddr) -> HandledRequest {
        let mut progress = Progress::default();
        let response = if request.method() == Method::GET && request.uri().path() == PING_PATH {
            self.ping()
        } else {
            let began = Instant::now();
            let result = self.execute(request.into_parts(), from, &mut progress).await;
            progress.report(self, result.as_ref().err(), from, began.elapsed());
            result.unwrap_or_else(Rejection::into_response)
        };
        HandledRequest {
            response: response.map(Full::new),
            is_authenticated: progress.is_authenticated,
        }
    }
}

impl Progress {
    fn find_store(&mut self, state: &State, route: &Route<'_>) -> Result<Arc<ProxyStore>, Rejection> {
        self.store = state.proxy_store_at(&route.prefix).cloned();
        let unknown = || {
            Rejection::new(
                ErrorName::InvalidUriPath,
                "no proxy store of this region has this URI path",
            )
        };
        self.store.clone().ok_or_else(unknown)
    }

    /// Counts a request. Logs the failures that concern a store but have no audit record.
    fn report(&self, proxy: &XksProxy, rejection: Option<&Rejection>, from: SocketAddr, elapsed: Duration) {
        let outcome = match (rejection, self.operation) {
            (Some(rejection), _) => rejection.name.as_str(),
            (None, Some(_)) => "ok",
            (None, None) => "MethodNotAllowed",
        };
        let operation = self.operation.map_or("unknown", Operation::name);
        let store = self.store.as_ref().map_or("", |store| &store.name);
        metrics::counter!(
            "kms_xks_proxy_requests_total",
            "store" => store.to_owned(), "operation" => operation, "outcome" => outcome
        )
        .increment(1);
        metrics::histogram!("kms_xks_proxy_request_seconds", "operation" => operation)
            .record(elapsed.as_secs_f64());
        let Some(reason) = rejection else { return };
        let is_audited = self.is_authenticated && self.operation != Some(Operation::GetHealthStatus);
        if self.store.is_some() && !is_audited && proxy.may_log() {
            tracing::info!(store, operation, peer = %from, %reason, "XKS request rejected");
        } else {
            tracing::debug!(store, operation, peer = %from, %reason, "XKS request failed");
        }
    }
}

fn empty_response(status: StatusCode) -> Response<Bytes> {
    let mut response = Response::new(Bytes::new());
    *response.status_mut() = status;
    response
}
