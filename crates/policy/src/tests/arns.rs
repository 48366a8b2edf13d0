//! Malformed ARNs are rejected when a policy is submitted, and still load when it is stored.

use crate::{Document, Kind, without_empty_principal_lists};

fn deny_on(resource: &str) -> String {
    let statement = format!(r#"{{"Effect":"Deny","Action":"*","Resource":["*","{resource}"]}}"#);
    format!(r#"{{"Version":"2012-10-17","Statement":{statement}}}"#)
}

#[test]
fn malformed_arns_are_rejected_on_submission_only() {
    for (arn, cause) in [
        ("arn:asw:kms:us-east-1:111122223333:key/*", "unknown partition"),
        ("arn:AWS:kms:*:*:*", "unknown partition"),
        ("arn:asw*", "unknown partition"),
        ("arn::kms:*:*:*", "unknown partition"),
        ("arn:kms:us-east-1:111122223333:key/*", "unknown partition"),
        ("arn:aws::us-east-1:111122223333:key/*", "no service"),
        ("arn:aws:iam:us-east-1:111122223333:role/a", "has a region"),
        ("arn:aws:iam:111122223333:role/a", "has a region"),
        ("arn:aws:iam::role/a", "lacks a part"),
        ("arn:aws:iam::111122223333:roles/a", "no IAM resource type"),
        ("arn:aws:iam::*:roles/a", "no IAM resource type"),
        ("arn:aws:iam::111122223333:", "no IAM resource type"),
    ] {
        assert!(Document::parse(&deny_on(arn), Kind::Identity).is_ok(), "{arn}");
        let error = Document::parse_submitted(&deny_on(arn), Kind::Identity).expect_err(arn);
        let error = error.to_string();
        assert!(
            error.starts_with("Statement[0].Resource: ") && error.contains(cause),
            "{error}"
        );
    }
}

#[test]
fn arns_that_aws_accepts_or_that_can_match_are_accepted() {
    for arn in [
        "arn:*",
        "arn:aws:kms",
        "arn:*:kms:*:*:key/*",
        "arn:*::111122223333:role/a",
        "arn:aws*:iam::*:role/a",
        "arn:aws-us-gov:kms:us-gov-west-1:111122223333:key/a",
        "arn:aws:s3:::bucket/*",
        "arn:aws:iam::*",
        "arn:aws:iam:*:role/a",
        "arn:aws:iam:*:*:role/a",
        "arn:aws:iam::*:*",
        "arn:aws:iam::*:root",
        "arn:aws:iam::aws:policy/ReadOnlyAccess",
        "arn:aws:iam::*:user/${aws:username}",
        "arn:aws:iam::*:${aws:PrincipalTag/resource}",
        "arn:aws:sts::111122223333:assumed-role/a/*",
    ] {
        assert!(
            Document::parse_submitted(&deny_on(arn), Kind::Identity).is_ok(),
            "{arn}"
        );
    }
}

#[test]
fn empty_principal_lists_are_accepted_and_not_stored() {
    let trust = |principal| {
        format!(r#"{{"Statement":[{{"Action":"sts:AssumeRole","Effect":"Allow","Principal":{principal}}}]}}"#)
    };
    let submitted = trust(r#"{"AWS":"111122223333","Service":[]}"#);
    assert!(Document::parse_submitted(&submitted, Kind::Trust).is_ok());
    assert_eq!(
        without_empty_principal_lists(submitted),
        trust(r#"{"AWS":"111122223333"}"#)
    );
    let spaced = trust(r#"{ "AWS": "111122223333" }"#);
    assert_eq!(without_empty_principal_lists(spaced.clone()), spaced);
}
