//! Tests the findings for policies that are valid but cannot have their apparent effect.

use crate::{Environment, FINDINGS_MAX, Finding, Impact, KeyValues, Kind, PrincipalName, Problem, check};

const KEY_ARN: &str = "arn:aws:kms:us-east-1:111122223333:key/5a5a5a5a-5a5a-5a5a-5a5a-5a5a5a5a5a5a";
const ALLOW: &str = r#""Effect":"Allow","Action":"kms:Encrypt","Resource":"*""#;

/// One region with a few actions. It has no organizations, no MFA and no user `nobody`.
struct TestEnvironment {
    actions: [String; 6],
    regions: [String; 1],
}

impl Environment for TestEnvironment {
    fn actions(&self, _: Kind) -> &[String] {
        &self.actions
    }

    fn key_values(&self, key: &str, _: &[&str], _: Kind) -> KeyValues {
        match key {
            "aws:principalorgid" => KeyValues::Absent("is never present"),
            "aws:multifactorauthpresent" => KeyValues::OneOf(vec!["false".to_owned()]),
            _ => KeyValues::Any,
        }
    }

    fn missing_principal(&self, name: &PrincipalName) -> Option<String> {
        let is_missing = matches!(name, PrincipalName::Arn(arn) if arn.ends_with("/nobody"));
        is_missing.then(|| "nobody does not exist".to_owned())
    }

    fn regions(&self) -> &[String] {
        &self.regions
    }
}

