//! The order in which records are shipped, and back-off after failures.

use std::sync::Arc;
use std::time::Duration;

use kms_domain::Command;
use kms_domain::model::command::{EnableKeyRotation, Pulse};
use kms_domain::model::key::KeyName;
use kms_domain::model::multi_region::{RecordId, RecordStamp};
use tokio::time::Instant;

use super::fixture::{NOW, TestRegion, region_name};
use crate::LocalRegion;
use crate::driver::{BackOff, RecordResult, Schedule, Version};

const BACK_OFF: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));

fn source_with_dirty_keys(count: u32) -> Arc<TestRegion> {
    let (source, destination) = (TestRegion::new("us-east-1"), TestRegion::new("eu-west-1"));
    source.pin(&destination, &["https://eu"]);
    for number in 0..count {
        source.replicate(number, &destination);
    }
    source
}

fn key_name(number: u32) -> RecordId {
    super::fixture::key_name(number).into()
}

fn stamp_of(source: &TestRegion, key: &KeyName) -> RecordStamp {
    let state = source.state();
    state.key(key).unwrap().multi_region.as_ref().unwrap().stamp()
}

#[test]
fn back_off_doubles_up_to_its_limit_and_resets() {
    let mut back_off = BackOff::new(BACK_OFF);
    let waits: Vec<u128> = (0..8).map(|_| back_off.next(1.0).as_millis()).collect();
    assert_eq!(waits, [100, 200, 400, 800, 1_600, 3_200, 5_000, 5_000]);
    for _ in 0..100 {
        assert!(back_off.next(1.0) <= BACK_OFF.1);
    }
    back_off.reset();
    assert_eq!(back_off.next(0.0).as_millis(), 50);
}

#[test]
fn awaited_records_overtake_the_queue_in_their_order_but_leave_it_half() {
    let source = source_with_dirty_keys(6);
    let (state, peer, now) = (source.state(), region_name("eu-west-1"), Instant::now());
    let mut schedule = Schedule::new(BACK_OFF);

    // The second of these is not in the outbox.
    schedule.put_first(&state, &peer, vec![key_name(5), key_name(9)]);
    schedule.put_first(&state, &peer, vec![key_name(4)]);
    for batch in [[5, 0], [4, 1], [2, 3]] {
        assert_eq!(schedule.take(&state, &peer, now, 2), batch.map(key_name));
    }
    assert!(schedule.take(&state, &peer, now, 2).is_empty());
}

#[test]
fn record_in_flight_is_not_taken_again() {
    let source = source_with_dirty_keys(3);
    let (state, peer, now) = (source.state(), region_name("eu-west-1"), Instant::now());
    let mut schedule = Schedule::new(BACK_OFF);
    assert_eq!(schedule.take(&state, &peer, now, 2), [key_name(0), key_name(1)]);
    assert_eq!(schedule.take(&state, &peer, now, 2), [key_name(2)]);
    assert!(schedule.take(&state, &peer, now, 2).is_empty());
    assert_eq!(schedule.in_flight(), 3);
    schedule.complete(key_name(1), RecordResult::Untried, now, NOW, 1.0);
    assert_eq!(schedule.take(&state, &peer, now, 2), [key_name(1)]);
}

#[test]
fn at_most_two_versions_of_a_key_are_in_flight() {
    let source = source_with_dirty_keys(1);
    let (peer, now, key) = (region_name("eu-west-1"), Instant::now(), key_name(0));
    let mut schedule = Schedule::new(BACK_OFF);
    let readings = vec![(1, NOW)];
    source.apply(Command::Pulse(Pulse { readings })).unwrap();
    let change = |days| {
        let command = EnableKeyRotation {
            key: super::fixture::key_name(0),
            period_days: days,
        };
        source.apply(Command::EnableKeyRotation(command)).unwrap();
    };
    assert_eq!(schedule.take(&source.state(), &peer, now, 9), [key]);
    change(100);
    assert_eq!(schedule.take(&source.state(), &peer, now, 9), [key]);
    change(101);
    assert!(schedule.take(&source.state(), &peer, now, 9).is_empty());
    schedule.complete(key, RecordResult::Untried, now, NOW, 1.0);
    assert_eq!(schedule.take(&source.state(), &peer, now, 9), [key]);
    // The newest version is still in flight.
    schedule.complete(key, RecordResult::Untried, now, NOW, 1.0);
    assert!(schedule.take(&source.state(), &peer, now, 9).is_empty());
    schedule.complete(key, RecordResult::Untried, now, NOW, 1.0);
    assert_eq!(schedule.in_flight(), 0);
}

