//! Builds the state and the message that lead to one rule.
//!
//! The council has three members: this region, a peer that sends every message, and a region that resolution
//! 2 declared lost. The peer comes first in the failover order.

use crate::feature_level::FEATURE_LEVEL;
use crate::limits::KEYS_PER_ACCOUNT_MAX;
use crate::model::command::SettleLoss;
use crate::model::council::{BallotId, CouncilMember, Motion, Resolution};
use crate::model::identity::{Account, AccountStatus};
use crate::model::key::{Key, KeyName, WrappedMaterial};
use crate::model::multi_region::{
    AcceptOutcome, Handover, HandoverProof, KnownMaterial, MaterialInRecord, MultiRegion, Possession,
    Receipt, RecordStamp, ReplicaCreation, Role, SharedRecord, Shipment, ShipmentBody, Tombstone,
};
use crate::model::recovery::{Abandonment, Claim, FailoverProgress, Loss};
use crate::model::rows::{OutboxRow, Region};
use crate::multi_region::keys::replica_set::unacknowledged_replicas;
use crate::multi_region::shared_record;
use crate::named_rules::coverage::{ReachedRules, rules_reached_by};
use crate::tests::replicating::{pair, peer};
use crate::tests::test_region::{START, TestRegion, account, make_multi_region, material};
use crate::vocabulary::{Epoch, Incarnation, MaterialId, RegionName, first_counter};
use crate::{Command, Reply, Row, RowKey, State};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(super) const HERE: &str = "us-east-1";
pub(super) const PEER: &str = "eu-west-1";
pub(super) const LOST: &str = "eu-central-1";

/// The incarnation of the copy in this region.
pub(super) const OWN_COPY: Incarnation = Incarnation([5; 16]);
/// The incarnation of the copy in the peer region.
pub(super) const PEER_COPY: Incarnation = Incarnation([6; 16]);
/// An incarnation that no existing copy has.
pub(super) const OTHER_COPY: Incarnation = Incarnation([7; 16]);

/// The resolution that declared the loss.
const LOSS: u64 = 2;
/// The first epoch counter after the loss.
pub(super) const AFTER_LOSS: u64 = first_counter(LOSS);
/// The shared revision of the copy in this region.
pub(super) const REVISION: u64 = 5;

/// The key's only material.
const MATERIAL: MaterialId = MaterialId([1; 32]);
/// A material that this region does not have.
pub(super) const NEW_MATERIAL: MaterialId = MaterialId([2; 32]);

/// All three regions have this incarnation.
const REGION_INCARNATION: u8 = 1;

pub(super) fn name(region: &str) -> RegionName {
    region.parse().expect("a region name")
}

fn epoch(counter: u64, region: &str) -> Epoch {
    Epoch {
        counter,
        region: name(region),
        incarnation: Incarnation([REGION_INCARNATION; 16]),
    }
}

pub(super) fn stamp(counter: u64, region: &str, shared_revision: u64) -> RecordStamp {
    RecordStamp {
        epoch: epoch(counter, region),
        shared_revision,
    }
}

/// The proof of the first handover after the loss.
pub(super) fn handover_proof(from: &str, to: &str) -> HandoverProof {
    HandoverProof {
        from: epoch(AFTER_LOSS, from),
        to: epoch(AFTER_LOSS + 1, to),
        signature: Arc::from([0; 64]),
    }
}

pub(super) fn possession() -> Option<Box<Possession>> {
    Some(Box::new(Possession {
        material_id: MATERIAL,
        tag: [0; 32],
    }))
}

/// The rules that one command reached, and its response.
pub(super) struct Observation {
    pub(super) rules: ReachedRules,
    /// The response, if the command was a shipment.
    pub(super) response: Option<AcceptOutcome>,
    /// The state after the command.
    pub(super) state: State,
}

/// The parts of a shipped record that a case may change.
pub(super) struct ShippedRecord {
    pub(super) record: SharedRecord,
    pub(super) complete: bool,
    pub(super) possession: Option<Box<Possession>>,
    pub(super) known_materials: Vec<KnownMaterial>,
    pub(super) creation: Option<ReplicaCreation>,
    pub(super) proofs: Vec<HandoverProof>,
}

