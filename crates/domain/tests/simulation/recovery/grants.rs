//! The grants of protected keys under conversion, failover and restore.

use super::failover::{promote, run_rounds};
use super::protected_keys::{fail_back, installation, pass_a_month, restore};
use super::restored_together::delete;
use super::successors::dismiss_owner;
use crate::released_levels::{PROTECTION_LEVEL, SHARED_GRANTS_LEVEL};
use crate::simulation::harness::levels::Levels;
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use kms_domain::limits::GRANTS_QUEUED_PER_ENTRY_MAX;
use kms_domain::model::grant::Grant;
use kms_domain::model::key::KeyName;
use kms_domain::model::multi_region::{GrantRecord, GrantShipment};
use kms_domain::state::Gap;
use kms_domain::vocabulary::GrantId;
use kms_domain::{Command, State};
use std::collections::BTreeSet;

const OWNER: usize = 0;
const PARTNER: usize = 1;
const THIRD: usize = 2;

/// Returns two sites and a witness, with a protected key that has two grants.
fn granted() -> (World, KeyName, [GrantId; 2]) {
    let mut world = installation(1, 3, Some(2));
    world.protect(OWNER, true).unwrap();
    let key = world.create_ordinary_key(OWNER).unwrap();
    let ids = [(); 2].map(|()| world.create_grant(OWNER, key).unwrap());
    world.converge();
    assert_both_have(&world, key, &ids);
    (world, key, ids)
}

/// Like [`granted`], for an account whose protection has just been turned on, so that the key is not converted yet.
/// Also returns a backup of the owner from before that.
fn granted_before_conversion() -> (World, KeyName, [GrantId; 2], State) {
    let mut world = installation(1, 3, Some(2));
    let key = world.create_ordinary_key(OWNER).unwrap();
    let ids = [(); 2].map(|()| world.create_grant(OWNER, key).unwrap());
    let backup = world.regions[OWNER].state.clone();

    world.protect(OWNER, true).unwrap();
    assert!(world.regions[OWNER].state.key(&key).unwrap().owner().is_none());
    (world, key, ids, backup)
}

/// Like [`granted`], at a feature level at which only the owner has the grants.
fn granted_before_upgrade() -> (World, KeyName, [GrantId; 2]) {
    let levels = Levels::upgrading_from(PROTECTION_LEVEL);
    let mut world = World::with_witness(1, 3, NetworkQuality::RELIABLE, levels, Some(2));
    world.form_council();
    world.protect(OWNER, true).unwrap();
    let key = world.create_ordinary_key(OWNER).unwrap();
    let ids = [(); 2].map(|()| world.create_grant(OWNER, key).unwrap());
    world.converge();
    (world, key, ids)
}

/// Gives a restored region time to catch up, and returns whether it has lifted its fence.
fn lifts_fence(world: &mut World, here: usize) -> bool {
    for _ in 0..20 {
        (0..3).for_each(|region| world.learn_resolution(region));
        world.lift_fence(here);
        if !world.regions[here].region().fenced {
            return true;
        }
        world.round();
    }
    false
}

fn live(world: &World, here: usize, key: KeyName) -> BTreeSet<GrantId> {
    let grants = world.regions[here].state.grants_on(key);
    grants.map(|grant| grant.id).collect()
}

#[track_caller]
fn assert_both_have(world: &World, key: KeyName, ids: &[GrantId]) {
    for here in [OWNER, PARTNER] {
        assert_eq!(
            live(world, here, key),
            ids.iter().copied().collect(),
            "region {here}"
        );
    }
}

/// Whether the owner reports that the partner lacks some of the key's grants.
fn reports_gap(world: &World, key: KeyName) -> bool {
    let partners = [world.regions[PARTNER].name.clone()];
    let state = &world.regions[OWNER].state;
    let is_listed = state
        .gaps_of(state.key(&key).unwrap(), &partners)
        .any(|gap| gap == Gap::Grants);
    assert_eq!(state.gaps(&partners).get(&Gap::Grants), is_listed.then_some(&1));
    is_listed
}

#[test]
fn partner_revokes_grants_but_creates_none_before_a_failover() {
    let (mut world, key, [revoked, kept]) = granted();
    world.regions[OWNER].cut_off = true;
    world.end_grant(PARTNER, key, revoked).unwrap();
    world.create_grant(PARTNER, key).unwrap_err();

    fail_back(&mut world);
    assert_both_have(&world, key, &[kept]);
}

