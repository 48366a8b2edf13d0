//! Tests the precedence of policy types when they disagree.

use super::{ACCOUNT, OTHER, Scenario, document, role_session, root, user};
use crate::{CallerKind, Grantee, Kind, Layer, Reason};

const ALLOW: &str = r#""Effect":"Allow","Action":"kms:Encrypt","Resource":"*""#;
const ALLOW_OTHER: &str = r#""Effect":"Allow","Action":"kms:Decrypt","Resource":"*""#;
const DENY: &str = r#""Effect":"Deny","Action":"kms:Encrypt","Resource":"*""#;

/// A key policy's statement for `principal`.
fn to(principal: &str, statement: &str) -> String {
    format!(r#""Principal":{{"AWS":"{principal}"}},{statement}"#)
}

#[track_caller]
fn allowed(scenario: &Scenario, layer: Layer) {
    let decision = scenario.decide();
    match decision.reason {
        Reason::Allowed(statement) => assert_eq!(statement.layer, layer),
        other => panic!("{other:?}"),
    }
    assert!(decision.allowed);
}

#[track_caller]
fn denied(scenario: &Scenario, layer: Layer) {
    let decision = scenario.decide();
    match decision.reason {
        Reason::Denied(statement) => assert_eq!(statement.layer, layer),
        other => panic!("{other:?}"),
    }
    assert!(!decision.allowed);
}

#[track_caller]
fn not_allowed(scenario: &Scenario, layer: Layer) {
    let decision = scenario.decide();
    assert_eq!(decision.reason, Reason::NotAllowed(layer));
    assert!(!decision.allowed);
}

#[test]
fn a_deny_in_any_document_beats_every_allow_and_every_grant() {
    let everybody = || {
        Scenario::from(role_session())
            .key(&to("*", ALLOW))
            .identity(ALLOW)
            .grant(Grantee::Session)
    };
    allowed(&everybody(), Layer::Resource);
    denied(&everybody().key(&to("*", DENY)), Layer::Resource);
    denied(&everybody().identity(DENY), Layer::Identity);
    denied(&everybody().boundary(DENY), Layer::Boundary);
    denied(&everybody().session(DENY), Layer::Session);
}

#[test]
fn key_policy_naming_the_user_is_sufficient() {
    let alice = || Scenario::from(user()).key(&to(user().arn, ALLOW));
    allowed(&alice(), Layer::Resource);
    allowed(&alice().boundary(ALLOW_OTHER), Layer::Resource);
    not_allowed(
        &Scenario::from(user())
            .key(&to(user().arn, ALLOW_OTHER))
            .identity(ALLOW),
        Layer::Resource,
    );
}

#[test]
fn role_principal_is_limited_by_boundary_and_session_policy() {
    let CallerKind::Session { role_arn, .. } = role_session().kind else {
        unreachable!();
    };
    let clerk = || Scenario::from(role_session()).key(&to(role_arn, ALLOW));
    allowed(&clerk(), Layer::Resource);
    not_allowed(&clerk().boundary(ALLOW_OTHER), Layer::Boundary);
    not_allowed(&clerk().boundary(ALLOW).session(ALLOW_OTHER), Layer::Session);
    allowed(
        &clerk().boundary(ALLOW).session(ALLOW_OTHER).session(ALLOW),
        Layer::Resource,
    );
    let by_session = || Scenario::from(role_session()).key(&to(role_session().arn, ALLOW));
    allowed(
        &by_session().boundary(ALLOW_OTHER).session(ALLOW_OTHER),
        Layer::Resource,
    );
}

#[test]
fn first_of_equally_strong_allows_is_cited() {
    let allow = to("arn:aws:iam::111122223333:role/clerks", ALLOW);
    let reason = Scenario::from(role_session())
        .key(&allow)
        .key(&allow)
        .decide()
        .reason;
    assert!(
        matches!(reason, Reason::Allowed(cited) if cited.statement == 0),
        "{reason:?}"
    );
}

#[test]
fn account_principal_delegates_to_identity_policies() {
    let delegated = || Scenario::from(user()).key(&to(ACCOUNT, ALLOW));
    not_allowed(&delegated(), Layer::Identity);
    allowed(&delegated().identity(ALLOW), Layer::Identity);
    not_allowed(
        &delegated().identity(ALLOW).boundary(ALLOW_OTHER),
        Layer::Boundary,
    );
    not_allowed(&delegated().identity(ALLOW).session(ALLOW_OTHER), Layer::Session);
}

#[test]
fn root_needs_only_the_key_policy() {
    allowed(&Scenario::from(root()).key(&to(ACCOUNT, ALLOW)), Layer::Resource);
    not_allowed(
        &Scenario::from(root()).key(&to(user().arn, ALLOW)),
        Layer::Resource,
    );
    assert_eq!(Scenario::from(root()).decide().reason, Reason::AllowedAsRoot);
}

#[test]
fn callers_of_another_account_need_both_accounts() {
    let foreign = || Scenario::from(user()).owned_by(OTHER).key(&to(user().arn, ALLOW));
    not_allowed(&foreign(), Layer::Identity);
    allowed(&foreign().identity(ALLOW), Layer::Resource);
    not_allowed(&foreign().identity(ALLOW).boundary(ALLOW_OTHER), Layer::Boundary);
    not_allowed(
        &Scenario::from(user())
            .owned_by(OTHER)
            .key(&to(OTHER, ALLOW))
            .identity(ALLOW),
        Layer::Resource,
    );
    allowed(
        &Scenario::from(user())
            .owned_by(OTHER)
            .key(&to(ACCOUNT, ALLOW))
            .identity(ALLOW),
        Layer::Identity,
    );
    not_allowed(
        &Scenario::from(user()).owned_by(OTHER).identity(ALLOW),
        Layer::Resource,
    );
}

#[test]
fn keys_are_managed_from_their_own_account_only() {
    let all = r#""Effect":"Allow","Action":"kms:*","Resource":"*""#;
    let scenario = |action| {
        Scenario::from(user())
            .owned_by(OTHER)
            .key(&to("*", all))
            .identity(all)
            .action(action)
    };
    allowed(&scenario("kms:DescribeKey"), Layer::Resource);
    not_allowed(&scenario("kms:PutKeyPolicy"), Layer::Resource);
    not_allowed(&scenario("kms:ScheduleKeyDeletion"), Layer::Resource);
}

#[test]
fn grant_substitutes_for_the_key_policy() {
    let granted = |grantee| {
        Scenario::from(role_session())
            .key(&to(OTHER, ALLOW))
            .grant(grantee)
    };
    assert_eq!(granted(Grantee::Session).decide().reason, Reason::AllowedByGrant);
    assert_eq!(granted(Grantee::Role).decide().reason, Reason::AllowedByGrant);
    not_allowed(&granted(Grantee::Role).session(ALLOW_OTHER), Layer::Session);
    let foreign = || granted(Grantee::Role).owned_by(OTHER);
    not_allowed(&foreign(), Layer::Identity);
    assert_eq!(foreign().identity(ALLOW).decide().reason, Reason::AllowedByGrant);
}

#[test]
fn operation_without_a_key_depends_on_identity_policies() {
    not_allowed(&Scenario::from(user()), Layer::Identity);
    allowed(&Scenario::from(user()).identity(ALLOW), Layer::Identity);
}

#[test]
fn not_principal_exempts_caller_only_with_its_account() {
    let deny_but = |principals: &str| format!(r#""NotPrincipal":{{"AWS":[{principals}]}},{DENY}"#);
    let scenario = |caller, principals: &str| {
        Scenario::from(caller)
            .key(&to("*", ALLOW))
            .key(&deny_but(principals))
    };
    let alice = format!("{:?}", user().arn);
    let account = format!("{ACCOUNT:?}");
    denied(&scenario(user(), &alice), Layer::Resource);
    denied(&scenario(user(), &account), Layer::Resource);
    allowed(&scenario(user(), &format!("{alice},{account}")), Layer::Resource);
    allowed(&scenario(root(), &account), Layer::Resource);

    let clerk = format!("{:?},{account}", role_session().arn);
    denied(&scenario(role_session(), &clerk), Layer::Resource);
    let clerk = format!("{clerk},\"arn:aws:iam::{ACCOUNT}:role/clerks\"");
    allowed(&scenario(role_session(), &clerk), Layer::Resource);
    denied(&scenario(role_session(), &clerk).boundary(ALLOW), Layer::Resource);
}

#[test]
fn recreated_user_inherits_no_permissions() {
    let alice = || Scenario::from(user()).key(&to(user().arn, ALLOW));
    allowed(&alice().ids(user().arn, "AIDAALICE"), Layer::Resource);
    not_allowed(&alice().ids(user().arn, "AIDAFORMER"), Layer::Resource);
    // A renamed user still matches, including in a Deny.
    let before = "arn:aws:iam::111122223333:user/alice-before";
    let renamed = Scenario::from(user())
        .key(&to("*", ALLOW))
        .key(&to(before, DENY))
        .ids(before, "AIDAALICE");
    denied(&renamed, Layer::Resource);
}

#[test]
fn a_statement_of_a_key_policy_without_resource_has_no_effect() {
    let statement = |effect| to("*", &format!(r#""Effect":"{effect}","Action":"kms:Encrypt""#));
    not_allowed(&Scenario::from(user()).key(&statement("Allow")), Layer::Resource);
    allowed(
        &Scenario::from(user())
            .key(&to("*", ALLOW))
            .key(&statement("Deny")),
        Layer::Resource,
    );
}

#[test]
fn key_policy_can_deny_but_not_allow_retire_grant() {
    let retire = r#""Effect":"Allow","Action":"kms:RetireGrant","Resource":"*""#;
    let deny = r#""Effect":"Deny","Action":"kms:RetireGrant","Resource":"*""#;
    let scenario = || {
        Scenario::from(user())
            .key(&to("*", retire))
            .action("kms:RetireGrant")
    };
    not_allowed(&scenario(), Layer::Identity);
    allowed(&scenario().identity(retire), Layer::Identity);
    assert_eq!(
        scenario().grant(Grantee::User).decide().reason,
        Reason::AllowedByGrant
    );
    assert_eq!(
        scenario().owned_by(OTHER).grant(Grantee::User).decide().reason,
        Reason::AllowedByGrant
    );
    not_allowed(&scenario().owned_by(OTHER).identity(retire), Layer::Resource);
    denied(
        &scenario().key(&to("*", deny)).grant(Grantee::User),
        Layer::Resource,
    );
}

#[test]
fn an_arn_that_ends_early_is_completed() {
    for (resource, covers) in [
        ("arn:aws:kms", true),
        ("arn:aws:kms:*", true),
        ("arn:aws:iam", false),
        ("arn:aws:kms:eu-central-1:111122223333:key/*", true),
        ("arn:aws:kms:eu-central-1:111122223333:alias/*", false),
        ("arn:aws:kms:eu-central-1:111122223333:KEY/*", false),
    ] {
        let statement = format!(r#""Effect":"Allow","Action":"kms:Encrypt","Resource":"{resource}""#);
        let decision = Scenario::from(user())
            .key(&to(ACCOUNT, ALLOW))
            .identity(&statement)
            .decide();
        assert_eq!(decision.allowed, covers, "{resource}");
    }
}

#[test]
fn condition_keys_are_read_only_for_relevant_statements() {
    let when = |key: &str| format!(r#""Condition":{{"StringNotEquals":{{"{key}":"x"}}}}"#);
    let bob = "arn:aws:iam::111122223333:user/bob";
    let scenario = Scenario::from(user())
        .key(&to(bob, &format!("{DENY},{}", when("aws:of-others"))))
        .key(&to(bob, &format!("{ALLOW},{}", when("aws:of-others"))))
        .key(&to(
            "*",
            &format!("{ALLOW_OTHER},{}", when("aws:of-other-actions")),
        ))
        .key(&to(user().arn, &format!("{ALLOW},{}", when("aws:Needed"))))
        .key(&to("*", &format!("{ALLOW},{}", when("aws:not-needed-any-more"))));
    allowed(&scenario, Layer::Resource);
    assert_eq!(scenario.known.requested_keys(), ["aws:needed"]);
}

#[test]
fn document_of_the_wrong_kind_can_deny_but_not_allow() {
    let as_key_policy = |statement| Scenario {
        resource_kind: Kind::Identity,
        ..Scenario::from(user()).key(statement)
    };
    not_allowed(&as_key_policy(ALLOW), Layer::Resource);
    denied(&as_key_policy(DENY), Layer::Resource);
    let as_identity_policy = |statement| Scenario {
        identity: vec![document(&[to("*", statement)], Kind::Key)],
        ..Scenario::from(user())
    };
    not_allowed(&as_identity_policy(ALLOW), Layer::Identity);
    denied(&as_identity_policy(DENY), Layer::Identity);
}
