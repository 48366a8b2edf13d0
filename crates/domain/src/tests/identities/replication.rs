//! Replication of accounts and access keys from their home region.

use super::*;

#[test]
fn highest_identity_revision_wins_in_any_order() {
    let mut region = follower();
    let record = |status, revision| access_key_record(1, status, revision);
    let disabled = accept_from(&mut region, DUBLIN, record(AccessKeyStatus::Inactive, 2));
    assert_eq!(disabled, IdentityOutcome::Adopted { revision: 2 });
    let older = accept_from(&mut region, DUBLIN, record(AccessKeyStatus::Active, 1));
    assert_eq!(older, IdentityOutcome::Stale { revision: 2 });
    let again = accept_from(&mut region, DUBLIN, record(AccessKeyStatus::Inactive, 2));
    assert_eq!(again, IdentityOutcome::Adopted { revision: 2 });
    let other = accept_from(&mut region, DUBLIN, record(AccessKeyStatus::Active, 2));
    assert_eq!(
        refused(&other),
        "this region has a different record at revision 2"
    );
    assert_eq!(access_key_status(&region, 1), AccessKeyStatus::Inactive);
}

#[test]
fn deleted_identity_stays_deleted() {
    let mut region = follower();
    let deleted = accept_from(
        &mut region,
        DUBLIN,
        access_key_record(1, AccessKeyStatus::Deleted, 3),
    );
    assert_eq!(deleted, IdentityOutcome::Adopted { revision: 3 });
    let delayed = accept_from(
        &mut region,
        DUBLIN,
        access_key_record(1, AccessKeyStatus::Active, 1),
    );
    assert_eq!(delayed, IdentityOutcome::Stale { revision: 3 });
    let later = accept_from(
        &mut region,
        DUBLIN,
        access_key_record(1, AccessKeyStatus::Active, 4),
    );
    assert!(refused(&later).contains("stays deleted"));
    accept_from(&mut region, DUBLIN, account_record(AccountStatus::Deleted, 2));
    let later = accept_from(&mut region, DUBLIN, account_record(AccountStatus::Active, 3));
    assert!(refused(&later).contains("stays deleted"));
    assert_eq!(account_status(&region), AccountStatus::Deleted);
}

/// A compromised region tries to change another region's account, or to add an access key to it.
#[test]
fn identity_records_are_accepted_only_from_the_home_region() {
    let mut region = follower();
    accept_from(
        &mut region,
        DUBLIN,
        access_key_record(1, AccessKeyStatus::Inactive, 1),
    );
    for record in [
        account_record(AccountStatus::Disabled, 9),
        access_key_record(1, AccessKeyStatus::Active, 9),
        access_key_record(2, AccessKeyStatus::Active, 1),
    ] {
        let before = region.state.clone();
        let outcome = accept_from(&mut region, SINGAPORE, record);
        assert_eq!(
            refused(&outcome),
            "its home region is eu-west-1, not ap-southeast-1"
        );
        assert_eq!(region.state, before);
    }
}

/// Applies a shipment in which Dublin requests a replica of one of the account's keys.
fn accept_replica(region: &mut TestRegion) -> AcceptOutcome {
    let mut dublin = TestRegion::new();
    let key = dublin.create_with(1, make_multi_region);
    let mut record = shared_record(&dublin.state, &dublin.key(key)).expect("multi-Region");
    let (here, incarnation) = (at("us-east-1"), Incarnation([8; 16]));
    record.stamp.epoch.region = at(DUBLIN);
    record.replicas.insert(here.clone(), incarnation);
    let shipment = Shipment {
        from: at(DUBLIN),
        from_incarnation: Incarnation([1; 16]),
        to: here,
        key,
        body: ShipmentBody::Record {
            record: Box::new(record),
            replica_incarnation: incarnation,
            materials: vec![MaterialInRecord {
                material_id: material(1).material_id,
                rotation_date: None,
                rotation_kind: None,
                material: material(1).wrapped,
                imported: None,
            }],
            complete: true,
            known_materials: Vec::new(),
            possession: None,
            creation: Some(ReplicaCreation {
                principal: user("app"),
                description: String::new(),
                policy: String::new(),
                tags: Tags::new(),
                disabled: false,
            }),
            proofs: Vec::new(),
        },
    };
    match region.run(Command::AcceptShipment(Box::new(shipment))) {
        Ok(Reply::RecordAccepted(outcome)) => outcome,
        other => panic!("{other:?}"),
    }
}

