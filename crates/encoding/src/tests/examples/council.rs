//! Ballots and resolutions of the council.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kms_domain::model::command::{
    AbandonReplicas, ExcludeReplicas, JoinCouncil, LiftFence, PledgeBallot, RecordDismissal,
    RecordPredecessor, RecordRestoredCopy, RemakeReplicas, SettleAside, SettleDisputes, SettleLoss,
    SuspendFailover, TakeHomes, VoteForMotion,
};
use kms_domain::model::council::{
    BallotId, BallotRow, CouncilMember, Failback, Motion, Resolution, Vote, VotedFor,
};
use kms_domain::model::identity::IdentityId;
use kms_domain::model::key::{Key, WrappedMaterial};
use kms_domain::model::multi_region::{Possession, Shipment, ShipmentBody, Tombstone};
use kms_domain::model::recovery::{Abandonment, Claim, RolledBackChanges, RotationSetting, Takeover};
use kms_domain::model::recovery::{FailoverProgress, Loss, MergedChange, MergedKind};
use kms_domain::model::rows::Region;
use kms_domain::model::setting::Setting;
use kms_domain::vocabulary::Incarnation;
use kms_domain::{Command, Row};

use super::{
    NOW, account, creation, incarnation, key, key_row, material_id, other_region, proof, region, region_row,
    shipment, stamp,
};

fn ballot() -> BallotId {
    BallotId {
        round: 3,
        region: region(),
    }
}

fn motion() -> Motion {
    Motion {
        previous: [0x81; 32],
        members: vec![CouncilMember {
            region: other_region(),
            incarnation: incarnation(),
            signing_public: [0x82; 32],
        }],
        reason: "INC-4211".to_owned(),
        operator: "alice".to_owned(),
        time: NOW,
        lost: Vec::new(),
        order: Vec::new(),
        consents: vec![vote()],
        second_operator: None,
        founders: Vec::new(),
        failback: None,
    }
}

/// A resolution that declares a region lost.
fn loss() -> Resolution {
    Resolution {
        motion: Motion {
            lost: vec![region()],
            order: vec![other_region(), region()],
            consents: Vec::new(),
            second_operator: None,
            ..motion()
        },
        ..resolution()
    }
}

fn vote() -> Vote {
    Vote {
        region: region(),
        signature: [0x84; 64],
    }
}

fn resolution() -> Resolution {
    Resolution {
        number: 7,
        digest: [0x83; 32],
        ballot: ballot(),
        motion: motion(),
        votes: vec![vote()],
    }
}

fn claim(unconfirmed: bool) -> Shipment<WrappedMaterial> {
    let claim = Claim {
        resolution: 7,
        takes_role: true,
        incarnation: incarnation(),
        stamp: stamp(),
        materials: vec![material_id()],
        replicas: BTreeMap::from([(other_region(), incarnation())]),
        possession: Some(Box::new(Possession {
            material_id: material_id(),
            tag: [0x57; 32],
        })),
        proofs: vec![proof()],
        unconfirmed,
    };
    Shipment {
        body: ShipmentBody::Claim(Box::new(claim)),
        ..shipment()
    }
}

/// A resolution that was decided without a majority.
fn break_glass_resolution() -> Resolution {
    let mut resolution = loss();
    resolution.motion.second_operator = Some("bob".to_owned());
    resolution
}

/// A resolution with which restored regions re-formed the council.
fn reforming_resolution() -> Resolution {
    let mut resolution = break_glass_resolution();
    resolution.motion.founders = vec![other_region()];
    resolution
}

/// A resolution that gives an account back.
fn failback_resolution() -> Resolution {
    let mut resolution = resolution();
    resolution.motion.failback = Some(Failback {
        from: other_region(),
        to: region(),
        accounts: vec![account()],
    });
    resolution
}

const SETTING: RotationSetting = RotationSetting {
    automatic: true,
    period_days: 200,
};

fn rolled_back_changes() -> RolledBackChanges {
    RolledBackChanges {
        key: key(),
        since: NOW,
        rotation: Some(SETTING),
        on_demand_rotations: 2,
        replicas: BTreeMap::from([(other_region(), creation())]),
        moved_to: Some(other_region()),
        imported: Some(material_id()),
        settings: None,
        has_late_grants: false,
    }
}

