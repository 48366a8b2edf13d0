//! Checks that the fast path accepts nothing that the library would reject.

use super::*;

/// Returns whether the fast path accepts a request, and whether the library does.
async fn verify_both_ways(signing: &Signing, alter: fn(&mut ReceivedRequest)) -> (bool, bool) {
    let mut request = signing.sign();
    alter(&mut request);
    let protocol = protocol(&request.parts.headers, request.parts.uri.query());
    let Ok(auth) = parse_request_head(&mut request.parts, protocol, &region(), VECTORS_AT) else {
        return (false, false);
    };
    let scope = key_scope(1, auth.signed_at.date_naive(), auth.service);
    let key = SigningKeys::new(region())
        .get_or_derive(scope, test_secret)
        .unwrap();
    let body_sha256 = fast_path::sha256_hex(&request.body);
    let region = region();
    let expected = Expected::of(auth.service, &region, VECTORS_AT);
    let usual =
        fast_path::signature_matches(&request.parts, &body_sha256, &auth, &expected, &key.for_fast_path);
    let library = verify_as(request.parts, request.body, &expected, key.for_library).await;
    (usual, library.is_ok())
}

#[tokio::test]
async fn fast_path_accepts_only_what_the_library_accepts() {
    let with_header = |name, value: &str| {
        describe_key().with(|s| {
            s.set(name, value);
            s.signed.push(name);
            s.signed.sort_unstable();
        })
    };
    let usual = [
        describe_key(),
        get_caller_identity(),
        with_header("x-amz-user-agent", "aws-sdk-js/3 ua/2.1"),
        with_header("amz-sdk-invocation-id", "0b5e4f5e-7d3c-4d5b-9e5b-0d1c2b3a4f5e"),
        with_header("user-agent", "(a; b) c/1.0"),
    ];
    for signing in &usual {
        assert_eq!(
            verify_both_ways(signing, |_| {}).await,
            (true, true),
            "{:?}",
            signing.signed
        );
    }
    let unusual = [
        with_header("x-amz-user-agent", "two  spaces"),
        with_header("x-amz-user-agent", " a space before"),
        with_header("x-amz-user-agent", "a\ttab"),
        with_header("x-amz-user-agent", ""),
        describe_key().with(|s| s.signed.reverse()),
        describe_key().with(|s| s.signed.push("host")),
        describe_key().with(|s| s.signed.push("not-there")),
        describe_key().with(|s| s.signed.retain(|name| *name != "x-amz-target")),
        describe_key().with(|s| s.signed.clear()),
        get_caller_identity().with(|s| s.signed.retain(|name| *name != "content-type")),
    ];
    let alterations: [fn(&mut ReceivedRequest); 8] = [
        |_| {},
        |r| r.body = Bytes::from_static(b"{}"),
        |r| r.set("x-amz-target", "TrentService.ScheduleKeyDeletion"),
        |r| r.set("host", "127.0.0.1:7206"),
        |r| r.set("x-amz-user-agent", "x"),
        |r| r.add("user-agent", "another"),
        |r| r.set("x-amz-date", "20150830T123601Z"),
        |r| drop(r.parts.headers.remove("x-amz-target")),
    ];
    for signing in usual.iter().chain(&unusual) {
        for (number, alter) in alterations.iter().enumerate() {
            let (usual, library) = verify_both_ways(signing, *alter).await;
            assert!(!usual || library, "alteration {number} of {:?}", signing.signed);
        }
    }
}
