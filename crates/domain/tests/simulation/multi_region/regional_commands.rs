//! Commands that the random workload does not send, mixed into it: single-Region keys, aliases, tags,
//! policies, grants, deny lists, key stores, rotations of a region's own keys, and retried requests. They must
//! not disturb replication, and the recorded logs need them.

mod adoption;
mod copies;
mod key_hierarchy;
mod key_stores;
mod peer_reports;
mod proxy_stores;

use crate::simulation::harness::event_counts::EventCounts;
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use crate::simulation::seeds;
use kms_domain::model::backup::{AdoptBackupStore, AdoptedStore};
use kms_domain::model::command::{
    CreateKey, CreateServiceKey, DeleteAlias, EndGrant, NoteKeyUsage, PutKeyPolicy, RecordBackupProgress,
    RemakeReplicas, RenewPeerHpkeKey, RequireBackup, SetAlias, TagResource, UntagResource,
};
use kms_domain::model::grant::{Grant, GrantPrincipal};
use kms_domain::model::iam::{IamResource, Provider, ProviderKeys};
use kms_domain::model::identity::{Block, IdentityId};
use kms_domain::model::key::KeyName;
use kms_domain::model::rows::KeyUsageRow;
use kms_domain::vocabulary::{
    GrantId, GrantOperation, IamId, IamKind, Incarnation, KeyId, KeySpec, KeyUsage,
};
use kms_domain::{Command, Operation, RequestKey};
use std::collections::BTreeSet;

const STEPS: usize = 400;
const SEEDS_MAX: usize = 100;
/// Keys that a region creates at most; fewer for single-Region keys, so that multi-Region keys are created
/// too.
const KEYS_MAX: usize = 6;
const SINGLE_REGION_KEYS_MAX: usize = 3;

/// Chooses a command for a region, or none.
type Workload = fn(&mut World, usize) -> Option<Command>;

#[test]
fn regions_converge_while_regional_commands_are_applied() {
    run(regional_command, &["a request was retried"]);
}

#[test]
fn regions_converge_while_key_stores_change() {
    run(
        |world, here| match world.prng.below(6) {
            0..=2 => key_stores::command(world, here),
            3..=4 => proxy_stores::command(world, here),
            _ => peer_reports::command(world, here),
        },
        &["a key store got a key"],
    );
}

#[test]
fn regions_converge_while_wrapping_and_root_keys_rotate() {
    run(
        |world, here| match world.prng.below(8) {
            0..=3 => key_hierarchy::command(world, here),
            // These stores have secrets that must be re-wrapped, too.
            4 => key_stores::command(world, here),
            5 => proxy_stores::command(world, here),
            _ => None,
        },
        &["a wrapping key retired", "deleted material was destroyed"],
    );
}

#[test]
fn regions_converge_while_keys_are_adopted() {
    run(adoption::command, &["a replica awaited its adoption"]);
}

#[test]
fn regions_converge_while_lists_and_aliases_are_copied() {
    run(copies::command, &["a revocation list was replaced"]);
}

#[test]
fn regions_converge_while_material_waits_for_backups() {
    run(
        |world, here| {
            let region = &world.regions[here];
            let waiting = region.state.materials_covered_by(u64::MAX).next();
            let progress = waiting.map(|row| RecordBackupProgress {
                covered_index: row.log_index,
                covered_at: region.clock(world.now_ms),
            });
            if progress.is_some() {
                world.event_counts.count("material waited for a backup");
            }
            match world.prng.below(20) {
                choice @ 0..=3 => Some(Command::RequireBackup(RequireBackup { required: choice > 0 })),
                4 => progress.map(Command::RecordBackupProgress),
                5 => Some(Command::AdoptBackupStore(AdoptBackupStore {
                    store: AdoptedStore {
                        id: world.prng.bytes(),
                        location: "/mnt/backups".to_owned(),
                    },
                    settled_histories: Vec::new(),
                })),
                _ => None,
            }
        },
        &["material waited for a backup"],
    );
}

