//! Accounts and access keys, which change only in their home region and are replicated to all others.

mod creators;
mod replication;

use super::any_message::pairing;
use super::test_region::{START, TestRegion, account, make_multi_region, material};
use crate::model::command::{CreateAccessKey, CreateAccount, SetAccessKeyStatus, SetAccountStatus};
use crate::model::identity::{AccessKeyStatus, AccountStatus, IdentityId};
use crate::model::key::WrappedMaterial;
use crate::model::multi_region::{
    AcceptOutcome, AccessKeyRecord, AccountRecord, IdentityOutcome, IdentityReceipt, IdentityRecord,
    IdentityShipment, MaterialInRecord, RecordId, ReplicaCreation, Shipment, ShipmentBody,
};
use crate::model::proposal::RequestKey;
use crate::model::rows::OutboxRow;
use crate::multi_region::{due, shared_record};
use crate::vocabulary::tags::Tags;
use crate::vocabulary::{AccessKeyId, Incarnation, Principal, RegionName};
use crate::{Command, Guard, KmsError, Reply};
use std::sync::Arc;

const DUBLIN: &str = "eu-west-1";
const SINGAPORE: &str = "ap-southeast-1";

fn at(name: &str) -> RegionName {
    name.parse().expect("region")
}

fn user(name: &str) -> Principal {
    format!("arn:aws:iam::{}:user/{name}", account())
        .parse()
        .expect("principal")
}

fn access_key_id(number: u8) -> AccessKeyId {
    AccessKeyId::from_random([number; 10])
}

fn create_account() -> Command {
    Command::CreateAccount(CreateAccount {
        id: account(),
        name: "Payroll".into(),
    })
}

fn set_account(enabled: bool) -> Command {
    let id = account();
    Command::SetAccountStatus(SetAccountStatus { id, enabled })
}

fn create_access_key(number: u8, name: &str) -> Command {
    Command::CreateAccessKey(Box::new(CreateAccessKey {
        id: access_key_id(number),
        principal: user(name),
        secret: material(number).wrapped,
        user: None,
        creator: None,
    }))
}

fn set_access_key(number: u8, enabled: bool) -> Command {
    let id = access_key_id(number);
    Command::SetAccessKeyStatus(SetAccessKeyStatus { id, enabled })
}

/// Creates a region that has two peers and is the home of one account.
fn home() -> TestRegion {
    let mut region = TestRegion::new();
    for peer in [DUBLIN, SINGAPORE] {
        region.run(pairing(at(peer), 1, 1)).expect("paired");
    }
    region.run(create_account()).expect("created");
    region
}

fn outbox(region: &TestRegion, peer: &str, id: IdentityId) -> Option<OutboxRow> {
    let row = region.state.outbox_row(&at(peer), &id.into());
    row.map(|row| OutboxRow::clone(row))
}

fn account_status(region: &TestRegion) -> AccountStatus {
    region.state.account(account()).expect("a row").status
}

fn access_key_status(region: &TestRegion, number: u8) -> AccessKeyStatus {
    region
        .state
        .access_key(&access_key_id(number))
        .expect("a row")
        .status
}

fn receipt(from: &str, id: IdentityId, revision: u64, outcome: IdentityOutcome) -> Command {
    Command::NoteIdentityReceipt(Box::new(IdentityReceipt {
        from: at(from),
        from_incarnation: Incarnation([1; 16]),
        id,
        revision,
        outcome,
    }))
}

fn account_record(status: AccountStatus, revision: u64) -> IdentityRecord<WrappedMaterial> {
    IdentityRecord::Account(AccountRecord {
        id: account(),
        name: "Payroll".into(),
        status,
        creation_date: START,
        revision,
        deactivations: Vec::new(),
        opts_out_of_protection: false,
        former_homes: Vec::new(),
        disputed_by: None,
    })
}

fn access_key_record(number: u8, status: AccessKeyStatus, revision: u64) -> IdentityRecord<WrappedMaterial> {
    IdentityRecord::AccessKey(AccessKeyRecord {
        id: access_key_id(number),
        principal: user("app"),
        status,
        creation_date: START,
        revision,
        secret: (status != AccessKeyStatus::Deleted).then(|| material(number).wrapped),
        user: None,
        creator: None,
        deactivations: Vec::new(),
        disputed_by: None,
    })
}

/// Applies an identity record shipped by the region `from`, and returns the outcome.
fn accept_from(
    region: &mut TestRegion,
    from: &str,
    record: IdentityRecord<WrappedMaterial>,
) -> IdentityOutcome {
    let to = region.state.region().expect("bootstrapped").name.clone();
    let shipment = IdentityShipment {
        from: at(from),
        from_incarnation: Incarnation([1; 16]),
        to,
        lost_home: None,
        record,
    };
    match region.run(Command::AcceptIdentity(Box::new(shipment))) {
        Ok(Reply::IdentityAccepted(outcome)) => outcome,
        other => panic!("{other:?}"),
    }
}

