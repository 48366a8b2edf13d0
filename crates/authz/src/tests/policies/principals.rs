//! Tests how principals are stored in key policies and trust policies, and how unknown ones are reported.

use super::{Account, key_owner};
use crate::key_policy::{BYTE_ORDER_MARK_ADVICE, default_policy, find_principal, read_policy, stored_policy};
use crate::tests::USER;
use kms_domain::KmsError;
use kms_domain::model::iam::IamResource;
use kms_domain::vocabulary::{IamId, IamKind, Timestamp};
use kms_policy::{Kind, PrincipalName};

const INVALID: &str = "Policy contains a statement with one or more invalid principals.";

fn allowing(principal: &str) -> String {
    format!(r#"{{"Statement":{{"Effect":"Allow","Principal":{{"AWS":"{principal}"}},"Action":"*"}}}}"#)
}

impl Account {
    fn store(&self, principal: &str, kind: Kind) -> Result<String, String> {
        let text = allowing(principal);
        let document = read_policy(&text, kind).expect("a policy");
        stored_policy(self.state(), (key_owner().0, kind), &text, &document)
            .map_err(|error| error.to_string())
    }
}

#[test]
fn unknown_principal_is_named_only_in_the_callers_account() {
    let account = Account::new();
    let own = "arn:aws:iam::111122223333:user/nobody";
    let foreign = "arn:aws:iam::444455556666:user/nobody";
    let of_trust = "Invalid principal in policy: it names a user or role that does not exist.";
    for (principal, kind, expected) in [
        (own, Kind::Key, format!("{INVALID} {own} does not exist.")),
        (own, Kind::Trust, format!("{of_trust} {own} does not exist.")),
        (foreign, Kind::Key, INVALID.to_owned()),
    ] {
        assert_eq!(account.store(principal, kind), Err(expected));
    }
}

#[test]
fn deleted_id_is_not_explained_to_another_account() {
    let mut account = Account::new();
    let role = account.create_role("job", 1);
    account.put(role.ended());
    let text = allowing(role.id.as_str());
    let document = read_policy(&text, Kind::Key).expect("a policy");
    let other = ("444455556666".parse().expect("account"), Kind::Key);
    let refused = stored_policy(account.state(), other, &text, &document).expect_err("deleted");
    assert_eq!(refused.to_string(), INVALID);
}

#[test]
fn session_principal_is_stored_by_the_id_of_its_role() {
    let mut account = Account::new();
    let role = account.create_role("job", 1);
    let by_name = role.session_arn("one");
    let by_id = by_name.replace("job", role.id.as_str());
    for principal in [&by_name, &by_id] {
        assert_eq!(account.store(principal, Kind::Key), Ok(allowing(&by_id)));
    }
    for unknown in [
        by_name.replace("job", "JOB"),
        by_id.replace("111122223333", "444455556666"),
    ] {
        assert!(account.store(&unknown, Kind::Key).is_err(), "{unknown}");
    }
}

#[test]
fn principal_is_found_only_by_the_exact_arn_of_a_user_or_role() {
    let mut account = Account::new();
    let (id, user) = (IamId::from_random(IamKind::Group, [1; 17]), account.user());
    let group = IamResource::new(id, user.account, "staff", Timestamp(1), user.home);
    account.put(group.clone());
    let found = |arn: &str| find_principal(account.state(), arn).map(|row| row.id);
    assert_eq!(found(USER), Some(user.id));
    for arn in [
        USER.replace("app", "APP"),
        USER.replace("app", "a/app"),
        group.arn(),
    ] {
        assert_eq!(found(&arn), None, "{arn}");
    }
}

#[test]
fn default_policy_names_only_the_account() {
    let document = read_policy(&default_policy(key_owner().0), Kind::Key).expect("a policy");
    assert!(
        document
            .principals()
            .eq([&PrincipalName::Account("111122223333".into())])
    );
    assert_eq!(document.sid(0), Some("Enable IAM User Permissions"));
}

#[test]
fn policy_with_a_byte_order_mark_is_rejected_with_advice() {
    let refused = read_policy(&format!("\u{feff}{}", allowing("*")), Kind::Key).expect_err("rejected");
    assert_eq!(
        refused,
        KmsError::MalformedPolicyDocument(BYTE_ORDER_MARK_ADVICE.into())
    );
}