#[test]
fn replica_is_refused_for_an_inactive_account() {
    let mut region = follower();
    accept_from(&mut region, DUBLIN, account_record(AccountStatus::Disabled, 2));
    let AcceptOutcome::Refused { reason } = accept_replica(&mut region) else {
        panic!("a replica was accepted for a disabled account");
    };
    assert_eq!(reason, "account 111122223333 is not active here");
    accept_from(&mut region, DUBLIN, account_record(AccountStatus::Active, 3));
    let adopted = accept_replica(&mut region);
    assert!(matches!(adopted, AcceptOutcome::Adopted { .. }), "{adopted:?}");
}

#[test]
fn access_key_is_replicated_only_after_its_account() {
    let mut region = TestRegion::new();
    region.run(pairing(at(DUBLIN), 1, 1)).expect("paired");
    let early = accept_from(
        &mut region,
        DUBLIN,
        access_key_record(1, AccessKeyStatus::Active, 1),
    );
    assert_eq!(refused(&early), "account 111122223333 is not known here");
    let mut home = home();
    home.run(create_access_key(1, "app")).expect("created");
    let due_now = |home: &TestRegion| -> Vec<RecordId> {
        due(&home.state, &at(DUBLIN), home.state.log_time()).collect()
    };
    let account = IdentityId::Account(account());
    assert_eq!(due_now(&home), [RecordId::Identity(account)]);
    home.run(receipt(
        DUBLIN,
        account,
        1,
        IdentityOutcome::Adopted { revision: 1 },
    ))
    .expect("recorded");
    let access_key = IdentityId::AccessKey(access_key_id(1));
    assert_eq!(due_now(&home), [RecordId::Identity(access_key)]);
}

#[test]
fn record_from_another_region_incarnation_is_refused() {
    let mut region = follower();
    region.run(pairing(at(DUBLIN), 2, 1)).expect("paired again");
    let outcome = accept_from(&mut region, DUBLIN, account_record(AccountStatus::Disabled, 2));
    assert_eq!(
        refused(&outcome),
        "the current incarnation of eu-west-1 is not paired with this region"
    );
}

#[test]
fn record_without_a_secret_keeps_the_stored_secret() {
    let mut region = follower();
    accept_from(
        &mut region,
        DUBLIN,
        access_key_record(1, AccessKeyStatus::Active, 1),
    );
    let held = region
        .state
        .access_key(&access_key_id(1))
        .and_then(|row| row.secret.clone());
    let mut record = access_key_record(1, AccessKeyStatus::Inactive, 2);
    if let IdentityRecord::AccessKey(record) = &mut record {
        record.secret = None;
    }
    accept_from(&mut region, DUBLIN, record);
    let row = region.state.access_key(&access_key_id(1)).expect("a row");
    assert_eq!((row.status, &row.secret), (AccessKeyStatus::Inactive, &held));
    let mut unknown = access_key_record(2, AccessKeyStatus::Active, 1);
    if let IdentityRecord::AccessKey(record) = &mut unknown {
        record.secret = None;
    }
    let outcome = accept_from(&mut region, DUBLIN, unknown);
    assert_eq!(refused(&outcome), "the secret of the access key is missing");
}

