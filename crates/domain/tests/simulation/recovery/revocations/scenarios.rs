//! Single cases of the merge rule. Region 0 is the old home, region 1 its successor, and region 2 a witness.

use super::permissions::Permission::{self, *};
use super::permissions::{Fixture, PERMISSIONS, create, create_linked_key, inline, policy, put};
use super::{recover, restore};
use crate::released_levels::KEPT_REVOCATIONS_LEVEL;
use crate::simulation::harness::levels::Levels;
use crate::simulation::harness::network::Message;
use crate::simulation::harness::world::World;
use crate::simulation::recovery::failover::promote;
use kms_domain::messages::AnyShipment;
use kms_domain::model::command::{SetAlias, SettleDisputes, SettleLostRevocation};
use kms_domain::model::lost_revocations::Decision;
use kms_domain::model::multi_region::{IdentityRecord, IdentityShipment, Shipment, ShipmentBody};
use kms_domain::model::setting::{Setting, Value};
use kms_domain::vocabulary::{IamId, IamKind};
use kms_domain::{Command, KmsError};
use std::rc::Rc;

fn sites() -> (World, Fixture) {
    Fixture::install(1, Levels::newest(), Some(2))
}

/// Sites whose rows have no histories until they are upgraded.
fn older_sites() -> (World, Fixture) {
    Fixture::install(1, Levels::upgrading_from(KEPT_REVOCATIONS_LEVEL - 1), Some(2))
}

fn fail_over(world: &mut World) {
    promote(world, 0, [1, 2]);
}

fn set_all(world: &mut World, fixture: &Fixture, here: usize, permissions: &[Permission], grants: bool) {
    for permission in permissions {
        fixture.set(world, here, *permission, grants).unwrap();
    }
}

#[track_caller]
fn assert_denied(world: &World, fixture: &Fixture, expected: &[Permission]) {
    for region in &world.regions[..2] {
        let mut denied = PERMISSIONS.to_vec();
        denied.retain(|permission| !fixture.is_given(&region.state, *permission));
        assert_eq!(denied, expected, "in {}", region.name);
        assert!(fixture.admits_bystanders(&region.state));
    }
}

/// The names of the disputed settings, on which both sites must agree.
fn disputes(world: &World) -> Vec<String> {
    let [old, new] = [0, 1].map(|here| {
        let state = &world.regions[here].state;
        let disputes = state
            .disputed_records(None)
            .flat_map(|record| state.disputes_of(record));
        disputes
            .map(|dispute| dispute.setting.to_string())
            .collect::<Vec<_>>()
    });
    assert_eq!(old, new);
    new
}

fn settle_all(world: &mut World, adopts: bool) {
    let state = world.regions[1].state.clone();
    for record in state.disputed_records(None) {
        let command = Command::SettleDisputes(SettleDisputes {
            record,
            setting: None,
            adopts,
        });
        assert!(
            world.propose_now(0, command.clone()).is_err(),
            "a follower settled a dispute"
        );
        world.propose_now(1, command).unwrap();
    }
    world.converge();
    assert!(disputes(world).is_empty());
}

fn delete(world: &mut World, id: IamId) {
    let row = world.regions[0].state.iam_resource(&id).unwrap().ended();
    world
        .propose_now(0, Command::PutIamResource(Box::new(row)))
        .unwrap();
}

#[test]
fn each_removal_survives_an_unrelated_edit_and_a_failback() {
    for permission in PERMISSIONS {
        for is_restored in [false, true] {
            let (mut world, fixture) = sites();
            fixture.set(&mut world, 0, permission, false).unwrap();
            let backup = world.regions[0].state.clone();
            fail_over(&mut world);
            for edited in [InlineAllow, ProtectedPolicy, permission] {
                fixture.edit_something_else(&mut world, 1, edited);
            }

            if is_restored {
                restore(&mut world, 0, &backup);
            }
            recover(&mut world);
            world.give_back(1);
            world.converge();

            assert_denied(&world, &fixture, &[permission]);
            let state = &world.regions[0].state;
            assert!(
                state
                    .iam_resource(&fixture.user)
                    .unwrap()
                    .tags
                    .contains_key("note")
            );
            assert!(state.key(&fixture.protected).unwrap().tags.contains_key("note"));
            let policies = [
                InlineDeny,
                Boundary,
                ManagedPolicy,
                TrustPolicy,
                ProtectedPolicy,
                LinkedPolicy,
            ];
            assert_eq!(
                disputes(&world).len(),
                usize::from(policies.contains(&permission)),
                "{permission:?}"
            );
        }
    }
}

