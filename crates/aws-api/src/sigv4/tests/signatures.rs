//! Which signatures are accepted, and the error for each way in which a signature can be wrong.

use super::*;

#[test]
fn sdk_signatures_are_accepted_in_both_protocols() {
    assert_eq!(summary(describe_key().sign().verified()), "accepted");
    assert_eq!(summary(get_caller_identity().sign().verified()), "accepted");
    // The JavaScript SDK signs every header, including the body's hash.
    let mut all = describe_key();
    all.set("x-amz-content-sha256", &hex(&Sha256::digest(KMS_BODY)));
    all.set("amz-sdk-invocation-id", "8e6ba9c9-5b0d-4b23-b0a3-7d7c7a0c2b11");
    all.signed = vec![
        "amz-sdk-invocation-id",
        "content-type",
        "host",
        "user-agent",
        "x-amz-content-sha256",
        "x-amz-date",
        "x-amz-target",
    ];
    assert_eq!(summary(all.sign().verified()), "accepted");
}

#[test]
fn http_2_authority_is_verified_as_the_host() {
    let mut http2 = describe_key().sign();
    http2.parts.headers.remove("host");
    http2.parts.uri = Uri::from_static("https://127.0.0.1:7106/");
    assert_eq!(summary(http2.verified()), "accepted");
    let mut elsewhere = describe_key().sign();
    elsewhere.parts.headers.remove("host");
    elsewhere.parts.uri = Uri::from_static("https://127.0.0.1:7206/");
    assert_eq!(summary(elsewhere.verified()), MISMATCH);
}

#[test]
fn query_is_verified_in_its_canonical_form() {
    for (sent, signed, expected) in [
        ("a.10=x&a.1=y", "a.1=y&a.10=x", "accepted"),
        ("a.1=y&a.10=x", "a.10=x&a.1=y", "accepted"),
        ("a=100%", "a=100%25", "accepted"),
        ("X-Amz-Algorithm=x", "X-Amz-Algorithm=x", "accepted"),
        ("b=1&a=2", "b=1&a=2", MISMATCH),
        ("a=1&X-Amz-%53ignature=x", "a=1", MISMATCH),
    ] {
        let mut request = get_caller_identity()
            .with(|s| s.uri = format!("/?{signed}"))
            .sign();
        request.parts.uri = format!("/?{sent}").parse().unwrap();
        assert_eq!(summary(request.verified()), expected, "{sent}");
    }
}

#[test]
fn signature_that_names_a_header_twice_is_rejected() {
    let signing = describe_key().with(|s| s.signed.push("x-amz-target"));
    assert_eq!(summary(signing.sign().verified()), MISMATCH);
}

#[test]
fn earliest_and_latest_dates_are_rejected_for_their_skew() {
    for (date, cause) in [
        ("00000101T000000Z", "Signature expired"),
        ("19691231T235959Z", "Signature expired"),
        ("99991231T235959Z", "Signature not yet current"),
    ] {
        let mut request = describe_key().sign();
        request.set("x-amz-date", date);
        assert!(summary(request.verified()).contains(cause), "{date}");
    }
}

type Alteration = (&'static str, fn(&mut ReceivedRequest), &'static str);

