//! Handles one HTTP request: selects the protocol, authenticates the caller, runs the operation and encodes
//! the response.

mod balancing;
mod deactivated_keys;
mod query_calls;
mod routing;
mod scopes;
mod unsigned;

pub use balancing::Balancing;

use crate::authenticate::{Authenticated, Authenticator, UnverifiedKey};
use crate::failed_tokens::FailedTokens;
use crate::forwarding::{Origin, RegionForwarder};
use crate::kms::PendingResponse;
use crate::refusal::Refusal;
use crate::sigv4::{
    AuthHeaders, AwsService, Presigned, ReplayGuard, Signed, {self},
};
use crate::{batch, json, kms, query, request, sts};
use bytes::Bytes;
use futures_util::FutureExt;
use http::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, USER_AGENT};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Version};
use http_body::Body;
use http_body_util::Full;
use kms_authz::{Action, Context};
use kms_domain::vocabulary::{RegionName, Timestamp};
use kms_iam::web_identity::WebIdentities;
use kms_service::call::CALL_DURATION_MAX;
use kms_service::stand_in::Routing;
use kms_service::{Call, CallAction, RequestId, Service, TimedView};
use kms_transport::http::{BodyError, BodyLimits, HandledRequest, ReadBody, RequestBody, RequestHandler};
use scopes::OtherScope;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use tokio::time::Instant;
use tracing::Instrument;

/// The response header with the request id, which callers can quote when they report a problem.
const REQUEST_ID: HeaderName = HeaderName::from_static("x-amzn-requestid");
/// The response header with the typed cause of an error.
pub(crate) const CAUSE: &str = "x-concord-cause";
const JSON: HeaderValue = HeaderValue::from_static("application/x-amz-json-1.1");
const XML: HeaderValue = HeaderValue::from_static("text/xml");

/// Serves the AWS protocols for one node.
pub struct AwsApi {
    pub(crate) service: Arc<Service>,
    pub(crate) authenticator: Authenticator,
    web_identities: WebIdentities,
    replays: ReplayGuard,
    bodies: BodyLimits,
    unauthenticated_bodies: BodyLimits,
    forwarder: Option<RegionForwarder>,
    failed_tokens: FailedTokens,
    is_secure: bool,
    balancing: Balancing,
}

/// The result of a request: a body produced by this region, or a peer region's complete response.
enum Outcome {
    Local(Bytes),
    Forwarded(Response<Full<Bytes>>),
}

/// What is known about a request before its caller is authenticated.
struct Arrival<'a> {
    /// The id that the response will carry.
    request_id: &'a str,
    protocol: AwsService,
    from: SocketAddr,
    /// Whether the client connected over TLS.
    is_secure: bool,
    /// `None` if the request has been forwarded already, or this node forwards nothing. A request for this
    /// region can still go on to its key's primary.
    forwarder: Option<&'a RegionForwarder>,
    /// The region that has forwarded the request, if any.
    forwarded_by: Option<&'a RegionName>,
    /// When the request arrived, if it came through a load balancer.
    balanced_at: Option<Instant>,
}

/// How a forwarded request reached the region that forwarded it.
#[derive(Clone, Copy)]
pub(crate) struct ForwardedOrigin<'a> {
    pub(crate) is_secure: Option<bool>,
    pub(crate) sender: Option<&'a RegionName>,
}

impl AwsApi {
    /// Creates the API. `is_secure` is whether clients connect over TLS. Without a `forwarder`, requests
    /// signed for another region are rejected.
    pub fn new(
        service: Arc<Service>,
        authenticator: Authenticator,
        web_identities: WebIdentities,
        bodies: BodyLimits,
        forwarder: Option<RegionForwarder>,
        is_secure: bool,
        balancing: Balancing,
    ) -> Self {
        Self {
            failed_tokens: FailedTokens::new(service.rate_clock.clone()),
            service,
            authenticator,
            web_identities,
            replays: ReplayGuard::default(),
            unauthenticated_bodies: bodies.for_unauthenticated(),
            bodies,
            forwarder,
            is_secure,
            balancing,
        }
    }

