//! Tests which actions, condition keys, principals and regions the policy checker knows.

use super::web_identity::{PROVIDER, state};
use super::{administrator, context};
use crate::{Caller, Context, PolicyChecker};
use KeyValues::{Absent, Any};
use kms_policy::{Environment, KeyValues, Kind, PrincipalName, Problem};
use std::collections::BTreeMap;
use std::sync::Arc;

const IAM_OPERATIONS: &[&str] = &["AttachRolePolicy", "GetRole", "ListRoles"];
const NOT_FOR_ACTIONS: KeyValues = Absent("is not present for any of the statement's actions");
const UNKNOWN: KeyValues = Absent("is not a known condition key");

fn context_with_s3() -> Context {
    let services = BTreeMap::from([("s3".to_owned(), "arn:aws:iam::111122223333:role/job".to_owned())]);
    Context {
        services: Arc::new(services),
        ..context(&administrator())
    }
}

fn one_of(values: &[&str]) -> KeyValues {
    KeyValues::OneOf(values.iter().map(|value| (*value).to_owned()).collect())
}

#[test]
fn each_kind_of_policy_has_its_own_actions() {
    let (state, context) = (state("*"), context(&administrator()));
    let checker = PolicyChecker::new(&state, &context, IAM_OPERATIONS);
    for (action, expected) in [
        ("kms:encrypt", [true, true, false]),
        ("kms:reencryptfrom", [true, true, false]),
        ("kms:reencrypt", [false, false, false]),
        ("kms:kmipget", [true, false, false]),
        ("iam:getrole", [true, false, false]),
        ("sts:assumerole", [true, false, true]),
    ] {
        let lists = |kind| checker.actions(kind).contains(&action.to_owned());
        assert_eq!(
            [Kind::Identity, Kind::Key, Kind::Trust].map(lists),
            expected,
            "{action}"
        );
    }
}

#[test]
fn condition_key_is_present_only_for_its_actions() {
    let (state, context) = (state("*"), context(&administrator()));
    let checker = PolicyChecker::new(&state, &context, IAM_OPERATIONS);
    let no_organizations = Absent("is never present, because there are no organizations");
    for (key, action, expected) in [
        ("aws:userid", "kms:encrypt", Any),
        ("aws:principaltag/team", "kms:encrypt", Any),
        ("kms:encryptioncontext:tenant", "kms:generatedatakeypair", Any),
        ("kms:encryptioncontext:tenant", "kms:sign", NOT_FOR_ACTIONS),
        ("kms:signingalgorithm", "kms:sign", Any),
        ("kms:signingalgorithm", "kms:encrypt", NOT_FOR_ACTIONS),
        ("iam:policyarn", "iam:attachrolepolicy", Any),
        ("iam:policyarn", "iam:getrole", NOT_FOR_ACTIONS),
        ("iam:permissionsboundary", "iam:getrole", Any),
        ("iam:permissionsboundary", "iam:listroles", NOT_FOR_ACTIONS),
        ("aws:multifactorauthpresent", "kms:encrypt", one_of(&["false"])),
        ("aws:principalorgid", "kms:encrypt", no_organizations),
        ("aws:sourceipp", "kms:encrypt", UNKNOWN),
    ] {
        assert_eq!(
            checker.key_values(key, &[action], Kind::Identity),
            expected,
            "{key}, {action}"
        );
    }
    assert_eq!(
        checker
            .for_adoption()
            .key_values("aws:userid", &["kms:encrypt"], Kind::Key),
        Absent("has other values than in the previous KMS")
    );
}

#[test]
fn service_keys_have_the_values_of_the_configured_services() {
    let (state, without, with) = (state("*"), context(&administrator()), context_with_s3());
    let (global, regional) = ("s3.amazonaws.com", "s3.us-east-1.amazonaws.com");
    for (key, expected) in [
        ("kms:viaservice", one_of(&[regional])),
        ("aws:calledvia", one_of(&[global])),
        ("aws:principalservicenameslist", one_of(&[global, regional])),
        ("aws:sourcearn", Any),
    ] {
        let values =
            |context| PolicyChecker::new(&state, context, &[]).key_values(key, &["kms:encrypt"], Kind::Key);
        assert_eq!(values(&with), expected, "{key}");
        let absent = Absent("is never present, because no service is configured");
        assert_eq!(values(&without), absent, "{key}");
    }
}

#[test]
fn claims_are_known_by_provider_and_kind_of_policy() {
    let (state, context) = (state("*"), context(&administrator()));
    let checker = PolicyChecker::new(&state, &context, &[]);
    let trust_only = Absent("is a claim that only trust policies can read");
    for (key, kind, expected) in [
        ("issuer.example/id:sub", Kind::Identity, Any),
        ("issuer.example/id:email", Kind::Trust, Any),
        ("issuer.example/id:email", Kind::Key, trust_only),
        ("other.example:sub", Kind::Key, Any),
        ("other.example:sub", Kind::Identity, UNKNOWN),
        ("other.example:email", Kind::Key, UNKNOWN),
        ("other:sub", Kind::Key, UNKNOWN),
    ] {
        assert_eq!(checker.key_values(key, &[], kind), expected, "{key}, {kind:?}");
    }
}

#[test]
fn principal_that_no_caller_can_be_is_explained() {
    use PrincipalName::{Anyone, Arn, Federated, Service};
    let (state, own) = (state("*"), context_with_s3());
    let outsider = Caller::Administrator("arn:aws:iam::444455556666:user/bob".parse().expect("principal"));
    let other = context(&outsider);
    let role = "arn:aws:iam::111122223333:role/job";
    let no_provider = |arn| Some(format!("{arn} is not an OpenID Connect provider of this account"));
    for (context, name, expected) in [
        (&own, Anyone, None),
        (&own, Service("s3.amazonaws.com".into()), None),
        (
            &own,
            Service("sqs.amazonaws.com".into()),
            Some("the service sqs.amazonaws.com is not configured in [services]".to_owned()),
        ),
        (&own, Arn(role.into()), None),
        (
            &own,
            Arn(format!("{role}s")),
            Some(format!("the user or role {role}s does not exist")),
        ),
        (&own, Federated(PROVIDER.into()), None),
        (&own, Federated(role.into()), no_provider(role)),
        (&other, Federated(PROVIDER.into()), no_provider(PROVIDER)),
    ] {
        let checker = PolicyChecker::new(&state, context, &[]);
        assert_eq!(checker.missing_principal(&name), expected, "{name:?}");
    }
}

#[test]
fn resource_in_an_unknown_region_is_reported() {
    let (state, context) = (state("*"), context(&administrator()));
    let checker = PolicyChecker::new(&state, &context, &[]);
    for (region, expected) in [("us-east-1", None), ("us-west-2", Some(Problem::Resource))] {
        let text = format!(
            r#"{{"Statement":{{"Effect":"Deny","Action":"kms:*","Resource":"arn:aws:kms:{region}:*:key/*"}}}}"#
        );
        let findings = checker.check(&text, Kind::Identity, None);
        assert_eq!(
            findings.first().map(|finding| finding.problem),
            expected,
            "{region}"
        );
    }
}
