//! Sites that are retired while they run, and former members that are declared lost afterwards.

use super::failover::{promote, rotate, run_rounds};
use super::protected_keys::installation;
use crate::released_levels::RETIREMENT_LEVEL;
use crate::simulation::harness::levels::Levels;
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use crate::simulation::seeds;
use kms_domain::council::validate_motion;
use kms_domain::model::council::Motion;
use kms_domain::model::key::KeyName;
use kms_domain::state::Stranded;
use kms_domain::vocabulary::RegionName;
use kms_domain::{Command, KeyState};

/// The region that leaves, and its successor.
const SITE: usize = 0;
const SUCCESSOR: usize = 1;

fn site_name(world: &World) -> RegionName {
    world.regions[SITE].name.clone()
}

/// Returns an installation in which the site has a protected key, and is the home of the identities.
fn with_protected_key(seed: u64, regions: usize, witness: Option<usize>) -> (World, KeyName) {
    let mut world = installation(seed, regions, witness);
    world.protect(SITE, true).unwrap();
    let key = world.create_ordinary_key(SITE).unwrap();
    for _ in 0..20 {
        world.request_about_identities(SITE);
        world.commit_all(SITE);
    }
    world.converge();
    (world, key)
}

/// Appends a resolution for which all current members have voted, and returns its motion.
fn resolve(world: &mut World, lost: Vec<RegionName>) -> &mut Motion {
    let members = world.regions[SUCCESSOR].state.council().iter();
    let voters: Vec<usize> = members.map(|member| world.index_of(&member.region)).collect();
    world.resolve(&voters, lost);
    &mut world.resolutions.last_mut().unwrap().motion
}

fn propose_retirement(world: &mut World) -> Motion {
    let site = site_name(world);
    let successor = world.regions[SUCCESSOR].name.clone();
    let motion = resolve(world, vec![site.clone()]);
    motion.order.retain(|region| *region != site);
    motion.order.sort_by_key(|region| *region != successor);
    motion.clone()
}

fn retire(world: &mut World) {
    let motion = propose_retirement(world);
    validate_motion(&world.regions[SUCCESSOR].state, &motion).unwrap();
}

fn dismiss(world: &mut World) {
    let site = site_name(world);
    resolve(world, Vec::new())
        .members
        .retain(|member| member.region != site);
    run_rounds(world);
}

/// Unpairs the site everywhere, and checks that the successor has taken over the key and the accounts.
fn assert_site_can_leave(world: &mut World, key: &KeyName) {
    let site = site_name(world);
    for here in SUCCESSOR..world.regions.len() {
        let unpaired = world.propose_now(here, Command::UnpairRegion(site.clone()));
        assert!(unpaired.is_ok(), "seed {}: {unpaired:?}", world.seed);
    }

    let state = &world.regions[SUCCESSOR].state;
    let incarnation = world.regions[SITE].region().incarnation;
    assert!(state.is_retired(&site) && !state.relies_on(&site));
    assert!(state.is_active_primary(state.key(key).unwrap()));
    assert!(state.loss_and_dismissal(&site, &incarnation.0).is_some());
    assert!(world.regions[SITE].state.has_retired());
}

#[test]
fn running_site_hands_over_its_last_changes_and_stays_lost() {
    for seed in seeds() {
        let (regions, witness) = [(3, Some(2)), (3, None), (2, None)][(seed % 3) as usize];
        let (mut world, key) = with_protected_key(seed, regions, witness);
        let site = site_name(&world);

        // The site accepts changes until it learns of the resolution.
        world.network.quality = NetworkQuality::UNRELIABLE;
        retire(&mut world);
        let material = rotate(&mut world, SITE, key);
        world.propose_now(SITE, Command::DisableKey(key)).unwrap();
        for _ in 0..10 {
            world.request_about_identities(SITE);
            world.commit_all(SITE);
        }
        for _ in 0..world.prng.below(4) {
            world.round();
        }

        world.heal(NetworkQuality::RELIABLE);
        run_rounds(&mut world);
        run_rounds(&mut world);
        let state = &world.regions[SUCCESSOR].state;
        assert!(state.is_lost(&site) && state.is_retiring(&site), "seed {seed}");
        assert_eq!(world.regions[SITE].state.undelivered_changes(), 0, "seed {seed}");
        assert!(state.material(&key, &material).is_some(), "seed {seed}");
        assert_eq!(
            state.key(&key).unwrap().state(),
            KeyState::Disabled,
            "seed {seed}"
        );
        world.assert_identities_agree(|region| !region.region().is_witness);

        // Apply refuses, because a node may have proposed the key before the site adopted the resolution.
        let refused = world.create_ordinary_key(SITE).unwrap_err();
        assert!(refused.to_string().contains("is being retired"), "{refused}");

        // Nor does the site get a primary role back, with which it would leave.
        world.give_back(SUCCESSOR);
        let state = &world.regions[SUCCESSOR].state;
        assert!(state.is_active_primary(state.key(&key).unwrap()), "seed {seed}");

        dismiss(&mut world);
        assert_site_can_leave(&mut world, &key);
        assert!(world.regions[SUCCESSOR].state.retired_member(&site).is_some());
        world.assert_logs_replay();
    }
}

#[test]
fn declaring_a_former_member_lost_frees_a_stuck_installation() {
    for has_failed_over in [false, true] {
        let (mut world, key) = with_protected_key(1, 3, Some(2));
        let site = site_name(&world);
        if has_failed_over {
            promote(&mut world, SITE, [SUCCESSOR, 2]);
            world.heal(NetworkQuality::RELIABLE);
            world.converge();
        }

        dismiss(&mut world);
        let unpaired = world.propose_now(SUCCESSOR, Command::UnpairRegion(site.clone()));
        assert!(unpaired.is_err());
        assert_eq!(world.regions[SUCCESSOR].state.relies_on(&site), !has_failed_over);

        retire(&mut world);
        run_rounds(&mut world);
        run_rounds(&mut world);
        assert_site_can_leave(&mut world, &key);

        // Only a site that retired as a member keeps its sessions.
        assert_eq!(world.regions[SUCCESSOR].state.retired_member(&site), None);
    }
}

#[test]
fn later_failover_ends_a_retirement() {
    let (mut world, _) = with_protected_key(1, 3, Some(2));
    let site = site_name(&world);
    retire(&mut world);
    run_rounds(&mut world);

    promote(&mut world, SITE, [SUCCESSOR, 2]);
    world.heal(NetworkQuality::RELIABLE);
    world.converge();
    let state = &world.regions[SUCCESSOR].state;
    assert!(!state.is_lost(&site) && state.retired_member(&site).is_none());
}

#[test]
fn only_a_key_without_another_copy_is_stranded() {
    let (mut world, copied) = with_protected_key(1, 3, Some(2));
    let uncopied = world.create_ordinary_key(SITE).unwrap();

    let state = &world.regions[SITE].state;
    let stranded = [copied, uncopied].map(|key| state.stranded(state.key(&key).unwrap()));
    assert_eq!(stranded, [None, Some(Stranded::Key)]);
}

#[test]
fn retirement_needs_its_feature_level() {
    let levels = Levels::fixed(RETIREMENT_LEVEL - 1);
    let mut world = World::with_levels(1, 3, NetworkQuality::RELIABLE, levels);
    world.form_council();

    let motion = propose_retirement(&mut world);
    assert!(validate_motion(&world.regions[SUCCESSOR].state, &motion).is_err());
}