#[test]
fn returning_owner_keeps_only_the_grants_from_before_its_loss() {
    let (mut world, key, [first, second]) = granted();
    world.regions[OWNER].cut_off = true;
    let unsent = world.create_grant(OWNER, key).unwrap();
    assert!(reports_gap(&world, key));
    promote(&mut world, OWNER, [1, 2]);

    world.create_grant(OWNER, key).unwrap();
    world.end_grant(OWNER, key, first).unwrap();
    let of_successor = world.create_grant(PARTNER, key).unwrap();
    world.end_grant(PARTNER, key, second).unwrap();

    // The owner knows of its loss now, but not of the successor's revocations.
    world.heal(NetworkQuality::RELIABLE);
    world.learn_resolution(OWNER);
    world.create_grant(OWNER, key).unwrap_err();

    fail_back(&mut world);
    assert_both_have(&world, key, &[unsent, of_successor]);
    assert!(!reports_gap(&world, key));
    let rolled_back = world.regions[OWNER].state.rolled_back_changes_of(&key);
    assert!(rolled_back.unwrap().has_late_grants);
}

#[test]
fn restored_site_stays_fenced_until_its_grants_are_current() {
    for here in [OWNER, PARTNER] {
        let empty = installation(1, 3, Some(2)).regions[here].state.clone();
        let (mut world, key, [revoked, kept]) = granted();
        let backup = world.regions[here].state.clone();
        world.end_grant(OWNER, key, revoked).unwrap();
        let newer = world.create_grant(OWNER, key).unwrap();
        world.converge();
        pass_a_month(&mut world);

        for backup in [&backup, &empty] {
            let mut world = world.fork();
            restore(&mut world, here, backup);
            assert!(lifts_fence(&mut world, here));
            assert_both_have(&world, key, &[kept, newer]);

            fail_back(&mut world);
            let newest = world.create_grant(OWNER, key).unwrap();
            world.converge();
            assert_both_have(&world, key, &[kept, newer, newest]);
        }
    }
}

#[test]
fn revocation_before_the_conversion_survives_a_restore() {
    let (mut world, key, [revoked, kept], backup) = granted_before_conversion();
    world.end_grant(OWNER, key, revoked).unwrap();
    let newer = world.create_grant(OWNER, key).unwrap();
    world.converge();
    assert!(!reports_gap(&world, key));

    restore(&mut world, OWNER, &backup);
    assert!(lifts_fence(&mut world, OWNER));
    assert_both_have(&world, key, &[kept, newer]);

    fail_back(&mut world);
    assert_both_have(&world, key, &[kept, newer]);
}

/// An operator applies a lost revocation while the restored owner does not know that the key has a copy.
#[test]
fn revocation_behind_the_fence_reaches_an_unknown_copy() {
    let (mut world, key, [revoked, kept], backup) = granted_before_conversion();
    world.converge();

    restore(&mut world, OWNER, &backup);
    world.end_grant(OWNER, key, revoked).unwrap();
    assert!(lifts_fence(&mut world, OWNER));
    assert_eq!(live(&world, OWNER, key), [kept].into());

    fail_back(&mut world);
    assert_both_have(&world, key, &[kept]);
}

#[test]
fn grants_of_an_unprotected_account_leave_no_tombstones() {
    let (mut world, key, [revoked, _], _) = granted_before_conversion();
    world.protect(OWNER, false).unwrap();
    world.end_grant(OWNER, key, revoked).unwrap();
    assert_eq!(world.regions[OWNER].state.ended_grants(key).count(), 0);
}

#[test]
fn revocation_survives_the_deletion_of_a_key_that_returns() {
    let (mut world, key, [revoked, kept]) = granted();
    world.regions[OWNER].cut_off = true;
    world.end_grant(OWNER, key, revoked).unwrap();
    delete(&mut world, OWNER, &key);
    pass_a_month(&mut world);
    assert!(world.regions[OWNER].state.key(&key).is_none());

    promote(&mut world, OWNER, [1, 2]);
    fail_back(&mut world);
    assert_both_have(&world, key, &[kept]);
}

#[test]
fn released_partner_hands_over_its_revocations_first() {
    let (mut world, key, [revoked, kept]) = granted();
    world.end_grant(PARTNER, key, revoked).unwrap();
    world.protect(OWNER, false).unwrap();
    world.maintain_protection(OWNER);
    world.deliver_due(OWNER, PARTNER);

    world.converge();
    assert!(world.regions[PARTNER].state.key(&key).is_none());
    assert_eq!(live(&world, OWNER, key), [kept].into());
}

