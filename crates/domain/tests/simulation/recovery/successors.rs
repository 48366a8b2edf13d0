//! A successor manages the protected keys of a lost region, which later returns, is re-created or is dismissed.

use super::failover::{promote, rotate, run_rounds};
use super::protected_keys::{
    assert_protected, fail_back, installation, installation_at, pass_a_month, protected, recreate, states,
};
use super::restored_together::delete;
use crate::released_levels::MANAGEMENT_LEVEL;
use crate::simulation::harness::levels::Levels;
use crate::simulation::harness::losses::member;
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use kms_domain::model::command::{ProtectedAccount, Pulse, RecordPredecessor, SetAlias};
use kms_domain::model::key::KeyName;
use kms_domain::model::peer_aliases::{CopyPeerAliases, PeerAlias};
use kms_domain::recovery::FenceReason;
use kms_domain::vocabulary::time::DAY_MS;
use kms_domain::vocabulary::{AliasName, KeyReference};
use kms_domain::{Command, KeyState, KmsError, Row, State};
use std::sync::Arc;

const OWNER: usize = 0;
const SUCCESSOR: usize = 1;

fn alias() -> AliasName {
    "alias/app".parse().unwrap()
}

fn set_alias(key: KeyName) -> SetAlias {
    SetAlias { alias: alias(), key }
}

/// The key that the alias names for the owner's callers at `here`.
fn named(world: &World, here: usize) -> Option<KeyName> {
    let addressed = (here != OWNER).then(|| &world.regions[OWNER].name);
    let reference = KeyReference::Alias(alias());
    let state = &world.regions[here].state;
    let found = state.resolve_for(world.principal.account(), &reference, addressed);
    found.ok().map(|found| found.name())
}

fn pass_days(world: &mut World, days: u64) {
    run_rounds(world);
    world.now_ms += days * DAY_MS;
    run_rounds(world);
}

/// Has the other regions dismiss the lost owner.
pub(super) fn dismiss_owner(world: &mut World) {
    let name = world.regions[OWNER].name.clone();
    world.resolve(&Vec::from_iter(1..world.regions.len()), Vec::new());
    let members = &mut world.resolutions.last_mut().unwrap().motion.members;
    members.retain(|member| member.region != name);
    run_rounds(world);
}

#[test]
fn only_the_successor_of_a_lost_region_creates_its_keys() {
    let mut world = installation(1, 3, None);
    for here in 0..3 {
        world.protect(here, true).unwrap();
    }
    assert!(world.create_key_for(SUCCESSOR, OWNER).is_err());

    promote(&mut world, OWNER, [1, 2]);
    assert!(world.create_key_for(2, OWNER).is_err());
    let key = world.create_key_for(SUCCESSOR, OWNER).unwrap();
    run_rounds(&mut world);
    assert!(world.regions[2].state.key(&key).is_some());

    fail_back(&mut world);
    assert_protected(&world);
    assert!(world.create_key_for(SUCCESSOR, OWNER).is_err());
}

#[test]
fn successor_keeps_the_owners_aliases_apart_from_its_own() {
    let (mut world, old, _) = protected();
    promote(&mut world, OWNER, [1, 2]);
    let own = world.create_ordinary_key(SUCCESSOR).unwrap();
    let new = world.create_key_for(SUCCESSOR, OWNER).unwrap();
    for key in [own, old] {
        world
            .propose_now(SUCCESSOR, Command::CreateAlias(set_alias(key)))
            .unwrap();
    }

    let again = world.propose_now(SUCCESSOR, Command::CreateAlias(set_alias(new)));
    assert!(matches!(again, Err(KmsError::AlreadyExists(_))), "{again:?}");
    world
        .propose_now(SUCCESSOR, Command::UpdateAlias(set_alias(new)))
        .unwrap();
    let state = &world.regions[SUCCESSOR].state;
    let listed = state.aliases_in(&world.regions[OWNER].name, new.account, None);
    assert_eq!(Vec::from_iter(listed.map(|row| row.key_id)), [new.key_id]);

    let mut deleting = world.fork();
    fail_back(&mut world);
    assert_eq!(named(&world, OWNER), Some(new));

    deleting
        .propose_now(SUCCESSOR, Command::DeleteAliasOf(set_alias(new)))
        .unwrap();
    fail_back(&mut deleting);
    assert_eq!(named(&deleting, OWNER), None);
    let kept = deleting.regions[SUCCESSOR].state.alias(own.account, &alias());
    assert_eq!(kept.map(|row| row.key_id), Some(own.key_id));
}

