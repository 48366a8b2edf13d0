//! Searches for KMIP objects, and claims to their names, while regions are silent, lagging or lost.

use super::kmip_objects::{council, creation, serves};
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use crate::simulation::seeds;
use kms_domain::model::kmip::{CreateKmipObject, KmipLabel};
use kms_domain::model::kmip_regions::{AccountScope, KmipReservation, RecordKmipCoverage, ReserveKmipChange};
use kms_domain::multi_region::{KmipMatch, KmipReply};
use kms_domain::vocabulary::{RegionName, Timestamp};
use kms_domain::{Command, State};

/// A Register request, which other events interrupt between its steps.
struct Attempt {
    here: usize,
    command: CreateKmipObject,
    labels: Vec<[u8; 32]>,
    /// The regions that have yet to store its reservation.
    voters: Vec<usize>,
    rivals: Vec<RegionName>,
    has_searched: bool,
}

fn scope_of(command: &CreateKmipObject) -> AccountScope {
    AccountScope {
        account: command.name.account,
        scope: command.object.scope.clone(),
    }
}

/// Returns up to `count` of the regions, chosen at random.
fn some_of(world: &mut World, mut regions: Vec<usize>, count: usize) -> Vec<usize> {
    while regions.len() > count {
        regions.remove(world.prng.below(regions.len()));
    }
    regions
}

fn peers_of(world: &World, here: usize) -> Vec<usize> {
    (0..world.regions.len())
        .filter(|there| *there != here && !world.regions[here].state.is_lost(&world.regions[*there].name))
        .collect()
}

fn heartbeat(world: &mut World, here: usize, there: usize) {
    let peer = &world.regions[there];
    let command = RecordKmipCoverage {
        region: peer.name.clone(),
        incarnation: peer.state.region().unwrap().incarnation,
        coverage: peer.state.kmip_coverage(peer.log.len() as u64),
        sent_at: Timestamp(world.now_ms),
        has_shipped_all: peer.state.pending_record_count(&world.regions[here].name) == 0,
    };
    if here != there && world.regions[here].state.needs_kmip_coverage(&command) {
        world
            .propose_now(here, Command::RecordKmipCoverage(Box::new(command)))
            .unwrap();
    }
}

/// Searches with a random set of silent regions. Returns the matches and the number of those regions, or `None` on failure.
fn search(
    world: &mut World,
    here: usize,
    (scope, label): (&AccountScope, Option<KmipLabel>),
    required: &[RegionName],
    count: usize,
) -> Option<(Vec<KmipMatch>, usize)> {
    let (peers, silent_count) = (peers_of(world, here), world.prng.below(3));
    let silent = some_of(world, peers.clone(), silent_count);
    let matches = |state: &State| -> Vec<_> {
        (state.kmip_objects_in(scope.account, &scope.scope, label.clone()))
            .filter(|(key, _)| label.is_some() || !state.is_kmip_object_pending(key))
            .map(|(key, _)| KmipMatch::of(key))
            .take(count)
            .collect()
    };
    let replies: Vec<_> = (peers.iter().filter(|there| !silent.contains(there)))
        .map(|there| {
            let peer = &world.regions[*there];
            let matches = matches(&peer.state);
            KmipReply {
                region: peer.name.clone(),
                is_complete: matches.len() < count,
                matches,
                coverage: peer.state.kmip_coverage_in(scope),
            }
        })
        .collect();
    let state = &world.regions[here].state;
    let mut silent_names = silent.iter().map(|there| &world.regions[*there].name);
    if silent_names.any(|name| required.contains(name) || !state.can_search_without(name, scope, &replies)) {
        return None;
    }
    let mut found = matches(state);
    state
        .merge_kmip_matches(scope.account, &mut found, &replies, count)
        .ok()?;
    Some((found, silent.len()))
}

/// Begins a named object with all copies, or an unnamed one without replicas.
fn begin(world: &mut World, here: usize, number: u8) -> Attempt {
    let is_regional = world.prng.below(8) == 0;
    let mut command = creation(
        world,
        here,
        &if is_regional {
            String::new()
        } else {
            number.to_string()
        },
    );
    let mut voters = peers_of(world, here);
    if is_regional || world.prng.below(4) == 0 {
        command.object.scope = format!("mixed-{}", world.prng.below(3)).parse().unwrap();
    }
    let needed = if is_regional {
        command.object.regions.clear();
        let state = &world.regions[here].state;
        usize::from(state.is_kmip_scope_replicated(&scope_of(&command))) * state.full_kmip_quorum().0
    } else {
        voters.push(here);
        voters.len() / 2 + 1
    };
    Attempt {
        here,
        command,
        labels: vec![[number; 32]; usize::from(!is_regional)],
        voters: some_of(world, voters, needed),
        rivals: Vec::new(),
        has_searched: is_regional,
    }
}

