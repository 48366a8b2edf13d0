//! ScheduleKeyDeletion, CancelKeyDeletion, and the deletion of a key after its waiting period.

use super::test_region::{START, TestRegion, make_multi_region};
use crate::limits::KEYS_PER_PULSE_MAX;
use crate::model::command::ScheduleKeyDeletion;
use crate::model::key::{DeletionDeadline, KeyName};
use crate::model::multi_region::Role;
use crate::vocabulary::KeyId;
use crate::{Command, Effect, KeyState, Reply};

fn schedule(key: KeyName, pending_window_days: u32) -> Command {
    Command::ScheduleKeyDeletion(ScheduleKeyDeletion {
        key,
        pending_window_days,
    })
}

#[test]
fn waiting_period_is_7_to_30_days() {
    let mut region = TestRegion::new();
    let name = region.create(1);
    for days in [0, 6, 31, u32::MAX] {
        assert_eq!(region.refusal(schedule(name, days)).0, "ValidationException");
    }
    let reply = region.run(schedule(name, 7)).expect("scheduled");
    let deletion_date = Some(START.plus_days(7));
    assert_eq!(reply, Reply::DeletionScheduled { deletion_date });
    let (exception, text) = region.refusal(schedule(name, 7));
    assert_eq!(exception, "KMSInvalidStateException");
    assert_eq!(text, format!("{} is pending deletion.", region.arn(name)));
}

#[test]
fn cancelled_deletion_leaves_the_key_disabled() {
    let mut region = TestRegion::new();
    let name = region.create(1);
    let (exception, text) = region.refusal(Command::CancelKeyDeletion(name));
    assert_eq!(exception, "KMSInvalidStateException");
    assert_eq!(text, format!("{} is not pending deletion.", region.arn(name)));
    region.run(schedule(name, 7)).expect("scheduled");
    region.after_days(3);
    region.run(Command::CancelKeyDeletion(name)).expect("cancelled");
    assert_eq!(region.key(name).state(), KeyState::Disabled);
    region.after_days(30);
    assert_eq!(region.key(name).state(), KeyState::Disabled);
}

#[test]
fn waiting_period_starts_at_next_pulse_and_deletes_all_rows() {
    let mut region = TestRegion::new();
    let (name, other) = (region.create(1), region.create(2));
    region.alias("alias/gone", name);
    region.alias("alias/stays", other);
    region.run(schedule(name, 7)).expect("scheduled");
    assert_eq!(
        region.key(name).deletion.expect("scheduled").deadline,
        DeletionDeadline::StartsAtNextPulse
    );
    region.after_days(1);
    let deadline = DeletionDeadline::At(START.plus_days(8));
    assert_eq!(region.key(name).deletion.expect("scheduled").deadline, deadline);
    region.after_days(6);
    assert!(region.state.key(&name).is_some());
    let applied = region.after_days(1);
    let evict = Effect::Evict {
        key: name,
        material: None,
    };
    assert_eq!(applied.effects, vec![evict]);
    assert!(region.state.key(&name).is_none());
    assert_eq!(region.state.materials_of(name, 0).count(), 0);
    assert_eq!(region.state.alias_count_of(name.account), 1);
    assert_eq!(region.state.tombstone(&name), None);
    assert!(region.state.key(&other).is_some());
    assert_eq!(region.refusal(Command::EnableKey(name)).0, "NotFoundException");
}

#[test]
fn primary_with_replicas_gets_no_deletion_date() {
    let mut region = TestRegion::new();
    let name = region.create_primary(1, &["eu-west-1"]);
    let reply = region.run(schedule(name, 7)).expect("scheduled");
    assert_eq!(reply, Reply::DeletionScheduled { deletion_date: None });
    assert_eq!(region.key(name).state(), KeyState::PendingReplicaDeletion);
    region.after_days(100);
    assert_eq!(region.key(name).state(), KeyState::PendingReplicaDeletion);
    let (_, text) = region.refusal(schedule(name, 7));
    assert_eq!(text, format!("{} is pending replica deletion.", region.arn(name)));
    region.run(Command::CancelKeyDeletion(name)).expect("cancelled");
    assert_eq!(region.key(name).state(), KeyState::Disabled);
}

#[test]
fn deleted_replica_leaves_a_tombstone_and_notifies_its_primary() {
    let mut region = TestRegion::new();
    let name = region.create_with(1, make_multi_region);
    let primary: crate::vocabulary::RegionName = "eu-west-1".parse().expect("region");
    region.edit(name, |key| {
        let multi_region = key.multi_region.as_mut().expect("multi-Region");
        multi_region.role = Role::Replica;
        multi_region.epoch.region = primary.clone();
    });
    let copy = region.key(name).multi_region.expect("multi-Region");
    region.run(schedule(name, 7)).expect("scheduled");
    region.pulse();
    let applied = region.after_days(7);
    assert!(applied.effects.contains(&Effect::Ship {
        peer: primary.clone()
    }));
    let tombstone = region.state.tombstone(&name).expect("a tombstone");
    assert_eq!(tombstone.report_to, Some(primary));
    assert_eq!(
        (tombstone.incarnation, &tombstone.stamp),
        (copy.incarnation, &copy.stamp())
    );
    assert_eq!(region.state.unreported_tombstones().count(), 1);
}

#[test]
fn deleted_primary_leaves_a_tombstone_and_sends_no_notice() {
    let mut region = TestRegion::new();
    let name = region.create_with(1, make_multi_region);
    region.run(schedule(name, 7)).expect("scheduled");
    region.pulse();
    region.after_days(7);
    assert_eq!(
        region.state.tombstone(&name).expect("a tombstone").report_to,
        None
    );
    assert_eq!(region.state.unreported_tombstones().count(), 0);
}

#[test]
fn pulse_starts_and_completes_a_bounded_number_of_deletions() {
    let mut region = TestRegion::new();
    let many = KEYS_PER_PULSE_MAX + 50;
    for number in 0..many {
        let name = region.create_with(1, |c| c.name.key_id = many_ids(number));
        region.run(schedule(name, 7)).expect("scheduled");
    }
    region.pulse();
    assert_eq!(region.state.deletions_to_start().count(), 50);
    assert!(region.state.wants_pulse(region.now));
    region.pulse();
    assert_eq!(region.state.deletions_to_start().count(), 0);
    region.after_days(7);
    assert_eq!(region.state.key_count(), 50);
    assert!(region.state.wants_pulse(region.now));
    region.pulse();
    assert_eq!(region.state.key_count(), 0);
    assert!(!region.state.wants_pulse(region.now));
}

fn many_ids(number: usize) -> KeyId {
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&(number as u64).to_be_bytes());
    KeyId::uuid(bytes)
}
