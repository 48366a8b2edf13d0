//! Property tests of the state machine under random commands, including invalid ones and those of malicious
//! peers.

use super::any_command::{commands, names, times};
use super::any_identity::{identity_commands, identity_messages};
use super::any_key_store::key_store_commands;
use super::any_message::{messages, pairing};
use super::fit_to_state::fit_to_state;
use super::loading::load;
use super::test_region::{TestRegion, make_imported, make_multi_region, visible_rows};
use crate::model::identity::IdentityId;
use crate::model::identity::{AccessKeyStatus, AccountStatus};
use crate::model::key::KeyName;
use crate::model::multi_region::{RecordId, Role};
use crate::vocabulary::{ConnectionState, KeyOrigin, KeyStoreType};
use crate::{Command, Guard, KeyState, Proposal, RequestKey, Row, RowKey, State};
use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, Strategy, prop_oneof, proptest};
use proptest::sample::select;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A proposal, and whether it is fitted to the state before it is applied.
type Step = (Proposal, bool);

fn steps(commands: impl Strategy<Value = Command>) -> impl Strategy<Value = Vec<Step>> {
    vec((proposals(commands), proptest::bool::weighted(0.8)), 1..60)
}

fn proposals(commands: impl Strategy<Value = Command>) -> impl Strategy<Value = Proposal> {
    let guard_revisions = vec((names(), proptest::option::of(0u64..40)), 0..2);
    let requests = proptest::option::weighted(0.2, (0u8..8, 0u8..3));
    let parts = (
        commands,
        times(),
        requests,
        proptest::option::weighted(0.1, guard_revisions),
    );
    parts.prop_map(|(command, time, request, keys)| Proposal {
        time,
        principal: Some("arn:aws:iam::111122223333:root".parse().expect("principal")),
        request: request.map(|(id, hash)| RequestKey {
            operation: "Any".into(),
            id: id.to_string(),
            parameters_hash: [hash; 32],
        }),
        guard: Guard {
            keys: keys.unwrap_or_default(),
            ..Guard::default()
        },
        command,
    })
}

fn one_region() -> impl Strategy<Value = Vec<Step>> {
    steps(prop_oneof![
        3 => commands(),
        1 => identity_commands(),
        2 => key_store_commands(),
    ])
}

fn among_peers() -> impl Strategy<Value = Vec<Step>> {
    steps(prop_oneof![
        3 => commands(),
        6 => messages(),
        1 => identity_commands(),
        2 => identity_messages(),
    ])
}

/// Creates a region with two peers and these keys:
///
/// - two single-Region keys
/// - a primary without replicas, a primary with replicas, and a replica
/// - with imported material: a single-Region key, a primary with replicas, and a replica
/// - a key in a connected HSM key store, next to a connected external key store without keys
fn populated_region() -> State {
    let mut region = TestRegion::new();
    for peer in ["eu-west-1", "ap-southeast-1"] {
        let name = peer.parse().expect("region");
        region.run(pairing(name, 1, 1)).expect("paired");
    }
    let plain = region.create(0);
    region.create(1);
    region.alias("alias/a", plain);
    region.create_with(0, make_multi_region);
    let primary = region.create_primary(1, &["eu-west-1", "ap-southeast-1"]);
    hold_everywhere(&mut region, primary);
    let replica = region.create_with(2, make_multi_region);
    region.edit(replica, |key| {
        let multi_region = key.multi_region.as_mut().expect("multi-Region");
        multi_region.role = Role::Replica;
        multi_region.epoch.region = "eu-west-1".parse().expect("region");
    });
    add_imported_keys(&mut region);
    let hsm = region.add_store(KeyStoreType::AwsCloudHsm, 0);
    let external = region.add_store(KeyStoreType::ExternalKeyStore, 1);
    for id in [hsm, external] {
        region.bring_store_to(id, ConnectionState::Connected);
    }
    region.add_key_to(hsm, 4);
    region.state
}

fn add_imported_keys(region: &mut TestRegion) {
    let plain = region.create_imported(3);
    region.import(plain, 0).expect("imported");
    let primary = imported_multi_region(region, 3);
    let source = region.create_primary(6, &["eu-west-1", "ap-southeast-1"]);
    let replicas = region.key(source).multi_region.expect("multi-Region").replicas;
    region.edit(primary, |key| {
        key.multi_region.as_mut().expect("multi-Region").replicas = replicas;
    });
    let replica = imported_multi_region(region, 4);
    region.edit(replica, |key| {
        let multi_region = key.multi_region.as_mut().expect("multi-Region");
        multi_region.role = Role::Replica;
        multi_region.epoch.region = "eu-west-1".parse().expect("region");
    });
    for key in [plain, primary, replica] {
        region.put_token(key, 1);
    }
}

fn imported_multi_region(region: &mut TestRegion, number: u8) -> KeyName {
    let key = region.create_with(number, |command| {
        make_multi_region(command);
        make_imported(command);
    });
    region.import(key, 0).expect("imported");
    key
}

