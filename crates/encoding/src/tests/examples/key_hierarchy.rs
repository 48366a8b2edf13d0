//! Examples and arbitrary values of the commands and the row of key rotations.

use std::collections::BTreeSet;
use std::sync::Arc;

use kms_domain::model::key_hierarchy::{
    BeginRootKey, CommitRootKey, CompleteRootKey, ConfirmRootKey, Destruction, FormerRootKey,
    HierarchyChange, KeyHierarchy, MemberReport, ReportRootKey, RetiringKey, RewrapSecrets, RewrappedRow,
    RootRotation, RotateWrappingKey, WrappingSchedule,
};
use kms_domain::vocabulary::Timestamp;
use kms_domain::{Command, Row};

use super::{bytes, hpke_key_row, wrapped, wrapping_key_row};
use crate::tests::sample::{Sample, Source, sampled};

const OLD: [u8; 16] = [1; 16];
const NEW: [u8; 16] = [2; 16];

sampled! {
    KeyHierarchy {
        number, mac_keys, schedule, retiring, root_rotation, former_root_keys, cancelled_root_keys, destruction,
        destroyed_before,
    }
    WrappingSchedule { period_days, next }
    RetiringKey { id, replaced_at, sessions_until }
    FormerRootKey { id, replaced_at }
    Destruction { started_at, wrapping_key }
    RootRotation {
        old_key, new_key, started_at, transfer_key_wrapped, shared_seals, unconfirmed_seals, committed, destroys,
        reports,
    }
    MemberReport { node_id, problem }
    RewrapSecrets { rows }
    RewrappedRow { read, secrets }
    RotateWrappingKey { key, destroys }
    BeginRootKey { old_key, new_key, transfer_key_wrapped, shared_seals, unconfirmed_seals }
    ConfirmRootKey { new_key, seals }
    ReportRootKey { new_key, committed, report }
    CommitRootKey { new_key, members, wrapping_keys, hpke_keys, signing_private_wrapped }
    CompleteRootKey { new_key, members }
}

impl Sample for BTreeSet<u64> {
    fn sample(source: &mut Source) -> Self {
        source.draw::<Vec<u64>>().into_iter().collect()
    }
}

impl Sample for HierarchyChange {
    fn sample(source: &mut Source) -> Self {
        match source.below(11) {
            0 => Self::PreserveMacKeys(source.draw()),
            1 => Self::RotateWrappingKey(source.draw()),
            2 => Self::ScheduleWrappingKey(source.draw()),
            3 => Self::EndSessions(source.draw()),
            4 => Self::RetireWrappingKey(source.draw()),
            5 => Self::BeginRootKey(source.draw()),
            6 => Self::ConfirmRootKey(source.draw()),
            7 => Self::CancelRootKey(source.draw()),
            8 => Self::ReportRootKey(source.draw()),
            9 => Self::CommitRootKey(source.draw()),
            _ => Self::CompleteRootKey(source.draw()),
        }
    }
}

fn report() -> MemberReport {
    MemberReport {
        node_id: 3,
        problem: Some("no token".to_owned()),
    }
}

pub(super) fn hierarchy_commands() -> Vec<(&'static str, Command)> {
    use HierarchyChange as Change;
    let seals = || ["recovery".to_owned()].into();
    let rotate = RotateWrappingKey {
        key: wrapping_key_row(),
        destroys: true,
    };
    let begin = BeginRootKey {
        old_key: OLD,
        new_key: NEW,
        transfer_key_wrapped: bytes(3),
        shared_seals: seals(),
        unconfirmed_seals: seals(),
    };
    let confirm = ConfirmRootKey {
        new_key: NEW,
        seals: seals(),
    };
    let report = ReportRootKey {
        new_key: NEW,
        committed: true,
        report: report(),
    };
    let commit = CommitRootKey {
        new_key: NEW,
        members: [1, 3].into(),
        wrapping_keys: vec![wrapping_key_row()],
        hpke_keys: vec![hpke_key_row()],
        signing_private_wrapped: bytes(4),
    };
    let complete = CompleteRootKey {
        new_key: NEW,
        members: [1, 3].into(),
    };
    let steps = [
        ("preserve-mac-keys", Change::PreserveMacKeys(wrapped())),
        ("rotate-wrapping-key", Change::RotateWrappingKey(rotate)),
        ("schedule-wrapping-key", Change::ScheduleWrappingKey(90)),
        ("end-sessions", Change::EndSessions(2)),
        ("retire-wrapping-key", Change::RetireWrappingKey(1)),
        ("begin-root-key", Change::BeginRootKey(begin)),
        ("confirm-root-key", Change::ConfirmRootKey(confirm)),
        ("cancel-root-key", Change::CancelRootKey(NEW)),
        ("report-root-key", Change::ReportRootKey(report)),
        ("commit-root-key", Change::CommitRootKey(commit)),
        ("complete-root-key", Change::CompleteRootKey(complete)),
    ];
    let rows = vec![RewrappedRow {
        read: hierarchy_row().1,
        secrets: vec![wrapped()],
    }];
    let steps = steps.map(|(name, step)| (name, Command::ChangeKeyHierarchy(Box::new(step))));
    let mut commands = Vec::from(steps);
    commands.push(("rewrap-secrets", Command::RewrapSecrets(RewrapSecrets { rows })));
    commands
}

pub(super) fn hierarchy_row() -> (&'static str, Row) {
    let row = KeyHierarchy {
        number: 0,
        mac_keys: wrapped(),
        schedule: Some(WrappingSchedule {
            period_days: 90,
            next: Timestamp(9),
        }),
        retiring: vec![RetiringKey {
            id: 1,
            replaced_at: Timestamp(2),
            sessions_until: Some(Timestamp(3)),
        }],
        root_rotation: Some(RootRotation {
            old_key: OLD,
            new_key: NEW,
            started_at: Timestamp(4),
            transfer_key_wrapped: bytes(3),
            shared_seals: ["recovery".to_owned()].into(),
            unconfirmed_seals: ["file".to_owned()].into(),
            committed: true,
            destroys: true,
            reports: vec![report()],
        }),
        former_root_keys: vec![FormerRootKey {
            id: OLD,
            replaced_at: Timestamp(5),
        }],
        cancelled_root_keys: vec![[6; 16]],
        destruction: Some(Destruction {
            started_at: Timestamp(7),
            wrapping_key: 2,
        }),
        destroyed_before: Some(Timestamp(1)),
    };
    ("key-hierarchy", Row::KeyHierarchy(Arc::new(row)))
}
