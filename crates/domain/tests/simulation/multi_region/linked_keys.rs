//! Linked copies have the aliases, policy, tags and enabled state of their primary, wherever that is and whatever messages do. They
//! may be stricter and never laxer, and a copy that was not linked in its region is not touched.

use super::handovers::{begin_move, key_of};
use crate::simulation::harness::network::Weather;
use crate::simulation::harness::world::World;
use crate::simulation::seeds;
use kms_domain::model::command::{DeleteAlias, LinkKey, PutKeyPolicy, SetAlias, TagResource, UntagResource};
use kms_domain::model::key::{Key, KeyName};
use kms_domain::{Command, KmsError};

/// Two keys of region 0, linked in these regions.
fn linked_in(seed: u64, regions: &[usize]) -> (World, [KeyName; 2]) {
    let mut world = World::new(seed, 3, Weather::FAIR);
    world.form_council();
    let keys = [key_of(&mut world, 0), key_of(&mut world, 0)];
    for key in keys {
        for here in regions {
            done(&mut world, *here, Command::LinkKey(LinkKey { key, links: true }));
        }
    }
    (world, keys)
}

fn done(world: &mut World, here: usize, command: Command) {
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
fn in_any_weather_linked_copies_end_like_their_primary() {
    for seed in seeds() {
        let (mut world, keys) = linked_in(seed, &[2, 1, 0]);
        world.heal(Weather::FOUL);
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
            // An alias may be there already, or not yet.
            drop(world.propose_now(0, command));
            for there in 1..3 {
                world.drive(0, there, false);
                world.deliver();
            }
            (0..3).for_each(|here| world.commit_all(here));
        }
        world.heal(Weather::FAIR);
        world.converge();
        world.assert_converged();
        for (key, there) in keys.into_iter().flat_map(|key| [(key, 1), (key, 2)]) {
            assert_eq!(settings(&world, there, key), settings(&world, 0, key));
        }
    }
}

#[test]
fn a_linked_replica_may_be_stricter_and_never_laxer() {
    let (mut world, [key, other]) = linked_in(1, &[2, 1, 0]);
    done(&mut world, 0, Command::CreateAlias(alias(key, "a")));
    done(&mut world, 0, Command::DisableKey(key));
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
    done(&mut world, 1, Command::DisableKey(key));
    done(&mut world, 0, Command::EnableKey(key));
    assert!(!held(&world, 1, key).enabled && held(&world, 2, key).enabled);
    done(&mut world, 1, Command::EnableKey(key));
    assert!(held(&world, 1, key).enabled);
}

#[test]
fn what_was_not_linked_in_its_own_region_is_not_touched() {
    let (mut world, [key, other]) = linked_in(2, &[1, 0]);
    done(
        &mut world,
        1,
        Command::LinkKey(LinkKey {
            key: other,
            links: false,
        }),
    );
    done(&mut world, 1, Command::CreateAlias(alias(other, "a")));
    let untouched = |world: &World| (settings(world, 2, key), settings(world, 1, other));
    let before = untouched(&world);
    for command in [
        Command::CreateAlias(alias(key, "a")),
        Command::DisableKey(key),
        tag(other, "a"),
        delete_alias(key, "a"),
    ] {
        done(&mut world, 0, command);
        assert_eq!(untouched(&world), before);
    }
    // Without the primary's link a replica is its region's again.
    done(&mut world, 0, Command::LinkKey(LinkKey { key, links: false }));
    assert!(!held(&world, 1, key).enabled);
    done(&mut world, 1, Command::EnableKey(key));
}

#[test]
fn a_policy_that_names_the_key_names_each_copy_and_makes_decisions_stale() {
    let (mut world, [key, _]) = linked_in(3, &[2, 1, 0]);
    let [here, there] = [0, 1].map(|at| world.regions[at].state.key_arn(&key).unwrap().to_string());
    let revision = held(&world, 1, key).revisions.authz;
    done(&mut world, 0, policy(key, &here));
    assert_eq!(*held(&world, 1, key).policy, there);
    assert_eq!(held(&world, 1, key).revisions.authz, revision + 1);
    done(&mut world, 0, Command::DisableKey(key));
    assert_eq!(held(&world, 1, key).revisions.authz, revision + 2);
}

#[test]
fn a_link_goes_with_the_role_and_no_loss_undoes_a_disabling() {
    let (mut world, [key, _]) = linked_in(4, &[2, 1, 0]);
    begin_move(&mut world, &key, 0, 1);
    world.converge();
    done(&mut world, 1, tag(key, "moved"));
    world.regions[1].away = true;
    world.propose_now(1, Command::DisableKey(key)).unwrap();
    let lost = vec![world.regions[1].name.clone()];
    world.resolve(&[0, 2], lost);
    for _ in 0..8 {
        world.round();
    }
    let heir = [0, 2].into_iter().find(|at| !held(&world, *at, key).is_replica());
    world.regions[1].away = false;
    done(&mut world, heir.unwrap(), tag(key, "taken"));
    for here in 0..3 {
        let copy = held(&world, here, key);
        assert!(copy.tags.contains_key("moved") && copy.tags.contains_key("taken"));
        assert_eq!(copy.enabled, here != 1);
    }
}