fn refused(outcome: &IdentityOutcome) -> &str {
    match outcome {
        IdentityOutcome::Refused { reason } => reason,
        other => panic!("{other:?}"),
    }
}

/// Creates a region that holds a copy of an account whose home region is Dublin.
fn follower() -> TestRegion {
    let mut region = TestRegion::new();
    for peer in [DUBLIN, SINGAPORE] {
        region.run(pairing(at(peer), 1, 1)).expect("paired");
    }
    let adopted = accept_from(&mut region, DUBLIN, account_record(AccountStatus::Active, 1));
    assert_eq!(adopted, IdentityOutcome::Adopted { revision: 1 });
    region
}

#[test]
fn identity_change_raises_revision_and_is_due_to_every_peer() {
    let mut region = home();
    region.run(create_access_key(1, "app")).expect("created");
    for peer in [DUBLIN, SINGAPORE] {
        assert!(outbox(&region, peer, IdentityId::Account(account())).is_some());
        assert!(outbox(&region, peer, IdentityId::AccessKey(access_key_id(1))).is_some());
    }
    region.run(set_account(false)).expect("disabled");
    let row = region.state.account(account()).expect("a row").clone();
    assert_eq!((row.status, row.revision), (AccountStatus::Disabled, 2));
    let before = region.state.clone();
    region.run(set_account(false)).expect("already disabled");
    assert_eq!(region.state, before);
}

#[test]
fn account_id_cannot_be_reused() {
    let mut region = home();
    let (exception, _) = region.refusal(create_account());
    assert_eq!(exception, "AlreadyExistsException");
    region.run(Command::DeleteAccount(account())).expect("deleted");
    assert_eq!(region.state.account_count(), 0);
    let (exception, text) = region.refusal(create_account());
    assert_eq!(exception, "AlreadyExistsException");
    assert!(text.contains("was deleted"), "{text}");
    let (exception, _) = region.refusal(set_account(true));
    assert_eq!(exception, "NotFoundException");
}

#[test]
fn account_with_keys_or_active_access_keys_cannot_be_deleted() {
    let mut region = home();
    region.run(create_access_key(1, "app")).expect("created");
    let (exception, text) = region.refusal(Command::DeleteAccount(account()));
    assert_eq!(exception, "ConflictException");
    assert!(text.contains("keys: 0, active access keys: 1"), "{text}");
    region.run(set_access_key(1, false)).expect("disabled");
    let key = region.create(1);
    let (_, text) = region.refusal(Command::DeleteAccount(account()));
    assert!(text.contains("keys: 1, active access keys: 0"), "{text}");
    assert!(region.state.key(&key).is_some());
}

#[test]
fn access_key_needs_an_active_account() {
    let mut region = TestRegion::new();
    let (exception, text) = region.refusal(create_access_key(1, "app"));
    assert_eq!(exception, "NotFoundException");
    assert_eq!(text, "account 111122223333 does not exist");
    region.run(create_account()).expect("created");
    region.run(set_account(false)).expect("disabled");
    let (exception, text) = region.refusal(create_access_key(1, "app"));
    assert_eq!(
        (exception, text.as_str()),
        ("ConflictException", "account 111122223333 is disabled")
    );
    region.run(set_account(true)).expect("enabled");
    assert_eq!(
        region.run(create_access_key(1, "app")),
        Ok(Reply::AccessKeyCreated { id: access_key_id(1) })
    );
}

#[test]
fn principal_has_at_most_two_access_keys() {
    let mut region = home();
    for number in [1, 2] {
        region.run(create_access_key(number, "app")).expect("created");
    }
    region.run(set_access_key(1, false)).expect("disabled");
    let (exception, _) = region.refusal(create_access_key(3, "app"));
    assert_eq!(exception, "LimitExceededException");
    region
        .run(create_access_key(3, "other"))
        .expect("a different user");
    region
        .run(Command::DeleteAccessKey(access_key_id(1)))
        .expect("deleted");
    region
        .run(create_access_key(4, "app"))
        .expect("a deleted key does not count");
    assert_eq!(region.state.access_key_count(), 3);
    assert_eq!(region.state.access_key_count_of(&user("app")), 2);
    assert_eq!(region.state.active_access_key_count_of(account()), 3);
}

#[test]
fn only_users_without_a_path_have_access_keys() {
    let mut region = home();
    for name in ["root", "user/", "user/a/b", "role/a", "user/a:b", "user/a*"] {
        let mut command = create_access_key(1, "app");
        if let Command::CreateAccessKey(create) = &mut command {
            create.principal = format!("arn:aws:iam::{}:{name}", account())
                .parse()
                .expect("principal");
        }
        let (exception, _) = region.refusal(command);
        assert_eq!(exception, "ValidationException", "{name}");
    }
}