/// Records that every replica has acknowledged all materials of the key.
fn hold_everywhere(region: &mut TestRegion, name: KeyName) {
    let replicas = region.key(name).multi_region.expect("multi-Region").replicas;
    let rows: Vec<Row> = region.state.rows().collect();
    region.state = State::from_rows(rows.into_iter().map(|row| match row {
        Row::Material(mut material) if material.key == name => {
            Arc::make_mut(&mut material).held_by = replicas.keys().cloned().collect();
            Row::Material(material)
        }
        other => other,
    }));
}

/// Applies each step of `log`, and passes `check` the state before, the result and the state after.
fn replay(log: &[Step], mut check: impl FnMut(&State, &crate::Applied, &State)) -> State {
    let mut state = populated_region();
    for (index, (proposal, is_fitted)) in (100u64..).zip(log) {
        let before = state.clone();
        let mut proposal = proposal.clone();
        if *is_fitted {
            fit_to_state(&state, &mut proposal.command);
        }
        let applied = state.apply(index, &proposal);
        check(&before, &applied, &state);
    }
    state
}

fn check_determinism_and_rebuild(log: &[Step]) {
    let first = populated_region();
    let mut image: BTreeMap<_, _> = first.rows().map(|row| (row.key(), row)).collect();
    let mut first_run = Vec::new();
    let one = replay(log, |_, applied, _| {
        first_run.push(applied.clone());
        for change in applied.changes.clone() {
            let before = match change.after {
                Some(row) => image.insert(change.key, row),
                None => image.remove(&change.key),
            };
            assert_eq!(before, change.before);
        }
    });
    let mut second_run = Vec::new();
    let two = replay(log, |_, applied, _| second_run.push(applied.clone()));
    assert_eq!(first_run, second_run);
    assert_eq!(one, two);
    assert_eq!(State::from_rows(one.rows()), one);
    // The changed rows alone, in any order, rebuild the same state. The image on disk relies on this.
    assert_eq!(load(image.into_values().rev()), Some(one));
}

fn check_refusals_change_nothing(log: &[Step]) {
    replay(log, |before, applied, after| {
        if applied.result.is_err() {
            assert_eq!(visible_rows(after), visible_rows(before));
            assert!(applied.effects.is_empty() && applied.changes.is_empty());
        }
    });
}

fn states_of(state: &State) -> BTreeMap<KeyName, (u64, KeyState)> {
    let all = state.keys();
    all.map(|key| (key.name, (key.revisions.authz, key.state())))
        .collect()
}

fn check_authz_revisions(log: &[Step]) {
    let mut highest: BTreeMap<KeyName, u64> = BTreeMap::new();
    replay(log, |before, _, after| {
        let before = states_of(before);
        for (name, (revision, state)) in states_of(after) {
            let seen = highest.insert(name, revision).unwrap_or_default();
            match before.get(&name) {
                None => assert!(revision > seen, "a recreated key repeats a revision"),
                Some((old, old_state)) => {
                    assert!((*old..=old + 1).contains(&revision));
                    assert!(
                        *old_state == state || revision > *old,
                        "the key state changed without a new revision"
                    );
                }
            }
        }
    });
}

fn check_rows_match_their_keys(log: &[Step]) {
    replay(log, |before, _, after| {
        for row in after.rows() {
            let owner = match &row {
                Row::Material(material) => material.key,
                Row::ImportParameters(parameters) => parameters.key,
                Row::KeyUsage(usage) => usage.key,
                Row::EncryptionCount(count) => count.key,
                Row::Grant(grant) => grant.key,
                Row::Outbox(outbox) => match outbox.record {
                    RecordId::Key(key)
                    | RecordId::EndedGrants(key, _)
                    | RecordId::Grant(key, _)
                    | RecordId::RemainingGrants(key, _) => key,
                    RecordId::Identity(id) => {
                        assert!(has_row(after, id), "{id} is due and has no row");
                        continue;
                    }
                },
                Row::Alias(alias) => KeyName {
                    account: alias.account,
                    key_id: alias.key_id,
                },
                _ => continue,
            };
            assert!(after.key(&owner).is_some(), "{:?} has no key", row.key());
        }
        for row in before.rows() {
            let RowKey::Material(name, id) = row.key() else {
                continue;
            };
            // Imported material that was never current may be removed.
            let waited = before
                .key(&name)
                .is_some_and(|key| key.imported_pending() == Some(id));
            assert!(waited || after.key(&name).is_none() || after.material(&name, &id).is_some());
        }
        for key in after.keys() {
            let current = key.current_material.iter();
            let pending = key.rotation.pending.iter().map(|pending| &pending.material_id);
            let imported = key.import.iter().flat_map(|import| &import.pending);
            for id in current.chain(pending).chain(imported) {
                assert!(
                    after.material(&key.name, id).is_some(),
                    "a referenced material has no row"
                );
            }
        }
    });
}

