//! A region is declared lost while another operation is in progress. Each test covers one operation, and ends
//! with the return of the lost region.

use super::restored_together::{create_account, delete, destroy, role, world};
use crate::simulation::harness::losses::vote;
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use crate::simulation::multi_region::handovers::{begin_move, copy, key_of};
use crate::simulation::multi_region::imported_keys::{import_missing, import_new, imported_everywhere};
use kms_domain::council::{Proposer, Step};
use kms_domain::model::command::{ExcludeReplicas, PledgeBallot, RotateKey, VoteForMotion};
use kms_domain::model::council::{BallotResponse, Resolution};
use kms_domain::model::key::{Key, KeyName};
use kms_domain::model::multi_region::Role;
use kms_domain::vocabulary::MaterialId;
use kms_domain::vocabulary::time::DAY_MS;
use kms_domain::{Command, KeyState, Reply};

/// The possible failover orders when region 0 is lost.
const ORDERS: [[usize; 2]; 2] = [[1, 2], [2, 1]];

/// The number of rounds within which the surviving regions must complete a failover.
const ROUNDS: usize = 8;

#[test]
fn concurrent_failovers_elect_one_primary() {
    let mut winners = [0; 3];
    // Each of the two proposers sends four requests. Each bit of `turns` selects the proposer that sends
    // next.
    for turns in 0..=u8::MAX {
        let (mut world, key) = replicated();
        let wanted = ORDERS.map(|order| {
            declare_lost(&mut world, 0, order);
            world.resolutions.pop().unwrap()
        });
        let mut proposers = [0, 1].map(|at| {
            let region = &world.regions[ORDERS[at][0]];
            Some(Proposer::begin(
                &region.state,
                &region.name,
                wanted[at].motion.clone(),
                1,
            ))
        });
        let turns = (0..8).map(|bit| usize::from((turns >> bit) & 1));
        for at in turns.chain([0; 4]).chain([1; 4]) {
            proposers[at] = proposers[at]
                .take()
                .and_then(|proposer| send_next_request(&mut world, proposer, ORDERS[at]));
        }
        let mut decided: Vec<Proposer> = proposers.into_iter().flatten().collect();
        let motion = decided[0].motion().clone();
        for proposer in &mut decided {
            assert_eq!((proposer.step(), proposer.motion()), (Step::Decided, &motion));
        }
        let first = world.index_of(&motion.order[0]);
        world.resolutions.push(Resolution {
            ballot: decided[0].ballot().clone(),
            votes: decided[0].voters().cloned().map(vote).collect(),
            motion,
            ..wanted[0].clone()
        });
        run_rounds(&mut world);
        assert_stays_primary(&mut world, first, &key);
        winners[first] += 1;
    }
    assert!(winners[1] > 0 && winners[2] > 0, "{winners:?}");
}

#[test]
fn failover_keeps_a_move_that_the_target_already_accepted() {
    let (mut world, key) = replicated();
    begin_move(&mut world, &key, 0, 1);
    world.deliver_due(0, 1);
    promote(&mut world, 0, [2, 1]);
    assert_stays_primary(&mut world, 1, &key);
}

#[test]
fn failover_makes_the_target_refuse_a_late_move_offer() {
    let (mut world, key) = replicated();
    begin_move(&mut world, &key, 0, 1);
    declare_lost(&mut world, 0, [2, 1]);
    [2, 1].iter().for_each(|here| world.learn_resolution(*here));
    world.regions[0].cut_off = false;
    world.deliver_due(0, 1);
    world.regions[0].cut_off = true;
    run_rounds(&mut world);
    assert_stays_primary(&mut world, 2, &key);
}

#[test]
fn failover_returns_a_role_that_was_moving_to_the_lost_region() {
    for has_arrived in [false, true] {
        let (mut world, key) = replicated();
        begin_move(&mut world, &key, 0, 1);
        if has_arrived {
            world.deliver_due(0, 1);
        }
        promote(&mut world, 1, [0, 2]);
        assert_stays_primary(&mut world, 0, &key);
    }
}

