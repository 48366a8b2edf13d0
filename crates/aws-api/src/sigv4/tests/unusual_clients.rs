//! Signatures that no official SDK makes, but that cover everything on which a call depends.

use super::*;

/// Signs with `x-amz-content-sha256`, and with the true hash of the body in the canonical request.
fn declaring_hash(declared: &str) -> ReceivedRequest {
    let mut signing = describe_key();
    signing.set("x-amz-content-sha256", declared);
    signing.signed.insert(2, "x-amz-content-sha256");
    signing.sign()
}

/// Signs with the time in `Date` instead of `X-Amz-Date`.
fn dated(date: &str) -> ReceivedRequest {
    let mut signing = describe_key();
    signing.headers.retain(|(name, _)| *name != "x-amz-date");
    signing.set("date", date);
    signing.signed = vec!["host", "x-amz-target"];
    signing.sign()
}

fn changed(mut request: ReceivedRequest, change: impl FnOnce(&mut ReceivedRequest)) -> ReceivedRequest {
    change(&mut request);
    request
}

fn unusual_requests() -> Vec<(&'static str, ReceivedRequest)> {
    let usual = || describe_key().sign();
    let least_signed = describe_key().with(|s| s.signed = vec!["host", "x-amz-target"]);

    vec![
        ("an empty declared hash, as ExAws sends", declaring_hash("")),
        (
            "an empty header that a proxy has dropped",
            changed(declaring_hash(""), |r| {
                drop(r.parts.headers.remove("x-amz-content-sha256"))
            }),
        ),
        (
            "a declared hash that is not used",
            declaring_hash("UNSIGNED-PAYLOAD"),
        ),
        ("an unsigned X-Amz-Date", least_signed.sign()),
        (
            "an unsigned x-amz header",
            changed(usual(), |r| r.set("x-amz-api-version", "x")),
        ),
        (
            "an empty session token",
            changed(usual(), |r| r.set("x-amz-security-token", "")),
        ),
        (
            "an empty query string",
            changed(usual(), |r| r.parts.uri = Uri::from_static("/?")),
        ),
        (
            "an unknown parameter",
            changed(usual(), |r| {
                r.set("authorization", &format!("{}, Other=1", r.authorization()))
            }),
        ),
        ("Date in the basic format", dated("20150830T123600Z")),
        ("Date in HTTP's format", dated("Sun, 30 Aug 2015 12:36:00 GMT")),
    ]
}

#[test]
fn unusual_signatures_are_accepted() {
    for (case, request) in unusual_requests() {
        assert_eq!(summary(request.verified()), "accepted", "{case}");
    }
}

#[test]
fn unusual_signatures_still_cover_body_operation_and_time() {
    let alterations: [fn(&mut ReceivedRequest); 3] = [
        |r| r.body = Bytes::from_static(b"{}"),
        |r| r.set("x-amz-target", "TrentService.ScheduleKeyDeletion"),
        |r| r.set("x-amz-date", "20150830T123601Z"),
    ];

    for (case, request) in unusual_requests() {
        for alter in alterations {
            let result = changed(request.clone(), alter).verified();
            assert!(matches!(result, Err(Refusal::Mismatch(_))), "{case}: {result:?}");
        }

        let late = summary(request.verified_at(VECTORS_AT.plus_ms(6 * MINUTE_MS)));
        assert!(late.contains("Signature expired"), "{case}: {late}");
    }
}
