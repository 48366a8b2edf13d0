//! Random steps of wrapping key rotations, root key rotations and destructions.

use crate::simulation::harness::world::World;
use kms_domain::model::key::WrappedMaterial;
use kms_domain::model::key_hierarchy::{
    BeginRootKey, CommitRootKey, CompleteRootKey, ConfirmRootKey, HierarchyChange, MemberReport,
    ReportRootKey, RewrapSecrets, RewrappedRow, RootId, RootRotation, RotateWrappingKey,
};
use kms_domain::model::rows::{HpkeKeyRow, WrappingKeyRow};
use kms_domain::vocabulary::NodeId;
use kms_domain::{Command, State};
use std::sync::Arc;

const MEMBERS: [NodeId; 2] = [1, 2];
const SEAL: &str = "recovery";

/// Few rows are re-wrapped at once, so that other commands fall between the batches.
const ROWS_PER_REWRAP: usize = 8;

pub(super) fn command(world: &mut World, here: usize) -> Option<Command> {
    let state = world.regions[here].state.clone();
    if state.secrets_to_rewrap() > 0 && world.prng.chance(50) {
        return rewrap(&state);
    }
    let change = match state.key_hierarchy().map(|row| &row.root_rotation) {
        None if world.prng.chance(80) => HierarchyChange::PreserveMacKeys(world.material(here).wrapped),
        Some(Some(rotation)) if world.prng.chance(90) => root_key_step(world, &state, rotation),
        _ => other_step(world, &state)?,
    };
    Some(Command::ChangeKeyHierarchy(Box::new(change)))
}

/// The version, suite and kind of a wrapped key, followed by the id of the root key that wraps it.
fn wrapped_by(root_key: RootId) -> Arc<[u8]> {
    [&[1, 1, 2][..], &root_key].concat().into()
}

fn rewrap(state: &State) -> Option<Command> {
    let wrapping_key = state.region()?.wrapping_key;
    let moved = |secret: &WrappedMaterial| WrappedMaterial {
        wrapping_key,
        bytes: Arc::clone(&secret.bytes),
    };
    let rows = state
        .rows()
        .filter(|row| {
            row.wrapped()
                .iter()
                .any(|secret| secret.wrapping_key != wrapping_key)
        })
        .take(ROWS_PER_REWRAP)
        .map(|read| RewrappedRow {
            secrets: read.wrapped().into_iter().map(moved).collect(),
            read,
        });
    Some(Command::RewrapSecrets(RewrapSecrets { rows: rows.collect() }))
}

/// A step that concerns wrapping keys, or the beginning of a root key rotation.
fn other_step(world: &mut World, state: &State) -> Option<HierarchyChange> {
    let current = state.region()?.wrapping_key;
    let root_key = state.root_key_id()?;
    Some(match world.prng.below(8) {
        0 => HierarchyChange::RotateWrappingKey(RotateWrappingKey {
            key: WrappingKeyRow {
                id: current + 1,
                root_key_id: root_key,
                wrapped: wrapped_by(root_key),
                retired: false,
            },
            destroys: world.prng.chance(50),
        }),
        1 => HierarchyChange::ScheduleWrappingKey(*world.prng.pick(&[0, 30, 90, 4_000])?),
        2..=3 => HierarchyChange::EndSessions(current),
        4..=6 => HierarchyChange::RetireWrappingKey(state.wrapping_keys().next()?.id),
        _ => {
            let new_key = world.prng.bytes();
            HierarchyChange::BeginRootKey(BeginRootKey {
                old_key: root_key,
                new_key,
                transfer_key_wrapped: wrapped_by(new_key),
                shared_seals: [SEAL.to_owned()].into(),
                unconfirmed_seals: [SEAL.to_owned()].into(),
            })
        }
    })
}

fn root_key_step(world: &mut World, state: &State, rotation: &RootRotation) -> HierarchyChange {
    let new_key = rotation.new_key;
    match world.prng.below(20) {
        0 => HierarchyChange::CancelRootKey(new_key),
        1..=3 => HierarchyChange::ConfirmRootKey(ConfirmRootKey {
            new_key,
            seals: [SEAL.to_owned()].into(),
        }),
        4..=11 => HierarchyChange::ReportRootKey(ReportRootKey {
            new_key,
            committed: rotation.committed != world.prng.chance(10),
            report: MemberReport {
                node_id: MEMBERS[world.prng.below(MEMBERS.len())],
                problem: world.prng.chance(10).then(|| "the HSM is down".to_owned()),
            },
        }),
        12..=15 => HierarchyChange::CommitRootKey(commit(state, new_key)),
        _ => HierarchyChange::CompleteRootKey(CompleteRootKey {
            new_key,
            members: MEMBERS.into(),
        }),
    }
}

fn commit(state: &State, new_key: RootId) -> CommitRootKey {
    let wrapping_keys = state.wrapping_keys().map(|row| WrappingKeyRow {
        root_key_id: new_key,
        wrapped: wrapped_by(new_key),
        ..WrappingKeyRow::clone(row)
    });
    let hpke_keys = state.hpke_keys().map(|row| HpkeKeyRow {
        private_wrapped: wrapped_by(new_key),
        ..HpkeKeyRow::clone(row)
    });
    CommitRootKey {
        new_key,
        members: MEMBERS.into(),
        wrapping_keys: wrapping_keys.collect(),
        hpke_keys: hpke_keys.collect(),
        signing_private_wrapped: wrapped_by(new_key),
    }
}
