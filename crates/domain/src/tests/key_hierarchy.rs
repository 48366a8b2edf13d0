//! Wrapping key rotation, root key rotation and destruction.

use super::test_region::{TestRegion, create_key};
use crate::model::key::WrappedMaterial;
use crate::model::key_hierarchy::HierarchyChange::{self, *};
use crate::model::key_hierarchy::{self as model, HierarchyEvent, MemberReport, RootId};
use crate::model::rows::{HpkeKeyRow, Row, WrappingKeyRow};
use crate::recovery::NewIncarnation;
use crate::state::hierarchy_events;
use crate::vocabulary::Incarnation;
use crate::{Command, KmsError, Reply};
use std::sync::Arc;

const NEW: RootId = [9; 16];

fn step(change: HierarchyChange) -> Command {
    Command::ChangeKeyHierarchy(Box::new(change))
}

fn under(wrapping_key: u64) -> WrappedMaterial {
    WrappedMaterial {
        wrapping_key,
        bytes: [7; 8].into(),
    }
}

fn by_root(root: RootId) -> Arc<[u8]> {
    [&[1, 1, 2][..], &root, &[5; 8]].concat().into()
}

fn rewrap(rows: Vec<Row>, to: u64) -> Command {
    let rows = rows.into_iter().map(|read| model::RewrappedRow {
        secrets: read.wrapped().iter().map(|_| under(to)).collect(),
        read,
    });
    Command::RewrapSecrets(model::RewrapSecrets { rows: rows.collect() })
}

fn region() -> TestRegion {
    let mut region = TestRegion::new();
    region.create(1);
    region.done(step(PreserveMacKeys(under(1))));
    region
}

impl TestRegion {
    fn done(&mut self, command: Command) -> Vec<HierarchyEvent> {
        let applied = self.run_applied(command);
        assert_eq!(applied.result, Ok(Reply::Done));
        hierarchy_events(&applied.changes)
    }

    fn rows_with_secrets(&self) -> Vec<Row> {
        let rows = self.state.rows();
        rows.filter(|row| !row.wrapped().is_empty()).collect()
    }

    fn next_wrapping_key(&self, destroys: bool) -> Command {
        let root_key_id = self.state.root_key_id().unwrap();
        let key = WrappingKeyRow {
            id: self.state.region().unwrap().wrapping_key + 1,
            root_key_id,
            wrapped: by_root(root_key_id),
            retired: false,
        };
        step(RotateWrappingKey(model::RotateWrappingKey { key, destroys }))
    }

    fn begin_root(&self, new_key: RootId) -> Command {
        step(BeginRootKey(model::BeginRootKey {
            old_key: self.state.root_key_id().unwrap(),
            new_key,
            transfer_key_wrapped: by_root(new_key),
            shared_seals: ["recovery".to_owned()].into(),
            unconfirmed_seals: ["recovery".to_owned()].into(),
        }))
    }

    fn commit_root(&self, new_key: RootId) -> Command {
        let wrapping_keys = self.state.wrapping_keys().map(|row| WrappingKeyRow {
            root_key_id: new_key,
            wrapped: by_root(new_key),
            ..row.as_ref().clone()
        });
        let hpke_keys = self.state.hpke_keys().map(|row| HpkeKeyRow {
            private_wrapped: by_root(new_key),
            ..row.as_ref().clone()
        });
        step(CommitRootKey(model::CommitRootKey {
            new_key,
            members: [1, 2].into(),
            wrapping_keys: wrapping_keys.collect(),
            hpke_keys: hpke_keys.collect(),
            signing_private_wrapped: by_root(new_key),
        }))
    }

    fn prepare_root(&mut self, new_key: RootId) {
        for command in [self.begin_root(new_key), confirm(new_key)] {
            self.done(command);
        }
        self.report_all(new_key, false);
    }

    fn report_all(&mut self, new_key: RootId, committed: bool) {
        for node_id in [1, 2] {
            self.done(report(new_key, committed, node_id));
        }
    }

