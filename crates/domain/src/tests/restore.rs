//! A restored region on its own: what it does while fenced, and when it may lift the fence.

use super::replicating::{pair, peer};
use super::test_region::{START, TestRegion, make_multi_region};
use crate::feature_level::REFORM_COUNCIL_LEVEL;
use crate::model::command::{EnableKeyRotation, LiftFence, PledgeBallot, ScheduleKeyDeletion, VoteForMotion};
use crate::model::council::{BallotId, BallotResponse, CouncilMember, Motion};
use crate::model::key::KeyName;
use crate::model::rows::HpkeKeyRow;
use crate::recovery::{FenceReason, NewIncarnation};
use crate::vocabulary::Incarnation;
use crate::{Command, KeyState, Operation, Reply, UsableKey};
use std::sync::Arc;

pub(super) fn restore(region: &mut TestRegion) {
    let incarnation = NewIncarnation {
        incarnation: Incarnation([9; 16]),
        signing_public: [9; 32],
        signing_private_wrapped: Arc::from([9]),
        hpke_key: HpkeKeyRow {
            id: 9,
            public: Arc::from([9]),
            private_wrapped: Arc::from([9]),
            valid_until: START,
            signature: Arc::from([9]),
        },
        feature_level: REFORM_COUNCIL_LEVEL,
        time: START,
    };
    region.state = region
        .state
        .clone()
        .restored_as(&incarnation)
        .expect("it was bootstrapped");
}

fn is_unconfirmed(region: &TestRegion, key: KeyName) -> bool {
    region.key(key).multi_region.expect("multi-Region").unconfirmed
}

#[test]
fn fence_suspends_deletion_and_restarts_the_waiting_period() {
    let mut region = TestRegion::new();
    let key = region.create(1);
    let pending_window_days = 7;
    region
        .run(Command::ScheduleKeyDeletion(ScheduleKeyDeletion {
            key,
            pending_window_days,
        }))
        .expect("scheduled");
    region.after_days(1);
    restore(&mut region);
    region.after_days(100);
    region.after_days(100);
    assert_eq!(
        region.refusal(Command::CancelKeyDeletion(key)).0,
        "KeyUnavailableException"
    );
    region
        .run(Command::LiftFence(LiftFence { alone: true }))
        .expect("lifted");
    region.pulse();
    region.after_days(6);
    region.run(Command::CancelKeyDeletion(key)).expect("cancelled");
    assert_eq!(region.key(key).state(), KeyState::Disabled);
}

#[test]
fn fenced_region_proposes_no_work_that_the_fence_suspends() {
    let mut region = TestRegion::new();
    let (deleted, rotated) = (region.create(1), region.create(2));
    let deletion = ScheduleKeyDeletion {
        key: deleted,
        pending_window_days: 7,
    };
    region
        .run(Command::ScheduleKeyDeletion(deletion))
        .expect("scheduled");
    let rotation = EnableKeyRotation {
        key: rotated,
        period_days: 90,
    };
    region.run(Command::EnableKeyRotation(rotation)).expect("enabled");
    restore(&mut region);
    region.after_days(100);
    assert!(!region.state.wants_pulse(region.now));
    assert_eq!(region.state.keys_to_rotate().count(), 0);

    region
        .run(Command::LiftFence(LiftFence { alone: true }))
        .expect("lifted");
    assert!(region.state.wants_pulse(region.now));
    assert!(region.state.keys_to_rotate().eq([rotated]));
}

#[test]
fn backup_of_a_fenced_region_keeps_the_original_recovery_point() {
    let mut region = TestRegion::new();
    region.after_days(1);
    let as_of = |region: &TestRegion| region.state.region().expect("bootstrapped").as_of;
    let backed_up = region.state.log_time();
    restore(&mut region);
    region.after_days(7);
    restore(&mut region);
    assert_eq!(as_of(&region), Some(backed_up));
    region
        .run(Command::LiftFence(LiftFence { alone: true }))
        .expect("lifted");
    restore(&mut region);
    assert_eq!(as_of(&region), Some(backed_up.plus_days(7)));
}