#[test]
fn alias_of_an_unprotected_key_stays_taken_until_the_dismissal() {
    let (mut world, protected, _) = protected();

    // A multi-Region key without replicas has no copy at the partner.
    let Command::CreateKey(create) = world.create_key(OWNER) else {
        unreachable!("create_key returns CreateKey");
    };
    let uncopied = create.name;
    let other = SetAlias {
        alias: "alias/other".parse().unwrap(),
        key: protected,
    };
    for command in [
        Command::CreateKey(create),
        Command::CreateAlias(set_alias(uncopied)),
        Command::CreateAlias(other),
    ] {
        world.propose_now(OWNER, command).unwrap();
    }
    world.converge();

    // The partner's leader copies what the owner reports, until their checksums are equal.
    let owner = world.regions[OWNER].state.clone();
    let region = world.regions[OWNER].name.clone();
    let aliases = Vec::from_iter(owner.shared_aliases(None).map(|row| PeerAlias {
        region: region.clone(),
        account: row.account,
        alias: row.alias.clone(),
        key_id: row.key_id,
    }));
    assert_eq!(aliases.len(), 1);
    let copy = CopyPeerAliases {
        aliases,
        removes: false,
    };
    world
        .propose_now(SUCCESSOR, Command::CopyPeerAliases(copy))
        .unwrap();
    let copied = world.regions[SUCCESSOR].state.aliases_checksum(Some(&region));
    assert_eq!(copied, owner.aliases_checksum(None));

    promote(&mut world, OWNER, [1, 2]);
    let take = Command::CreateAlias(set_alias(protected));
    let refused = world.propose_now(SUCCESSOR, take.clone());
    assert!(matches!(refused, Err(KmsError::AlreadyExists(_))), "{refused:?}");

    dismiss_owner(&mut world);
    world.propose_now(SUCCESSOR, take).unwrap();
}

#[test]
fn alias_that_both_sides_create_names_the_successors_key() {
    for owner_has_new_key in [false, true] {
        let (mut world, old, _) = protected();
        promote(&mut world, OWNER, [1, 2]);
        let losing = if owner_has_new_key {
            world.create_ordinary_key(OWNER).unwrap()
        } else {
            old
        };
        let winning = world.create_key_for(SUCCESSOR, OWNER).unwrap();
        for (here, key) in [(OWNER, losing), (SUCCESSOR, winning)] {
            world
                .propose_now(here, Command::CreateAlias(set_alias(key)))
                .unwrap();
        }

        world.heal(NetworkQuality::RELIABLE);
        while !world.round() {
            assert_eq!(named(&world, SUCCESSOR), Some(winning));
        }
        assert_eq!(named(&world, OWNER), Some(winning));

        fail_back(&mut world);
        assert_protected(&world);
        assert_eq!(named(&world, OWNER), Some(winning));
        assert_eq!(states(&world, &losing), [Some(KeyState::Enabled); 2]);
        let disputes = world.regions[OWNER].state.disputes_of(losing.into());
        assert!(disputes.len() == 1 && disputes[0].is_enforced(), "{disputes:?}");
    }
}

#[test]
fn successors_deletion_waits_in_full_after_the_owners_return() {
    let (mut world, key, _) = protected();
    promote(&mut world, OWNER, [1, 2]);
    delete(&mut world, SUCCESSOR, &key);
    pass_a_month(&mut world);

    fail_back(&mut world);
    pass_days(&mut world, 29);
    assert_eq!(states(&world, &key), [Some(KeyState::PendingDeletion); 2]);

    // A second failover must not schedule it again, although the successor misses the cancellation.
    let mut cancelling = world.fork();
    cancelling
        .propose_now(OWNER, Command::CancelKeyDeletion(key))
        .unwrap();
    promote(&mut cancelling, OWNER, [1, 2]);
    fail_back(&mut cancelling);
    pass_a_month(&mut cancelling);
    assert_eq!(states(&cancelling, &key), [Some(KeyState::Disabled); 2]);

    pass_days(&mut world, 1);
    assert_eq!(states(&world, &key), [None; 2]);
}

#[test]
fn successor_deletes_a_key_a_full_period_after_the_dismissal() {
    let mut world = installation(1, 3, None);
    world.protect(OWNER, true).unwrap();
    let key = world.create_ordinary_key(OWNER).unwrap();
    world.converge();
    promote(&mut world, OWNER, [1, 2]);
    delete(&mut world, SUCCESSOR, &key);
    pass_a_month(&mut world);

    dismiss_owner(&mut world);
    let holders = |world: &World| [1, 2].map(|here| world.regions[here].state.key(&key).is_some());
    pass_days(&mut world, 29);
    assert_eq!(holders(&world), [true; 2]);

    pass_days(&mut world, 1);
    assert_eq!(holders(&world), [false; 2]);
}