#[test]
fn failover_completes_a_rotation_with_the_same_material() {
    for order in ORDERS {
        let (mut world, key) = replicated();
        let material = rotate(&mut world, 0, key);
        world.deliver_due(0, 1);
        promote(&mut world, 0, order);
        assert_current(&world, &key, material);
        assert_stays_primary(&mut world, order[0], &key);
    }
}

#[test]
fn failover_keeps_pending_imported_material() {
    for order in ORDERS {
        let mut world = world(1, 3);
        let key = imported_everywhere(&mut world);
        let material = import_new(&mut world, 0, &key);
        world.deliver_due(0, 1);
        promote(&mut world, 0, order);
        let rotate = Command::RotateToImportedMaterial(key);
        order
            .iter()
            .for_each(|here| import_missing(&mut world, *here, &key));
        run_rounds(&mut world);
        // An imported key rotates only when every replica has the bytes, including replicas in lost regions.
        assert!(world.propose_now(order[0], rotate.clone()).is_err());
        assert_stays_primary(&mut world, order[0], &key);
        world.propose_now(order[0], rotate).unwrap();
        run_rounds(&mut world);
        assert_current(&world, &key, material);
        assert_stays_primary(&mut world, order[0], &key);
    }
}

#[test]
fn failover_keeps_a_new_replica_only_if_its_region_has_it() {
    for has_begun in [false, true] {
        let (mut world, key) = replicated();
        destroy(&mut world, 2, &key);
        world.converge();
        let replicate = world.replicate_key(key, world.regions[2].name.clone());
        world.propose_now(0, replicate).unwrap();
        world.deliver_due(0, if has_begun { 2 } else { 1 });
        promote(&mut world, 0, [1, 2]);
        assert_stays_primary(&mut world, 1, &key);
        assert_eq!(role(&world, 2, &key), has_begun.then_some(Role::Replica));
    }
}

#[test]
fn failover_limits_a_pending_deletion_to_the_lost_copy() {
    let (mut world, key) = replicated();
    delete(&mut world, 0, &key);
    promote(&mut world, 0, [1, 2]);
    assert_stays_primary(&mut world, 1, &key);
    assert_eq!(held(&world, 0, &key).state(), KeyState::PendingDeletion);
    world.now_ms += 31 * DAY_MS;
    assert_stays_primary(&mut world, 1, &key);
    assert_eq!(role(&world, 0, &key), None);
    assert_eq!(held(&world, 1, &key).state(), KeyState::Enabled);
}

#[test]
fn failover_skips_a_replica_that_is_pending_deletion() {
    let (mut world, key) = replicated();
    delete(&mut world, 1, &key);
    promote(&mut world, 0, [1, 2]);
    assert_stays_primary(&mut world, 2, &key);
    assert_eq!(held(&world, 1, &key).state(), KeyState::PendingDeletion);
}

#[test]
fn failover_keeps_material_that_an_excluded_replica_missed() {
    for order in ORDERS {
        let (mut world, key) = replicated();
        world.regions[2].cut_off = true;
        let material = rotate(&mut world, 0, key);
        let (region, keys) = (world.regions[2].name.clone(), vec![key]);
        let exclude = Command::ExcludeReplicas(ExcludeReplicas { region, keys });
        world.propose_now(0, exclude).unwrap();
        run_rounds(&mut world);
        assert_eq!(held(&world, 1, &key).current_material, Some(material));
        world.regions[2].cut_off = false;
        promote(&mut world, 0, order);
        assert_current(&world, &key, material);
        assert_stays_primary(&mut world, order[0], &key);
        assert!(copy(&world, order[0], &key).excluded().is_empty());
    }
}

