//! Regression tests for defects found in other policy evaluators. A test's name starts with the project and
//! its issue or advisory, where there is one.

use super::{ACCOUNT, OTHER, Scenario, provider, role_session, user};
use crate::{Document, Grantee, Kind, Layer, Reason};

const ALL: &str = r#""Effect":"Allow","Action":"*","Resource":"*""#;

fn delegating() -> String {
    format!(r#""Principal":{{"AWS":"{ACCOUNT}"}},{ALL}"#)
}

#[test]
fn minio_ghsa_jjjj_jwhf_8rgr_session_policy_limits_key_creation() {
    let limited = r#""Effect":"Allow","Action":"kms:Encrypt","Resource":"*""#;
    let session = Scenario::from(role_session()).identity(ALL).session(limited);
    let decision = session.action("iam:CreateAccessKey").decide();
    assert_eq!(decision.reason, Reason::NotAllowed(Layer::Session));
}

#[test]
fn minio_cve_2022_24842_no_access_keys_for_other_users() {
    let own = r#""Effect":"Allow","Action":"iam:CreateAccessKey","Resource":"arn:aws:iam::111122223333:user/${aws:username}""#;
    let scenario = || {
        Scenario::from(user())
            .identity(own)
            .action("iam:CreateAccessKey")
            .fact("aws:username", "alice")
    };
    assert!(scenario().resource(user().arn).decide().allowed);
    assert!(
        !scenario()
            .resource("arn:aws:iam::111122223333:user/bob")
            .decide()
            .allowed
    );
}

#[test]
fn minio_3660_string_not_equals_is_negated() {
    let not_alice = format!(r#"{ALL},"Condition":{{"StringNotEquals":{{"aws:username":"alice"}}}}"#);
    assert!(
        !Scenario::from(user())
            .identity(&not_alice)
            .fact("aws:username", "alice")
            .decide()
            .allowed
    );
    assert!(
        Scenario::from(user())
            .identity(&not_alice)
            .fact("aws:username", "bob")
            .decide()
            .allowed
    );
}

#[test]
fn localstack_7540_deny_on_alias_does_not_affect_key() {
    let alias =
        r#""Effect":"Deny","Action":"kms:*","Resource":"arn:aws:kms:eu-central-1:111122223333:alias/a""#;
    assert!(
        Scenario::from(user())
            .key(&delegating())
            .identity(ALL)
            .identity(alias)
            .decide()
            .allowed
    );
}

#[test]
fn localstack_11838_web_identity_conditions_are_enforced() {
    let statement = r#""Effect":"Allow","Principal":{"Federated":"issuer.example"},"Action":"sts:AssumeRoleWithWebIdentity",
        "Condition":{"StringEquals":{"issuer.example:sub":"ci"}}"#;
    let scenario = || {
        Scenario::from(provider("issuer.example"))
            .trust(statement)
            .action("sts:AssumeRoleWithWebIdentity")
    };
    assert!(scenario().fact("issuer.example:sub", "ci").decide().allowed);
    assert!(!scenario().fact("issuer.example:sub", "other").decide().allowed);
    assert!(!scenario().decide().allowed);
    let other = Scenario::from(provider("other.example"))
        .trust(statement)
        .action("sts:AssumeRoleWithWebIdentity");
    assert!(!other.fact("issuer.example:sub", "ci").decide().allowed);
}

#[test]
fn wildcard_principal_does_not_admit_web_identities() {
    let everybody = r#""Effect":"Allow","Principal":"*","Action":"sts:*""#;
    let scenario = Scenario::from(provider("issuer.example")).trust(everybody);
    assert!(!scenario.action("sts:AssumeRoleWithWebIdentity").decide().allowed);
    assert!(
        Scenario::from(user())
            .trust(everybody)
            .action("sts:AssumeRole")
            .decide()
            .allowed
    );
}

#[test]
fn moto_conditions_key_policies_grants_and_boundaries_apply() {
    let with_condition = format!(r#"{ALL},"Condition":{{"Bool":{{"aws:SecureTransport":"true"}}}}"#);
    let nothing = r#""Effect":"Allow","Action":"s3:*","Resource":"*""#;
    assert!(!Scenario::from(user()).identity(&with_condition).decide().allowed);
    let foreign_key = format!(r#""Principal":{{"AWS":"{OTHER}"}},{ALL}"#);
    assert!(
        !Scenario::from(user())
            .key(&foreign_key)
            .identity(ALL)
            .decide()
            .allowed
    );
    assert!(
        Scenario::from(user())
            .key(&foreign_key)
            .grant(Grantee::User)
            .decide()
            .allowed
    );
    assert!(
        !Scenario::from(user())
            .identity(ALL)
            .boundary(nothing)
            .decide()
            .allowed
    );
}

#[test]
fn moto_deny_for_another_principal_does_not_apply() {
    let bob = r#""Effect":"Deny","Principal":{"AWS":"arn:aws:iam::111122223333:user/bob"},"Action":"*","Resource":"*""#;
    assert!(
        Scenario::from(user())
            .key(&delegating())
            .key(bob)
            .identity(ALL)
            .decide()
            .allowed
    );
}

#[test]
fn vault_ghsa_xp3c_3jw3_4vcr_deny_applies_to_listing() {
    let deny = r#""Effect":"Deny","Action":"kms:List*","Resource":"*""#;
    for resource in ["*", "arn:aws:kms:eu-central-1:111122223333:*"] {
        let scenario = Scenario::from(user())
            .identity(ALL)
            .identity(deny)
            .action("kms:ListKeys")
            .resource(resource);
        assert!(!scenario.decide().allowed, "{resource}");
    }
}

#[test]
fn openbao_ghsa_59w7_v8rr_pr4p_wildcard_in_name_is_literal() {
    let own = r#""Effect":"Allow","Action":"*","Resource":"arn:aws:iam::111122223333:user/${aws:username}""#;
    let scenario = Scenario::from(user()).identity(own).fact("aws:username", "*");
    assert!(
        !scenario
            .resource("arn:aws:iam::111122223333:user/bob")
            .decide()
            .allowed
    );
}

#[test]
fn vault_8813_broad_deny_overrides_specific_allow() {
    let precise =
        r#""Effect":"Allow","Action":"kms:Encrypt","Resource":"arn:aws:kms:eu-central-1:111122223333:key/1""#;
    let broad = r#""Effect":"Deny","Action":"kms:*","Resource":"*""#;
    assert!(
        !Scenario::from(user())
            .key(&delegating())
            .identity(precise)
            .identity(broad)
            .decide()
            .allowed
    );
}

#[test]
fn cedar_2428_deny_that_cannot_be_evaluated_applies() {
    let deny = r#""Effect":"Deny","Action":"*","Resource":"*","Condition":{"NumericGreaterThan":{"kms:EncryptionContext:level":5}}"#;
    let scenario = |level| {
        Scenario::from(user())
            .identity(ALL)
            .identity(deny)
            .fact("kms:encryptioncontext:level", level)
    };
    assert!(scenario("5").decide().allowed);
    assert!(!scenario("6").decide().allowed);
    assert!(matches!(scenario("six").decide().reason, Reason::Denied(_)));
}

#[test]
fn cedar_2428_deny_that_exhausts_the_budget_denies() {
    let pattern = format!("*{}b*", "a".repeat(1500));
    let deny = format!(
        r#""Effect":"Deny","Action":"*","Resource":"*","Condition":{{"StringLike":{{"aws:useragent":"{pattern}"}}}}"#
    );
    let agent: &'static str = "a".repeat(8000).leak();
    let scenario = Scenario::from(user())
        .identity(ALL)
        .identity(&deny)
        .fact("aws:useragent", agent);
    assert_eq!(scenario.decide().reason, Reason::TooCostly(Layer::Identity));
}

#[test]
fn ceph_66999_account_principal_does_not_admit_its_users() {
    assert_eq!(
        Scenario::from(user()).key(&delegating()).decide().reason,
        Reason::NotAllowed(Layer::Identity)
    );
}

#[test]
fn scratchstack_aspen_account_principal_delegates_to_iam() {
    assert!(
        Scenario::from(user())
            .key(&delegating())
            .identity(ALL)
            .decide()
            .allowed
    );
}

#[test]
fn scratchstack_aspen_regex_syntax_in_patterns_is_literal() {
    let allow = r#""Effect":"Allow","Action":"*","Resource":"*","Condition":{"StringLike":{"aws:useragent":"(a.b|c)+*"}}"#;
    let allows = |agent| {
        Scenario::from(user())
            .key(&delegating())
            .identity(allow)
            .fact("aws:useragent", agent)
            .decide()
            .allowed
    };
    assert!(allows("(a.b|c)+\nanything"));
    assert!(!allows("(axb|c)+") && !allows("c"));
}

#[test]
fn duplicate_or_misspelled_members_cannot_hide_a_deny() {
    for text in [
        r#"{"Statement":[{"Effect":"Deny","Effect":"Allow","Action":"*","Resource":"*"}]}"#,
        r#"{"Statement":{"Effect":"Deny","Action":"*","Resource":"*"},"Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}"#,
        r#"{"Statement":{"Effect":"Allow","Action":"*","Resource":"*"},"statement":{"Effect":"Deny","Action":"*","Resource":"*"}}"#,
    ] {
        assert!(Document::parse(text, Kind::Identity).is_err(), "{text}");
    }
}