    /// Returns the response to a request. `forwarded` is set if a peer region forwarded the request. It then
    /// goes on only if it is addressed to this region, and only to the primary of the key that it changes.
    pub(crate) async fn respond<B>(
        &self,
        request: Request<B>,
        from: SocketAddr,
        forwarded: Option<ForwardedOrigin<'_>>,
    ) -> HandledRequest
    where
        B: Body<Data = Bytes>,
    {
        if request::is_grpc(request.headers()) {
            let text = "this is the listener for AWS clients; connect gRPC clients to the node's gRPC port";
            return HandledRequest {
                response: tonic::Status::unimplemented(text).into_http(),
                is_authenticated: false,
            };
        }

        let (mut parts, body) = request.into_parts();
        let request_id = request_id_of(&parts.headers);
        let arrival = self.arrival(&request_id, &parts, from, forwarded);
        let is_get = parts.method == Method::GET;

        let mut is_authenticated = false;
        let outcome = self
            .execute(&arrival, &mut parts, body, &mut is_authenticated)
            .instrument(tracing::debug_span!("http", request_id))
            .await;

        let mut response = match outcome {
            Ok(Outcome::Local(body)) => {
                let content_type = if sts::accepts_json(&parts) {
                    sts::JSON
                } else {
                    content_type(arrival.protocol)
                };
                response(StatusCode::OK, content_type, request_id, parts.headers, body)
            }
            Ok(Outcome::Forwarded(response)) => response,
            Err(refusal) => self.respond_with_error(&arrival, parts.version, refusal).await,
        };

        if is_get {
            // Proxies may cache the response to a GET, and it can hold credentials.
            response
                .headers_mut()
                .insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        }
        HandledRequest {
            response,
            is_authenticated,
        }
    }

