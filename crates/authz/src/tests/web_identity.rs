//! Tests that a web identity can assume the roles that trust it, and can do nothing else.

use super::{account, context, request};
use crate::{Action, Caller, Parameter, Resource, Verdict, WebIdentity, authorize, evaluate};
use kms_domain::model::iam::{IamResource, Provider};
use kms_domain::model::rows::Row;
use kms_domain::vocabulary::{IamId, IamKind, Timestamp};
use kms_domain::{KmsError, State};
use std::collections::BTreeMap;
use std::sync::Arc;

const OWNER: &str = "111122223333";
pub(super) const PROVIDER: &str = "arn:aws:iam::111122223333:oidc-provider/issuer.example/Id";
const ASSUME: Action = Action::Sts("AssumeRoleWithWebIdentity");

fn row(kind: IamKind, name: &str) -> IamResource {
    let home = "us-east-1".parse().expect("region");
    let id = IamId::from_random(kind, [1; 17]);
    IamResource::new(id, account(OWNER), name, Timestamp(1), home)
}

/// A state with a provider, and a role whose trust policy requires `subject`.
pub(super) fn state(subject: &str) -> State {
    let trust = format!(
        r#"{{"Version": "2012-10-17", "Statement": {{"Effect": "Allow", "Principal": {{"Federated": "{PROVIDER}"}},
            "Action": "sts:AssumeRoleWithWebIdentity",
            "Condition": {{"StringLike": {{"issuer.example/Id:sub": "{subject}"}}}}}}}}"#
    );
    let provider = IamResource {
        provider: Some(Provider::default()),
        ..row(IamKind::Provider, "issuer.example/Id")
    };
    let role = IamResource {
        trust: Some(trust.into()),
        ..row(IamKind::Role, "job")
    };
    State::from_rows([provider, role].map(|row| Row::IamResource(Arc::new(row))))
}

pub(super) fn caller(subject: &str) -> Caller {
    let claim = Parameter::One(subject.to_owned().into());
    Caller::WebIdentity(Arc::new(WebIdentity {
        provider: PROVIDER.parse().expect("principal"),
        provider_id: IamId::from_random(IamKind::Provider, [1; 17]),
        subject: subject.to_owned(),
        audience: "sts.amazonaws.com".to_owned(),
        session_name: None,
        tags: BTreeMap::new(),
        claims: BTreeMap::from([("issuer.example/id:sub".to_owned(), claim)]),
    }))
}

fn verdict(state: &State, caller: &Caller, action: Action, resource: Resource) -> Verdict {
    evaluate(state, &request(&context(caller), action, vec![resource])).verdict
}

fn role() -> Resource {
    Resource::Role(account(OWNER), format!("arn:aws:iam::{OWNER}:role/job"))
}

#[test]
fn web_identity_assumes_role_when_claims_match() {
    let state = state("system:serviceaccount:shop:*");
    let orders = caller("system:serviceaccount:shop:orders");
    assert_eq!(verdict(&state, &orders, ASSUME, role()), Verdict::Allow);
    let other = caller("system:serviceaccount:spies:orders");
    assert_eq!(verdict(&state, &other, ASSUME, role()), Verdict::Deny);
    let absent = Resource::Role(account(OWNER), format!("arn:aws:iam::{OWNER}:role/none"));
    assert_eq!(verdict(&state, &orders, ASSUME, absent), Verdict::Deny);
}

#[test]
fn web_identity_is_denied_all_other_actions() {
    let (state, caller) = (state("*"), caller("x"));
    assert_eq!(
        verdict(&state, &caller, Action::Sts("AssumeRole"), role()),
        Verdict::Deny
    );
    for (action, resource) in [
        (
            Action::Iam("CreateUser"),
            Resource::Iam(account(OWNER), "*".to_owned()),
        ),
        (
            Action::Kms(kms_domain::Operation::ListKeys),
            Resource::Account(account(OWNER)),
        ),
        (Action::Operate("x"), Resource::Region),
    ] {
        assert_eq!(
            verdict(&state, &caller, action, resource),
            Verdict::Deny,
            "{action}"
        );
    }
}

#[test]
fn web_identity_is_denied_after_provider_is_deleted() {
    let state = state("*");
    let rows = state.rows().map(|row| match row {
        Row::IamResource(row) if row.kind() == IamKind::Provider => Row::IamResource(Arc::new(row.ended())),
        row => row,
    });
    let state = State::from_rows(rows);
    assert_eq!(verdict(&state, &caller("x"), ASSUME, role()), Verdict::Deny);
}

#[test]
fn session_keeps_the_authentication_methods_of_the_token() {
    let Caller::WebIdentity(mut identity) = caller("x") else {
        unreachable!();
    };
    let methods = Parameter::Many(vec!["pwd".into(), "hwk".into()]);
    Arc::make_mut(&mut identity)
        .claims
        .insert("issuer.example/id:amr".into(), methods);
    assert_eq!(identity.federated().methods, ["pwd", "hwk"]);
}

#[test]
fn denied_web_identity_is_told_only_the_action() {
    let (state, context) = (Arc::new(state("orders")), context(&caller("spies")));
    let denied = authorize(&state, request(&context, ASSUME, vec![role()])).expect_err("denied");
    assert_eq!(
        KmsError::from(denied).to_string(),
        "Not authorized to perform sts:AssumeRoleWithWebIdentity"
    );
}