#[test]
fn additions_wait_for_an_operator() {
    let added = [
        InlineAllow,
        InlineDeny,
        Attachment,
        Membership,
        Boundary,
        Device,
        ManagedPolicy,
        TrustPolicy,
        ProtectedPolicy,
        LinkedPolicy,
    ];
    for adopts in [false, true] {
        let (mut world, fixture) = sites();
        set_all(&mut world, &fixture, 0, &added, false);
        world.converge();
        set_all(&mut world, &fixture, 0, &added, true);
        fail_over(&mut world);
        recover(&mut world);
        assert_denied(&world, &fixture, &added);
        assert_eq!(disputes(&world).len(), added.len());

        settle_all(&mut world, adopts);
        assert_denied(&world, &fixture, if adopts { &[] } else { &added });
    }
}

#[test]
fn put_of_the_current_policy_ends_its_dispute() {
    let (mut world, fixture) = sites();
    let policies = [ManagedPolicy, TrustPolicy, ProtectedPolicy, LinkedPolicy];
    set_all(&mut world, &fixture, 0, &policies, false);
    let backup = world.regions[0].state.clone();
    fail_over(&mut world);
    recover(&mut world);
    set_all(&mut world, &fixture, 1, &policies, true);
    world.converge();
    assert_denied(&world, &fixture, &[]);

    // The old backup does not reopen the decision.
    restore(&mut world, 0, &backup);
    recover(&mut world);
    assert_denied(&world, &fixture, &[]);
    assert!(disputes(&world).is_empty());
}

#[test]
fn restored_owner_replaces_a_copy_that_is_merely_older() {
    for (mut world, fixture) in [sites(), older_sites()] {
        set_all(&mut world, &fixture, 0, &[InlineAllow], false);
        world.converge();
        set_all(&mut world, &fixture, 0, &[InlineAllow], true);
        set_all(
            &mut world,
            &fixture,
            0,
            &[Attachment, ProtectedPolicy, KmipUse],
            false,
        );
        let backup = world.regions[0].state.clone();

        world.raise_all(KEPT_REVOCATIONS_LEVEL);
        restore(&mut world, 0, &backup);
        recover(&mut world);
        assert_denied(&world, &fixture, &[Attachment, ProtectedPolicy, KmipUse]);
        assert!(disputes(&world).is_empty());
    }
}

#[test]
fn replaced_policy_keeps_what_both_sides_allow() {
    let (mut world, fixture) = sites();
    put(
        &mut world,
        0,
        fixture.user,
        &inline("narrow"),
        Some(policy("Allow", "BaseB*")),
    )
    .unwrap();
    put(&mut world, 0, fixture.user, &inline("base"), None).unwrap();
    fail_over(&mut world);
    recover(&mut world);
    assert_denied(&world, &fixture, &[InlineDeny]);

    settle_all(&mut world, false);
    assert!(!fixture.user_may(&world.regions[1].state, "BaseDeny"));
}

#[test]
fn deleted_policy_does_not_lock_out_its_users() {
    let (mut world, fixture) = sites();
    set_all(&mut world, &fixture, 0, &[Attachment, Boundary], false);
    world.converge();
    set_all(&mut world, &fixture, 0, &[Boundary], true);
    delete(&mut world, fixture.attached);
    delete(&mut world, fixture.boundary);
    fail_over(&mut world);
    set_all(&mut world, &fixture, 1, &[Attachment], true);

    recover(&mut world);
    assert_denied(&world, &fixture, &[Attachment]);
    assert!(disputes(&world).is_empty());
}