#[test]
fn receipt_settles_only_the_revision_that_it_names() {
    let mut region = home();
    let id = IdentityId::Account(account());
    region.run(set_account(false)).expect("disabled");
    let adopted = |revision| receipt(DUBLIN, id, revision, IdentityOutcome::Adopted { revision });
    let unsettled = region.run(adopted(1));
    assert_eq!(unsettled, Ok(Reply::AcknowledgementRecorded { settled: false }));
    let settled = region.run(adopted(2));
    assert_eq!(settled, Ok(Reply::AcknowledgementRecorded { settled: true }));
    assert_eq!(outbox(&region, DUBLIN, id), None);
    assert!(
        outbox(&region, SINGAPORE, id).is_some(),
        "a receipt settles only its sender's outbox row"
    );
}

#[test]
fn receipt_from_a_former_incarnation_settles_nothing() {
    let mut region = home();
    let id = IdentityId::Account(account());
    region.run(pairing(at(DUBLIN), 2, 1)).expect("paired again");
    region
        .run(receipt(DUBLIN, id, 1, IdentityOutcome::Adopted { revision: 1 }))
        .expect("recorded");
    assert!(outbox(&region, DUBLIN, id).is_some());
}

#[test]
fn refused_identity_backs_off_until_it_changes() {
    let mut region = home();
    let id = IdentityId::Account(account());
    let reason = "its home is eu-west-1";
    let refusal = || IdentityOutcome::Refused {
        reason: reason.into(),
    };
    for count in [1, 2] {
        region.run(receipt(DUBLIN, id, 1, refusal())).expect("recorded");
        let refusal = outbox(&region, DUBLIN, id)
            .and_then(|row| row.refusal)
            .expect("kept");
        assert_eq!((refusal.reason.as_str(), refusal.count), (reason, count));
        assert!(refusal.retry_after > region.state.log_time());
    }
    let peer = at(DUBLIN);
    assert_eq!(due(&region.state, &peer, region.state.log_time()).count(), 0);
    region.run(set_account(false)).expect("disabled");
    assert_eq!(due(&region.state, &peer, region.state.log_time()).count(), 1);
}

#[test]
fn new_or_restored_peer_is_sent_every_identity() {
    let mut region = TestRegion::new();
    region.run(create_account()).expect("created");
    region.run(create_access_key(1, "app")).expect("created");
    assert_eq!(region.state.outbox_len(), 0);
    region.run(pairing(at(DUBLIN), 1, 1)).expect("paired");
    assert_eq!(region.state.outbox_len(), 2);
    for id in [
        IdentityId::Account(account()),
        IdentityId::AccessKey(access_key_id(1)),
    ] {
        region
            .run(receipt(DUBLIN, id, 1, IdentityOutcome::Adopted { revision: 1 }))
            .expect("recorded");
    }
    region.run(pairing(at(DUBLIN), 1, 2)).expect("renewed");
    assert_eq!(
        region.state.outbox_len(),
        0,
        "the same incarnation needs nothing again"
    );
    region
        .run(pairing(at(DUBLIN), 2, 1))
        .expect("paired with a new incarnation");
    assert_eq!(region.state.outbox_len(), 2);
    region.run(Command::MarkAllDirty(at(DUBLIN))).expect("marked");
    assert_eq!(region.state.outbox_len(), 2);
}

#[test]
fn unpairing_refuses_a_home_region_and_clears_the_outbox() {
    let mut region = follower();
    let (_, text) = region.refusal(Command::UnpairRegion(at(DUBLIN)));
    assert!(
        text.contains("is the home region of account 111122223333"),
        "{text}"
    );
    accept_from(&mut region, DUBLIN, account_record(AccountStatus::Deleted, 2));
    region.run(Command::UnpairRegion(at(DUBLIN))).expect("unpinned");

    let mut region = home();
    region.run(Command::UnpairRegion(at(DUBLIN))).expect("unpinned");
    assert_eq!(outbox(&region, DUBLIN, IdentityId::Account(account())), None);
    assert!(outbox(&region, SINGAPORE, IdentityId::Account(account())).is_some());
}