fn check_pending_import_state(log: &[Step]) {
    replay(log, |_, _, after| {
        for key in after.keys() {
            assert_eq!(key.import.is_some(), key.origin == KeyOrigin::External);
            let waiting = key.imported_pending();
            let rows = after.materials_of(key.name, 0);
            let absent: BTreeSet<_> = rows
                .filter(|material| {
                    assert_eq!(material.imported.is_some(), key.import.is_some());
                    material.wrapped.is_none() && waiting != Some(material.material_id)
                })
                .map(|material| material.material_id)
                .collect();
            assert_eq!(key.import.clone().unwrap_or_default().absent, absent);
            if matches!(key.state(), KeyState::Enabled | KeyState::Updating) {
                let current = key.current_material.and_then(|id| after.material(&key.name, &id));
                assert!(current.is_none_or(|material| material.wrapped.is_some()));
            }
        }
    });
}

fn check_time_and_epochs_are_monotonic(log: &[Step]) {
    replay(log, |before, _, after| {
        assert!(after.log_time() >= before.log_time());
        for key in before.keys() {
            let (Some(old), Some(new)) = (&key.multi_region, after.key(&key.name)) else {
                continue;
            };
            let new = new.multi_region.as_ref().expect("a key stays multi-Region");
            assert!(new.stamp() >= old.stamp());
            assert!(new.epoch_promised >= old.epoch_promised);
        }
    });
}

fn has_row(state: &State, id: IdentityId) -> bool {
    match id {
        IdentityId::Account(id) => state.account(id).is_some(),
        IdentityId::AccessKey(id) => state.access_key(&id).is_some(),
        IdentityId::IamResource(id) => state.iam_resource(&id).is_some(),
    }
}

fn check_identity_history(log: &[Step]) {
    replay(log, |before, _, after| {
        for old in before.accounts() {
            let new = after.account(old.id).expect("an account keeps its row");
            assert!(new == old || new.revision > old.revision);
            assert_eq!((&new.home, new.creation_date), (&old.home, old.creation_date));
            assert!(old.status != AccountStatus::Deleted || new.status == AccountStatus::Deleted);
        }
        for old in before.access_keys() {
            let new = after.access_key(&old.id).expect("an access key keeps its row");
            assert!(new == old || new.revision > old.revision);
            assert_eq!((&new.home, &new.principal), (&old.home, &old.principal));
            assert!(old.status != AccessKeyStatus::Deleted || new.status == AccessKeyStatus::Deleted);
        }
        for old in before.rows() {
            if let Row::IamResource(old) = old {
                let new = after
                    .iam_resource(&old.id)
                    .expect("a user, group, role or policy keeps its row");
                assert!(*new == old || new.revision > old.revision);
                assert_eq!((&new.home, new.account), (&old.home, old.account));
                assert!(!old.deleted || new.deleted);
            }
        }
        for row in after.access_keys() {
            assert_eq!(row.secret.is_none(), row.status == AccessKeyStatus::Deleted);
            let account = after.account(row.principal.account());
            assert_eq!(account.map(|account| &account.home), Some(&row.home));
        }
    });
}

fn check_key_stores(log: &[Step]) {
    replay(log, |before, _, after| {
        for store in after.key_stores() {
            assert_eq!(store.failure.is_some(), store.state == ConnectionState::Failed);
            let is_connecting = store.state == ConnectionState::Connecting;
            assert!(is_connecting || store.state == ConnectionState::Disconnected || !store.login_started);
            assert!(!is_connecting || store.rejected_by.is_empty());
        }
        for key in after.keys().filter(|key| key.store.is_some()) {
            let store = after.key_store_of(key).expect("a key store outlives its keys");
            assert_eq!(
                (key.origin, key.name.account),
                (store.backend.origin(), store.account)
            );
            assert_eq!(after.materials_of(key.name, 0).count(), 1);
            if let Some(external) = key.store.as_ref().and_then(|binding| binding.xks_key_id.as_ref()) {
                assert_eq!(after.key_with_external_id(store.id, external), Some(key.name));
            }
        }
        for key in before.keys().filter(|key| key.origin == KeyOrigin::AwsCloudHsm) {
            let store = before.key_store_of(key).expect("an HSM key has a key store");
            assert!(after.key(&key.name).is_some() || after.deleted_hsm_key(store.id, &key.name).is_some());
        }
    });
}

fn check_all(log: &[Step]) {
    check_key_stores(log);
    check_identity_history(log);
    check_determinism_and_rebuild(log);
    check_refusals_change_nothing(log);
    check_authz_revisions(log);
    check_rows_match_their_keys(log);
    check_pending_import_state(log);
    check_time_and_epochs_are_monotonic(log);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 150, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn properties_hold_in_one_region(log in one_region()) {
        check_all(&log);
    }

    #[test]
    fn properties_hold_among_hostile_peers(log in among_peers()) {
        check_all(&log);
    }

    #[test]
    fn apply_does_not_panic_on_an_empty_state_or_at_extremes(
        log in among_peers(),
        index in select(vec![0, 1, u64::MAX]),
    ) {
        let mut state = State::default();
        for (proposal, _) in &log {
            state.apply(index, proposal);
            state.wants_pulse(proposal.time);
        }
    }
}
