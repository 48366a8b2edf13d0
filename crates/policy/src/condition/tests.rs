use super::{Truth, parse};
use crate::budget::Context;
use crate::json::Json;
use crate::template::Variables;
use crate::tests::TestFacts;

fn holds(condition: &str) -> Truth {
    let known = TestFacts::new(&[
        ("aws:username", "alice"),
        ("aws:principalarn", "arn:aws:iam::111122223333:user/alice"),
        ("aws:currenttime", "2026-12-24T18:00:00Z"),
        ("aws:sourcearn", "arn:aws:logs:us-east-1:111122223333:log-group:a"),
        ("aws:sourceip", "203.0.113.77"),
        ("aws:securetransport", "true"),
        ("kms:encryptioncontext:level", "7"),
    ]);
    let known = known
        .and_many("aws:tagkeys", &["Owner", "Team"])
        .and_many("kms:grantoperations", &[]);
    let conditions = parse(&Json::parse(condition).unwrap(), Variables::Replaced).unwrap();
    let mut context = Context::new(&known);
    let hold = conditions
        .iter()
        .map(|condition| condition.holds(&mut context).unwrap());
    hold.min().unwrap_or(Truth::True)
}

#[track_caller]
fn hold(conditions: &[&str]) {
    for condition in conditions {
        assert_eq!(holds(condition), Truth::True, "{condition}");
    }
}

#[track_caller]
fn fail(conditions: &[&str]) {
    for condition in conditions {
        assert_eq!(holds(condition), Truth::False, "{condition}");
    }
}

#[test]
fn each_operator_applies_its_comparison() {
    hold(&[
        r#"{"StringEquals":{"aws:username":"alice"}}"#,
        r#"{"StringEqualsIgnoreCase":{"aws:username":"ALICE"}}"#,
        r#"{"StringLike":{"aws:username":"al*"}}"#,
        r#"{"NumericGreaterThan":{"kms:EncryptionContext:level":6.5}}"#,
        r#"{"NumericLessThanEquals":{"kms:EncryptionContext:level":"7.0"}}"#,
        r#"{"DateLessThan":{"aws:CurrentTime":"2026-12-25"}}"#,
        r#"{"DateEquals":{"aws:CurrentTime":"2026-12-24T19:00:00+01:00"}}"#,
        r#"{"Bool":{"aws:SecureTransport":true}}"#,
        r#"{"BinaryEquals":{"aws:username":"YWxpY2U="}}"#,
        r#"{"IpAddress":{"aws:SourceIp":["10.0.0.0/8","203.0.113.0/24"]}}"#,
        r#"{"ArnLike":{"aws:PrincipalArn":"arn:aws:iam::*:user/*"}}"#,
        r#"{"ArnEquals":{"aws:PrincipalArn":"${aws:PrincipalArn}"}}"#,
    ]);
    fail(&[
        r#"{"StringEquals":{"aws:username":"al*"}}"#,
        r#"{"StringLike":{"aws:username":"Al*"}}"#,
        r#"{"NumericGreaterThan":{"kms:EncryptionContext:level":7}}"#,
        r#"{"Bool":{"aws:SecureTransport":"false"}}"#,
        r#"{"ArnLike":{"aws:PrincipalArn":"arn:*:user/alice:::"}}"#,
    ]);
}

