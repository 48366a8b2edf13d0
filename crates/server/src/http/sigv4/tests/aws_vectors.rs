//! The test vectors that AWS publishes for Signature Version 4.

use super::*;
use scratchstack_aws_signature::KSecretKey;
use std::str::FromStr;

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

async fn verifies(signed: &str, required: &VecSignedHeaderRequirements) -> Result<(), Refusal> {
    let (parts, body) = parse(signed);
    let date = NaiveDate::from_ymd_opt(2015, 8, 30).unwrap();
    let key = <KSecretKey>::from_str(SECRET)
        .unwrap()
        .to_ksigning(date, "us-east-1", "service");
    let expected = Expected {
        region: "us-east-1",
        service: "service",
        required,
        now: VECTORS_AT,
    };
    verify_as(parts, body, &expected, key).await
}

#[tokio::test]
async fn aws_test_vectors_verify_only_when_unaltered() {
    let vectors: Vec<(&str, &str)> = VECTORS
        .split("=== ")
        .skip(1)
        .map(|vector| vector.trim_end().split_once('\n').unwrap())
        .collect();
    assert_eq!(vectors.len(), 25);
    let required =
        VecSignedHeaderRequirements::new(&["host", "x-amz-date"], &["content-type"], &[] as &[&str]);
    for (name, signed) in vectors {
        assert_eq!(verifies(signed, &required).await, Ok(()), "{name}");
        let (before, signature) = signed.split_once("Signature=").unwrap();
        let other = if signature.starts_with('0') { "1" } else { "0" };
        let altered = format!("{before}Signature={other}{}", &signature[1..]);
        assert!(
            matches!(verifies(&altered, &required).await, Err(Refusal::Mismatch(_))),
            "{name}"
        );
    }
}