impl ShippedRecord {
    /// Offers this region the primary role.
    pub(super) fn offer_role(&mut self) {
        let proof = handover_proof(PEER, HERE);
        self.record.handover = Some(proof.to.clone());
        self.proofs.push(proof);
    }

    /// Requests a new replica in the name of the key's own account.
    pub(super) fn request_replica(&mut self) {
        self.request_replica_as(account().as_str());
    }

    pub(super) fn request_replica_as(&mut self, account: &str) {
        self.creation = Some(ReplicaCreation {
            principal: format!("arn:aws:iam::{account}:user/alice")
                .parse()
                .expect("a principal"),
            description: String::new(),
            policy: String::new(),
            tags: BTreeMap::new(),
            disabled: false,
        });
    }
}

/// A region with one multi-Region key.
pub(super) struct Scene {
    region: TestRegion,
    key: KeyName,
    /// The record that the peer ships as primary, one revision ahead of the copy here.
    peer_record: SharedRecord,
}

/// Starting points.
impl Scene {
    /// A replica of the peer, which became primary after the loss.
    pub(super) fn replica() -> Self {
        let mut region = TestRegion::new();
        for other in [PEER, LOST] {
            region.run(pair(peer(other, REGION_INCARNATION))).expect("paired");
        }
        let key = region.create_with(1, make_multi_region);
        let peer_record = SharedRecord {
            stamp: stamp(AFTER_LOSS, PEER, REVISION + 1),
            replicas: [(name(HERE), OWN_COPY)].into(),
            primary_incarnation: PEER_COPY,
            kmip: None,
            ..shared_record(&region.state, &region.key(key)).expect("a multi-Region key")
        };
        Self {
            region,
            key,
            peer_record,
        }
        .with_region(|region| region.feature_level = FEATURE_LEVEL)
        .with_loss(|_| {})
        .with_row(Row::Loss(Arc::new(Loss {
            region: name(LOST),
            resolutions: vec![LOSS],
            is_lost: true,
            was_restored: false,
            merged: Vec::new(),
            merged_count: 0,
        })))
        .with_copy(|copy| (copy.role, copy.shared_revision) = (Role::Replica, REVISION))
        .with_epoch(AFTER_LOSS, PEER)
        .with_replicas(&[(HERE, OWN_COPY)])
    }

    /// A replica of the lost region. The peer has a replica too.
    pub(super) fn orphan() -> Self {
        Self::replica()
            .with_epoch(1, LOST)
            .with_replicas(&[(HERE, OWN_COPY), (PEER, PEER_COPY)])
    }

    /// The primary since the loss. The peer has a replica.
    pub(super) fn primary() -> Self {
        Self::replica()
            .with_copy(|copy| copy.role = Role::Primary)
            .with_epoch(AFTER_LOSS, HERE)
            .with_replicas(&[(PEER, PEER_COPY)])
    }

    /// A region without a copy.
    pub(super) fn empty() -> Self {
        let mut scene = Self::replica();
        let rows = [RowKey::Key(scene.key), RowKey::Material(scene.key, MATERIAL)];
        scene.region.state.write(rows.map(|row| (row, None)).into());
        scene
    }
}

/// Changes of the state.
impl Scene {
    fn with_row(mut self, row: Row) -> Self {
        self.region.state.write([(row.key(), Some(row))].into());
        self
    }

    pub(super) fn with_region(self, change: impl FnOnce(&mut Region)) -> Self {
        let mut region = Region::clone(self.region.state.region().expect("bootstrapped"));
        change(&mut region);
        self.with_row(Row::Region(Arc::new(region)))
    }

    pub(super) fn with_key(mut self, change: impl FnOnce(&mut Key)) -> Self {
        self.region.edit(self.key, change);
        self
    }

    pub(super) fn with_copy(self, change: impl FnOnce(&mut MultiRegion)) -> Self {
        self.with_key(|key| change(key.multi_region.as_mut().expect("a multi-Region key")))
    }

    pub(super) fn with_epoch(self, counter: u64, region: &str) -> Self {
        self.with_copy(|copy| (copy.epoch, copy.epoch_promised) = (epoch(counter, region), counter))
    }