    fn finish_root(&mut self, new_key: RootId) -> Vec<HierarchyEvent> {
        self.done(self.commit_root(new_key));
        self.report_all(new_key, true);
        self.done(complete(new_key))
    }
}

fn confirm(new_key: RootId) -> Command {
    let seals = ["recovery".to_owned()].into();
    step(ConfirmRootKey(model::ConfirmRootKey { new_key, seals }))
}

fn report(new_key: RootId, committed: bool, node_id: u64) -> Command {
    step(ReportRootKey(model::ReportRootKey {
        new_key,
        committed,
        report: MemberReport {
            node_id,
            problem: None,
        },
    }))
}

fn complete(new_key: RootId) -> Command {
    let members = [1, 2].into();
    step(CompleteRootKey(model::CompleteRootKey { new_key, members }))
}

#[test]
fn wrapping_key_retires_only_without_rows_and_sessions() {
    let mut region = region();
    let events = region.done(region.next_wrapping_key(false));
    assert_eq!(events, [HierarchyEvent::WrappingKeyActivated(2)]);
    assert_eq!(region.state.secrets_to_rewrap(), 2);
    let in_flight = Command::CreateKey(Box::new(create_key(2)));
    assert_eq!(region.run(in_flight), Err(KmsError::StaleGuard));

    region.done(rewrap(region.rows_with_secrets(), 2));
    assert_eq!(region.state.secrets_wrapped_by(2), 2);
    region.after_days(1);
    region.refusal(step(RetireWrappingKey(1)));
    region.after_days(1);
    let events = region.done(step(RetireWrappingKey(1)));
    assert_eq!(events, [HierarchyEvent::WrappingKeyRetired(1)]);
    assert!(!region.state.accepts_sessions_of(1));

    region.done(region.next_wrapping_key(false));
    assert!(region.state.accepts_sessions_of(2));
    region.done(step(EndSessions(3)));
    assert!(!region.state.accepts_sessions_of(2) && region.state.accepts_sessions_of(3));
    for in_use in [2, 3] {
        region.refusal(step(RetireWrappingKey(in_use)));
    }
}

#[test]
fn rewrap_skips_rows_whose_secrets_have_changed() {
    let mut region = region();
    region.done(region.next_wrapping_key(false));
    let read = region.rows_with_secrets();
    let others = region.state.rows();
    region.state = crate::State::from_rows(others.filter(|row| !matches!(row, Row::Material(_))));
    region.done(rewrap(read.clone(), 2));
    assert_eq!(region.rows_with_secrets().len(), 1, "deleted material returned");

    region.done(region.next_wrapping_key(false));
    assert_eq!(region.run(rewrap(read.clone(), 2)), Err(KmsError::StaleGuard));
    assert_eq!(region.run_applied(rewrap(read, 3)).changes, []);
}

#[test]
fn schedule_restarts_at_each_rotation() {
    let mut region = region();
    let next = |region: &TestRegion| Some(region.state.key_hierarchy()?.schedule?.next);
    region.done(step(ScheduleWrappingKey(30)));
    let first = region.now.plus_days(30);
    region.after_days(5);
    region.done(step(ScheduleWrappingKey(30)));
    assert_eq!(next(&region), Some(first));
    region.done(region.next_wrapping_key(false));
    assert_eq!(next(&region), Some(first.plus_days(5)));
    region.refusal(step(ScheduleWrappingKey(3_651)));
    region.done(step(ScheduleWrappingKey(0)));
    assert_eq!(next(&region), None);
}

