//! Random commands about proxy stores, their keys and their credentials.

use crate::simulation::harness::world::World;
use kms_domain::Command;
use kms_domain::model::proxy_store::{
    AddProxyCredential, CreateProxyStore, DeleteProxyStore, OfferKey, OfferedKey, ProxyCredential,
    RemoveProxyCredential, WithdrawKey,
};

pub(super) fn command(world: &mut World, here: usize) -> Option<Command> {
    let keys: Vec<_> = world.regions[here].state.keys().map(|key| key.name).collect();
    let key = *world.prng.pick(&keys)?;
    let store = format!("proxy-{}", world.prng.below(2));
    let access_key_id = format!("CREDENTIAL{}", world.prng.below(3));
    Some(match world.prng.below(10) {
        0..=1 => Command::CreateProxyStore(CreateProxyStore {
            name: store,
            account: key.account,
            path_prefix: world.prng.bytes(),
            aws_region: world.any_region(),
        }),
        2 => Command::DeleteProxyStore(DeleteProxyStore { store }),
        3..=4 => Command::OfferKey(OfferKey {
            store,
            offer: OfferedKey {
                key_id: key.key_id,
                encrypt: world.prng.chance(70),
                decrypt: world.prng.chance(70),
            },
        }),
        5..=6 => Command::WithdrawKey(WithdrawKey {
            store,
            key_id: key.key_id,
        }),
        7..=8 => Command::AddProxyCredential(AddProxyCredential {
            store,
            credential: ProxyCredential {
                access_key_id,
                secret: world.material(here).wrapped,
                creation_date: world.regions[here].clock(world.now_ms),
            },
        }),
        _ => Command::RemoveProxyCredential(RemoveProxyCredential { store, access_key_id }),
    })
}
