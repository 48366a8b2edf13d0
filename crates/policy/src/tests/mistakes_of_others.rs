//! Defects that other evaluators had, each under its name.

use super::{ACCOUNT, Ask, OTHER, provider, role_session, user};
use crate::{Document, Grantee, Kind, Layer, Reason};

const ALL: &str = r#""Effect":"Allow","Action":"*","Resource":"*""#;

fn delegating() -> String {
    format!(r#""Principal":{{"AWS":"{ACCOUNT}"}},{ALL}"#)
}

#[test]
fn minio_ghsa_jjjj_jwhf_8rgr_a_limited_session_makes_itself_an_unlimited_key() {
    let limited = r#""Effect":"Allow","Action":"kms:Encrypt","Resource":"*""#;
    let session = Ask::from(role_session()).identity(ALL).session(limited);
    let decision = session.action("iam:CreateAccessKey").decide();
    assert_eq!(decision.reason, Reason::NotAllowed(Layer::Session));
}

#[test]
fn minio_cve_2022_24842_keys_are_made_for_other_users() {
    let own = r#""Effect":"Allow","Action":"iam:CreateAccessKey","Resource":"arn:aws:iam::111122223333:user/${aws:username}""#;
    let ask = || {
        Ask::from(user())
            .identity(own)
            .action("iam:CreateAccessKey")
            .fact("aws:username", "alice")
    };
    assert!(ask().resource(user().arn).decide().allowed);
    assert!(
        !ask()
            .resource("arn:aws:iam::111122223333:user/bob")
            .decide()
            .allowed
    );
}

#[test]
fn minio_3660_string_not_equals_is_evaluated_as_string_equals() {
    let not_alice = format!(r#"{ALL},"Condition":{{"StringNotEquals":{{"aws:username":"alice"}}}}"#);
    assert!(
        !Ask::from(user())
            .identity(&not_alice)
            .fact("aws:username", "alice")
            .decide()
            .allowed
    );
    assert!(
        Ask::from(user())
            .identity(&not_alice)
            .fact("aws:username", "bob")
            .decide()
            .allowed
    );
}

#[test]
fn localstack_7540_a_policy_on_an_alias_denies_everything() {
    let alias =
        r#""Effect":"Deny","Action":"kms:*","Resource":"arn:aws:kms:eu-central-1:111122223333:alias/a""#;
    assert!(
        Ask::from(user())
            .key(&delegating())
            .identity(ALL)
            .identity(alias)
            .decide()
            .allowed
    );
}

#[test]
fn localstack_11838_conditions_on_web_identities_are_ignored() {
    let statement = r#""Effect":"Allow","Principal":{"Federated":"issuer.example"},"Action":"sts:AssumeRoleWithWebIdentity",
        "Condition":{"StringEquals":{"issuer.example:sub":"ci"}}"#;
    let ask = || {
        Ask::from(provider("issuer.example"))
            .trust(statement)
            .action("sts:AssumeRoleWithWebIdentity")
    };
    assert!(ask().fact("issuer.example:sub", "ci").decide().allowed);
    assert!(!ask().fact("issuer.example:sub", "other").decide().allowed);
    assert!(!ask().decide().allowed);
    let other = Ask::from(provider("other.example"))
        .trust(statement)
        .action("sts:AssumeRoleWithWebIdentity");
    assert!(!other.fact("issuer.example:sub", "ci").decide().allowed);
}

#[test]
fn everybody_does_not_mean_whoever_some_provider_vouches_for() {
    let everybody = r#""Effect":"Allow","Principal":"*","Action":"sts:*""#;
    let ask = Ask::from(provider("issuer.example")).trust(everybody);
    assert!(!ask.action("sts:AssumeRoleWithWebIdentity").decide().allowed);
    assert!(
        Ask::from(user())
            .trust(everybody)
            .action("sts:AssumeRole")
            .decide()
            .allowed
    );
}

#[test]
fn moto_conditions_key_policies_grants_and_boundaries_are_ignored() {
    let with_condition = format!(r#"{ALL},"Condition":{{"Bool":{{"aws:SecureTransport":"true"}}}}"#);
    let nothing = r#""Effect":"Allow","Action":"s3:*","Resource":"*""#;
    assert!(!Ask::from(user()).identity(&with_condition).decide().allowed);
    let foreign_key = format!(r#""Principal":{{"AWS":"{OTHER}"}},{ALL}"#);
    assert!(!Ask::from(user()).key(&foreign_key).identity(ALL).decide().allowed);
    assert!(
        Ask::from(user())
            .key(&foreign_key)
            .grant(Grantee::User)
            .decide()
            .allowed
    );
    assert!(!Ask::from(user()).identity(ALL).boundary(nothing).decide().allowed);
}

#[test]
fn moto_a_statement_about_somebody_else_denies() {
    let bob = r#""Effect":"Deny","Principal":{"AWS":"arn:aws:iam::111122223333:user/bob"},"Action":"*","Resource":"*""#;
    assert!(
        Ask::from(user())
            .key(&delegating())
            .key(bob)
            .identity(ALL)
            .decide()
            .allowed
    );
}

#[test]
fn vault_ghsa_xp3c_3jw3_4vcr_listing_escapes_a_denial() {
    let deny = r#""Effect":"Deny","Action":"kms:List*","Resource":"*""#;
    for resource in ["*", "arn:aws:kms:eu-central-1:111122223333:*"] {
        let ask = Ask::from(user())
            .identity(ALL)
            .identity(deny)
            .action("kms:ListKeys")
            .resource(resource);
        assert!(!ask.decide().allowed, "{resource}");
    }
}

#[test]
fn openbao_ghsa_59w7_v8rr_pr4p_wildcards_enter_through_names() {
    let own = r#""Effect":"Allow","Action":"*","Resource":"arn:aws:iam::111122223333:user/${aws:username}""#;
    let ask = Ask::from(user()).identity(own).fact("aws:username", "*");
    assert!(
        !ask.resource("arn:aws:iam::111122223333:user/bob")
            .decide()
            .allowed
    );
}

#[test]
fn vault_8813_a_precise_allow_beats_a_denial() {
    let precise =
        r#""Effect":"Allow","Action":"kms:Encrypt","Resource":"arn:aws:kms:eu-central-1:111122223333:key/1""#;
    let broad = r#""Effect":"Deny","Action":"kms:*","Resource":"*""#;
    assert!(
        !Ask::from(user())
            .key(&delegating())
            .identity(precise)
            .identity(broad)
            .decide()
            .allowed
    );
}

#[test]
fn cedar_2428_a_denial_that_fails_is_skipped() {
    let deny = r#""Effect":"Deny","Action":"*","Resource":"*","Condition":{"NumericGreaterThan":{"kms:EncryptionContext:level":5}}"#;
    let ask = |level| {
        Ask::from(user())
            .identity(ALL)
            .identity(deny)
            .fact("kms:encryptioncontext:level", level)
    };
    assert!(ask("5").decide().allowed);
    assert!(!ask("6").decide().allowed);
    assert!(matches!(ask("six").decide().reason, Reason::Denied(_)));
}

#[test]
fn cedar_2428_a_denial_that_costs_too_much_is_skipped() {
    let pattern = format!("*{}b*", "a".repeat(1500));
    let deny = format!(
        r#""Effect":"Deny","Action":"*","Resource":"*","Condition":{{"StringLike":{{"aws:useragent":"{pattern}"}}}}"#
    );
    let agent: &'static str = "a".repeat(8000).leak();
    let ask = Ask::from(user())
        .identity(ALL)
        .identity(&deny)
        .fact("aws:useragent", agent);
    assert_eq!(ask.decide().reason, Reason::TooCostly(Layer::Identity));
}

#[test]
fn ceph_66999_naming_an_account_lets_in_all_its_users() {
    assert_eq!(
        Ask::from(user()).key(&delegating()).decide().reason,
        Reason::NotAllowed(Layer::Identity)
    );
}

#[test]
fn scratchstack_aspen_an_account_in_a_key_policy_delegates_nothing() {
    assert!(
        Ask::from(user())
            .key(&delegating())
            .identity(ALL)
            .decide()
            .allowed
    );
}

#[test]
fn scratchstack_aspen_a_pattern_is_a_regular_expression() {
    let allow = r#""Effect":"Allow","Action":"*","Resource":"*","Condition":{"StringLike":{"aws:useragent":"(a.b|c)+*"}}"#;
    let allows = |agent| {
        Ask::from(user())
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
fn a_deny_that_stands_twice_or_under_a_wrong_name_is_never_lost() {
    for text in [
        r#"{"Statement":[{"Effect":"Deny","Effect":"Allow","Action":"*","Resource":"*"}]}"#,
        r#"{"Statement":{"Effect":"Deny","Action":"*","Resource":"*"},"Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}"#,
        r#"{"Statement":{"Effect":"Allow","Action":"*","Resource":"*"},"statement":{"Effect":"Deny","Action":"*","Resource":"*"}}"#,
    ] {
        assert!(Document::parse(text, Kind::Identity).is_err(), "{text}");
    }
}
