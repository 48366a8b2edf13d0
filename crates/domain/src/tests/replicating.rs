//! ReplicateKey, UpdatePrimaryRegion, pairing and receipts, seen from one region. The simulation
//! (`tests/simulation`) checks the protocol as a whole.

use super::test_region::{TestRegion, account, make_multi_region, rotate};
use crate::limits::KEYS_PER_ACCOUNT_MAX;
use crate::model::command::{
    RaiseFeatureLevel, RenewPeerHpkeKey, ReplicateKey, ScheduleKeyDeletion, UpdatePrimaryRegion,
};
use crate::model::key::{DeletionDeadline, KeyName};
use crate::model::multi_region::{
    AcceptOutcome, HandoverProof, Receipt, ReplicaCreation, ReplicaPhase, Shipment, ShipmentBody,
};
use crate::model::rows::PeerRegion;
use crate::multi_region::{due, is_protected, rotation_blocked_by, shared_record};
use crate::vocabulary::tags::Tags;
use crate::vocabulary::{Epoch, Incarnation, RegionName, Timestamp};
use crate::{Command, KeyState, KmsError, Reply};
use std::collections::BTreeMap;
use std::sync::Arc;

const FRANKFURT: &str = "eu-central-1";
const DUBLIN: &str = "eu-west-1";

fn region(name: &str) -> RegionName {
    name.parse().expect("region")
}

pub(super) fn peer(name: &str, incarnation: u8) -> PeerRegion {
    PeerRegion {
        name: region(name),
        incarnation: Incarnation([incarnation; 16]),
        signing_public: [incarnation; 32],
        hpke_key: 1,
        hpke_public: Arc::from([0; 1_216]),
        hpke_valid_until: Timestamp(u64::MAX),
        issuing_ca_spki_sha256: [0; 32],
        endpoints: vec![format!("https://{name}.example:7000")],
        pinned_only: false,
        is_witness: false,
    }
}

pub(super) fn pair(row: PeerRegion) -> Command {
    Command::PairRegion(Box::new(row))
}

fn replicate(key: KeyName, to: &str, incarnation: u8) -> Command {
    Command::ReplicateKey(Box::new(ReplicateKey {
        key,
        region: region(to),
        incarnation: Incarnation([incarnation; 16]),
        description: String::new(),
        policy: String::new(),
        tags: Tags::new(),
    }))
}

struct Home {
    region: TestRegion,
    key: KeyName,
}

impl Home {
    /// Creates a primary, and pairs its region with two peers.
    fn new() -> Self {
        let mut region = TestRegion::new();
        region.run(pair(peer(FRANKFURT, 3))).expect("paired");
        region.run(pair(peer(DUBLIN, 4))).expect("paired");
        let key = region.create_with(7, make_multi_region);
        Self { region, key }
    }

    fn with_replica(incarnation: u8) -> Self {
        let mut home = Self::new();
        home.send(replicate(home.key, FRANKFURT, incarnation))
            .expect("requested");
        home
    }

    /// Applies a command on behalf of a caller.
    fn send(&mut self, command: Command) -> Result<Reply, KmsError> {
        let mut proposal = self.region.proposal(command);
        let arn = format!("arn:aws:iam::{}:user/alice", account());
        proposal.principal = Some(arn.parse().expect("principal"));
        self.region.apply(&proposal).result
    }

    /// Returns the receipt of a replica that has adopted the current record and all materials.
    fn complete_receipt(&self, incarnation: u8) -> Receipt {
        let key = self.region.key(self.key);
        let stamp = key.multi_region.as_deref().expect("multi-Region").stamp();
        Receipt {
            from: region(FRANKFURT),
            key: self.key,
            stamp: Some(stamp.clone()),
            incarnation: Incarnation([incarnation; 16]),
            returned: None,
            cancelled: Vec::new(),
            rejoined: None,
            materials_held: self
                .region
                .state
                .materials_of(self.key, 0)
                .map(|m| m.material_id)
                .collect(),
            complete: true,
            outcome: AcceptOutcome::Adopted { stamp },
        }
    }

    fn apply_receipt(&mut self, receipt: Receipt) -> Reply {
        self.region
            .run(Command::NoteReceipt(Box::new(receipt)))
            .expect("recorded")
    }