    pub(super) fn with_replicas(self, replicas: &[(&str, Incarnation)]) -> Self {
        let names: Vec<_> = replicas
            .iter()
            .map(|(region, copy)| (name(region), *copy))
            .collect();
        let replicas = names.iter().map(|(region, copy)| (region, *copy));
        self.with_copy(|copy| copy.replicas = unacknowledged_replicas(replicas, &BTreeSet::new()))
    }

    /// Replaces the resolution that declared the loss.
    pub(super) fn with_loss(self, change: impl FnOnce(&mut Motion)) -> Self {
        let member = |region| CouncilMember {
            region: name(region),
            incarnation: Incarnation([REGION_INCARNATION; 16]),
            signing_public: [0; 32],
        };
        let mut motion = Motion {
            previous: [0; 32],
            members: [LOST, PEER, HERE].map(member).into(),
            reason: String::new(),
            operator: "alice".into(),
            time: START,
            lost: vec![name(LOST)],
            order: [PEER, HERE, LOST].map(name).into(),
            consents: Vec::new(),
            second_operator: None,
            founders: Vec::new(),
            failback: None,
        };
        change(&mut motion);
        self.with_row(Row::Resolution(Arc::new(Resolution {
            number: LOSS,
            digest: [0; 32],
            ballot: BallotId {
                round: 1,
                region: name(PEER),
            },
            motion,
            votes: Vec::new(),
        })))
    }

    pub(super) fn without_member(self, region: &str) -> Self {
        self.with_loss(|motion| motion.members.retain(|member| member.region != name(region)))
    }

    /// The loss was declared without a majority.
    pub(super) fn after_split_brain(self) -> Self {
        self.with_loss(|motion| motion.second_operator = Some("bob".into()))
    }

    pub(super) fn fenced(self) -> Self {
        self.with_region(|region| region.fenced = true)
    }

    pub(super) fn restored(self) -> Self {
        self.with_copy(|copy| copy.unconfirmed = true)
    }

    /// The copy has offered the primary role to the peer.
    pub(super) fn handing_over(self) -> Self {
        let handover = Handover {
            target: name(PEER),
            epoch: epoch(AFTER_LOSS + 1, PEER),
            since: START,
        };
        self.with_copy(|copy| copy.handover = Some(Box::new(handover)))
    }

    /// The copy has sent its claim.
    pub(super) fn claiming(self) -> Self {
        self.with_claim(|_| {})
    }

    pub(super) fn with_claim(self, change: impl FnOnce(&mut FailoverProgress)) -> Self {
        let mut failover = FailoverProgress {
            claims: true,
            ..FailoverProgress::begin(&self.region.state, None)
        };
        change(&mut failover);
        self.with_copy(|copy| copy.failover = Some(Box::new(failover)))
    }

    pub(super) fn with_outbox_row(self, peer: &str) -> Self {
        let row = OutboxRow {
            peer: name(peer),
            record: self.key.into(),
            since: START,
            refusal: None,
        };
        self.with_row(Row::Outbox(Arc::new(row)))
    }

    pub(super) fn with_tombstone(self, incarnation: Incarnation, stamp: RecordStamp) -> Self {
        let tombstone = Tombstone {
            key: self.key,
            incarnation,
            stamp,
            report_to: None,
            deleted_at: START,
            abandoned: BTreeMap::new(),
            proofs: Vec::new(),
            earlier: Vec::new(),
            deleted_by: Vec::new(),
        };
        self.with_row(Row::Tombstone(Arc::new(tombstone)))
    }

    pub(super) fn with_disabled_account(self) -> Self {
        self.with_row(Row::from(Account {
            id: account(),
            name: "test".into(),
            status: AccountStatus::Disabled,
            creation_date: START,
            home: name(HERE),
            revision: 1,
            deactivations: Vec::new(),
            opts_out_of_protection: false,
            former_homes: Vec::new(),
            disputes: Vec::new(),
        }))
    }

    pub(super) fn with_full_account(mut self) -> Self {
        let counts = &mut self.region.state.derived.keys_per_account;
        counts.insert(account(), KEYS_PER_ACCOUNT_MAX as u64);
        self
    }
}

/// Commands.
impl Scene {
    fn apply(mut self, command: Command) -> Observation {
        let mut response = None;
        let rules = rules_reached_by(|| {
            if let Reply::RecordAccepted(outcome) = self.region.run(command).expect("applied") {
                response = Some(outcome);
            }
        });
        Observation {
            rules,
            response,
            state: self.region.state,
        }
    }