#[test]
fn request_altered_after_signing_is_rejected_with_the_cause() {
    let alterations: [Alteration; 18] = [
        (
            "method",
            |r| r.parts.method = Method::PUT,
            "UnknownOperationException: The HTTP method must be POST.",
        ),
        (
            "path",
            |r| r.parts.uri = Uri::from_static("/x"),
            "UnknownOperationException: The request path must be /.",
        ),
        (
            "query",
            |r| r.parts.uri = Uri::from_static("/?a=b"),
            "UnknownOperationException: The request must not have a query string.",
        ),
        ("body", |r| r.body = Bytes::from_static(b"{}"), MISMATCH),
        (
            "target",
            |r| r.set("x-amz-target", "TrentService.ScheduleKeyDeletion"),
            MISMATCH,
        ),
        ("host", |r| r.set("host", "127.0.0.1:7206"), MISMATCH),
        ("content type", |r| r.set("content-type", "text/plain"), MISMATCH),
        ("date", |r| r.set("x-amz-date", "20150830T123601Z"), MISMATCH),
        (
            "another day",
            |r| r.set("x-amz-date", "20150829T123600Z"),
            "InvalidSignatureException: Signature expired: 20150829T123600Z is now earlier than 20150830T123100Z \
             (20150830T123600Z - 5 min.)",
        ),
        (
            "no date",
            |r| drop(r.parts.headers.remove("x-amz-date")),
            "IncompleteSignatureException: Authorization header requires existence of either a 'X-Amz-Date' or a \
             'Date' header.",
        ),
        (
            "two dates",
            |r| r.add("x-amz-date", "20150830T123600Z"),
            "IncompleteSignatureException: The request has more than one 'x-amz-date' header.",
        ),
        (
            "two targets",
            |r| r.add("x-amz-target", "TrentService.DescribeKey"),
            "IncompleteSignatureException: The request has more than one 'x-amz-target' header.",
        ),
        (
            "two hosts",
            |r| r.add("host", "127.0.0.1:7106"),
            "IncompleteSignatureException: The request has more than one 'host' header.",
        ),
        (
            "no host",
            |r| drop(r.parts.headers.remove("host")),
            "IncompleteSignatureException: The request has no 'Host' header.",
        ),
        (
            "two authorizations",
            |r| r.add("authorization", &r.authorization()),
            "IncompleteSignatureException: The request has more than one 'authorization' header.",
        ),
        (
            "no authorization",
            |r| drop(r.parts.headers.remove("authorization")),
            "MissingAuthenticationTokenException: Missing Authentication Token",
        ),
        (
            "no target",
            |r| drop(r.parts.headers.remove("x-amz-target")),
            MISMATCH,
        ),
        (
            "a session token",
            |r| r.set("x-amz-security-token", "x"),
            "UnrecognizedClientException: The security token included in the request is invalid.",
        ),
    ];
    for (part, alter, expected) in alterations {
        let mut request = describe_key().sign();
        alter(&mut request);
        assert_eq!(summary(request.verified()), expected, "{part}");
    }
}