    fn is_due(&self) -> bool {
        let state = &self.region.state;
        due(state, &region(FRANKFURT), state.log_time()).any(|record| record == self.key.into())
    }

    fn hand_over(&self, to: &str, incarnation: u8) -> Command {
        let key = self.region.key(self.key);
        let from = key.multi_region.expect("multi-Region").epoch;
        let to_epoch = Epoch {
            counter: from.counter + 1,
            region: region(to),
            incarnation: Incarnation([incarnation; 16]),
        };
        Command::UpdatePrimaryRegion(UpdatePrimaryRegion {
            key: self.key,
            target: region(to),
            proof: HandoverProof {
                from,
                to: to_epoch,
                signature: Arc::from([0; 64]),
            },
        })
    }

    fn phase(&self) -> Option<ReplicaPhase> {
        let key = self.region.key(self.key);
        let replicas = key.multi_region.expect("multi-Region").replicas;
        replicas.get(&region(FRANKFURT)).map(|replica| replica.phase)
    }

    fn counter(&self) -> u64 {
        self.region
            .key(self.key)
            .multi_region
            .expect("multi-Region")
            .epoch
            .counter
    }
}

fn exception(result: Result<Reply, KmsError>) -> &'static str {
    result.expect_err("refused").exception()
}

#[test]
fn replica_is_creating_until_it_acknowledges_everything() {
    let mut home = Home::with_replica(9);
    assert_eq!(home.phase(), Some(ReplicaPhase::Creating));
    assert!(home.is_due() && !is_protected(&home.region.state, &home.key));
    let mut incomplete = home.complete_receipt(9);
    incomplete.complete = false;
    assert_eq!(
        home.apply_receipt(incomplete),
        Reply::AcknowledgementRecorded { settled: false }
    );
    assert_eq!(home.phase(), Some(ReplicaPhase::Creating));
    let receipt = home.complete_receipt(9);
    assert_eq!(
        home.apply_receipt(receipt),
        Reply::AcknowledgementRecorded { settled: true }
    );
    assert_eq!(home.phase(), Some(ReplicaPhase::Active));
    assert!(!home.is_due() && is_protected(&home.region.state, &home.key));
}

#[test]
fn receipt_for_an_older_record_settles_nothing() {
    let mut home = Home::with_replica(9);
    let old = home.complete_receipt(9);
    home.send(replicate(home.key, DUBLIN, 8)).expect("requested");
    assert_eq!(
        home.apply_receipt(old),
        Reply::AcknowledgementRecorded { settled: false }
    );
    assert!(home.is_due());
}

#[test]
fn receipt_from_another_replica_incarnation_has_no_effect() {
    let mut home = Home::with_replica(9);
    let before = home.region.state.clone();
    let receipt = home.complete_receipt(10);
    home.apply_receipt(receipt);
    assert_eq!(home.region.state, before);
}

#[test]
fn refused_record_is_retried_with_exponential_backoff() {
    let mut home = Home::with_replica(9);
    let mut waits = Vec::new();
    for _ in 0..12 {
        let mut receipt = home.complete_receipt(9);
        receipt.materials_held.clear();
        receipt.outcome = AcceptOutcome::Refused {
            reason: "x".repeat(1_000),
        };
        home.apply_receipt(receipt);
        assert!(!home.is_due());
        let backlog = home.region.state.backlog(&region(FRANKFURT));
        assert_eq!(backlog.refused, 1);
        let retry = backlog.next_retry.expect("a retry");
        waits.push(retry.since_ms(home.region.state.log_time()));
        home.region.now = retry;
        home.region.pulse();
        assert!(home.is_due());
    }
    assert_eq!(waits[..3], [1_000, 2_000, 4_000]);
    assert_eq!(waits[11], 300_000);
    let row = home
        .region
        .state
        .outbox_row(&region(FRANKFURT), &home.key.into())
        .cloned();
    let refusal = row.and_then(|row| row.refusal.clone()).expect("shown");
    assert_eq!((refusal.reason.as_str().len(), refusal.count), (256, 12));
    assert_eq!(home.phase(), Some(ReplicaPhase::Creating));
}

