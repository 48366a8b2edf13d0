//! The key state table and its errors match the documentation.

use super::test_region::{TestRegion, make_multi_region};
use crate::key_states::{Ability, Refusal, Verdict, check_state, verdict};
use crate::model::key::{Deletion, DeletionDeadline, Key};
use crate::model::multi_region::Handover;
use crate::vocabulary::{KeyOrigin, KeySpec, Timestamp};
use crate::{KeyState, KmsError, Operation, UsableKey};

const DOCUMENT: &str = include_str!("../../../../docs/reference/semantics.md");

const COLUMNS: [&[KeyState]; 7] = [
    &[KeyState::Enabled],
    &[KeyState::Disabled],
    &[KeyState::PendingDeletion, KeyState::PendingReplicaDeletion],
    &[KeyState::PendingImport],
    &[KeyState::Unavailable],
    &[KeyState::Creating],
    &[KeyState::Updating],
];

fn spelling(verdict: Verdict) -> String {
    let state = |refusal| match refusal {
        Refusal::Disabled => "disabled",
        Refusal::PendingDeletion => "pending deletion",
        Refusal::NotPendingDeletion => "not pending deletion",
        Refusal::PendingImport => "pending import",
        Refusal::Unavailable => "unavailable",
        Refusal::Creating => "creating",
        Refusal::Updating => "updating",
        Refusal::Origin => "imported",
    };
    match verdict {
        Verdict::Ok => "yes".to_owned(),
        Verdict::No(refusal) => state(refusal).to_owned(),
        Verdict::If(Ability::Rotates) => "if it rotates".to_owned(),
        Verdict::If(Ability::TakesImports) => "if it takes imports".to_owned(),
        Verdict::NoAndIf(refusal, Ability::Rotates) => format!("{}, no rotation", state(refusal)),
        Verdict::NoAndIf(refusal, Ability::TakesImports) => format!("{}, no imports", state(refusal)),
    }
}

#[test]
fn documented_key_state_table_matches_the_code() {
    let mut lines = DOCUMENT
        .lines()
        .skip_while(|line| !line.starts_with("| operations |"));
    let header = "| operations | Enabled | Disabled | PendingDeletion, PendingReplicaDeletion | PendingImport | Unavailable | \
                  Creating | Updating |";
    assert_eq!(lines.next(), Some(header));
    let mut documented = Vec::new();
    for line in lines.skip(1).take_while(|line| line.starts_with('|')) {
        let cells: Vec<&str> = line.trim_matches('|').split('|').map(str::trim).collect();
        let (operations, cells) = cells.split_first().expect("a line has cells");
        assert_eq!(cells.len(), COLUMNS.len(), "{line}");
        for operation in operations.split(' ') {
            let operation: Operation = operation.parse().expect("an operation");
            documented.push(operation);
            for (cell, states) in cells.iter().zip(COLUMNS) {
                for state in states {
                    let verdict = verdict(operation, *state).expect("the operation names a key");
                    assert_eq!(spelling(verdict), *cell, "{operation} in {state:?}");
                }
            }
        }
    }
    for operation in Operation::ALL {
        let listed = documented.contains(operation);
        assert_eq!(
            verdict(*operation, KeyState::Enabled).is_some(),
            listed,
            "{operation}"
        );
    }
}

#[test]
fn all_56_operation_names_round_trip() {
    assert_eq!(Operation::ALL.len(), 56);
    for operation in Operation::ALL {
        assert_eq!(operation.as_str().parse(), Ok(*operation));
    }
    assert!("Decypt".parse::<Operation>().is_err());
}

/// Returns a symmetric multi-Region key in `state`, and its region.
fn key_in(state: KeyState) -> (TestRegion, Key) {
    let mut region = TestRegion::new();
    let name = region.create_with(1, make_multi_region);
    let mut key = region.key(name);
    let deletion = |deadline| Deletion {
        pending_window_days: 7,
        shown_date: None,
        deadline,
        is_final: false,
    };
    let multi_region = key.multi_region.as_mut().expect("multi-Region");
    match state {
        KeyState::Enabled | KeyState::Unavailable => {}
        KeyState::Disabled => key.enabled = false,
        KeyState::PendingDeletion => key.deletion = Some(deletion(DeletionDeadline::StartsAtNextPulse)),
        KeyState::PendingReplicaDeletion => key.deletion = Some(deletion(DeletionDeadline::AwaitingReplicas)),
        KeyState::PendingImport => {
            key.origin = KeyOrigin::External;
            key.current_material = None;
        }
        KeyState::Creating => multi_region.creating = true,
        KeyState::Updating => {
            multi_region.handover = Some(Box::new(Handover {
                target: "eu-west-1".parse().expect("region"),
                epoch: multi_region.epoch.clone(),
                since: Timestamp(0),
            }));
        }
    }
    (region, key)
}

