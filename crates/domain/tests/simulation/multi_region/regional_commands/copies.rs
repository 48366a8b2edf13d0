//! Random commands that store copies of certificate revocation lists and of a partner's aliases.

use crate::simulation::harness::world::World;
use kms_domain::Command;
use kms_domain::model::peer_aliases::{CopyPeerAliases, PeerAlias};
use kms_domain::model::revocation_lists::{PutRevocationList, RevocationList};

pub(super) fn command(world: &mut World, here: usize) -> Option<Command> {
    match world.prng.below(8) {
        0 => Some(put_revocation_list(world, here)),
        1 => copy_peer_alias(world, here),
        _ => None,
    }
}

/// There are few lists, so that some are stored twice, and some replace themselves or a missing one.
fn put_revocation_list(world: &mut World, here: usize) -> Command {
    let id = [world.prng.below(4) as u8; 32];
    let replaced = [world.prng.below(4) as u8; 32];

    let state = &world.regions[here].state;
    if replaced != id && state.revocation_lists().any(|list| list.id == replaced) {
        world.event_counts.count("a revocation list was replaced");
    }

    Command::PutRevocationList(Box::new(PutRevocationList {
        list: RevocationList { id, der: id.into() },
        replaces: vec![replaced],
    }))
}

fn copy_peer_alias(world: &mut World, here: usize) -> Option<Command> {
    // Some aliases name this region itself, which is not its own partner.
    let owner = if world.prng.chance(80) { 1 - here } else { here };
    let keys: Vec<_> = world.regions[owner].state.keys().map(|key| key.name).collect();
    let key = *world.prng.pick(&keys)?;

    Some(Command::CopyPeerAliases(CopyPeerAliases {
        aliases: vec![PeerAlias {
            region: world.regions[owner].name.clone(),
            account: key.account,
            alias: ["alias/a", "alias/b"][world.prng.below(2)].parse().unwrap(),
            key_id: key.key_id,
        }],
        removes: world.prng.chance(30),
    }))
}
