//! Checks that the fast path accepts nothing that the library would reject.

use super::*;

/// Whether a request is recognized without the library, and whether the library takes it.
async fn both_judge(signing: &Signing, alter: fn(&mut Arrived)) -> (bool, bool) {
    let mut request = signing.sign();
    alter(&mut request);
    let protocol = protocol(&request.parts.headers, request.parts.uri.query());
    let Ok(claim) = claim_of(&mut request.parts, protocol, &region(), VECTORS_AT) else {
        return (false, false);
    };
    let wanted = derived_for(1, claim.signed_at.date_naive(), claim.service);
    let key = SigningKeys::new(region()).get_or_derive(wanted, opened).unwrap();
    let body_sha256 = usual::sha256_hex(&request.body);
    let region = region();
    let expected = Expected::of(claim.service, &region, VECTORS_AT);
    let usual = usual::is_right(&request.parts, &body_sha256, &claim, &expected, &key);
    let library = verify_as(request.parts, request.body, &expected, key).await;
    (usual, library.is_ok())
}

#[tokio::test]
async fn what_is_recognized_without_the_library_is_what_it_would_take() {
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
            both_judge(signing, |_| {}).await,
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
    let alterations: [fn(&mut Arrived); 8] = [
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
            let (usual, library) = both_judge(signing, *alter).await;
            assert!(!usual || library, "alteration {number} of {:?}", signing.signed);
        }
    }
}
