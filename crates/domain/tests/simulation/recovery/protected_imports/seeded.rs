//! Random imports, deletions and rotations, added to the workload of protected keys.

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
    for seed in [921, 3_854, 3_886, 4_261, 5_420, 5_876] {
        let mut workload = |world: &mut World| run_randomly_with(world, change_imports);
        run_seed(seed, &mut workload, &mut Coverage::default());
    }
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
