//! Tests the reasons and messages of denials, and how rulings are displayed.

use super::{Account, ENCRYPT};
use crate::tests::{administrator, context, key_of, request, try_authorize};
use crate::{Action, Caller, Reason, Resource, authorize};
use kms_domain::model::command::SetAlias;
use kms_domain::model::iam::IamResource;
use kms_domain::vocabulary::{IamId, IamKind};
use kms_domain::{Command, Row, State};
use std::sync::Arc;

const DENY_ALL: &str = r#"{"Effect":"Deny","Action":"*","Resource":"*"}"#;
const OWN_DENY: &str = "with an explicit deny in an identity-based policy";

impl Account {
    fn message(&self, caller: &Caller, action: Action, resource: Resource) -> String {
        let state = Arc::new(self.state().clone());
        let denied = authorize(&state, request(&context(caller), action, vec![resource]));
        denied.expect_err("denied").to_string()
    }
}

#[test]
fn callers_own_deny_is_reported_for_resources_of_any_account() {
    let mut account = Account::new();
    account.restrict(DENY_ALL);
    let foreign = key_of("444455556666");
    let role = Resource::Role(foreign.account, "arn:aws:iam::444455556666:role/job".into());
    for (action, resource) in [
        (ENCRYPT, account.resource()),
        (ENCRYPT, Resource::AbsentKey(foreign)),
        (Action::Sts("AssumeRole"), role),
    ] {
        let message = account.message(&account.caller(), action, resource);
        assert!(message.ends_with(OWN_DENY), "{message}");
    }
}

#[test]
fn denial_for_an_alias_of_another_account_hides_the_key_id() {
    let mut account = Account::new();
    let (key, alias) = (account.key, "alias/app".parse().expect("alias"));
    account
        .identities
        .run(Command::CreateAlias(SetAlias { key, alias }));
    account.restrict(DENY_ALL);
    let reference = "alias/app".parse().expect("alias");
    let mut resolved = account.state().resolve(key.account, &reference).expect("the key");
    Arc::make_mut(&mut resolved.key).name = key_of("444455556666");
    let reason = account.reason(&context(&account.caller()), ENCRYPT, Resource::Key(resolved));
    assert_eq!(reason, Reason::OtherAccount);
}

#[test]
fn denial_of_a_missing_role_names_the_role() {
    let account = Account::new();
    for (owner, expected) in [
        ("111122223333", Reason::PolicyMissing),
        ("444455556666", Reason::OtherAccount),
    ] {
        let arn = format!("arn:aws:iam::{owner}:role/job");
        let (assume, role) = (
            Action::Sts("AssumeRole"),
            Resource::Role(key_of(owner).account, arn.clone()),
        );
        assert_eq!(
            account.reason(&context(&administrator()), assume, role.clone()),
            expected
        );
        let message = account.message(&administrator(), assume, role);
        assert!(
            message.ends_with(&format!("sts:AssumeRole on resource: {arn}")),
            "{message}"
        );
    }
}

/// A region can receive a user before the policies and groups that it refers to, which could contain a Deny.
#[test]
fn user_is_denied_while_its_boundary_group_or_policy_is_missing() {
    let changes: [fn(&mut IamResource); 3] = [
        |user| user.boundary = Some(IamId::from_random(IamKind::Policy, [5; 17])),
        |user| user.groups.extend([IamId::from_random(IamKind::Group, [5; 17])]),
        |user| {
            user.attached_policies
                .extend([IamId::from_random(IamKind::Policy, [5; 17])])
        },
    ];
    for change in changes {
        let mut account = Account::new();
        account.identities.state = State::from_rows(account.state().rows().map(|mut row| {
            if let Row::IamResource(user) = &mut row {
                change(Arc::make_mut(user));
            }
            row
        }));
        assert_eq!(
            account.reasons(&account.caller(), ENCRYPT, &[]),
            [Reason::PolicyMissing]
        );
    }
}

#[test]
fn authorized_keeps_its_state_but_displays_only_its_ruling() {
    let account = Account::new();
    let own = Resource::Account(account.key.account);
    assert_eq!(own.to_string(), "account 111122223333");
    let authorized = try_authorize(account.state(), &administrator(), vec![own]).expect("allowed");
    assert!(authorized.state().key(&account.key).is_some());
    assert_eq!(
        format!("{authorized:?}"),
        format!("Authorized({:?})", authorized.ruling())
    );
}
