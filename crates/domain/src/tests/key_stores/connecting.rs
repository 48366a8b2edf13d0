//! The nodes' reports about a connection, and the record that keeps a wrong password from being retried.

use super::{TestRegion, failure};
use crate::model::key_store::{ConnectionEvent, RecordRejectedPassword};
use crate::vocabulary::ConnectionErrorCode::InvalidCredentials;
use crate::vocabulary::ConnectionState::{Connected, Connecting, Disconnected, Failed};
use crate::vocabulary::KeyStoreId;
use crate::vocabulary::KeyStoreType::AwsCloudHsm;
use crate::{Command, KmsError};

fn rejection(region: &TestRegion, id: KeyStoreId) -> Command {
    Command::RecordRejectedPassword(RecordRejectedPassword {
        id,
        secret_revision: region.store(id).secret_revision,
        member: "hsm-a".into(),
        code: InvalidCredentials,
    })
}

#[test]
fn report_about_an_earlier_attempt_is_ignored() {
    let (mut region, id) = TestRegion::with_store(AwsCloudHsm, Connecting);
    let late = [
        region.report(id, ConnectionEvent::Connected),
        region.report(id, failure()),
    ];
    for state in [Disconnected, Connecting, Connected] {
        region.bring_store_to(id, state);
        for report in late.clone() {
            assert_eq!(region.run(report), Err(KmsError::StaleGuard), "{state}");
        }
    }
}

#[test]
fn failure_is_kept_until_the_key_store_is_disconnected() {
    let (mut region, id) = TestRegion::with_store(AwsCloudHsm, Failed);
    let success = region.report(id, ConnectionEvent::Connected);
    assert_eq!(region.run(success), Err(KmsError::StaleGuard));
    assert_eq!(
        region.store(id).failure.map(ConnectionEvent::Failed),
        Some(failure())
    );
    region.bring_store_to(id, Disconnected);
    assert_eq!(region.store(id).failure, None);
}

#[test]
fn login_cannot_start_while_the_outcome_of_another_is_unknown() {
    let (mut region, id) = TestRegion::with_store(AwsCloudHsm, Connecting);
    let start = region.report(id, ConnectionEvent::LoginStarted);
    region.run(start.clone()).expect("the first login");
    region
        .run(Command::ConnectKeyStore(id))
        .expect("already connecting");
    assert_eq!(region.run(start.clone()), Err(KmsError::StaleGuard));
    region
        .run(region.report(id, ConnectionEvent::LoginEnded))
        .expect("ended");
    region.run(start).expect("the next login");
}

#[test]
fn reconnecting_waits_for_the_login_of_the_previous_attempt() {
    let (mut region, id) = TestRegion::with_store(AwsCloudHsm, Connecting);
    let start = |region: &mut TestRegion| region.run(region.report(id, ConnectionEvent::LoginStarted));
    start(&mut region).expect("the first login");
    let ended = region.report(id, ConnectionEvent::LoginEnded);
    region.bring_store_to(id, Disconnected);
    region.run(Command::ConnectKeyStore(id)).expect("accepted");
    assert_eq!(start(&mut region), Err(KmsError::StaleGuard));
    region.run(ended).expect("the first login has ended");
    start(&mut region).expect("the second login");

    // The HSM rejects the second login after the next disconnection.
    region.bring_store_to(id, Disconnected);
    region.run(rejection(&region, id)).expect("recorded");
    region.run(region.new_secret(id)).expect("updated");
    region.run(Command::ConnectKeyStore(id)).expect("accepted");
    start(&mut region).expect("the login with the new password");
}

#[test]
fn rejected_password_fails_every_attempt_until_it_is_set_again() {
    let (mut region, id) = TestRegion::with_store(AwsCloudHsm, Connecting);
    let rejection = rejection(&region, id);
    region.run(rejection.clone()).expect("recorded");
    assert_eq!(region.store(id).state, Failed);

    region.bring_store_to(id, Disconnected);
    let rename = region.update(id, |update| update.name = Some("renamed".into()));
    region.run(rename).expect("renamed");
    region.run(Command::ConnectKeyStore(id)).expect("accepted");
    let code = region.store(id).failure.map(|failure| failure.code);
    assert_eq!(code, Some(InvalidCredentials));

    region.bring_store_to(id, Disconnected);
    region.run(region.new_secret(id)).expect("updated");
    assert_eq!(region.run(rejection), Err(KmsError::StaleGuard));
    region.bring_store_to(id, Connected);
}

/// The detail is part of the state hash, so nodes of different releases must word it alike.
#[test]
fn detail_of_a_rejected_password_keeps_its_released_wording() {
    let (mut region, id) = TestRegion::with_store(AwsCloudHsm, Connecting);
    region.run(rejection(&region, id)).expect("recorded");
    assert_eq!(
        region.store(id).failure.expect("failed").detail,
        "HSM hsm-a rejected the password. It is not tried again until UpdateCustomKeyStore sets the password."
    );
}

#[test]
fn rejection_is_recorded_without_changing_a_settled_state() {
    for state in [Connected, Disconnected] {
        let (mut region, id) = TestRegion::with_store(AwsCloudHsm, state);
        region.run(rejection(&region, id)).expect("recorded");
        let store = region.store(id);
        assert_eq!(store.state, state);
        assert_eq!(store.rejected_by.get("hsm-a"), Some(&InvalidCredentials));
    }
}
