//! Tests of paths, signatures and bodies.

use std::time::{Duration, SystemTime};

use http::request::Parts;
use http::{Request, Uri};

use super::*;
use crate::Credential;
use crate::messages::Operation;

const PATH: &str = "/5c5c5c5c5c5c5c5c5c5c5c5c5c5c5c5c/kms/xks/v1";
const BODY: &[u8] = b"{}";
const DATE: &str = "20260101T000000Z";
/// Computed by `sign` in tests/interop/xks_client.py.
const AUTHORIZATION: &str = "AWS4-HMAC-SHA256 Credential=XKSPMZXW6YTBMZXW6YTB/20260101/eu-west-1/kms-xks-proxy/\
     aws4_request, SignedHeaders=host;x-amz-date, \
     Signature=cda8d7f037a81bfe3cc498cc391d24427acd9f956728b9d7394baa67d291df6c";

fn signed_at() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(1_767_225_600)
}

fn request(authorization: &str, date: &str) -> Parts {
    let request = Request::post(format!("{PATH}/health"))
        .header("host", "xks.example.com")
        .header("x-amz-date", date)
        .header("authorization", authorization);
    request.body(()).expect("valid HTTP").into_parts().0
}

fn verify(request: &Parts, now: SystemTime, region: &str, body: &[u8]) -> Result<(), Rejection> {
    let credential = Credential::new("XKSPMZXW6YTBMZXW6YTB", &"s".repeat(44)).expect("well-formed");
    PresentedSignature::parse(request, now)?.verify(&credential, region, body)
}

#[test]
fn each_route_has_exactly_one_spelling() {
    assert_eq!(uri_path(&[0x5c; 16]), PATH);
    let parse = |path: String| {
        let uri: Uri = path.parse().expect("a URI");
        Route::parse(&uri)
            .map(|route| (route.prefix, route.operation, route.key_id.to_owned()))
            .ok()
    };
    assert_eq!(
        parse(format!("{PATH}/health")),
        Some(([0x5c; 16], Operation::GetHealthStatus, String::new()))
    );
    assert_eq!(
        parse(format!("{PATH}/keys/a.B_1/decrypt")),
        Some(([0x5c; 16], Operation::Decrypt, "a.B_1".to_owned()))
    );
    for end in [
        "",
        "/",
        "/health/",
        "/health?",
        "/keys//encrypt",
        "/keys/../encrypt",
        "/keys/%61/encrypt",
        "/keys/a/health",
    ] {
        assert_eq!(parse(format!("{PATH}{end}")), None, "{end}");
    }
    for start in [
        "/kms/xks/v1",
        &PATH.replace('c', "C"),
        &PATH.replace("v1", "v2"),
        &PATH.replacen("5c", "", 1),
    ] {
        assert_eq!(parse(format!("{start}/health")), None, "{start}");
    }
}

#[test]
fn signature_is_accepted_for_five_minutes_in_both_directions() {
    let request = request(AUTHORIZATION, DATE);
    for (seconds, is_accepted) in [(0, true), (300, true), (301, false)] {
        let skew = Duration::from_secs(seconds);
        for now in [signed_at() + skew, signed_at() - skew] {
            assert_eq!(
                verify(&request, now, "eu-west-1", BODY).is_ok(),
                is_accepted,
                "{seconds}"
            );
        }
    }
}

#[test]
fn host_of_an_http_2_request_is_taken_from_its_uri() {
    let mut request = request(AUTHORIZATION, DATE);
    request.headers.remove("host");
    assert!(verify(&request, signed_at(), "eu-west-1", BODY).is_err());
    request.uri = format!("https://xks.example.com{PATH}/health")
        .parse()
        .expect("a URI");
    assert_eq!(verify(&request, signed_at(), "eu-west-1", BODY), Ok(()));
}

#[test]
fn failed_authentication_names_its_cause() {
    let altered = |from, to| request(&AUTHORIZATION.replace(from, to), DATE);
    let mut repeated = request(AUTHORIZATION, DATE);
    repeated
        .headers
        .append("host", HeaderValue::from_static("other.example.com"));
    for (request, cause) in [
        (altered("SHA256", "SHA512"), "not an AWS4-HMAC-SHA256 signature"),
        (
            altered("kms-xks-proxy", "kms"),
            "signed for the service kms-xks-proxy",
        ),
        (altered("20260101", "20260102"), "differs from X-Amz-Date"),
        (altered("host;", ""), "must include host"),
        (altered("host;", "accept;host;"), "exactly one accept header"),
        (altered("eu-west-1", "us-east-1"), "the signature is wrong"),
        (request(AUTHORIZATION, "20260101T00000Z"), "must have the form"),
        (repeated, "exactly one host header"),
    ] {
        let rejection = verify(&request, signed_at(), "eu-west-1", BODY).expect_err(cause);
        assert_eq!(rejection.name, ErrorName::AuthenticationFailed);
        assert!(rejection.message.contains(cause), "{rejection}");
    }
    let request = request(AUTHORIZATION, DATE);
    assert!(verify(&request, signed_at(), "eu-west-1", b"{ }").is_err());
    let elsewhere = verify(&request, signed_at(), "us-east-1", BODY).expect_err("another region");
    assert!(
        elsewhere.message.contains("signed for region eu-west-1"),
        "{elsewhere}"
    );
}

#[test]
fn error_for_a_malformed_body_quotes_no_value() {
    for body in [
        r#""c2VjcmV0""#,
        r#"{"requestMetadata": "c2VjcmV0"}"#,
        r#"{"plaintext": "c2VjcmV0!"}"#,
        "c2VjcmV0",
    ] {
        let rejection = KeyRequest::parse(Operation::Encrypt, body.as_bytes()).expect_err(body);
        assert_eq!(rejection.name, ErrorName::Validation);
        assert!(!rejection.message.contains("c2VjcmV0"), "{rejection}");
    }
}

#[test]
fn error_message_is_short_printable_ascii() {
    let rejection = Rejection::new(ErrorName::Internal, format!("é\n{}", "a".repeat(600)));
    assert_eq!(rejection.message, format!("??{}", "a".repeat(509)));
    assert_eq!(rejection.into_response().status(), 500);
}
