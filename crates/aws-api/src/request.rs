//! Classifies and validates a request by its request line and headers.

use crate::refusal::Refusal;
use crate::sigv4::{AwsService, scope_service};
use crate::{batch, query};
use http::header::{CONTENT_TYPE, HOST};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use kms_domain::Operation;
use kms_service::call::REQUEST_ID_HEADER;
use zeroize::Zeroizing;

pub(crate) static INVOCATION_ID: HeaderName = HeaderName::from_static(REQUEST_ID_HEADER);
static PHP_INVOCATION_ID: HeaderName = HeaderName::from_static("aws-sdk-invocation-id");

/// The header that names the operation of an AWS JSON request.
pub(crate) static TARGET: HeaderName = HeaderName::from_static("x-amz-target");
const TARGET_PREFIX: &str = "TrentService.";
const FORM: &str = "application/x-www-form-urlencoded";

/// Selects the protocol, and with it the service. A form body or an `Action` in the query string means the
/// query protocol. A request with a target is always AWS JSON, so that a signed target always counts.
pub(crate) fn protocol(headers: &HeaderMap, query: Option<&str>) -> AwsService {
    let is_form = headers.get(CONTENT_TYPE).is_some_and(|value| {
        let media_type = value.as_bytes().split(|b| *b == b';').next().unwrap_or_default();
        media_type.trim_ascii().eq_ignore_ascii_case(FORM.as_bytes())
    });
    let has_action = query.is_some_and(|query| query.split('&').any(|pair| pair.starts_with("Action=")));
    let is_query_protocol = (is_form || has_action) && !headers.contains_key(&TARGET);

    if is_query_protocol {
        let is_iam = scope_service(headers) == Some(AwsService::Iam.as_str());
        if is_iam { AwsService::Iam } else { AwsService::Sts }
    } else if is_cloudtrail(headers) {
        AwsService::CloudTrail
    } else {
        AwsService::Kms
    }
}

/// Returns the id that an SDK sends with a request and its retries.
pub(crate) fn invocation_id(headers: &HeaderMap) -> Option<&HeaderValue> {
    headers
        .get(&INVOCATION_ID)
        .or_else(|| headers.get(&PHP_INVOCATION_ID))
}

fn is_cloudtrail(headers: &HeaderMap) -> bool {
    let target = headers
        .get(&TARGET)
        .map(HeaderValue::as_bytes)
        .unwrap_or_default();
    target
        .strip_prefix(b"com.amazonaws.cloudtrail.v20131101.")
        .unwrap_or(target)
        .starts_with(b"CloudTrail_20131101.")
}

/// Returns the CloudTrail operation that X-Amz-Target names.
pub(crate) fn cloudtrail_operation(headers: &HeaderMap) -> Option<&str> {
    let target = headers.get(&TARGET)?.to_str().ok()?;
    target.rsplit_once('.').map(|(_, name)| name)
}

/// Whether a request is a gRPC call that was sent to the wrong listener.
pub(crate) fn is_grpc(headers: &HeaderMap) -> bool {
    let content_type = headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes);
    content_type.is_some_and(|value| value.starts_with(b"application/grpc"))
}

/// Accepts `POST /`. The query protocol may also have parameters in the query string, and may then use GET. A
/// signature must have been moved to the headers.
///
/// # Errors
/// Names the part of the request line that is wrong.
pub(crate) fn check_method_and_uri(parts: &Parts, protocol: AwsService) -> Result<(), Refusal> {
    let has_parameters = !protocol.is_json() && parts.uri.query().is_some();
    if parts.method != Method::POST && !(parts.method == Method::GET && has_parameters) {
        return Err(Refusal::WrongEndpoint("The HTTP method must be POST."));
    }
    if parts.uri.path() != "/" {
        return Err(Refusal::WrongEndpoint("The request path must be /."));
    }
    match parts.uri.query() {
        None | Some("") => Ok(()),
        Some(query) if query.contains("X-Amz-Signature") => Err(Refusal::Incomplete(
            "Only GetCallerIdentity may be presigned; sign the headers.".to_owned(),
        )),
        Some(_) if has_parameters => Ok(()),
        Some(_) => Err(Refusal::WrongEndpoint(
            "The request must not have a query string.",
        )),
    }
}

/// Reads a request of the query protocol, whose parameters may be in the query string, the body, or both.
///
/// # Errors
/// Those of [`query::read`]. A parameter that is in both places counts as repeated.
pub(crate) fn parameters(
    protocol: AwsService,
    parts: &Parts,
    body: &[u8],
) -> Result<query::QueryRequest, Refusal> {
    match parts.uri.query() {
        None => query::read(protocol, body),
        Some(query) => query::read(protocol, &Zeroizing::new([query.as_bytes(), b"&", body].concat())),
    }
}