/// The successor cannot know that the policy is in use. Its text is gone, so only a policy without a Deny can be ignored.
#[test]
fn restriction_holds_although_the_successor_deleted_its_policy() {
    for (effect, is_boundary, is_restricted) in [
        ("Deny", false, true),
        ("Allow", true, true),
        ("Allow", false, false),
    ] {
        let (mut world, fixture) = sites();
        let document = (Setting::Policy, policy(effect, "BaseDeny"));
        let id = create(&mut world, IamKind::Policy, "new", &[document]);
        world.converge();

        let (setting, value) = if is_boundary {
            (Setting::Boundary, Value::Reference(id))
        } else {
            (Setting::AttachedPolicy(id), Value::Present)
        };
        put(&mut world, 0, fixture.user, &setting, Some(value)).unwrap();
        fail_over(&mut world);
        let deleted = world.regions[1].state.iam_resource(&id).unwrap().ended();
        let command = Command::PutIamResource(Box::new(deleted));
        world.propose_now(1, command).unwrap();

        recover(&mut world);
        let action = if is_boundary { "BaseBoundary" } else { "BaseDeny" };
        for region in &world.regions[..2] {
            assert_eq!(
                fixture.user_may(&region.state, action),
                !is_restricted,
                "{setting}"
            );
        }

        settle_all(&mut world, false);
        assert_denied(&world, &fixture, &[]);
    }
}

#[test]
fn call_must_be_allowed_with_both_names_of_a_renamed_user() {
    let (mut world, fixture) = sites();
    let by_name = r#"{"Statement":{"Effect":"Allow","Action":"iam:ByName","Resource":"*",
        "Condition":{"StringEquals":{"aws:username":"app"}}}}"#;
    let by_name = Some(Value::Policy(by_name.into()));
    put(&mut world, 0, fixture.user, &inline("by-name"), by_name).unwrap();
    world.converge();

    let name = Some(Value::Text("/former-app".into()));
    put(&mut world, 0, fixture.user, &Setting::Name, name).unwrap();
    fail_over(&mut world);
    assert!(fixture.access_key_may(&world.regions[1].state, "ByName"));

    recover(&mut world);
    assert_eq!(disputes(&world), ["name"]);
    for region in &world.regions[..2] {
        assert!(!fixture.access_key_may(&region.state, "ByName"));
        assert!(fixture.access_key_may(&region.state, "BaseBystander"));
    }

    settle_all(&mut world, false);
    assert!(fixture.access_key_may(&world.regions[0].state, "ByName"));
}

#[test]
fn device_of_an_unknown_user_waits_for_an_operator() {
    let (mut world, _) = sites();
    let device = Setting::Device([9; 32], "db".parse().unwrap());
    create(&mut world, IamKind::User, "new", &[(device, Value::Present)]);
    fail_over(&mut world);
    recover(&mut world);
    assert_eq!(world.regions[0].state.kmip_devices([9; 32]).count(), 0);

    settle_all(&mut world, true);
    assert_eq!(world.regions[0].state.kmip_devices([9; 32]).count(), 1);
}

#[test]
fn returned_tag_is_enforced_even_if_the_successor_changed_it_too() {
    for have_both_changed in [false, true] {
        let (mut world, fixture) = sites();
        let deny = r#"{"Statement":{"Effect":"Deny","Action":"iam:BaseDeny","Resource":"*",
            "Condition":{"StringEquals":{"aws:PrincipalTag/team":"old"}}}}"#;
        put(
            &mut world,
            0,
            fixture.user,
            &inline("by-tag"),
            Some(Value::Policy(deny.into())),
        )
        .unwrap();
        world.converge();

        let tag = Setting::Tag("team".into());
        put(&mut world, 0, fixture.user, &tag, Some(Value::Text("old".into()))).unwrap();
        fail_over(&mut world);
        if have_both_changed {
            put(&mut world, 1, fixture.user, &tag, Some(Value::Text("new".into()))).unwrap();
        }

        recover(&mut world);
        assert_denied(&world, &fixture, &[InlineDeny]);
        assert_eq!(disputes(&world), ["tag:team"]);
    }
}

#[test]
fn moved_alias_follows_unless_the_successor_moved_it_too() {
    for have_both_changed in [false, true] {
        let (mut world, fixture) = sites();
        let targets = [create_linked_key(&mut world), create_linked_key(&mut world)];
        let alias = |key| SetAlias {
            alias: "alias/app".parse().unwrap(),
            key,
        };
        world
            .propose_now(0, Command::CreateAlias(alias(fixture.linked)))
            .unwrap();
        world.converge();

        world
            .propose_now(0, Command::UpdateAlias(alias(targets[0])))
            .unwrap();
        fail_over(&mut world);
        if have_both_changed {
            world
                .propose_now(1, Command::UpdateAlias(alias(targets[1])))
                .unwrap();
        }

        recover(&mut world);
        let expected = targets[usize::from(have_both_changed)];
        for region in &world.regions[..2] {
            assert_eq!(
                region.state.aliases_of_key(&expected).count(),
                1,
                "in {}",
                region.name
            );
        }
        assert_eq!(disputes(&world).len(), usize::from(have_both_changed));
    }
}

