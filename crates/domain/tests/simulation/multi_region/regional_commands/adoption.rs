//! Adopts keys of a previous KMS, and records who reads through it.

use super::single_region_key;
use crate::simulation::harness::world::World;
use kms_domain::Command;
use kms_domain::model::adoption::{AdoptKey, Adoption, PauseReadingThrough, Reader, RecordReaders};

const ADOPTED_KEYS_MAX: usize = 2;

pub(super) fn command(world: &mut World, here: usize) -> Option<Command> {
    let state = world.regions[here].state.clone();
    let adopted: Vec<_> = state.adoptions(None).map(|row| row.key).collect();
    let mut adopt = AdoptKey {
        key: single_region_key(world, here),
        aliases: [format!("alias/adopted-{}", world.prng.below(4)).parse().unwrap()].into(),
        enabled: world.prng.chance(80),
        rotation_period_days: world.prng.chance(30).then_some(365),
        replicas: [].into(),
        is_replica: false,
        public_key_sha256: None,
    };
    match world.prng.below(4) {
        0 if adopted.len() < ADOPTED_KEYS_MAX => {}
        1 if adopted.len() < ADOPTED_KEYS_MAX => {
            let Command::CreateKey(multi_region) = world.create_key(here) else {
                unreachable!("create_key returns CreateKey");
            };
            adopt.key = *multi_region;
            adopt.replicas = [world.regions[1 - here].name.clone()].into();
        }
        2 => {
            adopt.key.name = *adopted.iter().find(|key| state.awaits_adoption(key))?;
            adopt.is_replica = true;
            world.event_counts.count("a replica awaited its adoption");
        }
        _ => {
            let readers = vec![Reader {
                principal: world.principal.clone(),
                at: world.regions[here].clock(world.now_ms),
            }];
            let key = *world.prng.pick(&adopted)?;
            if world.prng.chance(50) {
                return Some(Command::PauseReadingThrough(PauseReadingThrough {
                    region: world.regions[here].name.clone(),
                    account: key.account,
                    key_id: world.prng.chance(50).then_some(key.key_id),
                    paused: world.prng.chance(50),
                }));
            }
            return Some(Command::RecordReaders(RecordReaders {
                keys: vec![Adoption {
                    readers,
                    ..key.into()
                }],
                accounts: Vec::new(),
            }));
        }
    }
    Some(Command::AdoptKey(Box::new(adopt)))
}
