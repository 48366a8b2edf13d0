//! A restore stores the revocations of a later state, and operators settle them.

use super::iam::{access_key, grant, new, put, raise, region_at};
use super::replicating::{pair, peer};
use super::restore::restore;
use super::test_region::{TestRegion, account, set_alias};
use crate::feature_level::{FEATURE_LEVEL, IAM_LEVEL, KEPT_REVOCATIONS_LEVEL};
use crate::model::command::{
    EndGrant, LiftFence, PutKeyPolicy, ScheduleKeyDeletion, SetAccountStatus, SettleLostRevocation,
};
use crate::model::key::KeyName;
use crate::model::lost_revocations::{Decision, Revocation};
use crate::recovery::LOST_REVOCATIONS_MAX;
use crate::vocabulary::IamKind;
use crate::{Command, KeyState, State};

fn restore_to(region: &mut TestRegion, backup: State) {
    let found = backup.revocations_until(&region.state);
    region.state = backup;
    restore(region);
    let undecided = found.into_iter().map(|lost| (lost, Some(Decision::Undecided)));
    region.state.store_lost_revocations(undecided.collect());
}

fn run_all(region: &mut TestRegion, commands: impl IntoIterator<Item = Command>) {
    for command in commands {
        region.run(command).expect("accepted");
    }
}

fn outstanding(region: &TestRegion) -> Vec<u64> {
    region
        .state
        .outstanding_revocations(None)
        .map(|row| row.id)
        .collect()
}

fn settle(id: u64, applies: bool) -> Command {
    Command::SettleLostRevocation(SettleLostRevocation { id, applies })
}

fn apply_all(region: &mut TestRegion) {
    let ids = outstanding(region);
    run_all(region, ids.into_iter().map(|id| settle(id, true)));
    assert!(outstanding(region).is_empty());
}

fn put_policy(key: KeyName, policy: &str) -> Command {
    Command::PutKeyPolicy(PutKeyPolicy {
        key,
        policy: policy.to_owned(),
    })
}

const UNFENCE: Command = Command::LiftFence(LiftFence { alone: true });

#[test]
fn lost_key_revocations_apply_behind_the_fence() {
    let mut region = region_at(FEATURE_LEVEL);
    let deleted = region.create(1);
    let kept = region.create(2);
    let imported = region.create_imported(3);
    region.import(imported, 3).expect("imported");
    region.alias("alias/app", deleted);
    let granted = grant(kept, 1, "");
    run_all(&mut region, [Command::CreateGrant(Box::new(granted.clone()))]);
    let backup = region.state.clone();

    let moved = set_alias("alias/app", kept);
    region.delete_import(imported, 3);
    run_all(
        &mut region,
        [
            Command::UpdateAlias(moved.clone()),
            Command::ScheduleKeyDeletion(ScheduleKeyDeletion {
                key: deleted,
                pending_window_days: 7,
            }),
            Command::EndGrant(EndGrant {
                key: kept,
                id: granted.id,
            }),
            put_policy(kept, "narrow"),
            Command::DisableKey(kept),
            Command::EnableKey(kept),
        ],
    );
    restore_to(&mut region, backup);
    assert_eq!(outstanding(&region).len(), 5);
    apply_all(&mut region);

    assert!(region.state.check_fence().is_err());
    assert_eq!(region.key(deleted).state(), KeyState::Disabled);
    assert_eq!(region.key(imported).state(), KeyState::Disabled);
    assert_eq!(region.key(kept).state(), KeyState::Enabled);
    assert_eq!(&*region.key(kept).policy, "narrow");
    assert!(region.state.grant(&kept, &granted.id).is_none());
    assert_eq!(
        region.state.alias(account(), &moved.alias).map(|row| row.key_id),
        Some(kept.key_id)
    );

    // A partner's record could undo them until the fence is lifted, so their rows stay that long.
    run_all(&mut region, [UNFENCE]);
    region.pulse();
    assert!(region.state.lost_revocations.is_empty());
}

#[test]
fn lost_identity_revocations_apply_in_order_without_additions() {
    let mut region = region_at(IAM_LEVEL - 1);
    run_all(&mut region, [access_key(1, "bob")]);
    raise(&mut region, FEATURE_LEVEL);
    let leaked = region.state.access_keys().next().expect("an access key").id;
    let policy = put(&mut region, &new(IamKind::Policy, 1, "wide")).expect("created");
    let mut user = new(IamKind::User, 2, "alice");
    user.attached_policies.insert(policy.id);
    let mut user = put(&mut region, &user).expect("created");
    let backup = region.state.clone();

    user.attached_policies.clear();
    for (name, effect) in [("allow", "Allow"), ("deny", "Deny")] {
        let text = r#"{"Version":"2012-10-17","Statement":{"Effect":"?","Action":"kms:*","Resource":"*"}}"#;
        user.inline_policies
            .insert(name.into(), text.replace('?', effect).as_str().into());
    }
    put(&mut region, &user).expect("changed");
    put(&mut region, &policy.ended()).expect("deleted");
    run_all(
        &mut region,
        [
            Command::DeleteAccessKey(leaked),
            Command::SetAccountStatus(SetAccountStatus {
                id: account(),
                enabled: false,
            }),
        ],
    );
    let later = region.state.clone();
    restore_to(&mut region, backup);
    assert_eq!(outstanding(&region).len(), 5);
    assert!(region.state.lacks_revocations());
    assert!(region.refusal(UNFENCE).1.contains("(5 left)"));
    apply_all(&mut region);
    assert!(!region.state.lacks_revocations());
    run_all(&mut region, [UNFENCE]);

    assert_eq!(region.state.revocations_until(&later), []);
    let user = region.state.iam_resource(&user.id).expect("the user");
    assert_eq!(user.inline_policies.keys().collect::<Vec<_>>(), ["deny"]);
}