#[test]
fn invalid_replicate_key_is_refused_with_the_right_exception() {
    let mut home = Home::with_replica(9);
    let key = home.key;
    let own = replicate(key, "us-east-1", 1);
    assert_eq!(exception(home.send(own)), "AlreadyExistsException");
    assert_eq!(
        exception(home.send(replicate(key, FRANKFURT, 1))),
        "AlreadyExistsException"
    );
    let unpaired = home.send(replicate(key, "sa-east-1", 1)).expect_err("refused");
    assert_eq!(unpaired, KmsError::RegionNotPaired(region("sa-east-1")));
    let single = home.region.create(8);
    let refusal = home.send(replicate(single, DUBLIN, 1)).expect_err("refused");
    let arn = home.region.arn(single);
    assert_eq!(refusal.exception(), "UnsupportedOperationException");
    assert_eq!(
        refusal.to_string(),
        format!("{arn} is not a multi-region primary key.")
    );
    home.region.run(Command::DisableKey(key)).expect("disabled");
    assert_eq!(
        exception(home.send(replicate(key, DUBLIN, 1))),
        "DisabledException"
    );
}

#[test]
fn rotation_waits_for_replicas_that_are_still_creating() {
    let mut home = Home::with_replica(9);
    let first = home.region.key(home.key).current_material;
    home.region
        .run(Command::RotateKeyOnDemand(rotate(home.key, 70)))
        .expect("started");
    assert_eq!(home.region.key(home.key).current_material, first);
    assert_eq!(
        rotation_blocked_by(&home.region.state, &home.key),
        [region(FRANKFURT)]
    );
    let receipt = home.complete_receipt(9);
    home.apply_receipt(receipt);
    assert_ne!(home.region.key(home.key).current_material, first);
    assert!(rotation_blocked_by(&home.region.state, &home.key).is_empty());
    assert!(home.is_due(), "the new current material must be shipped");
}

#[test]
fn deleted_replica_unblocks_a_rotation_and_a_deletion() {
    let mut home = Home::with_replica(9);
    let (key, first) = (home.key, home.region.key(home.key).current_material);
    let rotation = Command::RotateKeyOnDemand(rotate(key, 70));
    home.region.run(rotation).expect("started");
    let deletion = ScheduleKeyDeletion {
        key,
        pending_window_days: 7,
    };
    home.region
        .run(Command::ScheduleKeyDeletion(deletion))
        .expect("scheduled");
    assert_eq!(home.region.key(key).state(), KeyState::PendingReplicaDeletion);
    let mut receipt = home.complete_receipt(9);
    receipt.outcome = AcceptOutcome::Gone {
        incarnation: Incarnation([9; 16]),
    };
    home.apply_receipt(receipt);
    let after = home.region.key(key);
    assert_eq!(after.state(), KeyState::PendingDeletion);
    let deletion = after.deletion.expect("still to be deleted");
    assert_eq!(deletion.deadline, DeletionDeadline::StartsAtNextPulse);
    assert_eq!(deletion.shown_date, Some(home.region.now.plus_days(7)));
    assert_ne!(after.current_material, first);
    assert_eq!(home.phase(), None);
    assert_eq!(home.region.state.outbox_len(), 0);
}

#[test]
fn move_needs_active_replica_no_rotation_and_matching_proof() {
    let mut home = Home::with_replica(9);
    let creating = home.send(home.hand_over(FRANKFURT, 3)).expect_err("refused");
    assert!(creating.to_string().contains("eu-central-1") && creating.to_string().ends_with("is creating."));
    assert_eq!(
        exception(home.send(home.hand_over(DUBLIN, 4))),
        "NotFoundException"
    );
    let own = home.hand_over("us-east-1", 1);
    assert_eq!(exception(home.send(own)), "UnsupportedOperationException");
    let receipt = home.complete_receipt(9);
    home.apply_receipt(receipt);
    let other_incarnation = home.hand_over(FRANKFURT, 30);
    assert_eq!(home.send(other_incarnation), Err(KmsError::StaleGuard));
    home.region
        .run(Command::RotateKeyOnDemand(rotate(home.key, 70)))
        .expect("started");
    let rotating = home.send(home.hand_over(FRANKFURT, 3));
    assert_eq!(exception(rotating), "KMSInvalidStateException");
    let receipt = home.complete_receipt(9);
    home.apply_receipt(receipt);
    home.send(home.hand_over(FRANKFURT, 3)).expect("started");
    assert_eq!(home.region.key(home.key).state(), KeyState::Updating);
    let again = home.send(home.hand_over(FRANKFURT, 3));
    assert_eq!(exception(again), "KMSInvalidStateException");
    let replicated = home.send(replicate(home.key, DUBLIN, 8));
    assert_eq!(exception(replicated), "KMSInvalidStateException");
}

