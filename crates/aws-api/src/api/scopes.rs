//! Finds the region for which a request is signed, and the authenticator for that region.

use super::{AwsApi, parse_request_head};
use crate::authenticate::Authenticator;
use crate::forwarding::PeerRegion;
use crate::refusal::Refusal;
use crate::sigv4::{self, AuthHeaders, AwsService};
use http::HeaderMap;
use http::request::Parts;
use kms_domain::vocabulary::RegionName;
use std::sync::Arc;

/// The region that AWS clients sign for when they call a global service such as IAM.
const GLOBAL_REGION: &str = "us-east-1";

/// A region other than this one for which a request may be signed.
pub(super) enum OtherScope {
    /// A paired region, to which the request is forwarded unless this region stands in for it.
    Peer(Arc<PeerRegion>),
    /// A region that clients sign for when they call IAM or STS. The request runs here.
    Global(Box<Authenticator>),
}

impl OtherScope {
    pub(super) fn authenticator(&self) -> &Authenticator {
        match self {
            Self::Peer(region) => &region.authenticator,
            Self::Global(authenticator) => authenticator,
        }
    }

    pub(super) fn peer(&self) -> Option<&PeerRegion> {
        match self {
            Self::Peer(region) => Some(region),
            Self::Global(_) => None,
        }
    }
}

impl AwsApi {
    /// Parses the head of a request. Also returns the region that it is signed for, unless that is this one.
    pub(super) fn parse_head(
        &self,
        parts: &mut Parts,
        protocol: AwsService,
    ) -> Result<(AuthHeaders, Option<OtherScope>), Refusal> {
        let own = &self.authenticator;
        let now = own.clock().now();
        let refusal = match parse_request_head(parts, protocol, own.region(), now) {
            Ok(auth) => return Ok((auth, None)),
            Err(refusal) => refusal,
        };

        let scope = self.other_scope(&parts.headers, protocol).ok_or(refusal)?;
        let auth = parse_request_head(parts, protocol, scope.authenticator().region(), now)?;
        Ok((auth, Some(scope)))
    }

    fn other_scope(&self, headers: &HeaderMap, protocol: AwsService) -> Option<OtherScope> {
        if let Some(forwarder) = &self.forwarder
            && let Some(peer) = forwarder.peer_in_scope(&self.authenticator, headers, protocol)
        {
            return Some(OtherScope::Peer(peer));
        }

        let global = self.global_authenticator(headers, protocol)?;
        Some(OtherScope::Global(Box::new(global)))
    }

    /// Returns an authenticator for a request to a global service that is signed for another region.
    ///
    /// In AWS, IAM has one global endpoint, and clients sign either for `us-east-1` or for their own region.
    /// Every region therefore accepts all of these scopes. Older SDKs treat STS as global too. Sessions belong
    /// to a region, so that scope is accepted only if it does not name a paired region.
    fn global_authenticator(&self, headers: &HeaderMap, protocol: AwsService) -> Option<Authenticator> {
        let region = sigv4::scope_region(headers)?.parse::<RegionName>().ok()?;
        let is_global = region.as_str() == GLOBAL_REGION;
        let is_paired = self.authenticator.is_paired_with(&region);

        let is_known = match protocol {
            // A retired region is not paired, but its callers remain.
            AwsService::Iam => is_global || is_paired || self.service.replication.is_partner(&region),
            AwsService::Sts => is_global && !is_paired,
            AwsService::Kms | AwsService::CloudTrail => false,
        };
        let is_other = region != *self.authenticator.region();
        (is_known && is_other).then(|| self.authenticator.for_region(region))
    }
}