#[test]
fn lifting_the_fence_alone_confirms_keys_only_without_peers() {
    let mut region = TestRegion::new();
    let key = region.create_with(1, make_multi_region);
    restore(&mut region);
    assert_eq!(region.state.fence_reason(), Some(FenceReason::NoPeers));
    assert!(
        is_unconfirmed(&region, key),
        "the region may have been paired after the backup"
    );
    region
        .run(Command::LiftFence(LiftFence { alone: true }))
        .expect("lifted");
    assert!(!is_unconfirmed(&region, key));

    let mut region = TestRegion::new();
    region.run(pair(peer("eu-west-1", 2))).expect("paired");
    let key = region.create_primary(1, &["eu-west-1"]);
    restore(&mut region);
    assert_eq!(region.state.fence_reason(), Some(FenceReason::Readmission));
    region.refusal(Command::LiftFence(LiftFence { alone: false }));
    region
        .run(Command::LiftFence(LiftFence { alone: true }))
        .expect("lifted");
    assert!(is_unconfirmed(&region, key));
}

/// Returns a proposed resolution by which this region and its peer re-form the council.
fn reform_motion(region: &TestRegion) -> Motion {
    let own = region.state.region().expect("bootstrapped");
    let peers = region.state.peers().map(|peer| CouncilMember {
        region: peer.name.clone(),
        incarnation: peer.incarnation,
        signing_public: peer.signing_public,
    });
    let mut members: Vec<CouncilMember> = peers.collect();
    members.push(CouncilMember {
        region: own.name.clone(),
        incarnation: own.incarnation,
        signing_public: own.signing_public,
    });
    members.sort_by(|a, b| a.region.cmp(&b.region));
    let names: Vec<_> = members.iter().map(|member| member.region.clone()).collect();
    Motion {
        previous: [0; 32],
        members,
        reason: String::new(),
        operator: "alice".into(),
        time: START,
        lost: names.clone(),
        order: names.clone(),
        consents: Vec::new(),
        second_operator: Some("bob".into()),
        founders: names,
        failback: None,
    }
}

fn vote(region: &TestRegion, round: u64, motion: Motion) -> [Command; 2] {
    let ballot = BallotId {
        round,
        region: region.state.region().expect("bootstrapped").name.clone(),
    };
    let pledge = PledgeBallot {
        number: 1,
        ballot: ballot.clone(),
    };
    let vote = VoteForMotion {
        number: 1,
        ballot,
        motion,
    };
    [
        Command::PledgeBallot(pledge),
        Command::VoteForMotion(Box::new(vote)),
    ]
}

#[test]
fn reforming_council_needs_restored_regions_and_two_operators() {
    let mut region = TestRegion::new();
    region.run(pair(peer("eu-west-1", 2))).expect("paired");
    let [pledge, voted] = vote(&region, 1, reform_motion(&region));
    region
        .run(pledge)
        .expect("any region may promise for the first resolution");
    region.refusal(voted);

    restore(&mut region);
    let motion = reform_motion(&region);
    let one_operator = Motion {
        second_operator: None,
        ..motion.clone()
    };
    let one_founder = Motion {
        founders: motion.founders[..1].to_vec(),
        ..motion.clone()
    };
    for (round, wrong) in [(2, one_operator), (3, one_founder)] {
        let [pledge, voted] = vote(&region, round, wrong);
        region.run(pledge).expect("a restored region may promise");
        region.refusal(voted);
    }
    let [pledge, voted] = vote(&region, 4, motion);
    region.run(pledge).expect("promised");
    assert_eq!(region.run(voted), Ok(Reply::Council(BallotResponse::Voted)));
}

#[test]
fn fenced_region_refuses_every_use_of_a_key() {
    let mut region = TestRegion::new();
    let key = region.create(1);
    restore(&mut region);
    let uses: Vec<_> = Operation::ALL
        .iter()
        .filter(|operation| operation.uses_keys())
        .collect();
    assert!(uses.len() > 10);
    for operation in uses {
        let refused = UsableKey::check(&region.state, &key, *operation)
            .map(drop)
            .expect_err("fenced");
        assert!(
            refused.to_string().contains("is fenced"),
            "{operation}: {refused}"
        );
    }
}
