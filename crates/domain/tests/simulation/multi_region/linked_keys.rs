//! Linked copies follow the aliases, policy, tags and enabled state of their primary, despite moves and
//! network faults. A linked copy may be stricter than its primary, but never more permissive. A copy that was
//! not linked in its own region keeps its settings.

use super::handovers::{begin_move, key_of};
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use crate::simulation::seeds;
use kms_domain::model::command::{DeleteAlias, LinkKey, PutKeyPolicy, SetAlias, TagResource, UntagResource};
use kms_domain::model::key::{Key, KeyName};
use kms_domain::{Command, KmsError};

/// Creates two keys in region 0, and links their copies in `regions`.
pub(crate) fn linked_in(seed: u64, regions: &[usize]) -> (World, [KeyName; 2]) {
    let mut world = World::new(seed, 3, NetworkQuality::RELIABLE);
    world.form_council();
    let keys = [key_of(&mut world, 0), key_of(&mut world, 0)];
    for key in keys {
        for here in regions {
            apply_and_converge(&mut world, *here, Command::LinkKey(LinkKey { key, links: true }));
        }
    }
    (world, keys)
}

fn apply_and_converge(world: &mut World, here: usize, command: Command) {
    world.propose_now(here, command).unwrap();
    world.converge();
}

fn held(world: &World, here: usize, key: KeyName) -> &Key {
    world.regions[here].state.key(&key).unwrap()
}

fn settings(world: &World, here: usize, key: KeyName) -> String {
    let aliases: Vec<_> = world.regions[here].state.aliases_of_key(&key).collect();
    let copy = held(world, here, key);
    format!("{:?}", (aliases, &copy.policy, &copy.tags, copy.enabled))
}

fn alias(key: KeyName, name: &str) -> SetAlias {
    let alias = format!("alias/{name}").parse().unwrap();
    SetAlias { alias, key }
}

fn delete_alias(key: KeyName, name: &str) -> Command {
    let (account, alias) = (key.account, alias(key, name).alias);
    Command::DeleteAlias(DeleteAlias { account, alias })
}

fn policy(key: KeyName, text: &str) -> Command {
    let policy = text.to_owned();
    Command::PutKeyPolicy(PutKeyPolicy { key, policy })
}

fn tag(key: KeyName, name: &str) -> Command {
    let tags = vec![(name.to_owned(), "x".to_owned())];
    Command::TagResource(TagResource { key, tags })
}

#[test]
fn linked_copies_converge_over_an_unreliable_network() {
    for seed in seeds() {
        let (mut world, keys) = linked_in(seed, &[2, 1, 0]);
        world.heal(NetworkQuality::UNRELIABLE);
        for _ in 0..60 {
            let (key, name) = (keys[world.prng.below(2)], ["a", "b"][world.prng.below(2)]);
            let tag_keys = vec![name.to_owned()];
            let command = match world.prng.below(10) {
                0 => Command::CreateAlias(alias(key, name)),
                1 => delete_alias(key, name),
                2 => policy(key, name),
                3 => tag(key, name),
                4 => Command::UntagResource(UntagResource { key, tag_keys }),
                5 => Command::DisableKey(key),
                6 => Command::EnableKey(key),
                _ => Command::UpdateAlias(alias(key, name)),
            };
            // The command may fail, because the alias already exists or does not exist yet.
            drop(world.propose_now(0, command));
            for there in 1..3 {
                world.drive(0, there, false);
                world.deliver();
            }
            (0..3).for_each(|here| world.commit_all(here));
        }
        world.heal(NetworkQuality::RELIABLE);
        world.converge();
        world.assert_converged();
        for (key, there) in keys.into_iter().flat_map(|key| [(key, 1), (key, 2)]) {
            assert_eq!(settings(&world, there, key), settings(&world, 0, key));
        }
    }
}

