//! Tests which documents are accepted, and the error locations of those that are rejected.

use crate::{Document, Kind, PrincipalName, counted_length};

/// A document whose one statement has these members.
fn with(statement: &str) -> String {
    format!(r#"{{"Version":"2012-10-17","Statement":[{{{statement}}}]}}"#)
}

const IDENTITY: &str = r#""Effect":"Allow","Action":"kms:*","Resource":"*""#;
const KEY: &str = r#""Effect":"Allow","Principal":"*","Action":"kms:*","Resource":"*""#;
const TRUST: &str = r#""Effect":"Allow","Principal":"*","Action":"sts:AssumeRole""#;

#[track_caller]
fn assert_rejected(text: &str, kind: Kind, location: &str) {
    let error = Document::parse(text, kind).expect_err(text).to_string();
    assert!(error.starts_with(location), "{error}");
    assert!(!error.contains('\n') && error.len() < 500, "{error}");
}

#[test]
fn each_kind_of_document_has_its_own_elements() {
    assert!(Document::parse(&with(IDENTITY), Kind::Identity).is_ok());
    assert!(Document::parse(&with(KEY), Kind::Key).is_ok());
    assert!(Document::parse(&with(TRUST), Kind::Trust).is_ok());
    assert_rejected(
        &with(KEY),
        Kind::Identity,
        "Statement[0]: an identity policy cannot have a Principal",
    );
    assert_rejected(&with(TRUST), Kind::Identity, "Statement[0]");
    assert_rejected(&with(IDENTITY), Kind::Key, "Statement[0]: Principal is missing");
    assert_rejected(
        &with(KEY),
        Kind::Trust,
        "Statement[0]: a trust policy cannot have a Resource",
    );
    let without_resource = with(r#""Effect":"Allow","Action":"kms:*""#);
    assert_rejected(
        &without_resource,
        Kind::Identity,
        "Statement[0]: Resource is missing",
    );
}

#[test]
fn single_statement_id_and_empty_condition_are_accepted() {
    for text in [
        format!(r#"{{"Statement":{{{IDENTITY}}}}}"#),
        format!(r#"{{"Id":"a b","Version":"2008-10-17","Statement":[{{{IDENTITY}}},{{{IDENTITY}}}]}}"#),
        format!(" \n{{\"Statement\":[{{{IDENTITY},\"Condition\":{{}}}}]}}\t"),
    ] {
        assert!(Document::parse(&text, Kind::Identity).is_ok(), "{text}");
    }
}

#[test]
fn invalid_policies_are_rejected_with_their_location() {
    let statement = |members: &str| with(&format!("{IDENTITY},{members}"));
    for (text, location) in [
        (String::new(), "EOF"),
        ("[]".into(), "a policy must be a JSON object"),
        ("{}".into(), "Statement is missing"),
        (r#"{"Statement":[]}"#.into(), "Statement: the list is empty"),
        (
            r#"{"Statement":["Deny"]}"#.into(),
            "Statement[0]: a statement must be an object",
        ),
        (with(IDENTITY) + "x", "trailing characters at line 1"),
        (with(IDENTITY).replace("2012", "2026"), "Version: "),
        (
            with(IDENTITY).replace("\"2012-10-17\"", "20121017"),
            "Version: expected a string",
        ),
        (
            with(IDENTITY).replace("Version", "Versions"),
            "\"Versions\" is not a valid element of a policy",
        ),
        (with(IDENTITY).replace("Allow", "allow"), "Statement[0].Effect: "),
        (
            with(IDENTITY).replace("kms:*", "k*:*"),
            "Statement[0].Action: \"k*:*\" has an invalid service prefix",
        ),
        (
            with(IDENTITY).replace("\"kms:*\"", "[]"),
            "Statement[0].Action: the list is empty",
        ),
        (
            with(IDENTITY).replace("\"kms:*\"", "[\"kms:*\",7]"),
            "Statement[0].Action[1]: expected a string",
        ),
        (
            with(IDENTITY).replace("\"*\"", "\"key/1\""),
            "Statement[0].Resource: ",
        ),
        (
            with(IDENTITY).replace("\"*\"", "\"arn:aws:kms:${aws:a}:1:key/1\""),
            "Statement[0].Resource: ",
        ),
        (
            statement(r#""Effect":"Deny""#),
            "\"Effect\" appears twice at line 1",
        ),
        (
            statement(r#""effect":"Deny""#),
            "Statement[0]: \"effect\" is not a valid element",
        ),
        (
            statement(r#""NotAction":"kms:Sign""#),
            "Statement[0]: a statement cannot have both Action and NotAction",
        ),
        (statement(r#""Sid":"a b""#), "Statement[0].Sid: "),
        (statement(r#""Condition":[]"#), "Statement[0].Condition: "),
        (
            statement(r#""Condition":{"Bool":{"aws:x":"2"}}"#),
            "Statement[0].Condition.Bool.aws:x: ",
        ),
    ] {
        assert_rejected(&text, Kind::Identity, location);
    }
}

#[test]
fn duplicate_sids_are_rejected_in_identity_policies() {
    let twice = format!(r#"{{"Statement":[{{"Sid":"a",{IDENTITY}}},{{"Sid":"a",{IDENTITY}}}]}}"#);
    assert_rejected(&twice, Kind::Identity, "two statements have the Sid \"a\"");
}

#[test]
fn allow_with_not_principal_is_rejected() {
    let text = with(
        &KEY.replace("Principal", "NotPrincipal")
            .replace("\"*\",", "{\"AWS\":\"111122223333\"},"),
    );
    assert_rejected(
        &text,
        Kind::Key,
        "Statement[0]: NotPrincipal requires the effect Deny",
    );
    assert!(Document::parse(&text.replace("Allow", "Deny"), Kind::Key).is_ok());
}

#[test]
fn wildcard_not_principal_is_rejected() {
    let text = with(&KEY.replace("Allow", "Deny").replace("Principal", "NotPrincipal"));
    assert_rejected(&text, Kind::Key, "Statement[0].NotPrincipal: ");
}

#[test]
fn key_policies_reject_resource_tag_and_alias_conditions() {
    for condition in [
        r#"{"StringEquals":{"aws:ResourceTag/team":"red"}}"#,
        r#"{"StringEquals":{"aws:username":"${AWS:resourcetag/team}"}}"#,
        r#"{"ForAnyValue:StringEquals":{"KMS:ResourceAliases":"alias/a"}}"#,
    ] {
        assert_rejected(
            &with(&format!("{KEY},\"Condition\":{condition}")),
            Kind::Key,
            "Statement[0]: ",
        );
        let identity = with(&format!("{IDENTITY},\"Condition\":{condition}"));
        assert!(Document::parse(&identity, Kind::Identity).is_ok());
    }
}

#[test]
fn key_policies_reject_for_all_values_on_single_valued_keys() {
    for key in ["kms:EncryptionContext:Department", "aws:RequestTag/team"] {
        let condition = format!(r#"{KEY},"Condition":{{"ForAllValues:StringEquals":{{"{key}":"IT"}}}}"#);
        assert_rejected(&with(&condition), Kind::Key, "Statement[0]: ");
        let any = condition.replace("ForAllValues", "ForAnyValue");
        assert!(Document::parse(&with(&any), Kind::Key).is_ok());
    }
}

#[test]
fn document_lists_its_principals_keys_and_sids() {
    let text = r#"{"Version":"2012-10-17","Statement":[
        {"Sid":"first one","Effect":"Allow","Principal":{"AWS":["444455556666","AIDAEXAMPLE"]},"Action":"*","Resource":"*"},
        {"Effect":"Deny","NotPrincipal":{"Service":"s3.amazonaws.com","AWS":"arn:aws:iam::444455556666:root"},
         "Action":"*","Resource":"arn:aws:kms:::${aws:UserID}","Condition":{"StringLike":{"aws:SourceArn":"${aws:username}"}}}]}"#;
    let document = Document::parse(text, Kind::Key).unwrap();
    let principals: Vec<_> = document.principals().cloned().collect();
    assert_eq!(
        principals,
        [
            PrincipalName::Account("444455556666".into()),
            PrincipalName::Id("AIDAEXAMPLE".into()),
            PrincipalName::Service("s3.amazonaws.com".into()),
        ]
    );
    assert_eq!(document.version(), "2012-10-17");
    let keys: Vec<_> = document.condition_keys().collect();
    assert_eq!(keys, ["aws:sourcearn", "aws:userid", "aws:username"]);
    assert_eq!(
        (document.sid(0), document.sid(1), document.sid(2)),
        (Some("first one"), None, None)
    );
    assert_eq!(format!("{document:?}"), format!("Document({} bytes)", text.len()));
}

#[test]
fn white_space_counts_in_strings_only() {
    assert_eq!(counted_length("{ \"a b\" :\n\t[ 1 ] }"), "{\"a b\":[1]}".len());
    assert_eq!(counted_length(r#""ab" "#), 4);
    assert_eq!(counted_length(r#""\"  ""#), 6);
    assert_eq!(
        counted_length(r#" "\" \\" "ä ö" "#),
        r#""\" \\""ä ö""#.chars().count()
    );
}