#[test]
fn fenced_region_revokes_but_does_not_grant() {
    for rounds in 0..2 {
        let (mut world, fixture) = sites();
        set_all(&mut world, &fixture, 0, &[InlineDeny], false);
        let backup = world.regions[0].state.clone();
        set_all(&mut world, &fixture, 0, &[Attachment, Membership], false);
        world.converge();

        restore(&mut world, 0, &backup);
        (0..rounds).for_each(|_| world.learn_resolution(0));
        set_all(&mut world, &fixture, 0, &[InlineAllow, AccessKey], false);
        for permission in [InlineAllow, InlineDeny, AccessKey] {
            let result = fixture.set(&mut world, 0, permission, true);
            assert!(
                matches!(result, Err(KmsError::IdentityConflict(_))),
                "{permission:?}: {result:?}"
            );
        }

        recover(&mut world);
        assert_denied(
            &world,
            &fixture,
            &[InlineAllow, InlineDeny, Attachment, Membership, AccessKey],
        );
    }
}

#[test]
fn removal_survives_more_edits_than_a_history_lists() {
    let (mut world, fixture) = sites();
    set_all(&mut world, &fixture, 0, &[InlineAllow], false);
    for number in 0..200 {
        for value in [Some(Value::Text("x".into())), None] {
            put(
                &mut world,
                0,
                fixture.user,
                &Setting::Tag(number.to_string()),
                value,
            )
            .unwrap();
        }
    }
    fail_over(&mut world);
    fixture.edit_something_else(&mut world, 1, InlineAllow);

    recover(&mut world);
    assert_denied(&world, &fixture, &[InlineAllow]);
}

#[test]
fn removal_from_before_an_upgrade_survives() {
    let (mut world, fixture) = older_sites();
    set_all(
        &mut world,
        &fixture,
        0,
        &[InlineAllow, ProtectedPolicy, KmipValue],
        false,
    );
    world.raise_all(KEPT_REVOCATIONS_LEVEL);
    fail_over(&mut world);
    fixture.edit_something_else(&mut world, 1, InlineAllow);

    recover(&mut world);
    assert_denied(&world, &fixture, &[InlineAllow, ProtectedPolicy, KmipValue]);
}

/// Delivers the due records as an earlier release did to a region that could not store their histories.
fn deliver_without_histories(world: &mut World, from: usize, to: usize) {
    world.drive_all(from, to);
    while let Some(mut message) = world.network.next(&mut world.prng) {
        if let Message::Shipment { shipment, .. } = &mut message {
            match Rc::make_mut(shipment) {
                AnyShipment::Key(Shipment {
                    body: ShipmentBody::Record { record, .. },
                    ..
                }) => record.history = None,
                AnyShipment::Identity(IdentityShipment {
                    record: IdentityRecord::IamResource(row),
                    ..
                }) => row.history = None,
                _ => {}
            }
        }
        world.arrive(message);
    }

    world.commit_all(to);
    world.settle_network();
    assert_eq!(world.regions[from].state.outbox_len(), 0);
}

#[test]
fn old_backup_does_not_replace_rows_that_arrived_without_a_history() {
    let (mut world, fixture) = older_sites();
    world.raise_level(0, KEPT_REVOCATIONS_LEVEL);
    set_all(&mut world, &fixture, 0, &[InlineAllow, ProtectedPolicy], false);
    let backup = world.regions[0].state.clone();
    set_all(&mut world, &fixture, 0, &[InlineAllow, ProtectedPolicy], true);
    set_all(&mut world, &fixture, 0, &[Attachment], false);
    deliver_without_histories(&mut world, 0, 1);

    world.raise_all(KEPT_REVOCATIONS_LEVEL);
    restore(&mut world, 0, &backup);
    recover(&mut world);
    assert_denied(&world, &fixture, &[Attachment]);
    assert!(disputes(&world).is_empty());
}