/// Takes one step, and returns the attempt if it has more.
fn advance(world: &mut World, mut attempt: Attempt, created: &mut Vec<Attempt>) -> Option<Attempt> {
    let scope = scope_of(&attempt.command);
    if let Some(voter) = attempt.voters.pop() {
        let own = world.regions[attempt.here].state.region().unwrap();
        let command = Box::new(ReserveKmipChange {
            region: own.name.clone(),
            incarnation: own.incarnation,
            reservation: KmipReservation {
                key: attempt.command.name,
                scope: scope.scope,
                revision: 1,
                labels: attempt.labels.clone(),
                has_too_few_copies: attempt.labels.is_empty(),
                at: Timestamp(world.now_ms),
            },
        });
        world
            .propose_now(voter, Command::ReserveKmipChange(command.clone()))
            .ok()?;
        attempt.rivals.push(world.regions[voter].name.clone());
        attempt.rivals.extend(
            world.regions[voter]
                .state
                .rival_kmip_reservations(&command)
                .map(|(rival, _)| rival.clone()),
        );
        return Some(attempt);
    }
    if !std::mem::replace(&mut attempt.has_searched, true) {
        let (found, _) = search(
            world,
            attempt.here,
            (&scope, attempt.command.object.labels().next()),
            &attempt.rivals,
            usize::MAX,
        )?;
        return found.is_empty().then_some(attempt);
    }
    world
        .propose_now(
            attempt.here,
            Command::CreateKmipObject(Box::new(attempt.command.clone())),
        )
        .ok()?;
    created.push(attempt);
    None
}

#[test]
fn searches_omit_no_acknowledged_object_and_names_stay_unique() {
    let (mut in_outages, mut failures) = (0, 0);
    for seed in seeds() {
        let regions = 2 + (seed % 4) as usize;
        let mut world = council(seed, regions, NetworkQuality::UNRELIABLE);
        let (mut attempts, mut created) = (Vec::new(), Vec::<Attempt>::new());
        let loss_at = world.prng.below(800);
        for step in 0..400 {
            let first = usize::from(world.regions[0].cut_off);
            let [here, there] = [(); 2].map(|()| first + world.prng.below(regions - first));
            if step == loss_at && regions > 2 {
                world.regions[0].cut_off = true;
                world.resolve(&Vec::from_iter(1..regions), vec![world.regions[0].name.clone()]);
                attempts.clear();
                // The objects that only the lost region had are lost with it.
                created.retain(|made| {
                    made.here != 0 || (!made.labels.is_empty() && serves(&world, 0, made.command.name))
                });
                continue;
            }
            match world.prng.below(50) {
                0 => {
                    attempts.clear();
                    world.now_ms += 11_000;
                }
                1..=4 => attempts.push(begin(&mut world, here, (step / 40) as u8)),
                5..=20 if !attempts.is_empty() => {
                    let attempt = attempts.swap_remove(world.prng.below(attempts.len()));
                    attempts.extend(advance(&mut world, attempt, &mut created));
                }
                5..=26 => heartbeat(&mut world, here, there),
                27..=32 if here != there => world.drive(here, there, false),
                27..=41 => world.deliver(),
                _ => world.commit_next(here, true),
            }

            let acknowledged: Vec<_> = created
                .iter()
                .filter(|made| serves(&world, made.here, made.command.name))
                .collect();
            let Some(made) = world.prng.pick(&acknowledged).copied() else {
                continue;
            };
            let wanted = KmipMatch::of(world.regions[made.here].state.key(&made.command.name).unwrap());
            let label = made
                .command
                .object
                .labels()
                .next()
                .filter(|_| world.prng.below(2) == 0);
            let count = 1 + world.prng.below(8);
            let Some((found, silent)) =
                search(&mut world, here, (&scope_of(&made.command), label), &[], count)
            else {
                failures += 1;
                continue;
            };
            let is_on_a_later_page = found
                .get(count - 1)
                .is_some_and(|last| (last.created, last.key_id) < (wanted.created, wanted.key_id));
            assert!(
                is_on_a_later_page || found.iter().any(|found| found.key_id == wanted.key_id),
                "seed {seed}: region {here} omits {wanted:?}"
            );
            in_outages += usize::from(silent > 0);
        }
        let mut names = std::collections::BTreeSet::new();
        for made in created.iter().filter(|made| !made.labels.is_empty()) {
            assert!(
                names.insert((scope_of(&made.command), &made.labels)),
                "seed {seed}: {} has a duplicate name",
                made.command.name
            );
        }
    }
    assert!(
        in_outages > 0 && failures > 0,
        "{in_outages} successes in outages, {failures} failures"
    );
}
