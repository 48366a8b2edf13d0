//! Forwards KMS requests that are signed for a paired region, and IAM changes to the account's home region.
//!
//! Tools with one endpoint for all regions send such requests, as do clients that manage a replica key
//! through the primary's endpoint. A request is forwarded only for one hop, and plaintexts only between stand-in
//! partners that both allow it. The target region verifies the signature again and runs the operation. Both regions
//! record the request in their audit trails.

mod origin;

pub(crate) use origin::Origin;

use crate::api::{AwsApi, CAUSE, ForwardedOrigin};
use crate::authenticate::Authenticator;
use crate::refusal::Refusal;
use crate::sigv4::{AwsService, Signed, scope_region};
use crate::{home_region, request};
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri};
use http_body_util::{BodyExt, Full};
use kms_domain::Operation;
use kms_domain::vocabulary::RegionName;
use kms_platform::errors::OperationError;
use kms_proto::internal::replication::v1::{HandOnRequest, HandOnResponse, HttpHeader, IdentityRevision};
use kms_replication::ForwardedRequestHandler;
use kms_service::call::REQUEST_ID_HEADER;
use kms_service::stand_in::BLOCK_ADVICE;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout};
use zeroize::Zeroizing;

/// The most requests that may wait for one peer region at a time.
const IN_FLIGHT_MAX: usize = 16;

/// The same for cryptographic operations, which must not crowd out the others.
const PLAINTEXTS_IN_FLIGHT_MAX: usize = 64;

/// The headers of a peer region's response that are passed on to the client.
const HEADERS_PASSED: [&str; 3] = ["content-type", "x-amzn-requestid", CAUSE];

/// Forwards requests to paired regions.
pub struct RegionForwarder {
    replication: kms_replication::Handle,
    /// The regions for which this one stands in.
    stand_in_for: Vec<RegionName>,
    /// Holds at most one entry for each known region.
    regions: Mutex<BTreeMap<RegionName, Arc<PeerRegion>>>,
}

/// A paired region to which requests can be forwarded.
pub(crate) struct PeerRegion {
    /// Verifies signatures that are scoped to this peer.
    pub(crate) authenticator: Authenticator,
    permits: Semaphore,
    plaintext_permits: Semaphore,
}

impl PeerRegion {
    fn permit(&self) -> Result<SemaphorePermit<'_>, OperationError> {
        let region = self.authenticator.region();
        self.permits.try_acquire().map_err(|_| {
            OperationError::Throttled(format!("too many requests are waiting for {region}; try again"))
        })
    }
}

impl RegionForwarder {
    /// Creates a forwarder that uses the connections of the replication driver.
    pub fn new(replication: kms_replication::Handle, stand_in_for: Vec<RegionName>) -> Self {
        Self {
            replication,
            stand_in_for,
            regions: Mutex::default(),
        }
    }

    /// Returns the other region that a request is signed for, if this one may forward it or stand in.
    pub(crate) fn peer_in_scope(
        &self,
        own: &Authenticator,
        headers: &HeaderMap,
        protocol: AwsService,
    ) -> Option<Arc<PeerRegion>> {
        let region = scope_region(headers).filter(|region| *region != own.region().as_str())?;
        let region: RegionName = region.parse().ok()?;
        let is_accepted = match protocol {
            AwsService::Kms => self.knows(own, &region),
            AwsService::Sts => self.stand_in_for.contains(&region),
            AwsService::Iam | AwsService::CloudTrail => false,
        };
        is_accepted.then(|| self.peer(own, region))
    }

    /// A node that is starting may not know its peers yet. It must not report an invalid signature to the callers
    /// of a region for which it stands in, because they would not retry.
    fn knows(&self, own: &Authenticator, region: &RegionName) -> bool {
        self.stand_in_for.contains(region) || own.is_paired_with(region)
    }

    pub(crate) fn peer(&self, own: &Authenticator, region: RegionName) -> Arc<PeerRegion> {
        let mut known = self.regions.lock().unwrap_or_else(PoisonError::into_inner);
        known.retain(|region, _| self.knows(own, region));
        let peer = known.entry(region.clone()).or_insert_with(|| {
            Arc::new(PeerRegion {
                authenticator: own.for_region(region),
                permits: Semaphore::new(IN_FLIGHT_MAX),
                plaintext_permits: Semaphore::new(PLAINTEXTS_IN_FLIGHT_MAX),
            })
        });
        Arc::clone(peer)
    }