#[test]
fn released_successor_hands_over_its_new_grants_first() {
    let (mut world, key, [first, second]) = granted();
    promote(&mut world, OWNER, [1, 2]);
    world.heal(NetworkQuality::RELIABLE);
    world.converge();

    // The pause lets the failback overtake the grant.
    world.pause_grants(PARTNER, OWNER, true).unwrap();
    let unsent = world.create_grant(PARTNER, key).unwrap();
    world.give_back(PARTNER);
    run_rounds(&mut world);
    assert!(!world.regions[OWNER].state.key(&key).unwrap().is_replica());
    world.pause_grants(PARTNER, OWNER, false).unwrap();

    world.protect(OWNER, false).unwrap();
    world.maintain_protection(OWNER);
    world.deliver_due(OWNER, PARTNER);
    world.converge();
    assert!(world.regions[PARTNER].state.key(&key).is_none());
    assert_eq!(live(&world, OWNER, key), [first, second, unsent].into());
}

#[test]
fn tombstones_and_outbox_do_not_grow_with_ended_grants() {
    let (mut world, key, [first, second]) = granted();
    world.regions[PARTNER].cut_off = true;
    for _ in 0..100 {
        let ids = [(); 3].map(|()| world.create_grant(OWNER, key).unwrap());
        for position in [0, 2, 1] {
            world.end_grant(OWNER, key, ids[position]).unwrap();
        }
    }
    world.end_grant(OWNER, key, first).unwrap();
    assert_eq!(world.regions[OWNER].state.outbox_len(), 2);

    fail_back(&mut world);
    assert_both_have(&world, key, &[second]);
    assert_eq!(world.regions[PARTNER].state.ended_grants(key).count(), 2);

    delete(&mut world, OWNER, &key);
    pass_a_month(&mut world);
    for region in &world.regions {
        assert_eq!(region.state.ended_grants(key).count(), 0);
    }
}

#[test]
fn existing_grants_are_copied_once_both_sites_are_upgraded() {
    let (mut world, key, [revoked, kept]) = granted_before_upgrade();
    assert!(reports_gap(&world, key));

    // Nothing waits for a partner that cannot receive grants.
    world.raise_level(OWNER, SHARED_GRANTS_LEVEL);
    world.pause_grants(OWNER, PARTNER, true).unwrap();
    world.end_grant(OWNER, key, revoked).unwrap();
    let newer = world.create_grant(OWNER, key).unwrap();
    run_rounds(&mut world);
    assert_eq!(world.regions[OWNER].state.outbox_len(), 0);
    assert!(reports_gap(&world, key));

    world.raise_all(SHARED_GRANTS_LEVEL);
    world.pause_grants(OWNER, PARTNER, false).unwrap();
    world.converge();
    assert_both_have(&world, key, &[kept, newer]);
    assert!(!reports_gap(&world, key));
}

#[test]
fn one_log_entry_queues_one_page_of_grants() {
    let (mut world, key, [revoked, kept]) = granted_before_upgrade();
    let mut ids = vec![kept];
    for _ in 0..GRANTS_QUEUED_PER_ENTRY_MAX + 20 {
        ids.push(world.create_grant(OWNER, key).unwrap());
    }

    // The additional row stands for the remaining grants.
    let one_page = GRANTS_QUEUED_PER_ENTRY_MAX + 1;
    world.raise_all(SHARED_GRANTS_LEVEL);
    assert_eq!(world.regions[OWNER].state.outbox_len(), one_page);

    world.pause_grants(OWNER, PARTNER, true).unwrap();
    world.end_grant(OWNER, key, revoked).unwrap();
    assert_eq!(world.regions[OWNER].state.outbox_len(), 0);
    world.pause_grants(OWNER, PARTNER, false).unwrap();
    assert_eq!(world.regions[OWNER].state.outbox_len(), one_page);
    assert!(reports_gap(&world, key));

    world.converge();
    assert_both_have(&world, key, &ids);
    assert!(world.regions[PARTNER].state.ended_range(key, revoked).is_some());
    assert!(!reports_gap(&world, key));
}

#[test]
fn owner_that_an_older_release_restores_stays_fenced_until_it_has_the_revocations() {
    let (mut world, key, [revoked, kept]) = granted_before_upgrade();
    let backup = world.regions[OWNER].state.clone();
    world.raise_all(SHARED_GRANTS_LEVEL);
    world.converge();
    world.end_grant(OWNER, key, revoked).unwrap();
    world.converge();

    // A restore starts at the newest level of the release that performs it.
    world.levels = Levels::fixed(PROTECTION_LEVEL);
    restore(&mut world, OWNER, &backup);
    world.pause_grants(PARTNER, OWNER, true).unwrap();

    world.raise_level(OWNER, SHARED_GRANTS_LEVEL);
    assert!(!lifts_fence(&mut world, OWNER));
    assert!(live(&world, OWNER, key).contains(&revoked));

    world.pause_grants(PARTNER, OWNER, false).unwrap();
    assert!(lifts_fence(&mut world, OWNER));
    assert_both_have(&world, key, &[kept]);
}