fn takeover() -> Takeover {
    Takeover {
        stamp: stamp(),
        rotation: SETTING,
        on_demand_count: 2,
    }
}

/// A key that has failed over, and whose replica is excluded.
fn taken_key(alone: Option<[u8; 32]>) -> Key {
    let mut key = key_row();
    if let Some(copy) = &mut key.multi_region {
        copy.takeovers = vec![takeover()];
        copy.lost_home = Some(other_region());
        copy.break_glass_digest = alone;
        copy.lost_copies = alone.map(|_| region()).into_iter().collect();
        copy.failover = alone.map(|_| {
            Box::new(FailoverProgress {
                resolution: 9,
                claims: false,
                abstains: false,
                yielded_to: BTreeSet::new(),
                yielded_by: BTreeMap::new(),
                behind: BTreeMap::new(),
                yielded_before: 7,
            })
        });
        copy.replicas
            .values_mut()
            .for_each(|replica| replica.excluded = true);
    }
    key
}

/// A key with an abandoned replica.
fn key_without_replica() -> Key {
    let mut key = key_row();
    if let Some(copy) = &mut key.multi_region {
        copy.abandoned = BTreeMap::from([(other_region(), incarnation())]);
    }
    key
}

/// The notice to that abandoned replica.
fn abandonment() -> Shipment<WrappedMaterial> {
    let notice = Abandonment {
        incarnation: incarnation(),
        stamp: stamp(),
        proofs: vec![proof()],
        materials: Vec::new(),
        disables: Vec::new(),
    };
    Shipment {
        body: ShipmentBody::Abandoned(Box::new(notice)),
        ..shipment()
    }
}

/// The tombstone of a key whose abandoned replica has not acknowledged its notice.
fn tombstone_with_notice() -> Tombstone {
    Tombstone {
        key: key(),
        incarnation: incarnation(),
        stamp: stamp(),
        report_to: None,
        deleted_at: NOW,
        abandoned: BTreeMap::from([(other_region(), incarnation())]),
        proofs: vec![proof()],
        earlier: Vec::new(),
        deleted_by: Vec::new(),
    }
}

/// The record of a key that has failed over.
fn taken_record() -> Shipment<WrappedMaterial> {
    let mut shipment = shipment();
    if let ShipmentBody::Record { record, .. } = &mut shipment.body {
        record.excluded = BTreeSet::from([other_region()]);
        record.takeovers = vec![takeover()];
        record.lost_home = Some(other_region());
    }
    shipment
}

pub(super) fn council_rows() -> Vec<(&'static str, Row)> {
    let row = BallotRow {
        number: 8,
        promised: ballot(),
        voted: Some(VotedFor {
            ballot: ballot(),
            motion: motion(),
        }),
    };
    let row_of_loss = |was_restored| Loss {
        region: region(),
        resolutions: vec![7, 9],
        is_lost: true,
        was_restored,
        merged: Vec::new(),
        merged_count: 0,
    };
    let merged = MergedChange {
        record: key().into(),
        kind: MergedKind::SettingRemoved,
        setting: Some(Setting::Tag("team".to_owned())),
        since: NOW,
        arrived: NOW.plus_ms(1),
    };
    let returned = Loss {
        merged: vec![merged],
        merged_count: 2,
        ..row_of_loss(false)
    };
    let mut restored = key_row();
    if let Some(copy) = &mut restored.multi_region {
        copy.unconfirmed = true;
    }
    let doubted = Region {
        rollback_reporters: BTreeSet::from([other_region()]),
        as_of: Some(NOW),
        ..region_row()
    };
    vec![
        ("ballot", Row::Ballot(Arc::new(row))),
        ("resolution", Row::Resolution(Arc::new(resolution()))),
        ("resolution-on-a-loss", Row::Resolution(Arc::new(loss()))),
        (
            "resolution-of-founders",
            Row::Resolution(Arc::new(reforming_resolution())),
        ),
        (
            "resolution-on-a-failback",
            Row::Resolution(Arc::new(failback_resolution())),
        ),
        ("loss", Row::Loss(Arc::new(row_of_loss(false)))),
        ("loss-of-a-life", Row::Loss(Arc::new(row_of_loss(true)))),
        ("loss-with-merged-changes", Row::Loss(Arc::new(returned))),
        ("key-from-a-backup", Row::Key(Arc::new(restored))),
        ("doubted-region", Row::Region(Arc::new(doubted))),
        ("aside", Row::Aside(Arc::new(rolled_back_changes()))),
        ("taken-key", Row::Key(Arc::new(taken_key(None)))),
        ("key-without-replica", Row::Key(Arc::new(key_without_replica()))),
        (
            "tombstone-to-tell",
            Row::Tombstone(Arc::new(tombstone_with_notice())),
        ),
        ("key-taken-alone", Row::Key(Arc::new(taken_key(Some([0x83; 32]))))),
    ]
}