    fn arrival<'a>(
        &'a self,
        request_id: &'a str,
        parts: &Parts,
        from: SocketAddr,
        forwarded: Option<ForwardedOrigin<'a>>,
    ) -> Arrival<'a> {
        let is_direct = forwarded.is_none();
        let is_secure = forwarded
            .and_then(|origin| origin.is_secure)
            .unwrap_or(self.is_secure);
        Arrival {
            request_id,
            protocol: request::protocol(&parts.headers, parts.uri.query()),
            from,
            is_secure,
            forwarder: if is_direct { self.forwarder.as_ref() } else { None },
            forwarded_by: forwarded.and_then(|origin| origin.sender),
            balanced_at: (self.balancing.has_balancer && is_direct).then(Instant::now),
        }
    }

    /// Encodes a refusal. Behind a load balancer, a response that reports an outage is delayed.
    async fn respond_with_error(
        &self,
        arrival: &Arrival<'_>,
        version: Version,
        refusal: Refusal,
    ) -> Response<Full<Bytes>> {
        let refusal = self.retryable_if_fenced(refusal, arrival.protocol);
        let mut response = error_response(&refusal, arrival.protocol, arrival.request_id);

        if let Some(arrived_at) = arrival.balanced_at
            && balancing::is_outage(&refusal)
        {
            Box::pin(balancing::await_balancer(
                arrived_at,
                version,
                response.headers_mut(),
            ))
            .await;
        }
        response
    }

    /// Authenticates a request and runs or forwards it. Sets `is_authenticated` once the signature is
    /// verified, even if the operation then fails.
    ///
    /// The futures of all paths except that of a local KMS call are boxed, to keep this future small.
    async fn execute<B>(
        &self,
        arrival: &Arrival<'_>,
        parts: &mut Parts,
        body: B,
        is_authenticated: &mut bool,
    ) -> Result<Outcome, Refusal>
    where
        B: Body<Data = Bytes>,
    {
        let protocol = arrival.protocol;
        if protocol == AwsService::Sts {
            Presigned::move_to_headers(parts)?;
        }
        if protocol == AwsService::Sts && !parts.headers.contains_key(AUTHORIZATION) {
            let session = Box::pin(self.assume_with_web_identity(arrival, parts, body)).await?;
            *is_authenticated = true;
            return Ok(Outcome::Local(session));
        }

        let (auth, scope) = self.parse_head(parts, protocol)?;
        let authenticator = scope
            .as_ref()
            .map_or(&self.authenticator, OtherScope::authenticator);

        // Look up the key before reading the body, so that a client without a valid access key id cannot use
        // the memory for authenticated bodies.
        let mut key = match self.find_key_when_ready(authenticator, &auth).await {
            Err(Refusal::UnknownClient) => {
                Box::pin(self.record_deactivated_key(arrival, authenticator, &auth, parts, body)).await;
                return Err(Refusal::UnknownClient);
            }
            key => key?,
        };

        let mut body = self.read_body(&parts.headers, body, &mut key).await?;
        let deadline = Instant::now() + CALL_DURATION_MAX;
        let authenticated =
            authenticator.verify_caller(parts, std::mem::take(&mut body.bytes), &auth, key)?;
        *is_authenticated = true;
        let (incoming, signed) = self.add_context(arrival, scope.as_ref(), authenticated, deadline);

        let addressed = scope.as_ref().and_then(OtherScope::peer);
        let may_run_elsewhere =
            addressed.is_some() || (protocol == AwsService::Kms && self.may_go_to_primary(&signed));
        if may_run_elsewhere {
            return Box::pin(self.route(arrival, addressed, &auth, incoming, signed)).await;
        }

        self.service.record_use_by(&incoming.context, protocol.as_str());
        let response = match protocol {
            AwsService::Kms => {
                let running = self.start_kms(&auth, incoming, signed)?;
                // The values keep the connection's read buffer alive, so free them before waiting.
                parts.headers.clear();
                running.await
            }
            AwsService::Sts => Box::pin(self.call_sts(incoming, &signed)).await,
            AwsService::Iam => return Box::pin(self.call_iam(arrival, &auth, incoming, &signed)).await,
            AwsService::CloudTrail => Box::pin(self.look_up_events(incoming, &signed)).await,
        };
        response.map(Outcome::Local)
    }

    /// Waits until the node may serve, and looks up the access key or session that the request names.
    async fn find_key_when_ready(
        &self,
        authenticator: &Authenticator,
        auth: &AuthHeaders,
    ) -> Result<UnverifiedKey, Refusal> {
        let deadline = Instant::now() + CALL_DURATION_MAX;
        self.service.await_ready(deadline).await?;
        authenticator
            .find_key(auth, self.service.stand_in.guest_regions(), deadline)
            .await
    }

    /// Reads the body. If it has not fully arrived, first releases the state view held by `key`, so that a
    /// slow client cannot keep an old state in memory.
    async fn read_body<B>(
        &self,
        headers: &HeaderMap,
        body: B,
        key: &mut UnverifiedKey,
    ) -> Result<ReadBody, BodyError>
    where
        B: Body<Data = Bytes>,
    {
        let mut reading = pin!(self.bodies.read(headers, body));
        if let Some(read) = reading.as_mut().now_or_never() {
            return read;
        }
        key.release_view();
        reading.await
    }

    /// Builds the context in which a verified request is authorized.
    fn add_context<'a, 's>(
        &self,
        arrival: &Arrival<'a>,
        scope: Option<&OtherScope>,
        authenticated: Authenticated<'s>,
        deadline: Instant,
    ) -> (AuthenticatedRequest<'a>, Signed<'s>) {
        let Authenticated {
            caller,
            signed,
            timed_view,
        } = authenticated;

        let origin = (arrival.from, arrival.is_secure);
        let mut context = self
            .service
            .context(caller, origin, user_agent(&signed.parts.headers));
        context.addressed_region = scope
            .map(|scope| scope.authenticator().region())
            .filter(|region| self.service.replication.is_partner(region))
            .cloned();

        let incoming = AuthenticatedRequest {
            context,
            request_id: arrival.request_id,
            deadline,
            routing: None,
            forwarded_by: arrival.forwarded_by,
            read_at: timed_view.as_ref().map(|view| view.read_at),
            timed_view,
        };
        (incoming, signed)
    }

    /// Describes a request that this region may forward.
    fn origin<'a>(
        &'a self,
        arrival: &Arrival<'a>,
        context: &Context,
        action: Action,
        is_change: bool,
    ) -> Origin<'a> {
        Origin {
            audit: &self.service.audit,
            from: arrival.from,
            context: context.clone(),
            action,
            is_change,
            request_id: arrival.request_id,
            forwarded_by: arrival.forwarded_by,
        }
    }

    /// Decodes a KMS request and returns the future that runs it.
    fn start_kms(
        &self,
        auth: &AuthHeaders,
        mut incoming: AuthenticatedRequest<'_>,
        signed: Signed<'_>,
    ) -> Result<PendingResponse<'_>, Refusal> {
        let operation = request::operation(&signed.parts.headers)?;
        let invocation = request::invocation_id(&signed.parts.headers);
        let is_change = operation.is_change();
        let account = incoming.context.caller.principal().account();

        if is_change {
            // The view used for authentication dates from the request's arrival. A change must be decided on
            // the newest state.
            incoming.timed_view = None;
        }

        let service = &*self.service;
        let call = match RequestId::from_header(invocation.map(HeaderValue::as_bytes)) {
            Ok(request_id) => incoming.call(operation, request_id),
            Err(error) => {
                let rejecting = service.reject(incoming.call(operation, None), error.into());
                return Ok(rejecting.map(|error| Err(error.into())).boxed());
            }
        };

        if is_change {
            let request_id = call.request_id.as_ref();
            let now = self.authenticator.clock().now();
            self.replays
                .admit(auth, account, request_id.map(RequestId::as_str), now)?;
        }

        Ok(match batch::named(&signed.parts.headers) {
            Some(name) => async move { batch::execute(service, name, call, &signed.body).await }.boxed(),
            None => kms::start(service, operation, call, &signed.body),
        })
    }
}