    /// Sends a verified request to a peer, and returns its response.
    pub(crate) async fn forward(
        &self,
        to: &PeerRegion,
        signed: &Signed<'_>,
        origin: &Origin<'_>,
        is_change: bool,
    ) -> Result<Response<Full<Bytes>>, OperationError> {
        self.send_and_record(to, to.permit()?, signed, origin, is_change)
            .await
            .map(response_of)
    }

    /// Like [`RegionForwarder::forward`], for a request that is safe to repeat. Returns `None` unless the peer has served
    /// or rejected it within `wait_max`. This region then runs the request and records only that.
    pub(crate) async fn try_forward(
        &self,
        to: &PeerRegion,
        signed: &Signed<'_>,
        origin: &Origin<'_>,
        wait_max: Duration,
    ) -> Option<Result<Response<Full<Bytes>>, OperationError>> {
        let forwarding = origin.begin(to.authenticator.region()).ok()?;
        let Some(reply) = self.try_send(to, signed, origin, wait_max).await else {
            forwarding.abandon();
            return None;
        };

        let recorded = forwarding.end(Ok(&reply)).await;
        Some(recorded.map(|()| response_of(reply)))
    }

    async fn try_send(
        &self,
        to: &PeerRegion,
        signed: &Signed<'_>,
        origin: &Origin<'_>,
        wait_max: Duration,
    ) -> Option<Reply> {
        let permits = if has_plaintext(&signed.parts.headers) {
            &to.plaintext_permits
        } else {
            &to.permits
        };
        // A full queue is no sign of an outage, so the request waits for its turn.
        let queued = async {
            self.send(to, permits.acquire().await.ok()?, signed, origin, false)
                .await
                .ok()
        };
        let reply = timeout(wait_max, queued).await.ok()??;
        if reply.headers.is_empty() {
            tracing::warn!(
                partner = %to.authenticator.region(),
                "the partner refused a forwarded call: it is not ready, or lacks stand_in.forward_plaintexts"
            );
            return None;
        }
        (!reply.status.is_server_error()).then_some(reply)
    }

    /// Sends a verified IAM change to its account's home, and returns the response once the change is visible
    /// in this region.
    pub(crate) async fn forward_to_home(
        &self,
        own: &Authenticator,
        home: RegionName,
        signed: &Signed<'_>,
        origin: &Origin<'_>,
        deadline: Instant,
    ) -> Result<Response<Full<Bytes>>, Refusal> {
        let home = self.peer(own, home);
        let reply = self
            .send_and_record(&home, home.permit()?, signed, origin, true)
            .await;
        let reply = reply.map_err(|error| {
            OperationError::Timeout(format!(
                "{error}. To revoke access during an outage, {BLOCK_ADVICE}"
            ))
        })?;
        home_region::await_identities(own.node(), &reply.pending_identities, deadline).await;
        Ok(response_of(reply))
    }

    async fn send_and_record(
        &self,
        to: &PeerRegion,
        permit: SemaphorePermit<'_>,
        signed: &Signed<'_>,
        origin: &Origin<'_>,
        is_change: bool,
    ) -> Result<Reply, OperationError> {
        let forwarding = origin.begin(to.authenticator.region())?;
        let reply = self.send(to, permit, signed, origin, is_change).await;
        forwarding.end(reply.as_ref()).await?;
        reply
    }

    async fn send(
        &self,
        to: &PeerRegion,
        _permit: SemaphorePermit<'_>,
        signed: &Signed<'_>,
        origin: &Origin<'_>,
        is_change: bool,
    ) -> Result<Reply, OperationError> {
        let region = to.authenticator.region();
        let headers = signed.parts.headers.iter().map(|(name, value)| HttpHeader {
            name: name.to_string(),
            value: value.as_bytes().to_vec(),
        });
        let request = HandOnRequest {
            headers: headers.collect(),
            body: signed.body.to_vec(),
            source: origin.from.to_string(),
            secure: Some(origin.context.is_secure),
            query: signed.parts.uri.query().map(str::to_owned),
            is_get: signed.parts.method == Method::GET,
            has_plaintext: has_plaintext(&signed.parts.headers),
            ..Default::default()
        };
        // A change with a request id is applied once, however often it is sent.
        let repeatable = signed.parts.headers.contains_key(REQUEST_ID_HEADER) || !is_change;
        let reply = self.replication.forward(region, request, repeatable).await;
        reply.map(Reply::from).map_err(|error| {
            OperationError::Timeout(format!(
                "the request was forwarded to {region}, which did not respond: {error}"
            ))
        })
    }
}