/// Returns three sites that all hold a key with one grant.
fn three_sites() -> (World, KeyName, GrantId) {
    let mut world = installation(1, 3, None);
    for here in 0..3 {
        world.protect(here, true).unwrap();
    }
    let key = world.create_ordinary_key(OWNER).unwrap();
    let id = world.create_grant(OWNER, key).unwrap();
    world.converge();
    (world, key, id)
}

/// Whether region `to` would store a grant from region `from` that no region has created.
fn accepts_invented_grant(world: &World, key: KeyName, from: usize, to: usize) -> bool {
    let mut world = world.fork();
    let receiver = &world.regions[to];
    let id = GrantId([7; 32]);
    let grant = Grant {
        id,
        ..Grant::clone(receiver.state.grants_on(key).next().unwrap())
    };
    let shipment = GrantShipment {
        from: world.regions[from].name.clone(),
        from_incarnation: world.regions[from].region().incarnation,
        to: receiver.name.clone(),
        generation: receiver.state.generation(),
        record: GrantRecord::Live(Box::new(grant)),
    };

    world
        .propose_now(to, Command::AcceptGrant(Box::new(shipment)))
        .unwrap();
    live(&world, to, key).contains(&id)
}

#[test]
fn partner_that_never_managed_a_key_adds_no_grant_after_the_failback() {
    let (mut world, key, _) = three_sites();
    world.regions[OWNER].cut_off = true;
    promote(&mut world, OWNER, [PARTNER, THIRD]);
    fail_back(&mut world);

    assert!(!accepts_invented_grant(&world, key, THIRD, OWNER));
    assert!(!accepts_invented_grant(&world, key, THIRD, PARTNER));
    assert!(accepts_invented_grant(&world, key, PARTNER, OWNER));
}

#[test]
fn owner_accepts_the_grants_of_a_successor_whose_record_it_never_received() {
    let (mut world, key, [first, second]) = granted();
    promote(&mut world, OWNER, [1, 2]);
    let of_successor = world.create_grant(PARTNER, key).unwrap();

    world.regions[PARTNER].cut_off = true;
    world.regions[OWNER].cut_off = false;
    run_rounds(&mut world);
    promote(&mut world, PARTNER, [0, 2]);

    fail_back(&mut world);
    assert_both_have(&world, key, &[first, second, of_successor]);
}

#[test]
fn loss_of_a_partner_lets_no_other_partner_add_grants() {
    let (mut world, key, _) = three_sites();
    world.regions[THIRD].cut_off = true;
    promote(&mut world, THIRD, [PARTNER, OWNER]);

    assert!(!accepts_invented_grant(&world, key, PARTNER, OWNER));
    assert!(accepts_invented_grant(&world, key, OWNER, PARTNER));
}

#[test]
fn grant_that_only_a_third_site_received_reaches_the_successor() {
    let (mut world, key, first) = three_sites();
    let second = world.create_grant(OWNER, key).unwrap();
    world.deliver_due(OWNER, THIRD);
    assert_eq!(live(&world, PARTNER, key), [first].into());

    world.regions[OWNER].cut_off = true;
    promote(&mut world, OWNER, [PARTNER, THIRD]);
    assert_eq!(live(&world, PARTNER, key), [first, second].into());
}

#[test]
fn successor_of_a_retired_owner_refuses_its_grants_and_reports_gaps() {
    let (mut world, key, kept) = three_sites();
    promote(&mut world, OWNER, [1, 2]);
    dismiss_owner(&mut world);

    assert!(!accepts_invented_grant(&world, key, OWNER, PARTNER));
    assert_eq!(live(&world, PARTNER, key), [kept].into());

    let owner = world.regions[OWNER].name.clone();
    world.propose_now(PARTNER, Command::UnpairRegion(owner)).unwrap();
    world.create_grant(PARTNER, key).unwrap();
    let gaps = world.regions[PARTNER]
        .state
        .gaps(&[world.regions[2].name.clone()]);
    assert_eq!(gaps.get(&Gap::Grants), Some(&1));
}
