//! Tests principals that are stored by unique id, and the quick lookup of a caller in a document.

use super::{ACCOUNT, OTHER, Scenario, document, role_session, user};
use crate::{Caller, CallerKind, Kind, SessionArn};

const ROLE_ID: &str = "AROACLERKS23456723456";
const ROLE_ARN: &str = "arn:aws:iam::111122223333:role/clerks";

fn clerk() -> Caller<'static> {
    let kind = CallerKind::Session {
        role_arn: ROLE_ARN,
        role_id: ROLE_ID,
    };
    Caller {
        kind,
        ..role_session()
    }
}

fn session_arn(role: &str, name: &str) -> String {
    format!("arn:aws:sts::{ACCOUNT}:assumed-role/{role}/{name}")
}

fn allow(principal: &str) -> String {
    format!(r#""Effect":"Allow","Principal":{{"AWS":"{principal}"}},"Action":"kms:*","Resource":"*""#)
}

#[test]
fn unique_id_admits_only_its_user_role_or_session() {
    for (caller, principal, expected) in [
        (user(), "AIDAALICE", true),
        (user(), "AIDABOB", false),
        (clerk(), ROLE_ID, true),
        (clerk(), "AROAOTHER", false),
        (clerk(), &session_arn(ROLE_ID, "monday"), true),
        (clerk(), &session_arn(ROLE_ID, "tuesday"), false),
        (clerk(), &session_arn("AROAFORMER23456723456", "monday"), false),
    ] {
        let statement = allow(principal);
        let decision = Scenario::from(caller).key(&statement).decide();
        assert_eq!(decision.allowed, expected, "{principal}");
        assert_eq!(
            document(&[statement], Kind::Key).may_admit(&caller),
            expected,
            "{principal}"
        );
    }
}

#[test]
fn session_of_a_recreated_role_inherits_no_permissions() {
    for (stored_id, expected) in [(ROLE_ID, true), ("AROAFORMER", false)] {
        let scenario = Scenario::from(clerk()).key(&allow(clerk().arn));
        assert_eq!(
            scenario.ids(clerk().arn, stored_id).decide().allowed,
            expected,
            "{stored_id}"
        );
    }
}

#[test]
fn document_may_admit_only_the_callers_that_an_allow_names() {
    for (statement, expected) in [
        (allow("*"), true),
        (allow(ACCOUNT), true),
        (allow(ROLE_ARN), true),
        (allow(clerk().arn), true),
        (allow(OTHER), false),
        (allow(ROLE_ARN).replace("Allow", "Deny"), false),
    ] {
        let document = document(std::slice::from_ref(&statement), Kind::Key);
        assert_eq!(document.may_admit(&clerk()), expected, "{statement}");
    }
}

#[test]
fn role_counts_as_an_id_only_in_the_exact_form_of_one() {
    for (role, expected) in [
        (ROLE_ID, true),
        ("AROACLERKS", false),
        ("AIDACLERKS23456723456", false),
        ("AROAclerks23456723456", false),
    ] {
        let arn = session_arn(role, "monday");
        assert_eq!(SessionArn::of(&arn).unwrap().has_role_id(), expected, "{role}");
    }
}
