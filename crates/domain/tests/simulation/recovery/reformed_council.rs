//! All regions, or all but one, are restored together from backups of different ages. No region is left to
//! readmit them, so they re-form the council. Key material from every backup must be kept, and the regions
//! must converge and work as before.

use crate::simulation::harness::event_counts::EventCounts;
use crate::simulation::harness::losses::member;
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::region::SimRegion;
use crate::simulation::harness::world::World;
use crate::simulation::seeds;
use kms_domain::model::command::{PledgeBallot, VoteForMotion};
use kms_domain::model::council::{BallotId, BallotResponse};
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::{MaterialId, RegionName};
use kms_domain::{Command, Reply, State};
use std::collections::BTreeSet;

/// The number of steps in each phase: before the loss, before the council is re-formed, while fenced, and
/// after the fences are lifted.
const STEPS: [usize; 4] = [900, 100, 600, 900];

/// With at least this many seeds, every required event must occur.
const SEEDS_FOR_COVERAGE: usize = 100;

/// The events that the seeds must cover between them.
const REQUIRED_EVENTS: [&str; 6] = [
    "both of two regions were restored",
    "all of three or more regions were restored",
    "all regions but one were restored",
    "a backup was older than a resolution",
    "there was no council before the restore",
    "a fence was lifted",
];

#[test]
fn restored_regions_reform_the_council_and_converge() {
    let (seeds, mut event_counts) = (seeds(), EventCounts::default());
    for seed in &seeds {
        event_counts.add(&run(*seed));
    }
    if seeds.len() >= SEEDS_FOR_COVERAGE {
        event_counts.assert_has(&REQUIRED_EVENTS);
    }
}

fn newest(state: &State) -> usize {
    state
        .newest_resolution()
        .map_or(0, |newest| newest.number as usize)
}

fn run(seed: u64) -> EventCounts {
    let regions = 2 + (seed % 3) as usize;
    let mut world = World::new(seed, regions, NetworkQuality::UNRELIABLE);
    match seed % 7 {
        6 => world
            .event_counts
            .count("there was no council before the restore"),
        _ => world.form_council(),
    }
    let backups = run_and_back_up(&mut world);
    let mut founders: Vec<usize> = (0..regions).collect();
    let late = world.prng.below(regions);
    // A region may join late only if it knows no resolution that all the others have forgotten.
    let known = (0..regions)
        .filter(|here| *here != late)
        .map(|here| newest(&backups[here]));
    let known = known.max().unwrap_or(0);
    if regions > 2 && (1..=known).contains(&newest(&backups[late])) && world.prng.chance(40) {
        founders.retain(|here| *here != late);
    }
    world.invariants.forget_history();
    for (here, backup) in backups.iter().enumerate() {
        world.restore(here, backup);
    }
    let kept = materials(&world);
    // Resolutions that are in no backup are lost.
    world
        .resolutions
        .truncate(backups.iter().map(newest).max().unwrap_or(0));
    world.step_silently(STEPS[1], &founders);
    founders
        .iter()
        .for_each(|here| world.pair_again(*here, &founders));
    world.step_silently(STEPS[1], &founders);
    world.heal(NetworkQuality::UNRELIABLE);
    reform_council(&mut world, &founders);
    for _ in 0..STEPS[2] {
        world.step(5);
        founders.iter().for_each(|here| world.lift_fence(*here));
    }
    if founders.len() < regions {
        world.event_counts.count("all regions but one were restored");
        world.heal(NetworkQuality::UNRELIABLE);
        world.pair_again(late, &founders);
        world.readmit(late, &founders, Vec::new());
    } else {
        world.event_counts.count(match regions {
            2 => "both of two regions were restored",
            _ => "all of three or more regions were restored",
        });
    }
    let all: Vec<usize> = (0..regions).collect();
    world.recover_and_converge(&all);
    for (key, material) in &kept {
        let lacks = |region: &&SimRegion| {
            region.has_multi_region(key) && region.state.material(key, material).is_none()
        };
        let lacking = world.regions.iter().find(lacks).map(|region| &region.name);
        assert_eq!(
            lacking, None,
            "seed {seed}: a material of {key} was lost although a backup had it"
        );
    }

    // From here on, all invariants apply again as if no region had been restored.
    world.invariants.forget_history();
    world.invariants.forget_lost(&world.regions);
    world
        .regions
        .iter_mut()
        .for_each(|region| region.restored = false);
    (0..STEPS[3]).for_each(|_| world.step(5));
    world.heal(NetworkQuality::RELIABLE);
    world.converge();
    world.assert_converged();
    world.event_counts.clone()
}

