//! Tests whom a grant applies to, and which grants its grantee may create and retire.

use super::{Account, ENCRYPT, session_of};
use crate::tests::{USER, context, request};
use crate::{Action, Caller, Request, Session, Verdict, evaluate};
use GrantOperation::{CreateGrant, Decrypt, Encrypt, RetireGrant};
use kms_domain::model::grant::{Grant, GrantConstraint};
use kms_domain::vocabulary::GrantOperation;
use kms_domain::{Command, Operation};

const SOMETHING_ELSE: &str = r#"{"Effect":"Allow","Action":"kms:ListKeys","Resource":"*"}"#;
const ROOT: &str = "arn:aws:iam::111122223333:root";

/// A constraint in which each of `names` has the value `one`.
fn constraint(is_subset: bool, names: &[&str]) -> Option<GrantConstraint> {
    let pairs = names.iter().map(|name| ((*name).to_owned(), "one".to_owned()));
    Some(GrantConstraint {
        is_subset,
        context: pairs.collect(),
    })
}

impl Account {
    /// An account whose user has no permission on the key, apart from one grant.
    fn with_grant(operations: &[GrantOperation], constraint: Option<GrantConstraint>) -> Self {
        let mut account = Self::new();
        account.restrict(SOMETHING_ELSE);
        account.create_grant(Grant {
            constraint,
            ..account.grant_to(USER, Some(account.user().id), operations)
        });
        account
    }

    fn create_grant(&mut self, grant: Grant) {
        self.identities.run(Command::CreateGrant(Box::new(grant)));
    }

    /// Whether the user may create or retire `grant`.
    fn may_on_grant(&self, operation: Operation, grant: &Grant) -> bool {
        let context = context(&self.caller());
        let request = Request {
            grant: Some(grant),
            ..request(&context, Action::Kms(operation), vec![self.resource()])
        };
        evaluate(self.state(), &request).verdict == Verdict::Allow
    }
}

#[test]
fn grantee_creates_only_grants_within_its_own() {
    let (subset, equals) = (|names| constraint(true, names), |names| constraint(false, names));
    for (held, operation, new, expected) in [
        (None, Encrypt, None, true),
        (None, Encrypt, subset(&["a"]), true),
        (None, Decrypt, None, false),
        (subset(&["a"]), Encrypt, subset(&["a", "b"]), true),
        (subset(&["a"]), Encrypt, equals(&["a"]), true),
        (subset(&["a"]), Encrypt, subset(&["b"]), false),
        (subset(&["a"]), Encrypt, None, false),
        (subset(&["a"]), Decrypt, subset(&["a"]), false),
        (equals(&["a"]), Encrypt, equals(&["a"]), true),
        (equals(&["a"]), Encrypt, subset(&["a"]), false),
        (equals(&["a"]), Encrypt, equals(&["a", "b"]), false),
    ] {
        let account = Account::with_grant(&[CreateGrant, Encrypt], held.clone());
        let grant = Grant {
            constraint: new.clone(),
            ..account.grant_to(ROOT, None, &[operation])
        };
        let is_allowed = account.may_on_grant(Operation::CreateGrant, &grant);
        assert_eq!(is_allowed, expected, "{held:?}, {operation:?}, {new:?}");
    }
}

#[test]
fn equals_constraint_admits_only_the_same_encryption_context() {
    let account = Account::with_grant(&[Encrypt], constraint(false, &["a"]));
    assert!(account.may(ENCRYPT, &[("a", "one")]));
    for pairs in [&[][..], &[("a", "two")], &[("a", "one"), ("b", "one")]] {
        assert!(!account.may(ENCRYPT, pairs), "{pairs:?}");
    }
}

/// The grant index cannot tell these pairs apart, so only the check of the grant itself denies the requests.
#[test]
fn constraint_pairs_that_differ_in_case_are_each_required() {
    let account = Account::with_grant(&[CreateGrant, Encrypt], constraint(true, &["a", "A"]));
    assert!(account.may(ENCRYPT, &[("a", "one"), ("A", "one")]));
    assert!(!account.may(ENCRYPT, &[("a", "one")]));
    let wider = Grant {
        constraint: constraint(true, &["a"]),
        ..account.grant_to(ROOT, None, &[Encrypt])
    };
    assert!(!account.may_on_grant(Operation::CreateGrant, &wider));
}

#[test]
fn grant_is_retired_by_its_retiring_principal_or_permitted_grantee() {
    let account = Account::with_grant(&[Encrypt], None);
    let own = |operation| account.grant_to(USER, Some(account.user().id), &[operation]);
    let of_other = |operation| account.grant_to("arn:aws:iam::444455556666:root", None, &[operation]);
    let retired_by_user = Grant {
        retiring: Some(own(Encrypt).grantee),
        ..of_other(Encrypt)
    };
    for (grant, expected) in [
        (own(RetireGrant), true),
        (own(Encrypt), false),
        (of_other(RetireGrant), false),
        (retired_by_user, true),
    ] {
        let is_allowed = account.may_on_grant(Operation::RetireGrant, &grant);
        assert_eq!(is_allowed, expected, "{grant:?}");
    }
}

#[test]
fn grant_to_an_account_delegates_to_its_identity_policies() {
    let mut account = Account::new();
    account.put_key_policy(
        r#"{"Effect":"Allow","Principal":{"AWS":"111122223333"},"Action":"kms:DescribeKey","Resource":"*"}"#,
    );
    assert!(!account.may(ENCRYPT, &[]));
    account.create_grant(account.grant_to(ROOT, None, &[Encrypt]));
    assert!(account.may(ENCRYPT, &[]));
    account.restrict(SOMETHING_ELSE);
    assert!(!account.may(ENCRYPT, &[]));
}

#[test]
fn session_policy_limits_a_grant_to_the_role_but_not_to_the_session() {
    for is_to_session in [false, true] {
        let mut account = Account::new();
        let role = account.create_role("job", 1);
        let grant = if is_to_session {
            account.grant_to(
                &role.session_arn("one").replace("job", role.id.as_str()),
                None,
                &[Encrypt],
            )
        } else {
            account.grant_to(&role.arn(), Some(role.id), &[Encrypt])
        };
        account.create_grant(grant);
        let limited = Session {
            policies: vec![format!(r#"{{"Statement":{SOMETHING_ELSE}}}"#).into()],
            ..session_of(&role, "one")
        };
        assert!(account.session_may_encrypt(session_of(&role, "one")));
        assert_eq!(account.session_may_encrypt(limited), is_to_session);
        assert_eq!(
            account.session_may_encrypt(session_of(&role, "two")),
            !is_to_session
        );
    }
}

#[test]
fn grant_admits_another_account_without_the_key_policy() {
    let mut account = Account::new();
    let outsider = Caller::Administrator("arn:aws:iam::444455556666:user/bob".parse().expect("principal"));
    assert!(!account.reasons(&outsider, ENCRYPT, &[])[0].allows());
    account.create_grant(account.grant_to("arn:aws:iam::444455556666:root", None, &[Encrypt]));
    assert!(account.reasons(&outsider, ENCRYPT, &[])[0].allows());
}