/// A peer region's response.
struct Reply {
    status: StatusCode,
    /// Only those that are passed on to the client.
    headers: HeaderMap,
    /// It may contain a plaintext, or the secret of a new access key, and is erased when it is dropped.
    body: Bytes,
    /// After an IAM change, the identities that have yet to reach this region.
    pending_identities: Vec<IdentityRevision>,
}

impl From<HandOnResponse> for Reply {
    fn from(response: HandOnResponse) -> Self {
        let status = u16::try_from(response.status).ok();
        let status = status.and_then(|status| StatusCode::from_u16(status).ok());
        let mut headers = response.headers;
        headers.retain(|header| HEADERS_PASSED.contains(&header.name.as_str()));

        Self {
            status: status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR),
            headers: header_map(headers),
            body: Bytes::from_owner(Zeroizing::new(response.body)),
            pending_identities: response.pending_identities,
        }
    }
}

fn response_of(reply: Reply) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(reply.body));
    *response.status_mut() = reply.status;
    *response.headers_mut() = reply.headers;
    response
}

/// Whether a request or its response has data that a region encrypts, decrypts, signs or generates.
pub(crate) fn has_plaintext(headers: &HeaderMap) -> bool {
    request::operation(headers)
        .is_ok_and(|operation| operation.uses_keys() || operation == Operation::GenerateRandom)
}

fn header_map(headers: Vec<HttpHeader>) -> HeaderMap {
    let named = headers.into_iter().filter_map(|header| {
        let name = HeaderName::from_bytes(header.name.as_bytes()).ok()?;
        Some((name, HeaderValue::from_bytes(&header.value).ok()?))
    });
    let mut headers = HeaderMap::new();
    for (name, value) in named {
        headers.append(name, value);
    }
    headers
}

impl ForwardedRequestHandler for AwsApi {
    fn respond_to_forwarded(
        &self,
        forwarded: HandOnRequest,
    ) -> Pin<Box<dyn Future<Output = HandOnResponse> + Send + '_>> {
        Box::pin(async move {
            let headers = header_map(forwarded.headers);
            let sender = forwarded
                .from
                .and_then(|from| from.region.parse::<RegionName>().ok());

            // The forwarding region should have rejected such an operation, but it is not trusted to.
            let accepts_plaintexts = || {
                sender
                    .as_ref()
                    .is_some_and(|sender| self.accepts_plaintexts_from(sender))
            };
            if has_plaintext(&headers) && !accepts_plaintexts() {
                return HandOnResponse {
                    status: u32::from(StatusCode::FORBIDDEN.as_u16()),
                    ..Default::default()
                };
            }

            let protocol = request::protocol(&headers, forwarded.query.as_deref());
            let mut request = Request::new(Full::new(Bytes::from_owner(Zeroizing::new(forwarded.body))));
            *request.method_mut() = if forwarded.is_get {
                Method::GET
            } else {
                Method::POST
            };
            if let Some(query) = &forwarded.query {
                // Without its query string, a request fails the signature check.
                *request.uri_mut() = format!("/?{query}").parse::<Uri>().unwrap_or_default();
            }
            *request.headers_mut() = headers;

            let source = forwarded.source.parse();
            let source = source.unwrap_or_else(|_| SocketAddr::from(([0, 0, 0, 0], 0)));
            let origin = ForwardedOrigin {
                is_secure: forwarded.secure,
                sender: sender.as_ref(),
            };
            let handled = self.respond(request, source, Some(origin)).await;
            let (parts, body) = handled.response.into_parts();

            let headers = parts.headers.iter().map(|(name, value)| HttpHeader {
                name: name.to_string(),
                value: value.as_bytes().to_vec(),
            });
            let body = match body.collect().await {
                Ok(body) => body.to_bytes().to_vec(),
                Err(never) => match never {},
            };
            let pending_identities = match sender {
                Some(sender) if protocol == AwsService::Iam && parts.status.is_success() => {
                    home_region::pending_identities(&self.authenticator.node().view().state, &sender)
                }
                _ => Vec::new(),
            };
            HandOnResponse {
                kmip_revision: 0,
                status: u32::from(parts.status.as_u16()),
                headers: headers.collect(),
                body,
                pending_identities,
            }
        })
    }
}