/// Only a copy that has since been deleted acknowledged the material, and its successor is now the primary.
#[test]
fn returning_primary_sends_its_material_to_a_recreated_copy() {
    let (mut world, key) = replicated();
    let material = rotate(&mut world, 0, key);
    world.deliver_due(0, 1);
    world.regions[0].cut_off = true;
    destroy(&mut world, 1, &key);
    promote(&mut world, 0, [2, 1]);
    let replicate = world.replicate_key(key, world.regions[1].name.clone());
    world.propose_now(2, replicate).unwrap();
    run_rounds(&mut world);
    begin_move(&mut world, &key, 2, 1);
    run_rounds(&mut world);
    assert!(world.regions[1].state.material(&key, &material).is_none());
    assert_stays_primary(&mut world, 1, &key);
    assert!(world.regions[1].state.material(&key, &material).is_some());
}

#[test]
fn successor_resumes_a_failover_after_a_restart() {
    let (mut world, keys) = interrupted_failover();
    world.regions[1].restart_from_rows().unwrap();
    run_rounds(&mut world);
    keys.iter()
        .for_each(|key| assert_stays_primary(&mut world, 1, key));
}

#[test]
fn next_region_gets_all_keys_when_the_successor_is_lost_midway() {
    let (mut world, keys) = interrupted_failover();
    // Region 0 must return, so that there is a majority without region 1.
    world.regions[0].cut_off = false;
    world.learn_resolution(0);
    promote(&mut world, 1, [2, 0]);
    assert!(keys.iter().all(|key| role(&world, 2, key) == Some(Role::Primary)));
    keys.iter()
        .for_each(|key| assert_stays_primary(&mut world, 2, key));
}

/// Region 0 refuses its successor's record for hours, because it cannot report its own copy or has not heard of its loss.
/// It then comes first in a second failover.
#[test]
fn account_keeps_one_home_behind_a_one_way_link() {
    for knows_of_loss in [true, false] {
        let mut world = world(1, 3);
        let account = create_account(&mut world, 0);
        world.converge();
        promote(&mut world, 0, [1, 2]);
        world.regions[0].cut_off = false;
        world.network.broken_links.push((0, 1));
        if knows_of_loss {
            world.learn_resolution(0);
        }
        for _ in 0..40 {
            world.now_ms += DAY_MS;
            world.pulse(1);
            world.deliver_due(1, 0);
        }
        world.learn_resolution(0);
        declare_lost(&mut world, 2, [0, 1]);
        [1, 0].iter().for_each(|here| world.learn_resolution(*here));
        world.settle_losses(0);
        world.heal(NetworkQuality::RELIABLE);
        run_rounds(&mut world);
        for region in &world.regions {
            assert_eq!(region.state.account(account).unwrap().home, world.regions[1].name);
        }
    }
}

#[test]
fn lost_primary_that_returns_during_a_move_rejoins_the_new_primary() {
    let (mut world, key) = replicated();
    promote(&mut world, 0, [1, 2]);
    begin_move(&mut world, &key, 1, 2);
    world.deliver_due(1, 2);
    assert_eq!(copy(&world, 2, &key).role, Role::Primary);

    // Region 1 does not know yet that its move has succeeded, and receives the claim first.
    world.heal(NetworkQuality::RELIABLE);
    world.learn_resolution(0);
    (0..3).for_each(|here| world.settle_losses(here));
    world.deliver_due(0, 1);
    world.now_ms += DAY_MS;
    world.pulse(1);
    world.deliver_due(1, 0);
    assert!(copy(&world, 1, &key).handover.is_some());

    world.converge();
    world.assert_converged();
    assert_eq!(copy(&world, 0, &key).epoch.region, world.regions[2].name);
}

