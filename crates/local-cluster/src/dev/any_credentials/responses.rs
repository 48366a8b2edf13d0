//! The responses that the proxy makes itself.

use super::JSON;
use super::scope::Scope;
use hyper::body::Bytes;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Response, StatusCode};
use kms_domain::vocabulary::RegionName;
use serde_json::json;

/// Reports the services as LocalStack does. Scripts search this text for `"kms": "running"`, including the space.
pub(super) fn health(is_serving: bool) -> Response<Bytes> {
    let (status, state) = if is_serving {
        (StatusCode::OK, "running")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "error")
    };
    let services = ["cloudtrail", "iam", "kms", "sts"].map(|name| format!(r#""{name}": "{state}""#));
    let body = format!(r#"{{"services": {{{}}}}}"#, services.join(", "));
    response(status, "application/json", body)
}

/// Rejects a call for a region that does not run, with the node's error code and a remedy.
pub(super) fn unknown_region(scope: &Scope, regions: &[String]) -> Response<Bytes> {
    // Only a valid name is repeated, so the message needs no escaping.
    let wanted = scope.region.parse::<RegionName>().ok();
    let wanted = wanted.as_ref().map_or("REGION", RegionName::as_str);
    let running = regions.join(",");
    let message = format!(
        "Credential should be scoped to a valid region. This development server runs only {running}. Change the \
         client's region, or start the server with --regions {running},{wanted}"
    );
    refused_scope(scope, &message)
}

/// Rejects a call whose access key id selects another account than the server's.
pub(super) fn unknown_account(scope: &Scope, account: &str) -> Response<Bytes> {
    let chosen = scope.chosen_account().unwrap_or_default();
    let message = format!(
        "The access key id {chosen} selects that account, but made-up credentials act only in account {account}. \
         Start the server with --account {chosen}, or create the account and its access key with kmsctl"
    );
    refused_scope(scope, &message)
}

/// Rejects a signature in the protocol of its service. The message must need no escaping.
fn refused_scope(scope: &Scope, message: &str) -> Response<Bytes> {
    if !scope.uses_query_protocol() {
        return json_error("InvalidSignatureException", message);
    }
    let body = format!(
        "<ErrorResponse><Error><Type>Sender</Type><Code>SignatureDoesNotMatch</Code><Message>{message}</Message>\
         </Error></ErrorResponse>"
    );
    response(StatusCode::FORBIDDEN, "text/xml", body)
}

/// Rejects the parameters of a KMS call.
pub(super) fn invalid(message: &str) -> Response<Bytes> {
    json_error("ValidationException", message)
}

pub(super) fn bad_gateway(error: &anyhow::Error) -> Response<Bytes> {
    let body = format!("kmsd dev cannot forward the request: {error}\n");
    response(StatusCode::BAD_GATEWAY, "text/plain; charset=utf-8", body)
}

fn json_error(exception: &str, message: &str) -> Response<Bytes> {
    let body = json!({ "__type": exception, "message": message });
    response(StatusCode::BAD_REQUEST, JSON, body.to_string())
}

fn response(status: StatusCode, content_type: &'static str, body: String) -> Response<Bytes> {
    let mut response = Response::new(Bytes::from(body));
    *response.status_mut() = status;

    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    if let Ok(request_id) = HeaderValue::try_from(uuid::Uuid::new_v4().to_string()) {
        headers.insert("x-amzn-requestid", request_id);
    }
    response
}