/// An authenticated request whose operation is not yet known.
pub(crate) struct AuthenticatedRequest<'a> {
    context: Context,
    /// The id that the response will carry.
    request_id: &'a str,
    deadline: Instant,
    timed_view: Option<TimedView>,
    /// When `timed_view` was read. A change keeps this, but not the view.
    read_at: Option<Instant>,
    /// See [`Call::routing`].
    routing: Option<Arc<Routing>>,
    forwarded_by: Option<&'a RegionName>,
}

impl AuthenticatedRequest<'_> {
    pub(crate) fn call<A: CallAction>(self, action: A, request_id: Option<RequestId>) -> Call<A> {
        let mut call = Call::new(action, self.context, request_id, self.deadline);
        call.timed_view = self.timed_view;
        call.routing = self.routing;
        call.forwarded_by = self.forwarded_by.cloned();
        call.read_at = self.read_at;
        call.response_id = Some(self.request_id.to_owned());
        call
    }
}

fn user_agent(headers: &HeaderMap) -> Option<&str> {
    headers.get(USER_AGENT).and_then(|agent| agent.to_str().ok())
}

/// Returns the request id shared by the response, the log and the key's last-usage record.
///
/// This is the invocation id that AWS SDKs send with a request and its retries. Clients rely on it being a
/// UUID, so a new one is generated if the header is missing or has another format.
fn request_id_of(headers: &HeaderMap) -> String {
    let given = headers
        .get(&request::INVOCATION_ID)
        .and_then(|id| id.to_str().ok());
    let given = given.filter(|id| uuid::Uuid::parse_str(id).is_ok());
    given.map_or_else(|| uuid::Uuid::new_v4().to_string(), str::to_owned)
}

/// Validates the request line and parses the authentication headers, without reading the body or the state.
///
/// # Errors
/// If the method or URI is wrong, or the headers cannot belong to a valid signature.
pub(crate) fn parse_request_head(
    parts: &mut Parts,
    protocol: AwsService,
    region: &RegionName,
    now: Timestamp,
) -> Result<AuthHeaders, Refusal> {
    request::check_method_and_uri(parts, protocol)?;
    request::fill_host_header(parts)?;
    sigv4::parse_auth_headers(&parts.headers, Presigned::of(parts), protocol, region, now)
}

impl RequestHandler for AwsApi {
    fn handle(
        &self,
        request: Request<RequestBody>,
        from: SocketAddr,
    ) -> impl Future<Output = HandledRequest> + Send {
        self.respond(request, from, None)
    }
}

fn content_type(protocol: AwsService) -> HeaderValue {
    if protocol.is_json() { JSON } else { XML }
}

/// Builds a response. It reuses the memory of `headers`, but none of their contents.
fn response(
    status: StatusCode,
    content_type: HeaderValue,
    request_id: String,
    mut headers: HeaderMap,
    body: Bytes,
) -> Response<Full<Bytes>> {
    headers.clear();
    headers.insert(CONTENT_TYPE, content_type);
    // A UUID is always a valid header value.
    if let Ok(id) = HeaderValue::try_from(request_id) {
        headers.insert(REQUEST_ID, id);
    }
    let mut response = Response::new(Full::new(body));
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    response
}

fn error_response(refusal: &Refusal, protocol: AwsService, request_id: &str) -> Response<Full<Bytes>> {
    // Errors from operations are counted in the operations' own metrics.
    if !matches!(refusal, Refusal::Operation(_)) {
        metrics::counter!("kms_http_refused_total", "reason" => refusal.reason()).increment(1);
    }
    let (error, body) = match protocol {
        AwsService::Kms | AwsService::CloudTrail => {
            let error = refusal.to_json_error();
            let body = json::error(error.code, error.message.as_deref());
            (error, body)
        }
        AwsService::Sts | AwsService::Iam => {
            let error = refusal.to_query_error();
            let body = query::error(protocol, &error, request_id).into();
            (error, body)
        }
    };
    tracing::debug!(code = error.code, request_id, "rejected a request");
    let mut response = response(
        error.status,
        content_type(protocol),
        request_id.to_owned(),
        HeaderMap::new(),
        body,
    );
    if let Refusal::Operation(error) = refusal
        && let Some(cause) = error.cause_name()
    {
        response
            .headers_mut()
            .insert(CAUSE, HeaderValue::from_static(cause));
    }
    response
}

#[cfg(test)]
mod tests;