/// Stops a failover from region 0 to region 1 midway. Region 1 is the primary of the first key, has not
/// received the yield for the second, and has not sent its claim for the third.
fn interrupted_failover() -> (World, [KeyName; 3]) {
    let mut world = world(1, 3);
    let keys = [(); 3].map(|()| key_of(&mut world, 0));
    declare_lost(&mut world, 0, [1, 2]);
    [2, 1].iter().for_each(|here| world.learn_resolution(*here));
    world.settle_losses(1);
    let state = world.regions[1].state.clone();
    for (key, has_response) in keys.iter().zip([true, false]) {
        world.ship_one(&state, 1, 2, (*key).into());
        world.deliver();
        world.commit_next(2, has_response);
        world.settle_network();
    }
    let roles = keys.map(|key| copy(&world, 1, &key).role);
    assert_eq!(roles, [Role::Primary, Role::Replica, Role::Replica]);
    (world, keys)
}

/// Creates three regions, and a key in region 0 with a replica in both others.
fn replicated() -> (World, KeyName) {
    let mut world = world(1, 3);
    let key = key_of(&mut world, 0);
    (world, key)
}

/// Cuts off a region and passes a resolution that declares it lost. No region has adopted the resolution yet.
pub(crate) fn declare_lost(world: &mut World, lost: usize, order: [usize; 2]) {
    world.regions[lost].cut_off = true;
    let names = [order[0], order[1], lost].map(|here| world.regions[here].name.clone());
    *world.resolve(&order, vec![names[2].clone()]) = names.to_vec();
}

/// Cuts off a region, declares it lost, and fails over to the others in this order.
pub(crate) fn promote(world: &mut World, lost: usize, order: [usize; 2]) {
    declare_lost(world, lost, order);
    run_rounds(world);
}

pub(crate) fn run_rounds(world: &mut World) {
    for _ in 0..ROUNDS {
        world.round();
    }
}

/// Sends the proposer's next Paxos request to the first of `regions` that has not responded yet. Returns
/// `None` if a higher ballot has superseded the proposer.
fn send_next_request(world: &mut World, mut proposer: Proposer, regions: [usize; 2]) -> Option<Proposer> {
    let (number, ballot) = (proposer.number(), proposer.ballot().clone());
    let (missing, request) = match proposer.step() {
        Step::Decided => return Some(proposer),
        Step::RequestPromises(missing) => (missing, Command::PledgeBallot(PledgeBallot { number, ballot })),
        Step::RequestVotes(missing) => {
            let motion = proposer.motion().clone();
            let vote = VoteForMotion {
                number,
                ballot,
                motion,
            };
            (missing, Command::VoteForMotion(Box::new(vote)))
        }
    };
    let is_missing = |here: &usize| missing.contains(&world.regions[*here].name);
    let voter = regions.into_iter().find(is_missing).unwrap();
    match world.propose_now(voter, request).unwrap() {
        Reply::Council(BallotResponse::Outbid(_)) => return None,
        Reply::Council(response) => assert!(proposer.record_response(&world.regions[voter].name, &response)),
        other => panic!("{other:?}"),
    }
    Some(proposer)
}

pub(crate) fn rotate(world: &mut World, here: usize, key: KeyName) -> MaterialId {
    let material = world.material(here);
    let id = material.material_id;
    let rotate = Command::RotateKeyOnDemand(RotateKey { key, material });
    world.propose_now(here, rotate).unwrap();
    id
}

fn held<'a>(world: &'a World, here: usize, key: &KeyName) -> &'a Key {
    world.regions[here].state.key(key).unwrap()
}

/// Asserts that `material` is current in both surviving regions.
fn assert_current(world: &World, key: &KeyName, material: MaterialId) {
    for here in [1, 2] {
        assert_eq!(held(world, here, key).current_material, Some(material));
    }
}

/// Asserts that `here` is the key's primary now, and is its only primary after all regions return.
fn assert_stays_primary(world: &mut World, here: usize, key: &KeyName) {
    assert!(
        world.regions[here]
            .state
            .is_active_primary(held(world, here, key))
    );
    world.heal(NetworkQuality::RELIABLE);
    world.converge();
    world.assert_converged();
    let primaries = (0..3).filter(|at| role(world, *at, key) == Some(Role::Primary));
    assert_eq!(primaries.collect::<Vec<_>>(), [here]);
}