#[test]
fn declined_move_advances_the_epoch_by_two_exactly_once() {
    let mut home = Home::with_replica(9);
    let receipt = home.complete_receipt(9);
    home.apply_receipt(receipt);
    home.send(home.hand_over(FRANKFURT, 3)).expect("started");
    let declined = |counter: u64, mut receipt: Receipt| {
        receipt.outcome = AcceptOutcome::HandoverDeclined {
            epoch_counter: counter,
            reason: "the replica is disabled".into(),
        };
        receipt
    };
    let of_another_move = declined(5, home.complete_receipt(9));
    home.apply_receipt(of_another_move);
    assert_eq!(home.region.key(home.key).state(), KeyState::Updating);
    let response = declined(2, home.complete_receipt(9));
    home.apply_receipt(response.clone());
    assert_eq!(
        (home.region.key(home.key).state(), home.counter()),
        (KeyState::Enabled, 3)
    );
    assert!(home.is_due());
    home.apply_receipt(response);
    assert_eq!(home.counter(), 3);
    let proofs = home
        .region
        .key(home.key)
        .multi_region
        .expect("multi-Region")
        .proofs;
    assert!(
        proofs.is_empty(),
        "the proof of a declined move must not be shipped"
    );
}

#[test]
fn pairing_a_new_incarnation_resends_its_replicas() {
    let mut home = Home::with_replica(9);
    let receipt = home.complete_receipt(9);
    home.apply_receipt(receipt);
    assert!(is_protected(&home.region.state, &home.key));
    home.region.run(pair(peer(FRANKFURT, 33))).expect("paired");
    assert!(!is_protected(&home.region.state, &home.key));
    assert!(home.is_due());
}

#[test]
fn pairing_refuses_older_or_invalid_peer_data() {
    let mut home = Home::new();
    let mut refused = |change: &dyn Fn(&mut PeerRegion)| {
        let mut row = peer(FRANKFURT, 3);
        change(&mut row);
        exception(home.region.run(pair(row)))
    };
    assert_eq!(
        refused(&|row| row.name = region("us-east-1")),
        "ValidationException"
    );
    assert_eq!(refused(&|row| row.hpke_key = 0), "ValidationException");
    assert_eq!(
        refused(&|row| row.hpke_public = Arc::from([1; 1_216])),
        "ValidationException"
    );
    assert_eq!(
        refused(&|row| row.hpke_public = Arc::from([1; 32])),
        "ValidationException"
    );
    assert_eq!(refused(&|row| row.endpoints.clear()), "ValidationException");
    assert_eq!(
        refused(&|row| row.endpoints = vec!["http://x".into()]),
        "ValidationException"
    );
}

#[test]
fn peer_hpke_renewal_accepts_only_a_newer_key() {
    let mut home = Home::new();
    let before = PeerRegion::clone(home.region.state.peer(&region(FRANKFURT)).expect("paired"));
    let renewal = RenewPeerHpkeKey {
        peer: before.name.clone(),
        incarnation: before.incarnation,
        hpke_key: before.hpke_key + 1,
        hpke_public: Arc::from([0x77; 1_216]),
        hpke_valid_until: Timestamp(9),
    };
    let renew = |renewal: &RenewPeerHpkeKey| Command::RenewPeerHpkeKey(Box::new(renewal.clone()));
    for wrong in [
        RenewPeerHpkeKey {
            peer: region("sa-east-1"),
            ..renewal.clone()
        },
        RenewPeerHpkeKey {
            incarnation: Incarnation([0xee; 16]),
            ..renewal.clone()
        },
        RenewPeerHpkeKey {
            hpke_key: before.hpke_key - 1,
            ..renewal.clone()
        },
        RenewPeerHpkeKey {
            hpke_key: before.hpke_key,
            ..renewal.clone()
        },
        RenewPeerHpkeKey {
            hpke_public: Arc::from([0x77; 32]),
            ..renewal.clone()
        },
    ] {
        assert_eq!(exception(home.region.run(renew(&wrong))), "ValidationException");
    }
    home.region.run(renew(&renewal)).expect("newer");
    home.region.run(renew(&renewal)).expect("a retry changes nothing");
    let renewed = PeerRegion {
        hpke_key: renewal.hpke_key,
        hpke_public: renewal.hpke_public,
        hpke_valid_until: renewal.hpke_valid_until,
        ..before
    };
    assert_eq!(
        **home.region.state.peer(&region(FRANKFURT)).expect("paired"),
        renewed
    );
}