/// Returns the materials in the restored regions, except imported ones, which their owner may delete.
fn materials(world: &World) -> BTreeSet<(KeyName, MaterialId)> {
    let all = world.regions.iter().flat_map(|region| {
        let keys = region.state.keys();
        keys.flat_map(|key| region.state.materials_of(key.name, 0))
    });
    let all = all.filter(|material| material.imported.is_none());
    all.map(|material| (material.key, material.material_id)).collect()
}

/// Runs random steps until all disks are lost, and returns one backup of each region, taken at a random step.
fn run_and_back_up(world: &mut World) -> Vec<State> {
    let mut backups: Vec<Option<State>> = vec![None; world.regions.len()];
    let at: Vec<usize> = backups.iter().map(|_| world.prng.below(STEPS[0])).collect();
    for step in 0..STEPS[0] {
        for (here, backup) in backups
            .iter_mut()
            .enumerate()
            .filter(|(here, _)| at[*here] == step)
        {
            *backup = Some(world.regions[here].state.clone());
        }
        world.step(5);
    }
    backups.into_iter().flatten().collect()
}

/// Re-forms the council from the restored `founders`, as two operators would. Each founder first adopts every
/// resolution that any of them knows.
pub(crate) fn reform_council(world: &mut World, founders: &[usize]) {
    let known = founders.iter().map(|here| newest(&world.regions[*here].state));
    let (oldest, last) = (known.clone().min().unwrap(), known.max().unwrap());
    if oldest < last {
        world.event_counts.count("a backup was older than a resolution");
    }
    world.resolutions.truncate(last);
    for here in founders {
        (0..last).for_each(|_| world.learn_resolution(*here));
    }
    let mut names: Vec<RegionName> = world.regions.iter().map(|region| region.name.clone()).collect();
    names.sort();
    world.resolve(founders, names);
    let mut founding_members: Vec<_> = founders
        .iter()
        .map(|here| member(world.regions[*here].region()))
        .collect();
    founding_members.sort_by(|a, b| a.region.cmp(&b.region));
    let digest = world.prng.bytes();
    let resolution = world.resolutions.last_mut().unwrap();
    resolution.digest = digest;
    let motion = &mut resolution.motion;
    for founder in &founding_members {
        let place = motion
            .members
            .iter_mut()
            .find(|member| member.region == founder.region);
        *place.unwrap() = founder.clone();
    }
    motion.founders = founding_members
        .iter()
        .map(|founder| founder.region.clone())
        .collect();
    motion
        .order
        .sort_by_key(|region| !motion.founders.contains(region));
    (motion.operator, motion.second_operator) = ("alice".into(), Some("bob".into()));
    if last > 0 {
        motion.consents = resolution.votes.clone();
    }
    let (number, motion) = (resolution.number, motion.clone());
    let ballot = BallotId {
        round: 1,
        region: world.regions[founders[0]].name.clone(),
    };
    for here in founders {
        let ballot = ballot.clone();
        let pledge = PledgeBallot {
            number,
            ballot: ballot.clone(),
        };
        let promised = world.propose_now(*here, Command::PledgeBallot(pledge));
        assert_eq!(promised, Ok(Reply::Council(BallotResponse::Promised(None))));
        let vote = VoteForMotion {
            number,
            ballot,
            motion: motion.clone(),
        };
        let voted = world.propose_now(*here, Command::VoteForMotion(Box::new(vote)));
        assert_eq!(
            voted,
            Ok(Reply::Council(BallotResponse::Voted)),
            "seed {}",
            world.seed
        );
    }
    // The first voter adopts the resolution in the first pass. The others learn it from that region.
    founders.iter().for_each(|here| world.learn_resolution(*here));
    founders.iter().for_each(|here| world.learn_resolution(*here));
}
