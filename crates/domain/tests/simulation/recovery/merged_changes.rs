//! The list of what a successor has merged from a returning region.

use super::failover::promote;
use super::protected_keys::{fail_back, protected};
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use kms_domain::Command;
use kms_domain::model::command::EndGrant;
use kms_domain::model::recovery::{MergedChange, MergedKind};

fn merged(world: &World) -> Vec<MergedChange> {
    let loss = world.regions[1].state.loss(&world.regions[0].name);
    loss.unwrap().merged.clone()
}

#[test]
fn revocations_of_a_key_are_listed_only_if_the_successor_lacked_them() {
    let (mut world, key, _) = protected();
    let id = world.create_grant(0, key).unwrap();
    world.converge();

    world.regions[0].cut_off = true;
    for command in [Command::EndGrant(EndGrant { key, id }), Command::DisableKey(key)] {
        world.propose_now(0, command).unwrap();
    }
    promote(&mut world, 0, [1, 2]);
    assert_eq!(merged(&world), []);

    world.heal(NetworkQuality::RELIABLE);
    world.converge();
    let listed = merged(&world);
    assert_eq!(listed.len(), 2, "{listed:?}");
    for kind in [MergedKind::GrantRevoked, MergedKind::Disabled] {
        let change = listed.iter().find(|change| change.kind == kind).unwrap();
        assert!(
            change.record == key.into() && change.arrived > change.since,
            "{change:?}"
        );
    }

    // A revocation after the return was never missing.
    world.propose_now(1, Command::EnableKey(key)).unwrap();
    world.converge();
    world.propose_now(0, Command::DisableKey(key)).unwrap();
    assert!(world.maintain_protection(1));
    fail_back(&mut world);
    assert_eq!(merged(&world), listed);
}