#[test]
fn arn_wildcard_spans_colons_only_in_the_resource_part() {
    hold(&[r#"{"ArnLike":{"aws:SourceArn":"arn:aws:logs:us-east-1:*:*"}}"#]);
    fail(&[r#"{"ArnLike":{"aws:SourceArn":"arn:aws:logs:us-east-1:*:a"}}"#]);
}

#[test]
fn a_negated_operator_holds_if_none_of_its_values_matches() {
    hold(&[r#"{"StringNotEquals":{"aws:username":["bob","carol"]}}"#]);
    fail(&[
        r#"{"StringNotEquals":{"aws:username":["bob","alice"]}}"#,
        r#"{"NotIpAddress":{"aws:SourceIp":"203.0.113.0/24"}}"#,
        r#"{"ArnNotLike":{"aws:PrincipalArn":"arn:aws:iam::*:user/*"}}"#,
    ]);
}

#[test]
fn absent_key_fails_positive_and_passes_negated_operators() {
    hold(&[
        r#"{"StringNotEquals":{"aws:nobody":"x"}}"#,
        r#"{"StringEqualsIfExists":{"aws:nobody":"x"}}"#,
        r#"{"StringNotEqualsIfExists":{"aws:nobody":"x"}}"#,
        r#"{"Null":{"aws:nobody":"true"}}"#,
        r#"{"Null":{"aws:username":false}}"#,
        r#"{"ForAllValues:StringEquals":{"aws:nobody":"x"}}"#,
        r#"{"ForAnyValue:StringEqualsIfExists":{"aws:nobody":"x"}}"#,
    ]);
    fail(&[
        r#"{"StringEquals":{"aws:nobody":"x"}}"#,
        r#"{"StringLike":{"aws:nobody":"*"}}"#,
        r#"{"StringEqualsIfExists":{"aws:username":"x"}}"#,
        r#"{"Null":{"aws:nobody":"false"}}"#,
        r#"{"ForAnyValue:StringEquals":{"aws:nobody":"x"}}"#,
        r#"{"ForAnyValue:StringNotEquals":{"aws:nobody":"x"}}"#,
    ]);
}

#[test]
fn multivalued_keys_require_a_set_operator() {
    hold(&[
        r#"{"ForAllValues:StringLike":{"aws:TagKeys":["O*","Team","Cost"]}}"#,
        r#"{"ForAnyValue:StringEquals":{"aws:TagKeys":["Team","Cost"]}}"#,
        r#"{"ForAnyValue:StringNotEquals":{"aws:TagKeys":"Team"}}"#,
    ]);
    fail(&[
        r#"{"ForAllValues:StringEquals":{"aws:TagKeys":"Team"}}"#,
        r#"{"ForAllValues:StringNotEquals":{"aws:TagKeys":"Team"}}"#,
        r#"{"ForAnyValue:StringEquals":{"aws:TagKeys":"team"}}"#,
    ]);
    for without in [
        r#"{"StringEquals":{"aws:TagKeys":["Owner","Team"]}}"#,
        r#"{"StringNotEquals":{"aws:TagKeys":"Cost"}}"#,
    ] {
        assert_eq!(holds(without), Truth::Unknown, "{without}");
    }
}

#[test]
fn empty_list_counts_as_absent() {
    hold(&[
        r#"{"Null":{"kms:GrantOperations":"true"}}"#,
        r#"{"ForAllValues:StringEquals":{"kms:GrantOperations":"Sign"}}"#,
    ]);
    fail(&[r#"{"ForAnyValue:StringEquals":{"kms:GrantOperations":"Sign"}}"#]);
}

#[test]
fn operators_and_keys_must_all_hold() {
    hold(&[
        "{}",
        r#"{"StringEquals":{"aws:username":"alice"},"Bool":{"aws:SecureTransport":"true"}}"#,
    ]);
    fail(&[
        r#"{"StringEquals":{"aws:username":"alice"},"Bool":{"aws:SecureTransport":"false"}}"#,
        r#"{"StringEquals":{"aws:username":"alice","aws:nobody":"x"}}"#,
    ]);
}

#[test]
fn key_names_ignore_case_including_encryption_context_keys() {
    hold(&[
        r#"{"StringEquals":{"AWS:UserName":"alice"}}"#,
        r#"{"StringEquals":{"kms:EncryptionContext:LEVEL":"7"}}"#,
    ]);
}

#[test]
fn value_of_the_wrong_type_evaluates_to_unknown() {
    for condition in [
        r#"{"NumericGreaterThan":{"aws:username":5}}"#,
        r#"{"NumericNotEquals":{"aws:username":5}}"#,
        r#"{"DateGreaterThan":{"aws:username":"2026"}}"#,
        r#"{"NotIpAddress":{"aws:username":"10.0.0.0/8"}}"#,
        r#"{"Bool":{"aws:username":"false"}}"#,
        r#"{"ForAnyValue:NumericEquals":{"aws:TagKeys":5}}"#,
    ] {
        assert_eq!(holds(condition), Truth::Unknown, "{condition}");
    }
    fail(&[r#"{"NumericGreaterThan":{"aws:username":5},"StringEquals":{"aws:username":"bob"}}"#]);
}

#[test]
fn invalid_conditions_are_rejected_with_their_location() {
    for (condition, location) in [
        (r#"["StringEquals"]"#, "expected an object"),
        (
            r#"{"StringEqual":{"aws:username":"alice"}}"#,
            "\"StringEqual\" is not a valid condition operator",
        ),
        (
            r#"{"stringequals":{"aws:username":"alice"}}"#,
            "\"stringequals\" is not a valid",
        ),
        (
            r#"{"StrіngEquals":{"aws:username":"alice"}}"#,
            "\"StrіngEquals\" is not a valid",
        ),
        (
            r#"{"ForEachValue:StringEquals":{"aws:username":"alice"}}"#,
            "\"ForEachValue",
        ),
        (r#"{"NullIfExists":{"aws:username":"true"}}"#, "\"NullIfExists\""),
        (r#"{"StringEquals":"alice"}"#, "StringEquals: expected an object"),
        (
            r#"{"StringEquals":{"username":"alice"}}"#,
            "StringEquals.username: \"username\" is not a valid condition key",
        ),
        (
            r#"{"StringEquals":{"aws:usеrname":"alice"}}"#,
            "StringEquals.aws:usеrname",
        ),
        (
            r#"{"StringEquals":{"aws:username":[]}}"#,
            "StringEquals.aws:username: the list is empty",
        ),
        (
            r#"{"StringEquals":{"aws:username":["a",null]}}"#,
            "StringEquals.aws:username[1]: ",
        ),
        (
            r#"{"StringEquals":{"aws:username":{"a":"b"}}}"#,
            "StringEquals.aws:username: ",
        ),
        (
            r#"{"StringEquals":{"aws:username":"a","aws:UserName":"b"}}"#,
            "StringEquals: \"aws:username\" appears twice",
        ),
        (
            r#"{"NumericEquals":{"aws:x":"ten"}}"#,
            "NumericEquals.aws:x: \"ten\" is not a number",
        ),
        (r#"{"DateEquals":{"aws:x":"tomorrow"}}"#, "DateEquals.aws:x"),
        (r#"{"Bool":{":x":"true"}}"#, "Bool.:x"),
        (r#"{"Bool":{"aws:":"true"}}"#, "Bool.aws:"),
        (
            r#"{"Bool":{"aws:PrincipalTag/":"true"}}"#,
            "Bool.aws:PrincipalTag/",
        ),
        (r#"{"Bool":{"aws:x":"yes"}}"#, "Bool.aws:x"),
        (r#"{"Null":{"aws:x":"maybe"}}"#, "Null.aws:x"),
        (r#"{"BinaryEquals":{"aws:x":"x"}}"#, "BinaryEquals.aws:x"),
        (r#"{"IpAddress":{"aws:x":"10.0.0.0/99"}}"#, "IpAddress.aws:x"),
        (r#"{"ArnLike":{"aws:x":"*"}}"#, "ArnLike.aws:x"),
    ] {
        let error = parse(&Json::parse(condition).unwrap(), Variables::Replaced).unwrap_err();
        assert!(error.to_string().starts_with(location), "{error}");
    }
}
