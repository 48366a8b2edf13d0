//! Keeps a node that cannot serve from failing calls before its load balancer has noticed.

use super::AwsApi;
use crate::refusal::Refusal;
use crate::sigv4::AwsService;
use http::header::CONNECTION;
use http::{HeaderMap, HeaderValue, Version};
use kms_domain::KmsError;
use kms_platform::errors::OperationError;
use kms_platform::readiness::Readiness;
use kms_service::stand_in::depends_on_region;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// The least time from a request's arrival to an error that reports an outage. SDKs make their three attempts
/// within a fraction of a second, but a balancer needs several health checks to take a node out of service.
const OUTAGE_RESPONSE_DELAY: Duration = Duration::from_secs(2);

/// The node's place behind a load balancer.
pub struct Balancing {
    /// Whether the configuration implies that callers connect through a balancer.
    pub has_balancer: bool,
    /// Records the regions for which the node stands in.
    pub readiness: Readiness,
}

impl AwsApi {
    /// Makes an error retryable if this region is fenced and has a stand-in. A restored region lacks the keys
    /// and credentials that are newer than its backup, but the stand-in can serve the retry.
    pub(super) fn retryable_if_fenced(&self, refusal: Refusal, protocol: AwsService) -> Refusal {
        let may_be_outdated = match &refusal {
            Refusal::UnknownClient => true,
            Refusal::Operation(error) => depends_on_region(error) && error.http_status().is_client_error(),
            _ => false,
        };
        if may_be_outdated
            && matches!(protocol, AwsService::Kms | AwsService::Sts)
            && !self.service.stand_in.regions.is_empty()
            && let Err(fenced) = self.authenticator.node().view().state.check_fence()
        {
            return Refusal::Operation(fenced.into());
        }
        refusal
    }
}

/// Whether the request failed because this node or its region cannot serve at present.
pub(super) const fn is_outage(refusal: &Refusal) -> bool {
    matches!(
        refusal,
        Refusal::Operation(OperationError::Unavailable(_) | OperationError::Kms(KmsError::Fenced(_)))
    )
}

/// Delays an error response, and has an HTTP/1 client reconnect, so that its retry can reach another node.
pub(super) async fn await_balancer(arrived_at: Instant, version: Version, response_headers: &mut HeaderMap) {
    if version < Version::HTTP_2 {
        response_headers.insert(CONNECTION, HeaderValue::from_static("close"));
    }
    sleep_until(arrived_at + OUTAGE_RESPONSE_DELAY).await;
}
