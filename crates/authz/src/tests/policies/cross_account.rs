//! Tests that a caller from another account cannot distinguish a forbidden key from a missing one, by either
//! the error message or the work done.

use super::{Account, ENCRYPT};
use crate::facts::QUERIED_KEYS;
use crate::tests::{context, key_of, request};
use crate::{Action, Resource, authorize};
use kms_domain::model::command::CreateAccount;
use kms_domain::model::iam::IamResource;
use kms_domain::model::key::Key;
use kms_domain::vocabulary::{IamId, IamKind, KeyReference, Timestamp};
use kms_domain::{Command, KmsError, Operation, Resolved};
use std::sync::Arc;

const OWNER: &str = "444455556666";

/// Policies that the caller could give itself. The last one would take longer to evaluate if it could see the
/// key's tag.
const OWN_POLICIES: [&str; 4] = [
    r#"{"Effect":"Allow","Action":"*","Resource":"*"}"#,
    r#"{"Effect":"Allow","Action":"iam:*","Resource":"*"}"#,
    r#"{"Effect":"Deny","Action":"*","Resource":"*"}"#,
    r#"{"Effect":"Deny","Action":"*","Resource":"*","Condition":{
        "StringEquals":{"aws:ResourceTag/Team":"payroll"},"StringLike":{"aws:username":"*a*"}}}"#,
];

/// A policy with `count` statements whose condition on the caller's account does not match.
fn policy(effect: &str, principal: &str, count: usize) -> String {
    let statement = format!(
        r#"{{"Effect":"{effect}","Principal":{{"AWS":"{principal}"}},"Action":"kms:*","Resource":"*",
        "Condition":{{"StringEquals":{{"kms:CallerAccount":"{OWNER}"}}}}}}"#
    );
    format!(r#"{{"Statement":[{}]}}"#, vec![statement; count].join(","))
}

/// A copy of the account's key that belongs to another account.
fn foreign_key(account: &Account, policy: &str) -> Resource {
    let own = account
        .state()
        .resolve(account.key.account, &KeyReference::KeyId(account.key.key_id));
    let name = key_of(OWNER);
    Resource::Key(Resolved {
        key: Arc::new(Key {
            name,
            policy: policy.into(),
            ..Key::clone(&own.expect("the key").key)
        }),
        arn: account.state().key_arn(&name).expect("an arn"),
        alias: None,
    })
}

/// Returns the error that the user receives and the condition keys that were queried.
fn refused(account: &Account, action: Action, resource: &Resource) -> (KmsError, Vec<String>) {
    let (state, context) = (Arc::new(account.state().clone()), context(&account.caller()));
    QUERIED_KEYS.take();
    let denied = authorize(&state, request(&context, action, vec![resource.clone()])).expect_err("denied");
    (denied.into(), QUERIED_KEYS.take())
}

#[test]
fn forbidden_and_missing_keys_give_same_error_after_same_work() {
    let (mut account, missing) = (Account::new(), Resource::AbsentKey(key_of(OWNER)));
    let keys = [
        ("the default policy", String::new()),
        ("many Allows for others", policy("Allow", OWNER, 180)),
        ("many Denys for everybody", policy("Deny", "*", 180)),
        ("a policy that cannot be read", "{".to_owned()),
    ]
    .map(|(what, policy)| (what, foreign_key(&account, &policy)));
    for own in OWN_POLICIES {
        account.restrict(own);
        for action in Operation::ALL.iter().copied().map(Action::Kms) {
            for (what, key) in &keys {
                assert_eq!(
                    refused(&account, action, key),
                    refused(&account, action, &missing),
                    "{action}, {what}, {own}"
                );
            }
        }
    }
}

#[test]
fn conditional_public_key_policy_hides_key_from_caller_policies() {
    let (mut account, missing) = (Account::new(), Resource::AbsentKey(key_of(OWNER)));
    let key = foreign_key(&account, &policy("Allow", "*", 1));
    for own in OWN_POLICIES {
        account.restrict(own);
        let (message, mut work) = refused(&account, ENCRYPT, &missing);
        work.insert(0, "kms:calleraccount".to_owned());
        assert_eq!(refused(&account, ENCRYPT, &key), (message, work), "{own}");
    }
}

#[test]
fn deny_in_the_key_policy_ends_the_evaluation_of_the_key() {
    let (account, missing) = (Account::new(), Resource::AbsentKey(key_of(OWNER)));
    let key = foreign_key(
        &account,
        r#"{"Statement":[{"Effect":"Allow","Principal":"*","Action":"kms:*","Resource":"*"},
            {"Effect":"Deny","Principal":"*","Action":"kms:*","Resource":"*",
            "Condition":{"StringEquals":{"kms:CallerAccount":"111122223333"}}}]}"#,
    );
    let (message, _) = refused(&account, ENCRYPT, &missing);
    assert_eq!(
        refused(&account, ENCRYPT, &key),
        (message, vec!["kms:calleraccount".to_owned()])
    );
}

#[test]
fn own_deny_on_a_tag_gives_the_same_error_as_a_missing_key() {
    let (mut account, missing) = (Account::new(), Resource::AbsentKey(key_of(OWNER)));
    let open = r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":"kms:*","Resource":"*"}}"#;
    let key = foreign_key(&account, open);
    account.restrict(&format!("{},{}", OWN_POLICIES[0], OWN_POLICIES[3]));
    assert_eq!(
        refused(&account, ENCRYPT, &key).0,
        refused(&account, ENCRYPT, &missing).0
    );
}

#[test]
fn untrusting_role_is_indistinguishable_from_missing_role() {
    let (id, assume) = (key_of(OWNER).account, Action::Sts("AssumeRole"));
    let trust =
        format!(r#"{{"Statement":{{"Effect":"Allow","Principal":{{"AWS":"{OWNER}"}},"Action":"sts:*"}}}}"#);
    for own in OWN_POLICIES {
        let mut account = Account::new();
        account.restrict(own);
        account.identities.run(Command::CreateAccount(CreateAccount {
            id,
            name: "Other".into(),
        }));
        let role = IamResource {
            trust: Some(trust.as_str().into()),
            ..IamResource::new(
                IamId::from_random(IamKind::Role, [1; 17]),
                id,
                "job",
                Timestamp(1),
                account.user().home,
            )
        };
        let wanted = Resource::Role(id, role.arn());
        let while_missing = refused(&account, assume, &wanted);
        account.put(role);
        assert_eq!(refused(&account, assume, &wanted), while_missing, "{own}");
    }
}