    fn accept(self, body: ShipmentBody<WrappedMaterial>) -> Observation {
        let shipment = Shipment {
            from: name(PEER),
            from_incarnation: Incarnation([REGION_INCARNATION; 16]),
            to: name(HERE),
            key: self.key,
            body,
        };
        self.apply(Command::AcceptShipment(Box::new(shipment)))
    }

    /// The peer ships a record. By default it is the primary, and the record is newer than the copy here.
    pub(super) fn record(self, change: impl FnOnce(&mut ShippedRecord)) -> Observation {
        let mut shipped = ShippedRecord {
            record: self.peer_record.clone(),
            complete: true,
            possession: None,
            known_materials: vec![KnownMaterial {
                material_id: MATERIAL,
                rotation_date: None,
                rotation_kind: None,
            }],
            creation: None,
            proofs: Vec::new(),
        };
        change(&mut shipped);
        if shipped.record.stamp.epoch.region != name(PEER) {
            shipped.record.replicas.insert(name(PEER), PEER_COPY);
        }
        self.accept(ShipmentBody::Record {
            record: Box::new(shipped.record),
            replica_incarnation: OWN_COPY,
            materials: vec![MaterialInRecord {
                material_id: MATERIAL,
                rotation_date: None,
                rotation_kind: None,
                material: material(1).wrapped,
                imported: None,
            }],
            complete: shipped.complete,
            possession: shipped.possession,
            known_materials: shipped.known_materials,
            creation: shipped.creation,
            proofs: shipped.proofs,
        })
    }

    /// The peer claims the role. By default it is eligible, and holds the same record as [`Self::orphan`].
    pub(super) fn claim(self, change: impl FnOnce(&mut Claim)) -> Observation {
        let mut claim = Claim {
            resolution: LOSS,
            takes_role: true,
            incarnation: PEER_COPY,
            stamp: stamp(1, LOST, REVISION),
            materials: vec![MATERIAL],
            replicas: BTreeMap::new(),
            possession: possession(),
            proofs: Vec::new(),
            unconfirmed: false,
        };
        change(&mut claim);
        self.accept(ShipmentBody::Claim(Box::new(claim)))
    }

    /// The peer, as primary, sends a notice that it has abandoned the copy here.
    pub(super) fn notice(self, change: impl FnOnce(&mut Abandonment)) -> Observation {
        let mut notice = Abandonment {
            incarnation: OWN_COPY,
            stamp: self.peer_record.stamp.clone(),
            proofs: Vec::new(),
            materials: Vec::new(),
            disables: Vec::new(),
        };
        change(&mut notice);
        self.accept(ShipmentBody::Abandoned(Box::new(notice)))
    }

    /// The peer responds to a shipment that named `incarnation` and the current stamp of the copy here.
    pub(super) fn receipt(self, incarnation: Incarnation, outcome: AcceptOutcome) -> Observation {
        let stamp = self.region.key(self.key).multi_region.map(|copy| copy.stamp());
        self.receipt_for(stamp, incarnation, outcome)
    }

    /// The peer responds to a shipment that had the record `stamp`.
    pub(super) fn receipt_for(
        self,
        stamp: Option<RecordStamp>,
        incarnation: Incarnation,
        outcome: AcceptOutcome,
    ) -> Observation {
        let receipt = Receipt {
            from: name(PEER),
            key: self.key,
            stamp,
            incarnation,
            returned: None,
            cancelled: Vec::new(),
            rejoined: None,
            materials_held: vec![MATERIAL],
            complete: true,
            outcome,
        };
        self.apply(Command::NoteReceipt(Box::new(receipt)))
    }

    /// The peer yields to the copy here.
    pub(super) fn peer_yields(self) -> Observation {
        let yielded = AcceptOutcome::Yielded {
            resolution: LOSS,
            incarnation: PEER_COPY,
            signature: Arc::from([0; 64]),
        };
        self.receipt(OWN_COPY, yielded)
    }

    pub(super) fn settle_loss(self) -> Observation {
        let keys = vec![self.key];
        self.apply(Command::SettleLoss(SettleLoss { keys }))
    }
}