#[test]
fn lost_removal_of_a_tag_can_grant() {
    let mut region = region_at(FEATURE_LEVEL);
    let mut user = new(IamKind::User, 1, "alice");
    user.tags.insert("suspended".into(), "yes".into());
    let mut user = put(&mut region, &user).expect("created");
    let backup = region.state.clone();

    user.tags.clear();
    put(&mut region, &user).expect("changed");
    assert!(backup.revocations_until(&region.state)[0].can_grant(&backup));
}

#[test]
fn newer_resource_with_unreplicated_changes_is_listed() {
    let mut region = region_at(FEATURE_LEVEL);
    let backup = region.state.clone();
    put(&mut region, &new(IamKind::User, 1, "alice")).expect("created");
    assert_eq!(backup.revocations_until(&region.state), []);

    run_all(&mut region, [pair(peer("eu-west-1", 2))]);
    let found = backup.revocations_until(&region.state);
    assert!(found[0].describe(&backup).contains("user/alice"), "{found:?}");
}

#[test]
fn accepted_revocation_of_a_newer_user_outlasts_the_fence() {
    let mut region = region_at(FEATURE_LEVEL);
    run_all(&mut region, [pair(peer("eu-west-1", 2))]);
    let backup = region.state.clone();
    let user = put(&mut region, &new(IamKind::User, 1, "alice")).expect("created");
    put(&mut region, &user.ended()).expect("deleted");
    restore_to(&mut region, backup);

    assert_eq!(outstanding(&region), [1]);
    assert!(region.refusal(UNFENCE).1.contains("(1 left)"));
    run_all(&mut region, [settle(1, true), UNFENCE]);
    region.pulse();

    assert!(outstanding(&region).is_empty());
    let row = region.state.lost_revocation(1).expect("a row");
    assert_eq!(row.decision, Some(Decision::Accepted));
    assert!(row.revocation.describe(&region.state).contains("user/alice"));
}

#[test]
fn lost_policy_never_overwrites_a_newer_one() {
    let mut region = region_at(FEATURE_LEVEL);
    let key = region.create(1);
    let backup = region.state.clone();
    run_all(&mut region, [put_policy(key, "lost")]);
    let found = backup.revocations_until(&region.state);
    region.state = backup;
    restore(&mut region);

    // Only an item that does not hold the fence can meet a newer policy of a single region.
    region
        .state
        .store_lost_revocations(vec![(found[0].clone(), None)]);
    run_all(&mut region, [UNFENCE, put_policy(key, "newer")]);

    assert!(region.refusal(settle(1, true)).1.contains("has changed since"));
    assert_eq!(outstanding(&region), [1]);

    run_all(&mut region, [settle(1, false)]);
    assert!(outstanding(&region).is_empty());
    assert_eq!(&*region.key(key).policy, "newer");
}

#[test]
fn revocation_in_force_is_hidden_and_removed_after_the_fence() {
    let mut region = region_at(FEATURE_LEVEL);
    let key = region.create(1);
    let backup = region.state.clone();
    run_all(&mut region, [Command::DisableKey(key)]);
    restore_to(&mut region, backup);

    run_all(&mut region, [Command::DisableKey(key)]);
    region.pulse();
    assert!(outstanding(&region).is_empty());
    assert!(region.state.lost_revocation(1).is_some());

    run_all(&mut region, [UNFENCE]);
    region.pulse();
    assert!(region.state.lost_revocation(1).is_none());
}

#[test]
fn lost_revocations_are_bounded_and_survive_another_restore() {
    let item = |number: usize| (Revocation::Manual(number.to_string()), None);
    let mut state = region_at(KEPT_REVOCATIONS_LEVEL).state;
    state.store_lost_revocations(vec![item(0), item(1)]);
    state.store_lost_revocations((1..2 * LOST_REVOCATIONS_MAX).map(item).collect());

    assert_eq!(state.lost_revocation(1).expect("a row").revocation, item(0).0);
    assert_eq!(state.lost_revocation(3).expect("a row").revocation, item(2).0);
    let last = state.outstanding_revocations(None).last().expect("a row");
    assert_eq!(last.id, LOST_REVOCATIONS_MAX as u64 + 1);
    assert!(last.revocation.describe(&state).contains("only the first"));
}
