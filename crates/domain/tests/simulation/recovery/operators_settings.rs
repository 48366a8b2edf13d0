//! Commands of operators and of a restored site that no random run sends. The recorded logs need them too.

use super::protected_keys::installation;
use crate::simulation::harness::world::World;
use kms_domain::model::command::{CreateAccount, CreateKey, RecordRestoredCopy, SuspendFailover};
use kms_domain::model::identity::{Block, IdentityId};
use kms_domain::model::key::KeyName;
use kms_domain::model::lost_revocations::{Decision, ListLostRevocations, LostRevocation, Revocation};
use kms_domain::model::protection::ProtectByDefault;
use kms_domain::vocabulary::time::DAY_MS;
use kms_domain::vocabulary::{AccountId, Incarnation, Timestamp};
use kms_domain::{Command, Row};

fn two_sites_and_a_witness() -> World {
    installation(1, 3, Some(2))
}

fn create_account(world: &mut World, id: &str, command: fn(CreateAccount) -> Command) -> AccountId {
    let account = CreateAccount {
        id: id.parse().unwrap(),
        name: format!("account {id}"),
    };
    let id = account.id;
    world.propose_now(0, command(account)).unwrap();
    id
}

#[test]
fn default_protects_every_account_that_has_not_opted_out() {
    let mut world = two_sites_and_a_witness();
    let partners = [world.regions[1].name.clone()].into();
    world
        .propose_now(0, Command::ProtectByDefault(ProtectByDefault { partners }))
        .unwrap();

    let ordinary = create_account(&mut world, "900000000001", Command::CreateAccount);
    let opted_out = create_account(&mut world, "900000000002", Command::CreateUnprotectedAccount);
    for (account, has_copy) in [(ordinary, true), (opted_out, false)] {
        let create = world.ordinary_key(0);
        let name = KeyName {
            account,
            ..create.name
        };
        world
            .propose_now(0, Command::CreateKey(Box::new(CreateKey { name, ..create })))
            .unwrap();

        world.converge();
        assert_eq!(world.regions[1].state.key(&name).is_some(), has_copy, "{account}");
    }
}

#[test]
fn block_in_all_regions_can_be_lifted() {
    let mut world = two_sites_and_a_witness();
    let of = IdentityId::Account(create_account(&mut world, "900000000001", Command::CreateAccount));
    let block = Block {
        of,
        reason: String::new(),
        operator: String::new(),
        since: world.regions[0].clock(world.now_ms),
        all_regions: true,
    };
    world
        .propose_now(0, Command::BlockIdentity(Box::new(block)))
        .unwrap();
    assert!(world.regions[0].state.block(&of).is_some());

    world.propose_now(0, Command::UnblockEverywhere(of)).unwrap();
    assert!(world.regions[0].state.block(&of).is_none());
}

#[test]
fn suspension_of_automatic_failover_can_be_ended_and_repeated() {
    let mut world = two_sites_and_a_witness();
    let tomorrow = Some(Timestamp(world.now_ms + DAY_MS));
    for until in [tomorrow, None, tomorrow] {
        world
            .propose_now(0, Command::SuspendFailover(SuspendFailover { until }))
            .unwrap();
        assert_eq!(world.regions[0].region().failover_suspended_until, until);
    }
}

#[test]
fn site_that_a_restored_copy_has_replaced_is_fenced_by_the_first() {
    let mut world = two_sites_and_a_witness();
    let copies = [Incarnation([1; 16]), Incarnation([2; 16])];
    for incarnation in copies {
        world
            .propose_now(0, Command::RecordRestoredCopy(RecordRestoredCopy { incarnation }))
            .unwrap();

        let region = world.regions[0].region();
        assert!(region.fenced);
        assert_eq!(region.restored_copy, Some(copies[0]));
    }
}

#[test]
fn lost_revocation_that_is_found_twice_is_listed_once() {
    let mut world = two_sites_and_a_witness();
    let item = LostRevocation {
        id: 0,
        revocation: Revocation::Key(world.create_ordinary_key(0).unwrap()),
        decision: Some(Decision::Undecided),
    };

    for compared in [None, Some(world.regions[1].name.clone())] {
        let found = vec![item.clone()];
        world
            .propose_now(
                0,
                Command::ListLostRevocations(ListLostRevocations { found, compared }),
            )
            .unwrap();

        let listed = world.regions[0]
            .state
            .rows()
            .filter(|row| matches!(row, Row::LostRevocation(_)));
        assert_eq!(listed.count(), 1);
    }
}