fn policy(statement: &str) -> String {
    format!(r#"{{"Version":"2012-10-17","Statement":[{{{statement}}}]}}"#)
}

fn findings(text: &str, kind: Kind) -> Vec<Finding> {
    let actions = [
        "iam:getrole",
        "kms:createalias",
        "kms:decrypt",
        "kms:encrypt",
        "kms:kmipget",
        "sts:assumerole",
    ];
    let environment = TestEnvironment {
        actions: actions.map(str::to_owned),
        regions: ["us-east-1".to_owned()],
    };
    check(text, kind, (kind == Kind::Key).then_some(KEY_ARN), &environment)
}

/// Asserts that a policy has one finding, whose message contains `expected`, or none if that is empty.
#[track_caller]
fn assert_finding(text: &str, kind: Kind, problem: Problem, expected: &str) {
    match findings(text, kind).as_slice() {
        [] if expected.is_empty() => {}
        [one] if !expected.is_empty() && one.problem == problem && one.message.contains(expected) => {}
        other => panic!("{text}: expected {expected:?}, found {other:?}"),
    }
}

#[test]
fn policy_that_would_be_rejected_is_reported() {
    assert_finding("{}", Kind::Identity, Problem::Rejected, "Statement is missing");
    let malformed = policy(&ALLOW.replace(r#""*""#, r#""arn:asw:kms:*:*:*""#));
    assert_finding(&malformed, Kind::Identity, Problem::Rejected, "unknown partition");
    let open = policy(r#""Effect":"Allow","Principal":{"Federated":"issuer.example"},"Action":"sts:*""#);
    let expected = r#"admits every token of "issuer.example""#;
    assert_finding(&open, Kind::Trust, Problem::Rejected, expected);
}

#[test]
fn findings_locate_their_statement_and_are_limited() {
    let unknown = ALLOW.replace("Encrypt", "Encrpyt");
    let more = format!("}},{{{unknown}").repeat(FINDINGS_MAX);
    let found = findings(
        &policy(&format!(r#"{ALLOW}}},{{"Sid":"a",{unknown}{more}"#)),
        Kind::Identity,
    );
    assert_eq!(found.len(), FINDINGS_MAX);
    let first = &found[0];
    assert_eq!(
        (first.statement, first.sid.as_deref(), first.problem.as_str()),
        (Some(1), Some("a"), "Action")
    );
}

#[test]
fn unknown_actions_are_reported_unless_they_are_harmless() {
    for (actions, expected) in [
        (r#""Action":["KMS:En*","*"]"#, ""),
        (r#""NotAction":"kms:Encrypt""#, ""),
        (r#""Action":["kms:Encrypt","s3:GetObject"]"#, ""),
        (
            r#""Action":["kms:Encrypt","KMS:Decrpyt"]"#,
            r#""KMS:Decrpyt": no such action applies here"#,
        ),
        (
            r#""Action":["kms:Encrypt","kms:*Object"]"#,
            r#""kms:*Object": no such action applies here"#,
        ),
        (
            r#""Action":["s3:A","s3:B"]"#,
            r#""s3:A", "s3:B": no such action applies here, so the statement never matches"#,
        ),
        (
            r#""Action":["s3:A","s3:B","s3:C","s3:D"]"#,
            r#""s3:A" and 3 more: "#,
        ),
        (r#""NotAction":"*""#, "the statement: no such action applies here"),
    ] {
        let text = policy(&format!(r#""Effect":"Deny",{actions},"Resource":"*""#));
        assert_finding(&text, Kind::Identity, Problem::Action, expected);
    }
}

#[test]
fn principals_that_no_caller_can_be_are_reported() {
    for (principal, expected) in [
        (r#"{"AWS":"arn:aws:iam::111122223333:user/alice"}"#, ""),
        (
            r#"{"AWS":"arn:aws:iam::111122223333:user/nobody"}"#,
            "nobody does not exist",
        ),
        (
            r#"{"Federated":"issuer.example"}"#,
            "only trust policies can name",
        ),
    ] {
        let text = policy(&format!(r#"{ALLOW},"Principal":{principal}"#));
        assert_finding(&text, Kind::Key, Problem::Principal, expected);
    }
}

#[test]
fn variables_are_reported_if_the_version_has_none() {
    for statement in [
        ALLOW.replace(r#""*""#, r#""arn:aws:kms:*:*:key/${aws:username}""#),
        format!(r#"{ALLOW},"Condition":{{"StringEquals":{{"aws:UserAgent":"${{aws:username}}"}}}}"#),
    ] {
        let text = policy(&statement);
        assert_finding(&text, Kind::Identity, Problem::Version, "");
        let old = text.replace("2012", "2008");
        assert_finding(
            &old,
            Kind::Identity,
            Problem::Version,
            "is compared as literal text",
        );
    }
}

#[test]
fn constant_conditions_are_reported_with_their_effect_on_access() {
    let (never, always) = (
        r#"{"StringEquals":{"aws:PrincipalOrgID":"o-1"}}"#,
        r#"{"StringNotEquals":{"aws:PrincipalOrgID":"o-1"}}"#,
    );
    for (effect, condition, expected, widens_access) in [
        (
            "Allow",
            never,
            "is never present, so the Allow never matches",
            false,
        ),
        ("Deny", never, "is never present, so the Deny never matches", true),
        ("Allow", always, "always true and restricts nothing", true),
        (
            "Deny",
            always,
            "always true and exempts no request from the Deny",
            false,
        ),
        (
            "Allow",
            r#"{"Bool":{"aws:MultiFactorAuthPresent":"true"}}"#,
            r#"can only have the values ["false"] here"#,
            false,
        ),
        (
            "Deny",
            r#"{"StringEquals":{"aws:username":"${aws:PrincipalOrgID}"}}"#,
            r#"the variable "aws:principalorgid" is never present"#,
            true,
        ),
        (
            "Deny",
            r#"{"ArnLike":{"aws:PrincipalArn":"arn:aws:iam::*:roles/a"}}"#,
            "has no IAM resource type",
            false,
        ),
    ] {
        let text = policy(&format!(
            r#"{},"Condition":{condition}"#,
            ALLOW.replace("Allow", effect)
        ));
        assert_finding(&text, Kind::Identity, Problem::Condition, expected);
        assert_eq!(
            findings(&text, Kind::Identity)[0].impact == Impact::Widens,
            widens_access,
            "{text}"
        );
    }
}

#[test]
fn only_a_condition_that_stops_every_ordinary_caller_is_a_lockout() {
    let outside = r#""StringNotEquals":{"aws:PrincipalOrgID":"o-1"}"#;
    let inside = r#""StringEquals":{"aws:PrincipalOrgID":"o-1"}"#;
    let statement = |effect: &str, principal: &str, action: &str, condition: &str| {
        format!(
            r#""Effect":"{effect}","Principal":{principal},"Action":"{action}","Resource":"*","Condition":{{{condition}}}"#
        )
    };
    let beside_allow = |other: String| policy(&format!(r#"{ALLOW},"Principal":"*"}},{{{other}"#));
    let deny_all =
        |more: &str| beside_allow(statement("Deny", r#""*""#, "kms:*", &format!("{outside}{more}")));
    let clerk = r#"{"AWS":"arn:aws:iam::111122223333:user/clerk"}"#;
    let service = r#"{"Service":"logs.amazonaws.com"}"#;

    for (text, expected) in [
        (deny_all(""), Impact::LocksOut),
        (
            deny_all(r#","Bool":{"aws:PrincipalIsAWSService":"false"}"#),
            Impact::LocksOut,
        ),
        (
            deny_all(r#","StringNotLike":{"aws:PrincipalAccount":"111122223333"}"#),
            Impact::Narrows,
        ),
        (
            beside_allow(statement("Deny", clerk, "kms:*", outside)),
            Impact::Narrows,
        ),
        (
            beside_allow(statement("Deny", r#""*""#, "kms:CreateAlias", outside)),
            Impact::Narrows,
        ),
        (
            policy(&statement("Allow", r#""*""#, "kms:*", inside)),
            Impact::LocksOut,
        ),
        (
            beside_allow(statement("Allow", r#""*""#, "kms:*", inside)),
            Impact::Narrows,
        ),
        (
            beside_allow(statement("Allow", service, "kms:*", inside)),
            Impact::Harmless,
        ),
    ] {
        let impacts = Vec::from_iter(findings(&text, Kind::Key).iter().map(|finding| finding.impact));
        assert_eq!(impacts, [expected], "{text}");
    }
}

#[test]
fn conditions_whose_result_varies_are_not_reported() {
    for condition in [
        r#"{"Bool":{"aws:MultiFactorAuthPresent":"false"}}"#,
        r#"{"StringEquals":{"aws:MultiFactorAuthPresent":"${aws:PrincipalTag/mfa}x"}}"#,
        r#"{"StringEquals":{"aws:UserAgent":"arn:asw:iam::111122223333:root"}}"#,
    ] {
        let text = policy(&format!(r#"{ALLOW},"Condition":{condition}"#));
        assert_finding(&text, Kind::Identity, Problem::Condition, "");
    }
}

#[test]
fn source_keys_are_reported_in_an_allow_for_services_only() {
    let service = r#"{"Service":"s3.amazonaws.com"}"#;
    for (effect, principal, key, expected) in [
        (
            "Allow",
            service,
            "aws:SourceAccount",
            "is absent when a service calls in its own name",
        ),
        ("Allow", service, "kms:CallerAccount", ""),
        ("Deny", service, "aws:SourceAccount", ""),
        ("Allow", r#""*""#, "aws:SourceAccount", ""),
    ] {
        let text = policy(&format!(
            r#"{},"Principal":{principal},"Condition":{{"StringEquals":{{"{key}":"111122223333"}}}}"#,
            ALLOW.replace("Allow", effect)
        ));
        assert_finding(&text, Kind::Key, Problem::Condition, expected);
    }
}

#[test]
fn identity_policy_resources_that_never_match_are_reported() {
    for (action, resource, expected) in [
        ("kms:Encrypt", KEY_ARN, ""),
        ("kms:Encrypt", "arn:aws:kms:us-*:1111*:key/5a*", ""),
        (
            "kms:Encrypt",
            "arn:aws:kms:*:*:key/${aws:PrincipalTag/key, 'none'}",
            "",
        ),
        ("kms:CreateAlias", "arn:aws:kms:*:*:alias/a", ""),
        ("kms:KmipGet", "arn:aws:kms:*:*:kmip/a/*", ""),
        ("iam:GetRole", "arn:aws:iam::aws:policy/a", ""),
        ("sts:AssumeRole", "arn:aws:iam::111122223333:role/a", ""),
        (
            "sts:AssumeRole",
            "arn:aws:sts::111122223333:assumed-role/a/b",
            "applies to that service",
        ),
        ("kms:Encrypt", "arn:aws:s3:::bucket", "applies to that service"),
        (
            "kms:Encrypt",
            "arn:aws-cn:kms:*:*:key/*",
            "the partition here is aws",
        ),
        ("kms:Encrypt", "arn:aws:kms:*:*:key/* ", "it contains white space"),
        ("kms:Encrypt", "arn:aws:kms:*:11112222333:key/*", "12 digits"),
        ("kms:Encrypt", "arn:aws:kms:*:1111-2222-33:key/*", "12 digits"),
        (
            "kms:Encrypt",
            "arn:aws:kms:us-west-2:*:key/*",
            "neither this region nor a paired one",
        ),
        ("kms:Encrypt", "arn:aws:kms:*:*:alias/a", "not on its alias"),
        (
            "kms:Encrypt",
            "arn:aws:kms:*:*:kmip/a/*",
            "begins with key/ or alias/",
        ),
        (
            "kms:KmipGet",
            "arn:aws:kms:*:*:keys/*",
            "begins with key/ or alias/",
        ),
        (
            "kms:Encrypt",
            "arn:aws:kms:*:*:key/payroll",
            "must be followed by a key id",
        ),
    ] {
        let text = policy(&format!(
            r#""Effect":"Deny","Action":"{action}","Resource":"{resource}""#
        ));
        assert_finding(&text, Kind::Identity, Problem::Resource, expected);
    }
}

#[test]
fn key_policy_resources_that_miss_the_key_are_reported() {
    for (resource, expected) in [
        (format!(r#""Resource":"{KEY_ARN}""#), ""),
        (r#""Resource":"arn:aws:kms""#.to_owned(), ""),
        (
            format!(r#""Resource":"{}""#, KEY_ARN.replace("5a", "6b")),
            "only to its own key",
        ),
        (
            r#""Resource":"arn:aws:kms:*:*:alias/a""#.to_owned(),
            "not on its alias",
        ),
        (
            r#""Resource":"arn:aws:kms:*:*:kmip/a/*""#.to_owned(),
            "begins with key/ or alias/",
        ),
        (r#""NotResource":"*""#.to_owned(), "covers no resource"),
        (r#""Sid":"without a resource""#.to_owned(), "covers no resource"),
    ] {
        let text = policy(&format!(
            r#""Effect":"Deny","Principal":"*","Action":"kms:*",{resource}"#
        ));
        assert_finding(&text, Kind::Key, Problem::Resource, expected);
    }
}

#[test]
fn resources_of_another_service_are_accepted_beside_its_actions() {
    let (both, bucket) = (r#"["kms:Encrypt","s3:GetObject"]"#, r#""arn:aws:s3:::bucket""#);
    let with_key = format!(r#"[{bucket},"{KEY_ARN}"]"#);
    for (actions, resources, expected) in [
        (both, with_key.as_str(), ""),
        (both, bucket, "applies to that service"),
        (r#""kms:Encrypt""#, &with_key, "applies to that service"),
        (r#""*""#, &with_key, "applies to that service"),
    ] {
        let text = policy(&format!(
            r#""Effect":"Deny","Action":{actions},"Resource":{resources}"#
        ));
        assert_finding(&text, Kind::Identity, Problem::Resource, expected);
    }
}
