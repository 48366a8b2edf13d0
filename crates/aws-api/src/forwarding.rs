//! Forwards KMS requests that are signed for a paired region.
//!
//! Tools with one endpoint for all regions send such requests, as do clients that manage a replica key
//! through the primary's endpoint. Only operations without plaintext are forwarded, and only for one hop. The
//! target region verifies the signature again and runs the operation.

use crate::api::{AwsApi, ForwardedOrigin};
use crate::authenticate::Authenticator;
use crate::refusal::Refusal;
use crate::request;
use crate::sigv4::{AwsService, Signed, scope_region};
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use kms_domain::Operation;
use kms_domain::vocabulary::RegionName;
use kms_platform::errors::OperationError;
use kms_proto::internal::replication::v1::{HandOnRequest, HandOnResponse, HttpHeader};
use kms_replication::ForwardedRequestHandler;
use kms_service::CallAction;
use kms_service::call::REQUEST_ID_HEADER;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::Semaphore;

/// The most requests that may wait for one peer region at a time.
const IN_FLIGHT_MAX: usize = 16;

/// The headers of a peer region's response that are passed on to the client.
const HEADERS_PASSED: [&str; 2] = ["content-type", "x-amzn-requestid"];

/// Forwards requests to paired regions.
pub struct RegionForwarder {
    replication: kms_replication::Handle,
    /// Holds at most one entry for each paired region.
    regions: Mutex<BTreeMap<RegionName, Arc<PeerRegion>>>,
}

/// A paired region to which requests can be forwarded.
pub(crate) struct PeerRegion {
    /// Verifies signatures that are scoped to this peer.
    pub(crate) authenticator: Authenticator,
    permits: Semaphore,
}

impl RegionForwarder {
    /// Creates a forwarder that uses the connections of the replication driver.
    pub fn new(replication: kms_replication::Handle) -> Self {
        Self {
            replication,
            regions: Mutex::default(),
        }
    }

    /// Returns the paired region that a KMS request is signed for, or `None` if it must be handled locally.
    pub(crate) fn peer_in_scope(
        &self,
        own: &Authenticator,
        headers: &HeaderMap,
        protocol: AwsService,
    ) -> Option<Arc<PeerRegion>> {
        let region = scope_region(headers).filter(|region| *region != own.region().as_str())?;
        let region: RegionName = region.parse().ok().filter(|_| protocol == AwsService::Kms)?;
        if !own.is_paired_with(&region) {
            return None;
        }
        let mut known = self.regions.lock().unwrap_or_else(PoisonError::into_inner);
        known.retain(|region, _| own.is_paired_with(region));
        let peer = known.entry(region.clone()).or_insert_with(|| {
            Arc::new(PeerRegion {
                authenticator: own.for_region(region),
                permits: Semaphore::new(IN_FLIGHT_MAX),
            })
        });
        Some(Arc::clone(peer))
    }

    /// Sends a verified request to a peer region and returns that region's response.
    pub(crate) async fn forward(
        &self,
        to: &PeerRegion,
        signed: &Signed<'_>,
        (from, is_secure): (SocketAddr, bool),
    ) -> Result<Response<Full<Bytes>>, Refusal> {
        let region = to.authenticator.region();
        let operation = request::operation(&signed.parts.headers)?;
        if stays_in_its_region(operation) {
            return Err(Refusal::Mismatch(format!(
                "Credential should be scoped to a valid region, not '{region}': {operation} must be sent to that \
                 region's own endpoint."
            )));
        }
        let _permit = to.permits.try_acquire().map_err(|_| {
            OperationError::Throttled(format!("too many requests are waiting for {region}; try again"))
        })?;
        let headers = signed.parts.headers.iter().map(|(name, value)| HttpHeader {
            name: name.to_string(),
            value: value.as_bytes().to_vec(),
        });
        let request = HandOnRequest {
            headers: headers.collect(),
            body: signed.body.to_vec(),
            source: from.to_string(),
            secure: Some(is_secure),
            ..Default::default()
        };
        // A change with a request id is applied once, however often it is sent.
        let repeatable = signed.parts.headers.contains_key(REQUEST_ID_HEADER) || !operation.is_change();
        let reply = self.replication.forward(region, request, repeatable).await;
        let reply = reply.map_err(|error| {
            OperationError::Timeout(format!(
                "the request is signed for {region}, which did not respond: {error}"
            ))
        })?;
        let mut response = Response::new(Full::new(Bytes::from(reply.body)));
        let status = u16::try_from(reply.status).ok();
        let status = status.and_then(|status| StatusCode::from_u16(status).ok());
        *response.status_mut() = status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let mut headers = reply.headers;
        headers.retain(|header| HEADERS_PASSED.contains(&header.name.as_str()));
        *response.headers_mut() = header_map(headers);
        Ok(response)
    }
}

/// Whether an operation must not be forwarded. No region may see the data that another one encrypts,
/// decrypts, signs or generates.
fn stays_in_its_region(operation: Operation) -> bool {
    operation.uses_keys() || operation == Operation::GenerateRandom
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
            // The forwarding region should have rejected such an operation, but it is not trusted to.
            if request::operation(&headers).is_ok_and(stays_in_its_region) {
                return HandOnResponse {
                    status: u32::from(StatusCode::FORBIDDEN.as_u16()),
                    ..Default::default()
                };
            }
            let mut request = Request::new(Full::new(Bytes::from(forwarded.body)));
            *request.method_mut() = http::Method::POST;
            *request.headers_mut() = headers;
            let source = forwarded.source.parse();
            let source = source.unwrap_or_else(|_| SocketAddr::from(([0, 0, 0, 0], 0)));
            let (parts, body) = self
                .respond(
                    request,
                    source,
                    Some(ForwardedOrigin {
                        is_secure: forwarded.secure,
                    }),
                )
                .await
                .response
                .into_parts();
            let headers = parts.headers.iter().map(|(name, value)| HttpHeader {
                name: name.to_string(),
                value: value.as_bytes().to_vec(),
            });
            let body = match body.collect().await {
                Ok(body) => body.to_bytes().to_vec(),
                Err(never) => match never {},
            };
            HandOnResponse {
                status: u32::from(parts.status.as_u16()),
                headers: headers.collect(),
                body,
            }
        })
    }
}