pub(super) fn council_commands() -> Vec<(&'static str, Command)> {
    let pledge = PledgeBallot {
        number: 8,
        ballot: ballot(),
    };
    let vote = VoteForMotion {
        number: 8,
        ballot: ballot(),
        motion: motion(),
    };
    let take_homes = TakeHomes {
        resolution: 7,
        identities: vec![IdentityId::Account(account())],
    };
    vec![
        ("pledge-ballot", Command::PledgeBallot(pledge)),
        ("vote-for-motion", Command::VoteForMotion(Box::new(vote))),
        (
            "adopt-resolution",
            Command::AdoptResolution(Box::new(resolution())),
        ),
        (
            "settle-loss",
            Command::SettleLoss(SettleLoss { keys: vec![key()] }),
        ),
        ("take-homes", Command::TakeHomes(take_homes)),
        ("note-return", Command::NoteReturn(region())),
        (
            "exclude-replicas",
            Command::ExcludeReplicas(ExcludeReplicas {
                region: region(),
                keys: vec![key()],
            }),
        ),
        (
            "settle-disputes",
            Command::SettleDisputes(SettleDisputes {
                record: key().into(),
                setting: "tag:team".parse().ok(),
                adopts: true,
            }),
        ),
        (
            "settle-aside",
            Command::SettleAside(SettleAside {
                key: key(),
                adopts: true,
                incarnations: BTreeMap::from([(other_region(), incarnation())]),
            }),
        ),
        (
            "remake-replicas",
            Command::RemakeReplicas(RemakeReplicas {
                region: region(),
                keys: vec![key()],
                incarnation: incarnation(),
                as_primary: true,
            }),
        ),
        ("taken-record", Command::AcceptShipment(Box::new(taken_record()))),
        (
            "join-council",
            Command::JoinCouncil(Box::new(JoinCouncil {
                resolutions: vec![break_glass_resolution()],
            })),
        ),
        ("claim", Command::AcceptShipment(Box::new(claim(false)))),
        (
            "claim-from-a-backup",
            Command::AcceptShipment(Box::new(claim(true))),
        ),
        ("lift-fence", Command::LiftFence(LiftFence { alone: true })),
        ("note-doubt", Command::NoteDoubt(region())),
        (
            "record-dismissal",
            Command::RecordDismissal(RecordDismissal { resolution: 3 }),
        ),
        (
            "record-restored-copy",
            Command::RecordRestoredCopy(RecordRestoredCopy {
                incarnation: Incarnation([0x5a; 16]),
            }),
        ),
        (
            "suspend-failover",
            Command::SuspendFailover(SuspendFailover {
                until: Some(kms_domain::vocabulary::Timestamp(1_800_000_000_000)),
            }),
        ),
        (
            "record-predecessor",
            Command::RecordPredecessor(RecordPredecessor {
                incarnation: Incarnation([0x5a; 16]),
            }),
        ),
        (
            "abandon-replicas",
            Command::AbandonReplicas(AbandonReplicas {
                region: region(),
                keys: vec![key()],
            }),
        ),
        ("abandonment", Command::AcceptShipment(Box::new(abandonment()))),
    ]
}