fn check_in_state(
    operation: Operation,
    state: KeyState,
    change: impl FnOnce(&mut Key),
) -> Result<(), (&'static str, String)> {
    let (region, mut key) = key_in(state);
    change(&mut key);
    let arn = region.arn(key.name);
    check_state(&region.state, &key, operation, &arn).map_err(|e| {
        let text = e.to_string();
        let about_the_key = text.strip_prefix(&format!("{arn} ")).unwrap_or(&text);
        (e.exception(), about_the_key.to_owned())
    })
}

fn refused(exception: &'static str, text: &str) -> Result<(), (&'static str, String)> {
    Err((exception, text.to_owned()))
}

#[test]
fn each_state_is_derived_from_the_row() {
    for state in KeyState::ALL {
        // Unavailable depends on the row of the key's custom key store.
        if *state != KeyState::Unavailable {
            assert_eq!(key_in(*state).1.state(), *state);
        }
    }
}

#[test]
fn encrypt_is_refused_with_the_documented_error_of_each_state() {
    use Operation::Encrypt;
    let keep = |_: &mut Key| {};
    let invalid = "KMSInvalidStateException";
    assert_eq!(check_in_state(Encrypt, KeyState::Enabled, keep), Ok(()));
    assert_eq!(check_in_state(Encrypt, KeyState::Updating, keep), Ok(()));
    let disabled = refused("DisabledException", "is disabled.");
    assert_eq!(check_in_state(Encrypt, KeyState::Disabled, keep), disabled);
    let pending = refused(invalid, "is pending deletion.");
    assert_eq!(check_in_state(Encrypt, KeyState::PendingDeletion, keep), pending);
    let replicas = refused(invalid, "is pending replica deletion.");
    assert_eq!(
        check_in_state(Encrypt, KeyState::PendingReplicaDeletion, keep),
        replicas
    );
    let import = refused(invalid, "is pending import.");
    assert_eq!(check_in_state(Encrypt, KeyState::PendingImport, keep), import);
    let creating = refused(invalid, "is creating.");
    assert_eq!(check_in_state(Encrypt, KeyState::Creating, keep), creating);
}

#[test]
fn origin_error_takes_precedence_over_state_error() {
    use Operation::{EnableKeyRotation, GetParametersForImport};
    let imported = |key: &mut Key| key.origin = KeyOrigin::External;
    let unsupported = "UnsupportedOperationException";
    let origin = refused(
        unsupported,
        "origin is EXTERNAL which is not valid for this operation.",
    );
    let state = KeyState::Disabled;
    assert_eq!(
        check_in_state(EnableKeyRotation, state, |_| {}),
        refused("DisabledException", "is disabled.")
    );
    assert_eq!(check_in_state(EnableKeyRotation, state, imported), origin);
    let not_imported = refused(
        unsupported,
        "origin is AWS_KMS which is not valid for this operation.",
    );
    let state = KeyState::PendingDeletion;
    assert_eq!(
        check_in_state(GetParametersForImport, state, |_| {}),
        not_imported
    );
    let pending = refused("KMSInvalidStateException", "is pending deletion.");
    assert_eq!(check_in_state(GetParametersForImport, state, imported), pending);
}

#[test]
fn only_generated_symmetric_keys_rotate_automatically() {
    let asymmetric = |key: &mut Key| key.spec = KeySpec::Rsa2048;
    let without_text = refused("UnsupportedOperationException", "");
    assert_eq!(
        check_in_state(Operation::EnableKeyRotation, KeyState::Enabled, asymmetric),
        without_text
    );
    let disabled = refused("DisabledException", "is disabled.");
    assert_eq!(
        check_in_state(Operation::EnableKeyRotation, KeyState::Disabled, asymmetric),
        disabled
    );
    let imported = |key: &mut Key| key.origin = KeyOrigin::External;
    assert_eq!(
        check_in_state(Operation::RotateKeyOnDemand, KeyState::Enabled, imported),
        Ok(())
    );
    let origin = check_in_state(Operation::EnableKeyRotation, KeyState::Enabled, imported);
    assert_eq!(origin.expect_err("refused").0, "UnsupportedOperationException");
}

#[test]
fn disabled_key_stays_disabled_during_a_move() {
    let disable = |key: &mut Key| key.enabled = false;
    let disabled = refused("DisabledException", "is disabled.");
    assert_eq!(
        check_in_state(Operation::Encrypt, KeyState::Updating, disable),
        disabled
    );
}

#[test]
fn usable_key_is_returned_only_in_an_allowed_state() {
    let mut region = TestRegion::new();
    let name = region.create(1);
    let usable = UsableKey::check(&region.state, &name, Operation::Decrypt).expect("usable");
    assert_eq!(usable.key().name, name);
    region.edit(name, |key| key.enabled = false);
    let refusal = UsableKey::check(&region.state, &name, Operation::Decrypt).expect_err("disabled");
    assert_eq!(refusal, KmsError::Disabled(region.arn(name)));
    let missing = super::test_region::key_name(77);
    let refusal = UsableKey::check(&region.state, &missing, Operation::Decrypt).expect_err("missing");
    assert_eq!(refusal.exception(), "NotFoundException");
}
