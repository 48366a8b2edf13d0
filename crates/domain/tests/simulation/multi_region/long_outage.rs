//! A region is cut off while the shared state of many keys changes repeatedly. After it returns, it must
//! converge to the same records over an unreliable network as over a reliable one.

use crate::settings::is_long;
use crate::simulation::harness::convergence::comparable;
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::parallel::run_in_parallel;
use crate::simulation::harness::region::SimRegion;
use crate::simulation::harness::world::World;
use crate::simulation::seeds;
use kms_domain::model::command::{EnableKeyRotation, RotateKey};
use kms_domain::model::key::{Key, KeyName};
use kms_domain::model::multi_region::SharedRecord;
use kms_domain::{Command, Reply};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The region that is cut off.
const CUT_OFF: usize = 2;
/// The number of changes to each key during the outage.
const CHANGES: usize = 10;
/// Keys in the runs that check the guarantee at full size. Each takes about as long as a hundred small runs.
const KEYS_MANY: usize = 1_000;
/// Keys in the other runs, which vary the network's faults and the changes.
const KEYS_FEW: usize = 16;

fn keys(seed: u64) -> usize {
    let every = if is_long() { 20 } else { 100 };
    if seed.is_multiple_of(every) {
        KEYS_MANY
    } else {
        KEYS_FEW
    }
}

#[test]
fn region_converges_after_a_long_outage_with_many_changes() {
    run_in_parallel(seeds(), |seed| run(seed, keys(seed)));
}

fn run(seed: u64, keys: usize) {
    let mut world = World::new(seed, 3, NetworkQuality::RELIABLE);
    let names = create_keys(&mut world, keys);
    world.regions[CUT_OFF].cut_off = true;
    for pass in 0..CHANGES {
        for name in &names {
            change_once(&mut world, name, pass);
        }
        exchange_between_present(&mut world);
    }
    assert!(
        world.regions[0].state.outbox_len() + world.regions[1].state.outbox_len() >= keys,
        "seed {seed}: every key must be pending for the region that is cut off"
    );
    let returning: Vec<SimRegion> = world.regions.clone();
    let unreliable = converge(&mut world, NetworkQuality::UNRELIABLE);
    let mut again = World::resume(seed, returning, NetworkQuality::RELIABLE);
    let reliable = converge(&mut again, NetworkQuality::RELIABLE);
    assert!(
        unreliable == reliable,
        "seed {seed}: network faults changed the final records"
    );
    assert_eq!(unreliable.len(), 3 * keys);
}

/// Creates keys whose primaries alternate between the two connected regions, with replicas everywhere.
fn create_keys(world: &mut World, keys: usize) -> Vec<KeyName> {
    let mut names = Vec::new();
    for index in 0..keys {
        let home = index % 2;
        let command = world.create_key(home);
        let Command::CreateKey(create) = &command else {
            unreachable!("create_key returns CreateKey");
        };
        let name = create.name;
        world.propose_now(home, command).unwrap();
        for other in (0..3).filter(|other| *other != home) {
            let region = world.regions[other].name.clone();
            let command = world.replicate_key(name, region);
            world.propose_now(home, command).unwrap();
        }
        names.push(name);
    }
    world.converge();
    world.assert_converged();
    names
}

/// Makes one random change to the key's shared state at its current primary. Falls back to changing the
/// rotation period, which is always possible.
fn change_once(world: &mut World, name: &KeyName, pass: usize) {
    let (home, key) = primary_of(world, name);
    let other = world.regions[1 - home].name.clone();
    let days = 90 + pass as u32 * 10 + world.prng.below(5) as u32;
    let periodic = Command::EnableKeyRotation(EnableKeyRotation {
        key: *name,
        period_days: days,
    });
    let command = match world.prng.below(10) {
        0 => Command::RotateKeyOnDemand(RotateKey {
            key: *name,
            material: world.material(home),
        }),
        1 => world.update_primary(home, &key, &other).unwrap(),
        2 => Command::DisableKeyRotation(*name),
        _ => periodic.clone(),
    };
    let changed = |reply: &Result<Reply, _>| matches!(reply, Ok(Reply::SharedChanged(_)));
    if !changed(&world.propose_now(home, command)) {
        let reply = world.propose_now(home, periodic);
        assert!(changed(&reply), "seed {}: {reply:?}", world.seed);
    }
}

fn primary_of(world: &World, name: &KeyName) -> (usize, Arc<Key>) {
    (0..2)
        .find_map(|index| {
            let key = world.regions[index].state.key(name)?;
            key.multi_region
                .as_deref()
                .is_some_and(|m| m.decides_shared_state())
                .then(|| (index, key.clone()))
        })
        .unwrap_or_else(|| panic!("seed {}: {} has no primary", world.seed, name.key_id))
}

/// Replicates between the two connected regions.
fn exchange_between_present(world: &mut World) {
    for _ in 0..3 {
        world.drive_all(0, 1);
        world.drive_all(1, 0);
        world.settle_network();
    }
}

/// Converges and returns all copies' records, without the rotation dates, which depend on when messages
/// arrived.
fn converge(world: &mut World, quality: NetworkQuality) -> BTreeMap<(String, KeyName), SharedRecord> {
    world.heal(quality);
    world.converge();
    world.assert_converged();
    let mut records = BTreeMap::new();
    for region in &world.regions {
        for key in region.state.keys() {
            let mut record = comparable(&region.state, key).unwrap();
            record.current_rotation_date = None;
            records.insert((region.name.to_string(), key.name), record);
        }
    }
    records
}
