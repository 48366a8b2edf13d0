//! The access key, region and service that a request's signature names.

use crate::dev::fixed_key::is_access_key_id;
use hyper::HeaderMap;
use hyper::header::AUTHORIZATION;
use kms_domain::vocabulary::AccountId;

/// The region that AWS clients sign for when they call a global service.
const GLOBAL_REGION: &str = "us-east-1";

/// The account that LocalStack gives to credentials such as `test`.
const DEFAULT_ACCOUNT: &str = "000000000000";

/// The credential scope of a signature that has not been verified.
pub(super) struct Scope {
    pub(super) access_key_id: String,
    pub(super) region: String,
    pub(super) service: String,
}

impl Scope {
    /// Returns `None` unless the request has a signature in its Authorization header.
    pub(super) fn of(headers: &HeaderMap) -> Option<Self> {
        let authorization = headers.get(AUTHORIZATION)?.to_str().ok()?;
        let (_, rest) = authorization.split_once("Credential=")?;
        let (credential, _) = rest.split_once("/aws4_request")?;

        // A made-up id may contain slashes.
        let mut parts = credential.rsplitn(4, '/');
        let service = parts.next()?.to_owned();
        let region = parts.next()?.to_owned();
        let access_key_id = parts.nth(1)?.to_owned();
        Some(Self {
            access_key_id,
            region,
            service,
        })
    }

    /// Whether the id lacks the form that Concord issues, or comes from AWS's documentation.
    pub(super) fn has_made_up_key(&self) -> bool {
        let id = &self.access_key_id;
        let has_issued_form = is_access_key_id(id, "AKIA") || is_access_key_id(id, "ASIA");
        !has_issued_form || id.ends_with("EXAMPLE")
    }

    /// Returns the account that LocalStack would select by an id of 12 digits, unless that is its default.
    pub(super) fn chosen_account(&self) -> Option<&str> {
        let id = self.access_key_id.as_str();
        (id.parse::<AccountId>().is_ok() && id != DEFAULT_ACCOUNT).then_some(id)
    }

    pub(super) fn uses_query_protocol(&self) -> bool {
        matches!(self.service.as_str(), "sts" | "iam")
    }

    /// Whether every region accepts this scope.
    pub(super) fn is_global(&self) -> bool {
        self.uses_query_protocol() && self.region == GLOBAL_REGION
    }
}
