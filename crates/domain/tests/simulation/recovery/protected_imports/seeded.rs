//! Random imports, deletions and rotations, added to the workload of protected keys.

use crate::released_levels::{MANAGEMENT_LEVEL, PARCELS_LEVEL};
use crate::simulation::harness::levels::Levels;
use crate::simulation::harness::world::World;
use crate::simulation::recovery::protected_keys::{run_randomly_with, run_seed, run_seeds};
use crate::simulation::recovery::site_changes::Coverage;
use kms_domain::vocabulary::KeyOrigin;

#[test]
fn imported_keys_keep_the_invariants_and_converge() {
    run_seeds(|world| run_randomly_with(world, change_imports));
}

/// These seeds lose or restore a site at rare moments, which the default seeds do not reach.
#[test]
fn sites_converge_in_rare_orders() {
    for (seed, fingerprint) in [
        (921, 0x46c4_aec6_ef73_cb22),
        (3_854, 0x32ee_3da4_6846_0c37),
        (3_886, 0xa8a2_b06c_eec6_11aa),
        (4_261, 0x7263_8bae_1fd3_ec15),
        (5_420, 0xfe8c_3992_0dbd_c914),
        (5_876, 0x7ac3_e086_b2fc_a2fb),
        (7_101, 0x997c_559a_624f_3011),
    ] {
        reproduce(MANAGEMENT_LEVEL, seed, fingerprint);
    }
}

/// The owner is restored from before the first import, and takes the role while its successor is lost. It has no
/// material with which it could check that the successor has a copy.
#[test]
fn lost_successor_rejoins_a_restored_owner_without_material() {
    reproduce(PARCELS_LEVEL, 3_506, 0x3b78_2f80_b093_22e6);
}

/// The owner is dismissed and recreated while the successor's release of a third site's copy is in progress.
#[test]
fn successors_release_arrives_after_the_owner_was_recreated() {
    reproduce(PARCELS_LEVEL, 3_977, 0xb002_2677_6735_a430);
}

/// The owner has erased the key and still owes its successor the notice, when that site gives it a new copy.
#[test]
fn new_copy_reports_its_material_in_place_of_a_notice() {
    reproduce(PARCELS_LEVEL, 7_764, 0x95cf_63cb_4eb8_83e2);
}

/// A seed gives its history only at the level at which it was found, because a later one sends more messages.
fn reproduce(level: u32, seed: u64, fingerprint: u64) {
    let mut workload = |world: &mut World| run_randomly_with(world, change_imports);
    let mut coverage = Coverage::default();
    run_seed(Levels::fixed(level), seed, &mut workload, &mut coverage).assert_history(fingerprint);
}

/// Creates an imported key in `here`, for itself or for another region, or else imports, deletes or rotates material.
fn change_imports(world: &mut World, here: usize) {
    let state = world.regions[here].state.clone();
    if state.check_fence().is_err() {
        return;
    }

    let keys: Vec<_> = state
        .keys()
        .filter(|key| key.origin == KeyOrigin::External)
        .collect();
    if keys.len() < 3 && world.prng.chance(20) {
        let sites = world.sites();
        let owner = *world.prng.pick(&sites).unwrap();
        drop(world.create_external_key(here, owner));
    } else if let Some(key) = world.prng.pick(&keys).copied() {
        world.request_about_imports(here, key);
    }
}