/// Mixes a workload into random runs of two regions. With enough seeds, the `required` events must occur.
fn run(workload: Workload, required: &[&str]) {
    let mut event_counts = EventCounts::default();
    let seeds = seeds();
    for seed in seeds.iter().take(SEEDS_MAX) {
        let mut world = World::new(*seed, 2, NetworkQuality::UNRELIABLE);
        for _ in 0..STEPS {
            world.step(KEYS_MAX);
            let here = world.prng.below(2);
            if let Some(command) = workload(&mut world, here) {
                send_with_retry(&mut world, here, command);
            }
        }
        world.heal(NetworkQuality::RELIABLE);
        world.converge();
        world.assert_converged();
        world.assert_logs_replay();
        event_counts.add(&world.event_counts);
    }
    if seeds.len() >= SEEDS_MAX {
        event_counts.assert_has(required);
    }
}

#[test]
fn region_without_shared_keys_can_be_unpaired() {
    let mut world = World::new(1, 2, NetworkQuality::RELIABLE);
    let peer = world.regions[1].name.clone();
    world.propose_now(0, Command::UnpairRegion(peer.clone())).unwrap();
    assert!(world.regions[0].state.peer(&peer).is_none());
}

#[test]
fn region_is_fenced_when_most_peers_report_a_rollback() {
    let mut world = World::new(1, 3, NetworkQuality::RELIABLE);
    for (reporter, is_fenced) in [(1, false), (2, true)] {
        let report = Command::NoteDoubt(world.regions[reporter].name.clone());
        world.propose_now(0, report).unwrap();
        assert_eq!(world.regions[0].region().fenced, is_fenced);
    }
}

#[test]
fn region_is_fenced_when_it_detects_its_own_rollback() {
    let mut world = World::new(1, 3, NetworkQuality::RELIABLE);
    let report = Command::NoteDoubt(world.regions[0].name.clone());
    world.propose_now(0, report).unwrap();
    assert!(world.regions[0].region().fenced);
}

/// Sends a command, sometimes with a request id and twice. The retry must get the first reply and change
/// nothing.
fn send_with_retry(world: &mut World, here: usize, command: Command) {
    let mut proposal = world.proposal(here, command);
    proposal.principal = Some(world.principal.clone());
    proposal.request = world.prng.chance(20).then(|| RequestKey {
        operation: "Simulated".into(),
        id: world.prng.below(20).to_string(),
        parameters_hash: [world.prng.below(2) as u8; 32],
    });
    let first = world.apply(here, &proposal).result;
    if proposal.request.is_some() && first.is_ok() {
        let retry = world.apply(here, &proposal);
        assert_eq!(
            (retry.result, retry.changes),
            (first, Vec::new()),
            "seed {}",
            world.seed
        );
        world.event_counts.count("a request was retried");
    }
}

fn regional_command(world: &mut World, here: usize) -> Option<Command> {
    let state = world.regions[here].state.clone();
    let keys: Vec<KeyName> = state.keys().map(|key| key.name).collect();
    match world.prng.below(10) {
        0 if keys.len() < SINGLE_REGION_KEYS_MAX => Some(create_single_region_key(world, here)),
        0..=5 => {
            let key = *world.prng.pick(&keys)?;
            key_command(world, here, key)
        }
        6 => identity_command(world, here),
        7 if world.prng.chance(20) => {
            let peer = world.regions[1 - here].pinned_form();
            Some(Command::RenewPeerHpkeKey(Box::new(RenewPeerHpkeKey {
                peer: peer.name,
                incarnation: peer.incarnation,
                hpke_key: peer.hpke_key,
                hpke_public: peer.hpke_public,
                hpke_valid_until: peer.hpke_valid_until,
            })))
        }
        _ => None,
    }
}

