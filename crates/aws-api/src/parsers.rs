//! Exposes this listener's parsers to kms-fuzz, which could otherwise reach them only through a running node.

pub use super::batch::batch_items;

use crate::json::{
    Shape, {self},
};
use crate::{query, request, sigv4, sts};
use http::HeaderMap;
use kms_domain::Operation;
use kms_domain::vocabulary::{AccessKeyId, RegionName, Timestamp};
use kms_proto::kms::v1;

/// Decodes a body as the request of `operation`, encodes it and decodes it again. Returns whether the result
/// is unchanged, or `None` if the body is invalid or the operation is not supported.
pub fn round_trips(operation: Operation, body: &[u8]) -> Option<bool> {
    fn of<S: Shape + PartialEq>(body: &[u8]) -> Option<bool> {
        let request: S = json::read(body).ok()?;
        let written = json::write(&request);
        Some(S::MEMBERS.is_empty() || json::read(&written).is_ok_and(|again: S| again == request))
    }

    macro_rules! operations {
        ($($method:ident $name:ident $kind:ident $request:ident -> $response:ident;)+) => {
            match operation {
                $(Operation::$name => of::<v1::$request>(body),)+
            }
        };
    }
    kms_proto::every_kms_operation!(operations)
}

/// Returns the access key named by the authentication headers, if they are valid for this region and time.
pub fn claimed_key(headers: &HeaderMap, region: &RegionName, now: Timestamp) -> Option<AccessKeyId> {
    let auth =
        sigv4::parse_auth_headers(headers, None, request::protocol(headers, None), region, now).ok()?;
    Some(auth.access_key)
}

/// Whether a form is a GetCallerIdentity request.
pub fn is_get_caller_identity(form: &[u8]) -> bool {
    let parsed = query::read(sigv4::AwsService::Sts, form);
    parsed.is_ok_and(|parsed| parsed.action == sts::GET_CALLER_IDENTITY)
}