/// Copies HTTP/2's `:authority` to the `host` header, which is the name under which clients sign it.
///
/// # Errors
/// If both are present and differ.
pub(crate) fn fill_host_header(parts: &mut Parts) -> Result<(), Refusal> {
    let Some(authority) = parts.uri.authority() else {
        return Ok(());
    };
    match parts.headers.get(HOST) {
        Some(host) if host.as_bytes() == authority.as_str().as_bytes() => Ok(()),
        Some(_) => Err(Refusal::Incomplete(
            "The 'Host' header and the request's authority differ.".to_owned(),
        )),
        None => {
            let host = HeaderValue::from_str(authority.as_str()).map_err(|_| {
                Refusal::Incomplete("The request's authority is not a valid host.".to_owned())
            })?;
            parts.headers.insert(HOST, host);
            Ok(())
        }
    }
}

/// Returns the KMS operation that X-Amz-Target names. For a batch, that is the operation of its items.
///
/// # Errors
/// If the header is missing, or the service model has no such operation.
pub(crate) fn operation(headers: &HeaderMap) -> Result<Operation, Refusal> {
    let target = headers.get(&TARGET).ok_or(Refusal::NoOperation)?;
    let name = target
        .to_str()
        .ok()
        .and_then(|text| text.strip_prefix(TARGET_PREFIX));
    name.and_then(|name| name.parse().ok().or_else(|| batch::item_operation(name)))
        .ok_or(Refusal::UnknownOperation)
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::Request;

    fn parts(method: &str, uri: &str, headers: &[(&str, &str)]) -> Parts {
        let mut request = Request::builder().method(method).uri(uri);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(()).unwrap().into_parts().0
    }

    #[test]
    fn only_a_form_without_a_target_is_the_query_protocol() {
        let of = |headers: &[(&str, &str)]| protocol(&parts("POST", "/", headers).headers, None);
        let form = ("content-type", "application/x-www-form-urlencoded; charset=utf-8");
        assert_eq!(of(&[form]), AwsService::Sts);
        assert_eq!(
            of(&[("content-type", "Application/X-WWW-Form-Urlencoded")]),
            AwsService::Sts
        );
        assert_eq!(
            of(&[form, (TARGET.as_str(), "TrentService.Encrypt")]),
            AwsService::Kms
        );
        assert_eq!(
            of(&[("content-type", "application/x-amz-json-1.1")]),
            AwsService::Kms
        );
        assert_eq!(of(&[]), AwsService::Kms);
    }

    #[test]
    fn wrong_method_path_or_query_is_named_in_the_error() {
        let refused = |method, uri| check_method_and_uri(&parts(method, uri, &[]), AwsService::Kms);
        assert_eq!(refused("POST", "/"), Ok(()));
        assert_eq!(
            refused("GET", "/"),
            Err(Refusal::WrongEndpoint("The HTTP method must be POST."))
        );
        assert_eq!(
            refused("POST", "/x"),
            Err(Refusal::WrongEndpoint("The request path must be /."))
        );
        assert_eq!(
            refused("POST", "//"),
            Err(Refusal::WrongEndpoint("The request path must be /."))
        );
        assert_eq!(
            refused("POST", "/?a=b"),
            Err(Refusal::WrongEndpoint(
                "The request must not have a query string."
            ))
        );
        assert_eq!(refused("POST", "/?"), Ok(()));
        let presigned = "/?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Signature=00";
        assert!(matches!(refused("POST", presigned), Err(Refusal::Incomplete(_))));
    }

    #[test]
    fn authority_fills_in_the_host_and_must_match_it() {
        let mut http2 = parts("POST", "https://127.0.0.1:7106/", &[]);
        assert_eq!(fill_host_header(&mut http2), Ok(()));
        assert_eq!(http2.headers[HOST], "127.0.0.1:7106");
        let mut alike = parts("POST", "https://a:1/", &[("host", "a:1")]);
        assert_eq!(fill_host_header(&mut alike), Ok(()));
        let mut other = parts("POST", "https://a:1/", &[("host", "b:1")]);
        assert!(matches!(
            fill_host_header(&mut other),
            Err(Refusal::Incomplete(_))
        ));
        let mut http1 = parts("POST", "/", &[("host", "a:1")]);
        assert_eq!(fill_host_header(&mut http1), Ok(()));
    }

    #[test]
    fn target_must_name_an_operation_exactly() {
        let of = |target| operation(&parts("POST", "/", &[(TARGET.as_str(), target)]).headers);
        assert_eq!(of("TrentService.Encrypt"), Ok(Operation::Encrypt));
        assert_eq!(of("TrentService.CreateGrant"), Ok(Operation::CreateGrant));
        for unknown in [
            "TrentService.encrypt",
            "TrentService.",
            "Encrypt",
            "Other.Encrypt",
            "",
        ] {
            assert_eq!(of(unknown), Err(Refusal::UnknownOperation), "{unknown}");
        }
        assert_eq!(operation(&HeaderMap::new()), Err(Refusal::NoOperation));
    }
}
