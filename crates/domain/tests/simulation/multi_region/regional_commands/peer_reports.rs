//! Random commands that store what a peer region reports: last uses, blocks and endpoints.

use crate::simulation::harness::world::World;
use kms_domain::Command;
use kms_domain::model::command::{RecordLastUses, RestoreBlocks, UpdatePeerBlocks};
use kms_domain::model::endpoints::PublishedEndpoints;
use kms_domain::model::identity::{Block, IdentityId};
use kms_domain::model::last_use::LastUse;
use kms_domain::model::peer_blocks::PeerBlock;
use kms_domain::vocabulary::{Incarnation, Timestamp};

pub(super) fn command(world: &mut World, here: usize) -> Option<Command> {
    let state = world.regions[here].state.clone();
    let now = world.regions[here].clock(world.now_ms);
    // Some reports name this region itself, or another incarnation of the peer.
    let sender = world.regions[if world.prng.chance(80) { 1 - here } else { here }].pinned_form();
    let incarnation = if world.prng.chance(90) {
        sender.incarnation
    } else {
        Incarnation(world.prng.bytes())
    };
    let access_keys = state.access_keys().map(|key| IdentityId::AccessKey(key.id));
    let accounts = state.accounts().map(|account| IdentityId::Account(account.id));
    let identities: Vec<_> = access_keys.chain(accounts).collect();
    let of = *world.prng.pick(&identities)?;
    let block = Block {
        of,
        reason: "incident".into(),
        operator: "bob".into(),
        since: now,
        all_regions: false,
    };
    Some(match world.prng.below(4) {
        0 => Command::RecordLastUses(RecordLastUses {
            uses: vec![LastUse {
                of,
                at: Timestamp(now.0 - world.prng.next() % 100_000),
                region: sender.name,
                service: "kms".into(),
            }],
        }),
        1 => Command::UpdatePeerBlocks(UpdatePeerBlocks {
            region: sender.name.clone(),
            store: vec![PeerBlock {
                is_lifted: false,
                region: sender.name,
                tag: [world.prng.below(3) as u8; 32],
                incarnation,
                block,
            }],
            discard: vec![[world.prng.below(3) as u8; 32]],
        }),
        2 => Command::RestoreBlocks(RestoreBlocks { blocks: vec![block] }),
        _ => {
            let version = world.prng.next() % 10;
            let scheme = if world.prng.chance(90) { "https" } else { "http" };
            Command::PutEndpoints(Box::new(PublishedEndpoints {
                region: sender.name,
                incarnation,
                version,
                members: [(version, format!("{scheme}://node-{version}.example:7104"))].into(),
            }))
        }
    })
}