fn single_region_key(world: &mut World, here: usize) -> CreateKey {
    let Command::CreateKey(template) = world.create_key(here) else {
        unreachable!("create_key returns CreateKey");
    };
    let mut key = CreateKey {
        multi_region: None,
        ..*template
    };
    key.name.key_id = KeyId::uuid(world.prng.bytes());
    key
}

fn create_single_region_key(world: &mut World, here: usize) -> Command {
    let mut key = single_region_key(world, here);
    match world.prng.below(4) {
        0 => {
            let alias = "alias/aws/s3".parse().unwrap();
            return Command::CreateServiceKey(Box::new(CreateServiceKey { key, alias }));
        }
        1 => (key.spec, key.usage) = (KeySpec::Hmac256, KeyUsage::GenerateVerifyMac),
        _ => {}
    }
    Command::CreateKey(Box::new(key))
}

fn key_command(world: &mut World, here: usize, key: KeyName) -> Option<Command> {
    let now = world.regions[here].clock(world.now_ms);
    let name = ["a", "b"][world.prng.below(2)].to_owned();
    let alias = format!("alias/{name}").parse().unwrap();
    Some(match world.prng.below(10) {
        0 => Command::CreateAlias(SetAlias { alias, key }),
        1 => Command::UpdateAlias(SetAlias { alias, key }),
        2 => Command::DeleteAlias(DeleteAlias {
            account: key.account,
            alias,
        }),
        3 => Command::TagResource(TagResource {
            key,
            tags: vec![(name, world.prng.below(3).to_string())],
        }),
        4 => Command::UntagResource(UntagResource {
            key,
            tag_keys: vec![name],
        }),
        5 => Command::PutKeyPolicy(PutKeyPolicy { key, policy: name }),
        6 => Command::NoteKeyUsage(NoteKeyUsage {
            usages: vec![KeyUsageRow {
                key,
                operation: Operation::Encrypt,
                at: now,
                request_id: None,
            }],
        }),
        7 => Command::CreateGrant(Box::new(Grant {
            key,
            id: GrantId(world.prng.bytes()),
            name,
            creation_date: now,
            grantee: GrantPrincipal {
                arn: "arn:aws:iam::111122223333:user/grantee".into(),
                id: None,
            },
            retiring: None,
            issuing_account: key.account,
            operations: BTreeSet::from([GrantOperation::Encrypt]),
            constraint: None,
        })),
        8 => {
            let id = world.regions[here].state.grants_on(key).next()?.id;
            Command::EndGrant(EndGrant { key, id })
        }
        _ => Command::RemakeReplicas(RemakeReplicas {
            region: world.regions[1 - here].name.clone(),
            keys: vec![key],
            incarnation: Incarnation(world.prng.bytes()),
            as_primary: false,
        }),
    })
}

fn identity_command(world: &mut World, here: usize) -> Option<Command> {
    let state = world.regions[here].state.clone();
    let now = world.regions[here].clock(world.now_ms);
    let account = state.accounts().next()?;
    let of = IdentityId::Account(account.id);
    let provider = state.iam_of(account.id, IamKind::Provider).next();
    Some(match (world.prng.below(3), provider) {
        (0, _) => Command::BlockIdentity(Box::new(Block {
            of,
            reason: "incident".into(),
            operator: "alice".into(),
            since: now,
            all_regions: false,
        })),
        (1, _) if state.block(&of).is_none() => Command::LiftBlocks(of),
        (1, _) => Command::UnblockIdentity(of),
        (_, Some(provider)) => Command::PutProviderKeys(Box::new(ProviderKeys {
            id: provider.id,
            key_set: r#"{"keys":[]}"#.into(),
            fetched: now,
        })),
        (_, None) => {
            let id = IamId::from_random(IamKind::Provider, world.prng.bytes());
            Command::PutIamResource(Box::new(IamResource {
                provider: Some(Provider::default()),
                ..IamResource::new(id, account.id, "login.example", now, account.home.clone())
            }))
        }
    })
}