#[test]
fn region_that_holds_a_replica_cannot_be_unpaired() {
    let mut home = Home::with_replica(9);
    let unpair = |name: &str| Command::UnpairRegion(region(name));
    let refusal = home.region.run(unpair(FRANKFURT));
    assert_eq!(exception(refusal), "ValidationException");
    home.region.run(unpair(DUBLIN)).expect("nothing there");
    assert!(home.region.state.peer(&region(DUBLIN)).is_none());
    home.region.run(unpair(DUBLIN)).expect("a retry changes nothing");
}

#[test]
fn replica_over_quota_is_refused_permanently_from_level_5() {
    let home = Home::with_replica(9);
    let mut record = shared_record(&home.region.state, &home.region.key(home.key)).expect("a primary");
    let here = region("us-east-1");
    record.stamp.epoch.region = region(FRANKFURT);
    record.replicas = BTreeMap::from([(here.clone(), Incarnation([9; 16]))]);
    let shipment = Shipment {
        from: region(FRANKFURT),
        from_incarnation: Incarnation([3; 16]),
        to: here,
        key: home.key,
        body: ShipmentBody::Record {
            record: Box::new(record),
            replica_incarnation: Incarnation([9; 16]),
            materials: Vec::new(),
            complete: true,
            possession: None,
            known_materials: Vec::new(),
            creation: Some(ReplicaCreation {
                principal: format!("arn:aws:iam::{}:user/alice", account())
                    .parse()
                    .expect("principal"),
                description: String::new(),
                policy: String::new(),
                tags: Tags::new(),
                disabled: false,
            }),
            proofs: Vec::new(),
        },
    };
    let mut full = TestRegion::new();
    full.run(pair(peer(FRANKFURT, 3))).expect("paired");
    full.state
        .derived
        .keys_per_account
        .insert(account(), KEYS_PER_ACCOUNT_MAX as u64);
    let mut response = |level: u32| {
        full.run(Command::RaiseFeatureLevel(RaiseFeatureLevel { level }))
            .expect("raised");
        let shipment = Box::new(shipment.clone());
        match full.run(Command::AcceptShipment(shipment)).expect("applied") {
            Reply::RecordAccepted(outcome) => (outcome, full.state.tombstone(&home.key).is_some()),
            other => panic!("{other:?}"),
        }
    };
    let is_refusal = |outcome: &AcceptOutcome| matches!(outcome, AcceptOutcome::Refused { reason } if reason.contains("key quota"));
    // Below level 5 no tombstone is written, so the primary keeps retrying.
    for (level, ends) in [(4, false), (4, false), (5, true)] {
        let (outcome, ended) = response(level);
        assert!(is_refusal(&outcome) && ended == ends, "{level}: {outcome:?}");
    }
    let incarnation = Incarnation([9; 16]);
    assert_eq!(response(5), (AcceptOutcome::Gone { incarnation }, true));
}

#[test]
fn material_that_a_replica_holds_does_not_wait_for_the_backup_store() {
    let mut home = Home::new();
    home.region.require_backup(true);
    home.key = home.region.create_with(8, make_multi_region);
    home.send(replicate(home.key, FRANKFURT, 1)).expect("requested");
    assert_eq!(home.region.material_in_use(home.key), None);
    home.apply_receipt(home.complete_receipt(1));
    assert_eq!(home.region.material_in_use(home.key), Some(8));
}