#[test]
fn partner_learns_of_a_deletion_after_the_owner_was_recreated() {
    let mut world = installation(1, 3, None);
    world.protect(OWNER, true).unwrap();
    let key = world.create_ordinary_key(OWNER).unwrap();
    world.converge();
    promote(&mut world, OWNER, [1, 2]);
    dismiss_owner(&mut world);

    world.regions[2].cut_off = true;
    delete(&mut world, SUCCESSOR, &key);
    pass_a_month(&mut world);
    assert!(world.regions[SUCCESSOR].state.key(&key).is_none());

    admit_empty_site(&mut world, OWNER);
    run_rounds(&mut world);
    assert!(world.regions[2].state.key(&key).is_none());
}

/// Only level 14 completes this deletion. A later one waits for the partner.
#[test]
fn partner_that_missed_the_failover_learns_of_a_deletion() {
    let mut world = installation_at(Levels::upgrading_from(MANAGEMENT_LEVEL), 1, 3, None);
    world.protect(OWNER, true).unwrap();
    let key = world.create_ordinary_key(OWNER).unwrap();
    world.converge();

    // The third site yields, but receives no record from the successor.
    let order = [1, 2, 0].map(|here| world.regions[here].name.clone());
    world.regions[OWNER].cut_off = true;
    *world.resolve(&[1, 2], vec![order[2].clone()]) = order.to_vec();
    for here in [2, SUCCESSOR] {
        world.learn_resolution(here);
    }
    world.settle_losses(SUCCESSOR);
    world.deliver_due(SUCCESSOR, 2);
    world.network.broken_links = vec![(SUCCESSOR, 2)];

    dismiss_owner(&mut world);
    delete(&mut world, SUCCESSOR, &key);
    pass_a_month(&mut world);
    let holders = |world: &World| [1, 2].map(|here| world.regions[here].state.key(&key).is_some());
    assert_eq!(holders(&world), [false, true]);

    world.raise_all(world.levels.last);
    world.network.broken_links.clear();
    run_rounds(&mut world);
    assert_eq!(holders(&world), [false; 2]);
}

/// A handover from a faulty primary would leave a partner with the role, and with no failback due.
#[test]
fn partner_deletes_a_key_only_after_a_dismissal_at_its_level() {
    for (is_dismissed, feature_level, is_deleted) in [
        (false, MANAGEMENT_LEVEL, false),
        (true, MANAGEMENT_LEVEL - 1, false),
        (true, MANAGEMENT_LEVEL, true),
    ] {
        let (mut world, key, _) = protected();
        promote(&mut world, OWNER, [1, 2]);
        delete(&mut world, SUCCESSOR, &key);
        run_rounds(&mut world);
        if is_dismissed {
            dismiss_owner(&mut world);
        }

        let rows = world.regions[SUCCESSOR].state.rows().map(|mut row| {
            match &mut row {
                Row::Key(held) => Arc::make_mut(held).multi_region.as_mut().unwrap().lost_home = None,
                Row::Region(region) => Arc::make_mut(region).feature_level = feature_level,
                _ => {}
            }
            row
        });
        let mut state = State::from_rows(rows);

        let readings = vec![(1, state.log_time().plus_days(31))];
        let pulse = world.proposal(SUCCESSOR, Command::Pulse(Pulse { readings }));
        state.apply(1_000_000, &pulse).result.unwrap();
        assert_eq!(
            state.key(&key).is_none(),
            is_deleted,
            "{is_dismissed}, level {feature_level}"
        );
    }
}

#[test]
fn keys_of_a_dismissed_owner_follow_the_successors_partners() {
    let mut world = installation(1, 3, None);
    let account = world.principal.account();
    let partners = [world.regions[SUCCESSOR].name.clone()].into();
    let protection = ProtectedAccount { account, partners };
    world
        .propose_now(OWNER, Command::ProtectAccount(protection))
        .unwrap();
    world.protect(SUCCESSOR, true).unwrap();
    let key = world.create_ordinary_key(OWNER).unwrap();
    world.converge();

    promote(&mut world, OWNER, [1, 2]);
    assert!(world.regions[2].state.key(&key).is_none());

    dismiss_owner(&mut world);
    let copy = world.regions[2].state.key(&key).unwrap();
    assert_eq!(copy.owner(), Some(&world.regions[OWNER].name));
}

