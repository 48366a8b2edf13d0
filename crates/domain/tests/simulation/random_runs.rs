//! Random runs that mix the workload with all faults, then heal the faults and check convergence.

use super::harness::event_counts::EventCounts;
use super::harness::levels::Levels;
use super::harness::network::NetworkQuality;
use super::harness::region::SimRegion;
use super::harness::released_faults::waits_for_upgrade;
use super::harness::world::World;
use super::seeds;
use kms_domain::feature_level::{IAM_LEVEL, LOSS_LEVEL, REVOKED_TAKEOVER_LEVEL};

/// The lengths of a run, in steps. Some are short, because further steps can repair a stuck state and hide
/// the bug.
const STEPS: [usize; 5] = [400, 1_500, 3_000, 6_000, 10_000];
/// The limit on operator passes over rolled-back changes. One pass moves the role back, and a later one
/// reapplies the changes.
const SETTLE_ROUNDS_MAX: usize = 5;
/// How often each region is upgraded on average, in a run that starts at an older level.
const UPGRADES_PER_REGION: usize = 2;
/// With at least this many seeds, the test adds seeds until every required event has occurred.
const SEEDS_FOR_COVERAGE: usize = 100;
/// The seed by which every required event must have occurred.
const COVERAGE_SEED_MAX: u64 = 1_000;

/// Some rules have no scripted test, and rely on these runs. An excluded replica is sent all rotation dates.
/// An epoch chain may start at any epoch that may have been held, because an offer may never have been
/// accepted. A replica that is requested where an older copy exists is replaced by that copy. After a
/// failover without a majority, the primary forgets what a lost region holds, because that region may have
/// dropped imported material.
#[test]
fn random_runs_keep_the_invariants_and_converge() {
    let seeds = seeds();
    let mut event_counts = EventCounts::default();
    for seed in &seeds {
        event_counts.add(&run(*seed, Levels::of_seed(*seed)).event_counts);
    }
    if seeds.len() >= SEEDS_FOR_COVERAGE {
        for seed in seeds.len() as u64..COVERAGE_SEED_MAX {
            if event_counts.is_complete() {
                break;
            }
            event_counts.add(&run(seed, Levels::of_seed(seed)).event_counts);
        }
        event_counts.assert_complete();
    }
}

/// Seeds that reach rare histories, including these:
///
/// - 2814: A lost region rotates an imported key. It must ship all commitments until a record is
///   acknowledged, or the key stays Updating at failback.
/// - 5329: A lost region and its successor create the same user on reaching level 7. From level 9, they must
///   not refuse each other's row.
/// - 7942: A second failover makes an account's first home the successor, while it still refuses the first
///   successor's row. It must wait for that refusal to clear, or the account gets two homes.
#[test]
fn regression_seeds_reproduce_their_histories_and_converge() {
    for (seed, fingerprint) in [
        (2_814, 0x4e3f_c03f_7e84_781a),
        (3_589, 0xa28f_7966_1040_2f8c),
        (5_329, 0xdc25_cd4a_56d2_6e0d),
        (5_994, 0x85ba_73e2_7cd8_ece5),
        (7_942, 0x3e72_a1fd_dba2_99d8),
    ] {
        run(seed, Levels::Pinned).assert_history(fingerprint);
    }
}

/// A home region generates a user for an access key, and deletes both. Only the user's deletion reaches the successor.
#[test]
fn failover_does_not_generate_a_deleted_user_again() {
    let id = "AIDARUZOAWLK3Q7L5NZFA".parse().unwrap();
    for region in &run(6_699, Levels::Range { first: 4, last: 13 }).regions {
        let user = region.state.iam_resource(&id);
        assert!(user.expect("the seed has the same history").deleted);
    }
}

/// Runs the random steps of one seed, and leaves their faults in place.
pub(super) fn run_with_faults(seed: u64, levels: Levels) -> World {
    let regions = 2 + (seed % 3) as usize;
    let keys_max = 1 + (seed % 7) as usize;
    let steps = STEPS[(seed % 5) as usize];
    let upgrades = matches!(levels, Levels::Range { first, last } if first < last);
    let mut world = World::with_levels(seed, regions, NetworkQuality::UNRELIABLE, levels);
    world.form_council_if_supported();
    world.allows_split_brain = (regions == 2 || seed % 4 == 3) && levels.last() >= REVOKED_TAKEOVER_LEVEL;
    for _ in 0..steps {
        world.step(keys_max);
        if upgrades && world.prng.below(steps) < UPGRADES_PER_REGION * regions {
            world.upgrade_one_region();
        }
    }
    world
}

/// Runs one seed until it has converged. A run that upgrades converges twice: with the mixed levels that it
/// has reached, and after all regions were raised to the last level.
pub(super) fn run(seed: u64, levels: Levels) -> World {
    let mut world = run_with_faults(seed, levels);
    let regions = world.regions.len();
    let upgrades = matches!(levels, Levels::Range { first, last } if first < last);
    world.heal(NetworkQuality::RELIABLE);
    if upgrades {
        // Queued proposals may include an upgrade.
        (0..regions).for_each(|here| world.commit_all(here));
    }
    if upgrades && world.resolutions.len() > 1 {
        // A region learns that it was lost only from this level on.
        world.raise_all(LOSS_LEVEL);
    }
    if upgrades && (0..regions).any(|here| world.level(here) >= IAM_LEVEL) {
        // Users are not replicated to a region below this level, so they would stay in the outbox.
        world.raise_all(IAM_LEVEL);
    }
    if world.allows_split_brain {
        world.settle_split_brain();
    }
    world.converge();
    if upgrades {
        if !world
            .regions
            .iter()
            .any(|region| waits_for_upgrade(&region.state))
        {
            world.assert_converged();
        }
        world.raise_all(levels.last());
        world.converge();
    }
    world.assert_converged();
    // Reapply the changes that failovers rolled back, where the role can be moved back.
    for _ in 0..SETTLE_ROUNDS_MAX {
        let keeps_any = |region: &SimRegion| region.state.rolled_back_changes().next().is_some();
        if !world.regions.iter().any(keeps_any) {
            break;
        }
        (0..regions).for_each(|here| world.settle_rolled_back(here));
        world.converge();
        world.assert_converged();
    }
    world.assert_logs_replay();
    world
}