#[test]
fn records_put_back_keep_their_order() {
    let source = source_with_dirty_keys(4);
    let (state, peer, now) = (source.state(), region_name("eu-west-1"), Instant::now());
    let mut schedule = Schedule::new(BACK_OFF);
    let taken = schedule.take(&state, &peer, now, 3);
    schedule.put_back(taken[1..].to_vec());
    assert_eq!(
        schedule.take(&state, &peer, now, 9),
        [key_name(1), key_name(2), key_name(3)]
    );
}

#[test]
fn stuck_version_backs_off_but_a_newer_one_does_not() {
    let source = source_with_dirty_keys(1);
    let (state, peer, now) = (source.state(), region_name("eu-west-1"), Instant::now());
    let key = key_name(0);
    let stamp = stamp_of(&source, &super::fixture::key_name(0));
    let mut newer = stamp.clone();
    newer.shared_revision += 1;
    let mut schedule = Schedule::new(BACK_OFF);
    for (stamp, may_go) in [(&stamp, true), (&stamp, false), (&newer, true), (&newer, false)] {
        schedule.complete(
            key,
            RecordResult::Stuck(Some(Version::Stamp(stamp.clone()))),
            now,
            NOW,
            1.0,
        );
        if may_go {
            assert_eq!(schedule.take(&state, &peer, now, 1), [key]);
            continue;
        }
        let later = now + Duration::from_millis(100);
        assert!(schedule.take(&state, &peer, now, 1).is_empty());
        assert_eq!(schedule.next_resumption(now), Some(later));
        assert_eq!(schedule.take(&state, &peer, later, 1), [key]);
    }
}

#[test]
fn failure_is_reported_until_the_record_settles() {
    let source = source_with_dirty_keys(1);
    let (state, peer, now) = (source.state(), region_name("eu-west-1"), Instant::now());
    let key = key_name(0);
    let mut schedule = Schedule::new(BACK_OFF);
    schedule.complete(
        key,
        RecordResult::Failed("cannot encrypt".to_owned()),
        now,
        NOW,
        1.0,
    );
    let shown: Vec<_> = schedule.failures().collect();
    assert!(shown.len() == 1 && *shown[0].0 == key && shown[0].1.reason == "cannot encrypt");
    assert!(schedule.take(&state, &peer, now, 1).is_empty());
    schedule.complete(key, RecordResult::Settled, now, NOW, 1.0);
    assert_eq!(schedule.failures().count(), 0);
    assert_eq!(schedule.take(&state, &peer, now, 1), [key]);
}

#[test]
fn failures_of_records_no_longer_due_are_forgotten() {
    let (source, nothing_due) = (source_with_dirty_keys(3), source_with_dirty_keys(0));
    let (peer, now) = (region_name("eu-west-1"), Instant::now());
    let mut schedule = Schedule::new(BACK_OFF);
    for number in 0..3 {
        schedule.complete(
            key_name(number),
            RecordResult::Failed("cannot encrypt".to_owned()),
            now,
            NOW,
            1.0,
        );
    }
    assert!(schedule.take(&source.state(), &peer, now, 3).is_empty());
    assert_eq!(schedule.failures().count(), 3);
    assert!(schedule.take(&nothing_due.state(), &peer, now, 3).is_empty());
    assert_eq!(schedule.failures().count(), 0);
}