#[test]
fn root_key_commit_needs_the_operator_and_every_member() {
    let mut region = region();
    let old = region.state.root_key_id().unwrap();
    region.done(region.begin_root(NEW));
    region.refusal(region.begin_root([8; 16]));
    region.done(report(NEW, false, 1));
    region.done(confirm(NEW));
    region.refusal(region.commit_root(NEW));
    region.done(step(CancelRootKey(NEW)));
    region.refusal(region.begin_root(NEW));

    let new = [8; 16];
    region.done(region.begin_root(new));
    region.report_all(new, false);
    region.refusal(region.commit_root(new));
    region.done(confirm(new));
    region.refusal(complete(new));
    let events = region.done(region.commit_root(new));
    assert_eq!(events, [HierarchyEvent::RootKeyActivated(new)]);
    assert_eq!(region.state.root_key_id(), Some(new));
    for refused in [step(CancelRootKey(new)), report(new, false, 1), complete(new)] {
        region.refusal(refused);
    }
    region.report_all(new, true);
    assert_eq!(region.done(complete(new)), [HierarchyEvent::RootKeyErased(old)]);
}

/// Each of these commands would leave a key under the root key that is about to be erased.
#[test]
fn commands_that_race_with_the_root_key_commit_are_stale() {
    let mut region = region();
    let old = region.state.root_key_id().unwrap();
    let first_hpke_key = region.state.hpke_keys().next().unwrap().as_ref().clone();
    let hpke_key = |id, root| {
        Command::AddHpkeKey(Box::new(HpkeKeyRow {
            id,
            private_wrapped: by_root(root),
            ..first_hpke_key.clone()
        }))
    };
    region.prepare_root(NEW);
    for racing in [region.next_wrapping_key(false), hpke_key(2, old)] {
        let commit = region.commit_root(NEW);
        region.done(racing);
        assert_eq!(region.run(commit), Err(KmsError::StaleGuard));
    }
    let late = [region.next_wrapping_key(false), hpke_key(3, old)];
    region.done(region.commit_root(NEW));
    for command in late {
        assert_eq!(region.run(command), Err(KmsError::StaleGuard));
    }
    region.done(hpke_key(3, NEW));
}

#[test]
fn destruction_needs_a_root_key_generated_after_retirement() {
    let mut region = region();
    let started_at = region.now;
    region.done(region.next_wrapping_key(true));
    region.prepare_root(NEW);
    region.refusal(region.next_wrapping_key(true));
    region.done(rewrap(region.rows_with_secrets(), 2));
    region.after_days(2);
    region.done(step(RetireWrappingKey(1)));
    region.finish_root(NEW);
    assert_eq!(region.state.key_hierarchy().unwrap().destroyed_before, None);

    region.prepare_root([8; 16]);
    let events = region.finish_root([8; 16]);
    assert_eq!(
        events.last(),
        Some(&HierarchyEvent::MaterialDestroyed(started_at))
    );
    assert_eq!(region.state.key_hierarchy().unwrap().destruction, None);
}

#[test]
fn destruction_makes_only_earlier_deletions_final() {
    let mut region = region().allowing_recovery();
    let key = region.create(2);
    let earlier = region.delete_for_good(key);
    let survivor = region.create(3);

    region.done(region.next_wrapping_key(true));
    region.refuses_recovery(&earlier, "deletion final");

    region.done(rewrap(region.rows_with_secrets(), 2));
    let later = region.delete_for_good(survivor);
    region.done(step(RetireWrappingKey(1)));
    region.prepare_root(NEW);
    region.finish_root(NEW);
    assert_eq!(region.state.key_hierarchy().unwrap().destruction, None);

    region.refuses_recovery(&earlier, "deletion final");
    region.run(Command::RecoverKey(later)).unwrap();
}

/// Later backups may need the new key, so the restored region must not erase it as a cancelled one.
#[test]
fn restore_drops_a_root_key_rotation_without_cancelling_it() {
    let mut region = region();
    region.prepare_root(NEW);
    let restored = region.state.clone().restored_as(&NewIncarnation {
        incarnation: Incarnation([4; 16]),
        signing_public: [4; 32],
        signing_private_wrapped: [4; 8].into(),
        hpke_key: region.state.hpke_keys().next().unwrap().as_ref().clone(),
        feature_level: 11,
        time: region.now,
    });
    let row = Arc::clone(restored.unwrap().key_hierarchy().unwrap());
    assert!(row.root_rotation.is_none() && row.cancelled_root_keys.is_empty());
}