#[test]
fn lost_revocations_that_are_applied_behind_the_fence_reach_the_partner() {
    let (mut world, fixture) = sites();
    let backup = world.regions[0].state.clone();
    let removed = PERMISSIONS;
    set_all(&mut world, &fixture, 0, &removed, false);
    let lost = backup.revocations_until(&world.regions[0].state);
    assert_eq!(lost.len(), removed.len());

    restore(&mut world, 0, &backup);
    let region = &mut world.regions[0];
    let undecided = lost.into_iter().map(|lost| (lost, Some(Decision::Undecided)));
    region.state.store_lost_revocations(undecided.collect());
    // A recorded log cannot produce these rows, so it continues from a snapshot that has them.
    region.restores.insert(region.log.len(), region.state.clone());
    for id in 1..=removed.len() as u64 {
        let command = SettleLostRevocation { id, applies: true };
        world
            .propose_now(0, Command::SettleLostRevocation(command))
            .unwrap();
    }

    recover(&mut world);
    assert_denied(&world, &fixture, &removed);
    assert!(disputes(&world).is_empty());
}

#[test]
fn fenced_region_does_not_lift_a_disputed_deny() {
    let (mut world, fixture) = sites();
    let setting = inline("base");
    put(
        &mut world,
        0,
        fixture.user,
        &setting,
        Some(policy("Deny", "Attachment")),
    )
    .unwrap();
    fail_over(&mut world);
    recover(&mut world);
    let backup = world.regions[1].state.clone();
    restore(&mut world, 1, &backup);

    let mut row = backup.iam_resource(&fixture.user).unwrap().as_ref().clone();
    row.set(&setting, None);
    let result = world.propose_now(1, Command::PutIamResource(Box::new(row)));
    assert!(matches!(result, Err(KmsError::IdentityConflict(_))), "{result:?}");
}

#[test]
fn discard_does_not_keep_the_attachment_of_a_deleted_policy() {
    let (mut world, fixture) = sites();
    let document = [(Setting::Policy, policy("Deny", "BaseDeny"))];
    let deny = create(&mut world, IamKind::Policy, "deny", &document);
    world.converge();
    delete(&mut world, deny);
    fail_over(&mut world);
    let attachment = Setting::AttachedPolicy(deny);
    put(&mut world, 1, fixture.user, &attachment, Some(Value::Present)).unwrap();
    recover(&mut world);

    let discard = SettleDisputes {
        record: world.regions[1].state.disputed_records(None).next().unwrap(),
        setting: None,
        adopts: false,
    };
    let result = world.propose_now(1, Command::SettleDisputes(discard));
    assert!(matches!(result, Err(KmsError::Validation(_))), "{result:?}");

    settle_all(&mut world, true);
    assert_denied(&world, &fixture, &[]);
}

#[test]
fn tag_of_a_user_is_merged_without_regard_to_case() {
    let tag = |key: &str| Setting::Tag(key.into());
    let text = |value: &str| Value::Text(value.into());
    for (key, returned) in [("team", None), ("TEAM", Some("old"))] {
        let (mut world, fixture) = sites();
        put(&mut world, 0, fixture.user, &tag("team"), Some(text("first"))).unwrap();
        world.converge();
        put(&mut world, 0, fixture.user, &tag(key), returned.map(text)).unwrap();
        fail_over(&mut world);
        put(&mut world, 1, fixture.user, &tag("Team"), Some(text("new"))).unwrap();
        recover(&mut world);
        assert_eq!(disputes(&world), ["tag:Team"]);

        settle_all(&mut world, true);
        let user = world.regions[1].state.iam_resource(&fixture.user).unwrap();
        assert_eq!(
            Vec::from_iter(user.tags.values().map(String::as_str)),
            Vec::from_iter(returned)
        );
    }
}

#[test]
fn restore_lists_a_permission_whose_addition_alone_has_replicated() {
    let (mut world, fixture) = sites();
    set_all(&mut world, &fixture, 0, &[InlineAllow, ProtectedPolicy], false);
    let backup = world.regions[0].state.clone();
    set_all(&mut world, &fixture, 0, &[InlineAllow, ProtectedPolicy], true);
    world.converge();

    set_all(&mut world, &fixture, 0, &[InlineAllow, ProtectedPolicy], false);
    assert_eq!(backup.revocations_until(&world.regions[0].state).len(), 2);
    world.converge();
    assert_eq!(backup.revocations_until(&world.regions[0].state), []);
}
