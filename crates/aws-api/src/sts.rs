//! STS GetCallerIdentity, which many tools call first. The operations that start sessions are in
//! `iam/sessions.rs`.

use crate::sigv4::Presigned;
use http::HeaderValue;
use http::header::ACCEPT;
use http::request::Parts;
use kms_iam::{CallerIdentity, ResponseValue};
use sha2::{Digest, Sha256};

/// The operation's name.
pub(crate) const GET_CALLER_IDENTITY: &str = "GetCallerIdentity";

pub(crate) const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// Whether the verifier of a presigned request asks for JSON, as aws-iam-authenticator does.
pub(crate) fn accepts_json(parts: &Parts) -> bool {
    is_from_kmsctl(parts)
        || Presigned::of(parts).is_some()
            && parts
                .headers
                .get(ACCEPT)
                .is_some_and(|accepted| *accepted == JSON)
}

/// Whether the request asks for the JSON of the gRPC API instead of XML. No AWS client sends this media type.
pub(crate) fn is_from_kmsctl(parts: &Parts) -> bool {
    parts
        .headers
        .get(ACCEPT)
        .is_some_and(|accepted| accepted == "application/vnd.concord+json")
}

/// Encodes the result of [`caller_identity`] as JSON.
pub(crate) fn json_response(identity: &ResponseValue, request_id: &str) -> String {
    let response = serde_json::json!({
        "GetCallerIdentityResult": identity.to_json(),
        "ResponseMetadata": { "RequestId": request_id },
    });
    serde_json::json!({ "GetCallerIdentityResponse": response }).to_string()
}

/// Builds the response to GetCallerIdentity.
pub(crate) fn caller_identity(caller: &CallerIdentity) -> ResponseValue {
    let principal = &caller.principal;
    let id = caller.id.clone();
    ResponseValue::one("Arn", principal.to_string())
        .with("UserId", id.unwrap_or_else(|| derived_id(principal.arn())))
        .with("Account", principal.account().to_string())
}

/// Derives an id in AWS's format for a caller that is not an IAM user: `AIDA` and 17 characters from the hash
/// of its ARN.
fn derived_id(arn: &str) -> String {
    const BASE32: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
    let hash = Sha256::digest(arn);
    let digits = hash
        .iter()
        .take(17)
        .map(|byte| char::from(BASE32[usize::from(byte & 31)]));
    "AIDA".chars().chain(digits).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identity_has_arn_account_and_a_stable_id() {
        let caller = |name: &str| CallerIdentity {
            principal: format!("arn:aws:iam::111122223333:user/{name}").parse().unwrap(),
            id: None,
        };
        let shown = caller_identity(&caller("alice")).to_json();
        assert_eq!(shown["Arn"], "arn:aws:iam::111122223333:user/alice");
        assert_eq!(shown["Account"], "111122223333");
        assert_eq!(shown["UserId"].as_str().map(str::len), Some(21));
        assert_ne!(
            shown["UserId"],
            caller_identity(&caller("bob")).to_json()["UserId"]
        );
    }
}