#[test]
fn linked_replica_can_only_be_stricter_than_its_primary() {
    let (mut world, [key, other]) = linked_in(1, &[2, 1, 0]);
    apply_and_converge(&mut world, 0, Command::CreateAlias(alias(key, "a")));
    apply_and_converge(&mut world, 0, Command::DisableKey(key));
    for laxer in [
        Command::EnableKey(key),
        policy(key, "mine"),
        tag(key, "mine"),
        Command::CreateAlias(alias(key, "mine")),
        Command::UpdateAlias(alias(other, "a")),
        delete_alias(key, "a"),
    ] {
        let refused = world.propose_now(1, laxer);
        assert!(
            matches!(refused, Err(KmsError::UnsupportedOperation(_))),
            "{refused:?}"
        );
    }
    apply_and_converge(&mut world, 1, Command::DisableKey(key));
    apply_and_converge(&mut world, 0, Command::EnableKey(key));
    assert!(!held(&world, 1, key).enabled && held(&world, 2, key).enabled);
    apply_and_converge(&mut world, 1, Command::EnableKey(key));
    assert!(held(&world, 1, key).enabled);
}

#[test]
fn copy_not_linked_in_its_own_region_keeps_its_settings() {
    let (mut world, [key, other]) = linked_in(2, &[1, 0]);
    apply_and_converge(
        &mut world,
        1,
        Command::LinkKey(LinkKey {
            key: other,
            links: false,
        }),
    );
    apply_and_converge(&mut world, 1, Command::CreateAlias(alias(other, "a")));
    let untouched = |world: &World| (settings(world, 2, key), settings(world, 1, other));
    let before = untouched(&world);
    for command in [
        Command::CreateAlias(alias(key, "a")),
        Command::DisableKey(key),
        tag(other, "a"),
        delete_alias(key, "a"),
    ] {
        apply_and_converge(&mut world, 0, command);
        assert_eq!(untouched(&world), before);
    }
    // Once the primary is unlinked, the replica's region controls its settings again.
    apply_and_converge(&mut world, 0, Command::LinkKey(LinkKey { key, links: false }));
    assert!(!held(&world, 1, key).enabled);
    apply_and_converge(&mut world, 1, Command::EnableKey(key));
}

#[test]
fn linked_policy_gets_the_local_arn_and_invalidates_guards() {
    let (mut world, [key, _]) = linked_in(3, &[2, 1, 0]);
    let [here, there] = [0, 1].map(|at| world.regions[at].state.key_arn(&key).unwrap().to_string());
    let revision = held(&world, 1, key).revisions.authz;
    apply_and_converge(&mut world, 0, policy(key, &here));
    assert_eq!(*held(&world, 1, key).policy, there);
    assert_eq!(held(&world, 1, key).revisions.authz, revision + 1);
    apply_and_converge(&mut world, 0, Command::DisableKey(key));
    assert_eq!(held(&world, 1, key).revisions.authz, revision + 2);
}

#[test]
fn link_follows_the_role_and_failover_keeps_a_copy_disabled() {
    let (mut world, [key, _]) = linked_in(4, &[2, 1, 0]);
    begin_move(&mut world, &key, 0, 1);
    world.converge();
    apply_and_converge(&mut world, 1, tag(key, "moved"));
    world.regions[1].cut_off = true;
    world.propose_now(1, Command::DisableKey(key)).unwrap();
    let lost = vec![world.regions[1].name.clone()];
    world.resolve(&[0, 2], lost);
    for _ in 0..8 {
        world.round();
    }
    let successor = [0, 2].into_iter().find(|at| !held(&world, *at, key).is_replica());
    world.regions[1].cut_off = false;
    apply_and_converge(&mut world, successor.unwrap(), tag(key, "taken"));
    for here in 0..3 {
        let copy = held(&world, here, key);
        assert!(copy.tags.contains_key("moved") && copy.tags.contains_key("taken"));
        assert_eq!(copy.enabled, here != 1);
    }
}
