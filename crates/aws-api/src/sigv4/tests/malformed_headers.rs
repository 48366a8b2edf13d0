//! Requests whose authentication headers are malformed or absent.

use super::*;

#[test]
fn malformed_authorization_header_is_rejected_with_the_cause() {
    let right = describe_key().authorization();
    let parameters = right.strip_prefix("AWS4-HMAC-SHA256 ").unwrap();
    let cut = |name: &str| {
        let kept: Vec<&str> = parameters.split(", ").filter(|p| !p.starts_with(name)).collect();
        format!("AWS4-HMAC-SHA256 {}", kept.join(", "))
    };
    let cases = [
        ("Basic YTpi".to_owned(), "Unsupported AWS 'algorithm': 'Basic'."),
        (String::new(), "Unsupported AWS 'algorithm': ''."),
        (
            right.replace("AWS4-HMAC-SHA256", "AWS4-ECDSA-P256-SHA256"),
            "Unsupported AWS 'algorithm': 'AWS4-ECDSA-P256-SHA256'.",
        ),
        (
            cut("Credential"),
            "Authorization header requires 'Credential' parameter.",
        ),
        (
            cut("SignedHeaders"),
            "Authorization header requires 'SignedHeaders' parameter.",
        ),
        (
            cut("Signature"),
            "Authorization header requires 'Signature' parameter.",
        ),
        (
            format!("{right}, Signature={}", "0".repeat(64)),
            "Authorization header has more than one 'Signature' parameter.",
        ),
        (
            format!("{right}, junk"),
            "'junk' not a valid key=value pair (missing equal-sign) in Authorization header.",
        ),
        (
            right.replace("/aws4_request", ""),
            "Credential must have exactly 5 slash-delimited elements, e.g. keyid/date/region/service/term, got \
             'AKIAIOSFODNN7EXAMPLE/20150830/us-east-1/kms'",
        ),
        (
            format!("{}zz", right.get(..right.len() - 2).unwrap()),
            "The 'Signature' parameter is not 64 lower-case hex digits.",
        ),
        (
            right.get(..right.len() - 2).unwrap().to_owned(),
            "The 'Signature' parameter is not 64 lower-case hex digits.",
        ),
    ];
    for (authorization, text) in cases {
        let mut request = describe_key().sign();
        request.set("authorization", &authorization);
        assert_eq!(
            summary(request.verified()),
            format!("IncompleteSignatureException: {text}"),
            "{authorization}"
        );
    }
    let mut request = describe_key().sign();
    request.set("authorization", &right.replace("aws4_request", "aws5_request"));
    assert_eq!(
        summary(request.verified()),
        "InvalidSignatureException: Credential should be scoped with a valid terminator: 'aws4_request', not \
         'aws5_request'."
    );
}

#[test]
fn date_in_any_other_format_is_rejected() {
    for date in [
        "",
        "now",
        "20150830",
        "20150830T123600",
        "20150830T123600z",
        "2015-08-30T12:36:00Z",
        "20150830T123600Z ignored",
        "20151330T123600Z",
        "20150229T123600Z",
        "201508300T12360Z",
        "20150830T 23600Z",
        "20150830T256000Z",
        "20150830T123660Z",
        "+20150830T123600Z",
        "120150830T123600Z",
        "Sun, 30 Aug 2015 12:36:00 GMT",
    ] {
        let mut request = describe_key().sign();
        request.set("x-amz-date", date);
        assert!(
            summary(request.verified()).starts_with("IncompleteSignatureException: Date must be in ISO-8601"),
            "{date}"
        );
    }
    let mut fallback = describe_key().sign();
    fallback.parts.headers.remove("x-amz-date");
    fallback.set("date", "yesterday");
    assert!(summary(fallback.verified()).starts_with("IncompleteSignatureException"));
}

#[test]
fn a_presigned_request_is_refused() {
    let mut request = describe_key().sign();
    request.parts.headers.remove("authorization");
    request.parts.uri = Uri::from_static(
        "/?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=AKIAIOSFODNN7EXAMPLE%2F20150830%2Fus-east-1%2Fkms%2F\
         aws4_request&X-Amz-Date=20150830T123600Z&X-Amz-Expires=60&X-Amz-SignedHeaders=host&X-Amz-Signature=00",
    );
    assert_eq!(
        summary(request.verified()),
        "IncompleteSignatureException: Only GetCallerIdentity may be presigned; sign the headers."
    );
}
