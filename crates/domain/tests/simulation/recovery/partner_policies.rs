//! A lost site and its stand-in both replace the policy of that site's copy of a multi-Region key.

use crate::settings::newest_level;
use crate::simulation::harness::invariants::Invariants;
use crate::simulation::harness::levels::Levels;
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use crate::simulation::recovery::revocations::permissions::{key_policy, may_use};
use kms_domain::model::command::PutKeyPolicy;
use kms_domain::model::peer_keys::{ChangePeerKey, KeyChange};
use kms_domain::{Command, Operation};

/// The second parcel finds the dispute that the first has opened.
#[test]
fn deny_of_the_lost_site_outlasts_two_parcels_with_policies() {
    let levels = Levels::fixed(newest_level());
    let mut world = World::with_witness(1, 3, NetworkQuality::RELIABLE, levels, Some(2));
    world.invariants = Invariants::none();
    world.form_council();
    world.make_partners();
    let [lost, successor, witness] = [0, 1, 2].map(|here| world.regions[here].name.clone());

    let create = world.create_key(0);
    world.propose_now(0, create).unwrap();
    let key = world.regions[0].state.keys().next().unwrap().name;
    let replicate = world.replicate_key(key, successor.clone());
    world.propose_now(0, replicate).unwrap();
    settle(&mut world);

    world.regions[0].cut_off = true;
    let policy = key_policy(false);
    let deny = Command::PutKeyPolicy(PutKeyPolicy { key, policy });
    world.propose_now(0, deny).unwrap();
    *world.resolve(&[1, 2], vec![lost.clone()]) = vec![successor, witness, lost.clone()];
    settle(&mut world);

    let policies = ["first", "second"].map(|sid| {
        format!(r#"{{"Statement":{{"Sid":"{sid}","Effect":"Allow","Principal":"*","Action":"*","Resource":"*"}}}}"#)
    });
    for policy in &policies {
        let change = ChangePeerKey {
            region: lost.clone(),
            key,
            change: KeyChange {
                policy: Some(policy.as_str().into()),
                ..KeyChange::default()
            },
        };
        world
            .propose_now(1, Command::ChangePeerKey(Box::new(change)))
            .unwrap();
        settle(&mut world);
    }

    // The site returns while its successor is down, so it gets each change in its own parcel from the witness.
    world.regions[1].cut_off = true;
    world.regions[0].cut_off = false;
    settle(&mut world);

    let state = &world.regions[0].state;
    assert_eq!(*state.key(&key).unwrap().policy, *policies[1]);
    assert!(may_use(state, key, Operation::Encrypt));
    assert!(!may_use(state, key, Operation::Decrypt));
}

/// Runs enough rounds for the connected regions to become idle.
fn settle(world: &mut World) {
    for _ in 0..10 {
        world.round();
    }
}