#[test]
fn deleted_access_key_leaves_a_row_without_a_secret() {
    let mut region = home();
    region.run(create_access_key(1, "app")).expect("created");
    region
        .run(Command::DeleteAccessKey(access_key_id(1)))
        .expect("deleted");
    let row = region.state.access_key(&access_key_id(1)).expect("a row").clone();
    assert_eq!((row.status, row.revision), (AccessKeyStatus::Deleted, 2));
    assert_eq!(row.secret, None);
    let (exception, _) = region.refusal(set_access_key(1, true));
    assert_eq!(exception, "NotFoundException");
    let (exception, _) = region.refusal(create_access_key(1, "app"));
    assert_eq!(exception, "AlreadyExistsException");
}

#[test]
fn secret_under_another_wrapping_key_is_stale() {
    let mut region = home();
    let mut command = create_access_key(1, "app");
    if let Command::CreateAccessKey(create) = &mut command {
        create.secret.wrapping_key = 2;
    }
    assert_eq!(region.run(command), Err(KmsError::StaleGuard));
}

#[test]
fn change_outside_the_home_region_is_refused_and_names_it() {
    let mut region = follower();
    let shipped = accept_from(
        &mut region,
        DUBLIN,
        access_key_record(1, AccessKeyStatus::Active, 1),
    );
    assert_eq!(shipped, IdentityOutcome::Adopted { revision: 1 });
    for command in [
        set_account(false),
        Command::DeleteAccount(account()),
        create_access_key(2, "app"),
        set_access_key(1, false),
        Command::DeleteAccessKey(access_key_id(1)),
    ] {
        let (exception, text) = region.refusal(command);
        assert_eq!(exception, "ConflictException");
        assert!(text.contains("its home region, eu-west-1"), "{text}");
    }
    let (exception, text) = region.refusal(create_account());
    assert_eq!(exception, "AlreadyExistsException");
    assert!(text.contains("eu-west-1"), "{text}");
    assert_eq!(
        region.state.outbox_len(),
        0,
        "only the home region ships identities"
    );
}

#[test]
fn guard_is_stale_after_its_access_key_or_account_changes() {
    let mut region = home();
    region.run(create_access_key(1, "app")).expect("created");
    let key = region.create(1);
    let guards = |access_key, account_revision| Guard {
        access_keys: vec![(access_key_id(1), access_key)],
        accounts: vec![(account(), account_revision)],
        ..Guard::default()
    };
    let decided = |region: &mut TestRegion, guard| {
        let mut proposal = region.proposal(Command::DisableKey(key));
        proposal.guard = guard;
        region.apply(&proposal).result
    };
    assert_eq!(decided(&mut region, guards(Some(1), Some(1))), Ok(Reply::Done));
    for stale in [
        guards(None, Some(1)),
        guards(Some(1), None),
        guards(Some(2), Some(1)),
    ] {
        assert_eq!(decided(&mut region, stale), Err(KmsError::StaleGuard));
    }
    region.run(set_access_key(1, false)).expect("disabled");
    let stale = decided(&mut region, guards(Some(1), Some(1)));
    assert_eq!(stale, Err(KmsError::StaleGuard));
    region.run(set_account(false)).expect("disabled");
    let stale = decided(&mut region, guards(Some(2), Some(1)));
    assert_eq!(stale, Err(KmsError::StaleGuard));
}

#[test]
fn retried_request_creates_one_access_key() {
    let mut region = home();
    let send = |region: &mut TestRegion, number: u8| {
        let mut proposal = region.proposal(create_access_key(number, "app"));
        proposal.principal = Some(user("operator"));
        proposal.request = Some(RequestKey {
            operation: "CreateAccessKey".into(),
            id: "1".into(),
            parameters_hash: [7; 32],
        });
        region.apply(&proposal).result
    };
    let created = Ok(Reply::AccessKeyCreated { id: access_key_id(1) });
    assert_eq!(send(&mut region, 1), created);
    assert_eq!(
        send(&mut region, 2),
        created,
        "the retry returns the first access key"
    );
    assert_eq!(region.state.access_key_count(), 1);
}

#[test]
fn fenced_region_refuses_identity_changes() {
    let mut region = home();
    let rows = region.state.rows().map(|row| match row {
        crate::Row::Region(mut row) => {
            Arc::make_mut(&mut row).fenced = true;
            crate::Row::Region(row)
        }
        other => other,
    });
    region.state = crate::State::from_rows(rows);
    let (exception, text) = region.refusal(set_account(false));
    assert_eq!(exception, "ConflictException");
    assert!(text.contains("fenced"), "{text}");
}