#[test]
fn signature_with_wrong_scope_or_key_is_rejected() {
    let cases: [(&str, Signing, &str); 8] = [
        (
            "another region",
            describe_key().with(|s| s.region = "eu-west-1"),
            "InvalidSignatureException: Credential should be scoped to a valid region, not 'eu-west-1'.",
        ),
        (
            "another service",
            describe_key().with(|s| s.service = "s3"),
            "InvalidSignatureException: Credential should be scoped to correct service: 'kms'.",
        ),
        (
            "the other protocol's service",
            get_caller_identity().with(|s| s.service = "kms"),
            "InvalidSignatureException: Credential should be scoped to correct service: 'sts'.",
        ),
        (
            "another day in the scope",
            describe_key().with(|s| s.scope_date = "20150829"),
            "InvalidSignatureException: Date in Credential scope does not match YYYYMMDD from ISO-8601 version of date \
             from HTTP: '20150829' != '20150830', from '20150830T123600Z'.",
        ),
        (
            "another secret",
            describe_key().with(|s| s.secret = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEX"),
            MISMATCH,
        ),
        (
            "an unknown key",
            describe_key().with(|s| s.access_key = "AKIAIOSFODNN7EXAMPLF"),
            "UnrecognizedClientException: The security token included in the request is invalid.",
        ),
        (
            "a session's key",
            describe_key().with(|s| s.access_key = "ASIAIOSFODNN7EXAMPLE"),
            "UnrecognizedClientException: The security token included in the request is invalid.",
        ),
        (
            "a session token that is signed",
            describe_key().with(|s| {
                s.set("x-amz-security-token", "t");
                s.signed = vec![
                    "content-type",
                    "host",
                    "x-amz-date",
                    "x-amz-security-token",
                    "x-amz-target",
                ];
            }),
            "UnrecognizedClientException: The security token included in the request is invalid.",
        ),
    ];
    for (part, signing, expected) in cases {
        assert_eq!(summary(signing.sign().verified()), expected, "{part}");
    }
}

#[test]
fn signature_that_omits_a_required_header_is_rejected() {
    let signing = describe_key().with(|s| s.signed.retain(|name| *name != "x-amz-target"));
    assert_eq!(
        summary(signing.sign().verified()),
        "InvalidSignatureException: 'x-amz-target' must be a 'SignedHeader' in the AWS Authorization."
    );
    let signing = describe_key().with(|s| s.signed.retain(|name| *name != "host"));
    assert_eq!(
        summary(signing.sign().verified()),
        "InvalidSignatureException: 'Host' or ':authority' must be a 'SignedHeader' in the AWS Authorization."
    );
}

#[test]
fn an_unsigned_body_is_refused() {
    let refused = "InvalidSignatureException: The 'x-amz-content-sha256' header is not the SHA-256 of the request's body.";
    for payload in ["UNSIGNED-PAYLOAD", "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"] {
        let signing = describe_key().with(|s| {
            s.set("x-amz-content-sha256", payload);
            s.payload = Some(payload);
            s.signed = vec![
                "content-type",
                "host",
                "x-amz-content-sha256",
                "x-amz-date",
                "x-amz-target",
            ];
        });
        assert_eq!(summary(signing.sign().verified()), refused);
    }
}

#[test]
fn signature_is_valid_within_five_minutes_of_the_node_clock() {
    let five = 5 * MINUTE_MS;
    for (late_ms, early) in [(0, false), (five, false), (five, true)] {
        let now = if early {
            VECTORS_AT.0 - late_ms
        } else {
            VECTORS_AT.0 + late_ms
        };
        let verified = describe_key().sign().verified_at(Timestamp(now));
        assert_eq!(summary(verified), "accepted", "{late_ms} {early}");
    }
    let after = |now| describe_key().sign().verified_at(Timestamp(now));
    assert_eq!(
        summary(after(VECTORS_AT.0 + five + 1_000)),
        "InvalidSignatureException: Signature expired: 20150830T123600Z is now earlier than 20150830T123601Z \
         (20150830T124101Z - 5 min.)"
    );
    assert_eq!(
        summary(after(VECTORS_AT.0 - five - 1_000)),
        "InvalidSignatureException: Signature not yet current: 20150830T123600Z is still later than 20150830T123559Z \
         (20150830T123059Z + 5 min.)"
    );
    for absurd in [0, u64::MAX] {
        assert!(summary(after(absurd)).starts_with("InvalidSignatureException"));
    }
}

/// The replay guard has forgotten such a signature, so it would admit a replay.
#[test]
fn signature_that_expires_before_the_body_arrives_is_rejected() {
    let request = describe_key().sign();
    let auth = parse_auth_headers(
        &request.parts.headers,
        None,
        AwsService::Kms,
        &region(),
        VECTORS_AT,
    )
    .unwrap();
    let scope = key_scope(1, auth.scope_date(), auth.service);
    let keys = SigningKeys::new(region());
    let key = keys.get_or_derive(scope, test_secret).unwrap();
    let now = VECTORS_AT.plus_ms(5 * MINUTE_MS + 1);
    let result = verify(&request.parts, request.body, &auth, &key, now);
    assert!(summary(result.map(|_| ())).starts_with("InvalidSignatureException: Signature expired"));
}

#[test]
fn signature_mismatch_has_a_code_for_each_protocol() {
    let mismatch = Refusal::Mismatch("x".to_owned());
    assert_eq!(mismatch.to_json_error().code, "InvalidSignatureException");
    assert_eq!(mismatch.to_query_error().code, "SignatureDoesNotMatch");
}

/// rustls logs handshake messages and session tickets at trace level, so such calls must not be compiled in.
#[test]
fn trace_calls_of_the_log_crate_are_compiled_out() {
    assert!(log::STATIC_MAX_LEVEL <= log::LevelFilter::Debug);
}