#[test]
fn key_that_a_cut_off_owner_erased_returns_with_all_materials() {
    let (mut world, key, _) = protected();
    rotate(&mut world, OWNER, key);
    world.converge();
    promote(&mut world, OWNER, [1, 2]);
    delete(&mut world, OWNER, &key);
    rotate(&mut world, SUCCESSOR, key);
    pass_a_month(&mut world);
    assert_eq!(states(&world, &key), [None, Some(KeyState::Enabled)]);

    fail_back(&mut world);
    assert_eq!(states(&world, &key), [Some(KeyState::Disabled); 2]);
    assert_eq!(world.regions[OWNER].state.materials_of(key, 0).count(), 3);
}

#[test]
fn key_that_a_cut_off_successor_erased_returns_disabled() {
    let mut world = installation(1, 4, Some(3));
    for here in 0..3 {
        world.protect(here, true).unwrap();
    }
    let key = world.create_ordinary_key(OWNER).unwrap();
    world.converge();

    let names = Vec::from_iter(world.regions.iter().map(|region| region.name.clone()));
    let order = |order: &[usize]| Vec::from_iter(order.iter().map(|here| names[*here].clone()));
    world.regions[OWNER].cut_off = true;
    *world.resolve(&[1, 2, 3], order(&[OWNER])) = order(&[1, 2, 3, 0]);
    run_rounds(&mut world);
    dismiss_owner(&mut world);

    world.regions[SUCCESSOR].cut_off = true;
    *world.resolve(&[2, 3], order(&[SUCCESSOR])) = order(&[2, 3, 1]);
    delete(&mut world, SUCCESSOR, &key);
    pass_a_month(&mut world);
    assert!(world.regions[SUCCESSOR].state.key(&key).is_none());

    world.regions[SUCCESSOR].cut_off = false;
    pass_days(&mut world, 1);
    for here in [1, 2] {
        let state = world.regions[here].state.key(&key).map(|key| key.state());
        assert_eq!(
            state,
            Some(KeyState::Disabled),
            "{}",
            world.describe_pending_work()
        );
    }
}

#[test]
fn recreated_site_is_fenced_until_it_has_every_key() {
    for is_dismissed in [false, true] {
        let (mut world, old, _) = protected();
        promote(&mut world, OWNER, [1, 2]);
        let mut keys = vec![old];
        keys.extend((0..8).map(|_| world.create_key_for(SUCCESSOR, OWNER).unwrap()));
        delete(&mut world, SUCCESSOR, &old);

        if is_dismissed {
            dismiss_owner(&mut world);
            admit_empty_site(&mut world, OWNER);
        } else {
            recreate(&mut world, OWNER);
        }
        assert!(world.regions[OWNER].state.is_awaiting_its_keys());

        let is_lifted = (0..30).any(|_| {
            world.round();
            world.lift_fence(OWNER);
            !world.regions[OWNER].region().fenced
        });
        assert!(is_lifted, "{}", world.describe_pending_work());
        assert!(
            keys.iter()
                .all(|key| world.regions[OWNER].state.key(key).is_some())
        );

        fail_back(&mut world);
        assert_protected(&world);
        assert_eq!(states(&world, &old), [Some(KeyState::PendingDeletion); 2]);
    }
}

/// Replaces a dismissed site with an empty one, which fences itself when it pairs, and has the council admit it.
pub(crate) fn admit_empty_site(world: &mut World, site: usize) {
    let others = Vec::from_iter((0..world.regions.len()).filter(|here| *here != site));
    world.recreate(site);
    world.heal(NetworkQuality::RELIABLE);

    let peer = world.regions[others[0]].state.clone();
    let name = world.regions[site].name.clone();
    let predecessor = peer.known_members().find(|member| member.region == name);
    let incarnation = predecessor.unwrap().incarnation;
    world
        .propose_now(
            site,
            Command::RecordPredecessor(RecordPredecessor { incarnation }),
        )
        .unwrap();

    // The pairing is a second proposal, which may fail. The site must not then look like a restored one.
    assert_eq!(
        world.regions[site].state.fence_reason(),
        Some(FenceReason::Admission)
    );
    world.pair_again(site, &others);

    let state = &world.regions[site].state;
    assert!(state.is_awaiting_its_keys());
    assert_eq!(state.fence_reason(), Some(FenceReason::Admission));

    world.resolve(&others, Vec::new());
    let admitted = member(world.regions[site].region());
    let members = &mut world.resolutions.last_mut().unwrap().motion.members;
    members.push(admitted);
    members.sort_by(|one, other| one.region.cmp(&other.region));

    for here in others.into_iter().chain([site]) {
        (0..world.resolutions.len()).for_each(|_| world.learn_resolution(here));
    }
}
