//! Random commands about custom key stores and their keys.

use super::single_region_key;
use crate::simulation::harness::world::World;
use kms_domain::Command;
use kms_domain::model::key_store::{
    Backend, ConnectionEvent, ConnectionFailure, CountEncryptions, CreateKeyInStore, CreateKeyStore,
    EncryptionCount, HsmBackend, KeyStore, ProxyBackend, RecordRejectedPassword, ReportKeyStoreConnection,
    StoreBinding, UpdateKeyStore,
};
use kms_domain::vocabulary::{ConnectionErrorCode, KeyStoreId};

/// Key stores choose from this many names, clusters, proxies and external keys, so that some collide.
const CHOICES: usize = 3;
const KEYS_PER_STORE_MAX: usize = 2;

pub(super) fn command(world: &mut World, here: usize) -> Option<Command> {
    let state = world.regions[here].state.clone();
    if world.prng.chance(8) {
        return Some(create(world, here));
    }
    let stores: Vec<_> = state.key_stores().collect();
    let store = *world.prng.pick(&stores)?;
    let id = store.id;
    Some(match world.prng.below(16) {
        0..=1 => update(world, here, store),
        2 => Command::DeleteKeyStore(id),
        3..=5 => Command::ConnectKeyStore(id),
        6 => Command::DisconnectKeyStore(id),
        7..=10 => Command::ReportKeyStoreConnection(ReportKeyStoreConnection {
            id,
            revision: sometimes_stale(world, store.revision),
            event: connection_event(world),
        }),
        11 => Command::RecordRejectedPassword(RecordRejectedPassword {
            id,
            secret_revision: sometimes_stale(world, store.secret_revision),
            member: format!("hsm-{}", world.prng.below(CHOICES)),
            code: ConnectionErrorCode::InvalidCredentials,
        }),
        12..=14 if state.keys_in_store(id).count() < KEYS_PER_STORE_MAX => create_key(world, here, store),
        _ => {
            let counts = state.keys().map(|key| EncryptionCount {
                key: key.name,
                count: 1_000,
            });
            Command::CountEncryptions(CountEncryptions {
                counts: counts.collect(),
            })
        }
    })
}

fn sometimes_stale(world: &mut World, revision: u64) -> u64 {
    revision - u64::from(world.prng.chance(10))
}

fn name(world: &mut World) -> String {
    format!("store-{}", world.prng.below(CHOICES))
}

fn backend(world: &mut World) -> Backend {
    let number = world.prng.below(CHOICES);
    if world.prng.chance(50) {
        return Backend::Hsm(HsmBackend {
            cluster_id: format!("cluster-{number}"),
            trust_anchor: "certificate".into(),
        });
    }
    Backend::Proxy(ProxyBackend {
        uri_endpoint: format!("https://proxy-{}.example", number / 2),
        uri_path: format!("/{}/kms/xks/v1", number % 2),
        access_key_id: "ABCDEFGHIJKLMNOPQRST".into(),
    })
}

fn create(world: &mut World, here: usize) -> Command {
    Command::CreateKeyStore(Box::new(CreateKeyStore {
        id: KeyStoreId::from_random(world.prng.bytes()),
        account: "111122223333".parse().unwrap(),
        name: name(world),
        backend: backend(world),
        secret: world.material(here).wrapped,
    }))
}

fn update(world: &mut World, here: usize, store: &KeyStore) -> Command {
    Command::UpdateKeyStore(Box::new(UpdateKeyStore {
        id: store.id,
        revision: sometimes_stale(world, store.revision),
        name: world.prng.chance(30).then(|| name(world)),
        backend: world.prng.chance(30).then(|| backend(world)),
        secret: world.prng.chance(60).then(|| world.material(here).wrapped),
    }))
}

fn connection_event(world: &mut World) -> ConnectionEvent {
    match world.prng.below(8) {
        0..=1 => ConnectionEvent::LoginStarted,
        2 => ConnectionEvent::LoginEnded,
        3 => ConnectionEvent::Failed(ConnectionFailure {
            code: ConnectionErrorCode::NetworkErrors,
            detail: "no response".into(),
        }),
        _ => ConnectionEvent::Connected,
    }
}

fn create_key(world: &mut World, here: usize, store: &KeyStore) -> Command {
    let mut key = single_region_key(world, here);
    key.origin = store.backend.origin();
    let external_key = format!("external-{}", world.prng.below(CHOICES));
    Command::CreateKeyInStore(Box::new(CreateKeyInStore {
        key,
        store: StoreBinding {
            id: store.id,
            xks_key_id: store.proxy().map(|_| external_key),
        },
        store_revision: sometimes_stale(world, store.revision),
    }))
}
