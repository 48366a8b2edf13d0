//! The test vectors that AWS publishes for Signature Version 4.

use super::*;

const VECTORS: &str = include_str!("../vectors.txt");

fn parse(signed: &str) -> (Parts, Bytes) {
    let (head, body) = signed.split_once("\n\n").unwrap_or((signed, ""));
    let mut lines = head.lines();
    let first = lines.next().unwrap();
    let mut words = first.split(' ');
    let (method, uri) = (words.next().unwrap(), words.next().unwrap());
    let mut request = Request::builder().method(method).uri(uri);
    for line in lines {
        let (name, value) = line.split_once(':').unwrap();
        request = request.header(name, value.trim());
    }
    let (parts, ()) = request.body(()).unwrap().into_parts();
    (parts, Bytes::from(body.to_owned()))
}

/// Checks only the signature, because the API would reject the access key and service of the vectors.
fn verifies(signed: &str) -> bool {
    let (parts, body) = parse(signed);
    let authorization = parts.headers["authorization"].to_str().unwrap();
    let (_, parameters) = authorization.split_once("SignedHeaders=").unwrap();
    let (names, signature) = parameters.split_once(", Signature=").unwrap();
    let names: Vec<&str> = names.split(';').collect();
    let signature = auth_headers::signature_bytes(signature).unwrap();
    let date = Date::new(2015, 8, 30).unwrap();
    let key = SigningKey::derive(&test_secret().unwrap(), date, "us-east-1", "service").unwrap();
    let body_sha256 = canonical_request::sha256_hex(&body);
    verify::check_signature(&parts, &names, &body_sha256, &signature, &key).is_ok()
}

#[test]
fn aws_test_vectors_verify_only_when_unaltered() {
    let vectors: Vec<(&str, &str)> = VECTORS
        .split("=== ")
        .skip(1)
        .map(|vector| vector.trim_end().split_once('\n').unwrap())
        .collect();
    assert_eq!(vectors.len(), 25);
    for (name, signed) in vectors {
        // These vectors normalize a path that the API rejects before it looks at the signature.
        if name.starts_with("get-relative") || name.starts_with("get-slash") {
            let mut request = describe_key().sign();
            request.parts.uri = parse(signed).0.uri;
            let expected = Refusal::WrongEndpoint("The request path must be /.");
            assert_eq!(request.verified(), Err(expected), "{name}");
            continue;
        }
        assert!(verifies(signed), "{name}");
        let (before, signature) = signed.split_once("Signature=").unwrap();
        let other = if signature.starts_with('0') { "1" } else { "0" };
        let altered = format!("{before}Signature={other}{}", &signature[1..]);
        assert!(!verifies(&altered), "{name}");
    }
}
