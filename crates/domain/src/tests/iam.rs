//! The integrity rules of users, groups, roles, managed policies and grants.

use super::test_region::{START, TestRegion, material};
use crate::feature_level::{GENERATED_USERS_LEVEL, IAM_LEVEL};
use crate::model::command::{CreateAccessKey, CreateAccount, EndGrant, RaiseFeatureLevel};
use crate::model::grant::{Grant, GrantConstraint, GrantPrincipal};
use crate::model::iam::{ADMINISTRATOR_ACCESS, IamResource, PolicyVersion};
use crate::model::key::KeyName;
use crate::multi_region::identities::home_row::change_home_row;
use crate::multi_region::identities::legacy_users::LegacyUsers;
use crate::vocabulary::{AccessKeyId, AccountId, EncryptionContext, GrantId, GrantOperation, IamId, IamKind};
use crate::{Changes, Command, KmsError, Reply};
use std::collections::{BTreeMap, BTreeSet};

fn account() -> AccountId {
    "111122223333".parse().expect("account")
}

/// Creates a region at this feature level, with one account.
pub(super) fn region_at(level: u32) -> TestRegion {
    let mut region = TestRegion::new();
    raise(&mut region, level);
    let name = "Payroll".to_owned();
    let id = account();
    region
        .run(Command::CreateAccount(CreateAccount { id, name }))
        .expect("created");
    region
}

pub(super) fn raise(region: &mut TestRegion, level: u32) {
    region
        .run(Command::RaiseFeatureLevel(RaiseFeatureLevel { level }))
        .expect("raised");
}

pub(super) fn new(kind: IamKind, number: u8, name: &str) -> IamResource {
    let home = "us-east-1".parse().expect("region");
    let row = IamResource::new(
        IamId::from_random(kind, [number; 17]),
        account(),
        name,
        START,
        home,
    );
    match kind {
        IamKind::Role => IamResource {
            trust: Some("{}".into()),
            ..row
        },
        IamKind::Policy => {
            let document = "{}".into();
            let version = PolicyVersion {
                document,
                creation_date: START,
            };
            IamResource {
                versions: BTreeMap::from([(1, version)]),
                default_version: 1,
                ..row
            }
        }
        _ => row,
    }
}

pub(super) fn put(region: &mut TestRegion, row: &IamResource) -> Result<IamResource, KmsError> {
    region.run(Command::PutIamResource(Box::new(row.clone())))?;
    Ok(IamResource::clone(
        region.state.iam_resource(&row.id).expect("a row"),
    ))
}

pub(super) fn access_key(number: u8, name: &str) -> Command {
    Command::CreateAccessKey(Box::new(CreateAccessKey {
        id: AccessKeyId::from_random([number; 10]),
        principal: format!("arn:aws:iam::111122223333:user/{name}")
            .parse()
            .expect("principal"),
        secret: material(number).wrapped,
        user: None,
        creator: None,
    }))
}

#[test]
fn iam_names_are_unique_ignoring_case() {
    let mut region = region_at(IAM_LEVEL);
    let alice = put(&mut region, &new(IamKind::User, 1, "Alice")).expect("created");
    let taken = put(&mut region, &new(IamKind::User, 2, "aLICE")).expect_err("refused");
    assert_eq!(
        taken,
        KmsError::AlreadyExists("User with name aLICE already exists.".into())
    );
    put(&mut region, &new(IamKind::Role, 2, "alice")).expect("another kind");
    let found = region
        .state
        .iam_named(account(), IamKind::User, "ALICE")
        .expect("found");
    assert_eq!(**found, alice);
    // A user that is recreated under the same name needs a new id.
    put(&mut region, &alice.ended()).expect("deleted");
    assert!(
        region
            .state
            .iam_named(account(), IamKind::User, "alice")
            .is_none()
    );
    assert_eq!(
        put(&mut region, &new(IamKind::User, 1, "Alice")),
        Err(KmsError::StaleGuard)
    );
    put(&mut region, &new(IamKind::User, 3, "alice")).expect("recreated");
}

#[test]
fn change_based_on_an_older_iam_row_is_stale() {
    let mut region = region_at(IAM_LEVEL);
    let read = put(&mut region, &new(IamKind::User, 1, "alice")).expect("created");
    let changed = IamResource {
        path: "/a/".into(),
        ..read.clone()
    };
    put(&mut region, &changed).expect("changed");
    assert_eq!(put(&mut region, &changed), Err(KmsError::StaleGuard));
}

#[test]
fn iam_references_never_dangle() {
    let mut region = region_at(IAM_LEVEL);
    let mut alice = put(&mut region, &new(IamKind::User, 1, "alice")).expect("created");
    for kind in [IamKind::Group, IamKind::Policy] {
        let other = new(kind, 1, "other");
        let named = |alice: &IamResource, is_named: bool| {
            let names = || is_named.then_some(other.id).into_iter().collect::<BTreeSet<_>>();
            match kind {
                IamKind::Group => IamResource {
                    groups: names(),
                    ..alice.clone()
                },
                _ => IamResource {
                    attached_policies: names(),
                    ..alice.clone()
                },
            }
        };
        let absent = put(&mut region, &named(&alice, true)).expect_err("refused");
        assert_eq!(absent.exception(), "NotFoundException");
        let other = put(&mut region, &other).expect("created");
        alice = put(&mut region, &named(&alice, true)).expect("reference added");
        assert_eq!(
            region
                .state
                .iam_referring_to(other.id, other.account, None)
                .count(),
            1
        );
        let used = put(&mut region, &other.ended()).expect_err("refused");
        assert_eq!(used.exception(), "ConflictException");
        alice = put(&mut region, &named(&alice, false)).expect("reference removed");
        put(&mut region, &other.ended()).expect("deleted");
    }
    region.run(access_key(1, "alice")).expect("created");
    assert_eq!(
        put(&mut region, &alice.ended()).expect_err("refused").exception(),
        "ConflictException"
    );
    region
        .run(Command::DeleteAccessKey(AccessKeyId::from_random([1; 10])))
        .expect("deleted");
    put(&mut region, &alice.ended()).expect("deleted");
}

#[test]
fn access_keys_from_before_iam_get_administrator_users() {
    let mut region = region_at(1);
    for (number, name) in [(1, "app"), (2, "app"), (3, "App")] {
        region.run(access_key(number, name)).expect("created");
    }
    raise(&mut region, IAM_LEVEL);
    let user_of = |region: &TestRegion, number: u8| {
        let key = region.state.access_key(&AccessKeyId::from_random([number; 10]));
        let user = key.expect("a row").user.expect("a user");
        IamResource::clone(region.state.iam_resource(&user).expect("its row"))
    };
    let (app, other) = (user_of(&region, 1), user_of(&region, 3));
    assert_eq!(user_of(&region, 2), app);
    // Two users whose names differ only in case stay separate.
    assert_eq!((app.name.as_str(), other.name.as_str()), ("app", "App"));
    for user in [&app, &other] {
        assert!(user.attached_policies.iter().eq(ADMINISTRATOR_ACCESS.id().iter()));
    }
    // A user that an operator's CreateAccessKey creates later is an administrator too. An existing user keeps
    // its permissions.
    region.run(access_key(4, "new")).expect("created");
    assert!(!user_of(&region, 4).attached_policies.is_empty());
    let bob = put(&mut region, &new(IamKind::User, 9, "bob")).expect("created");
    // This access key's id begins with a digit, which sorts before all letters.
    region.run(access_key(0xff, "bob")).expect("created");
    assert_eq!(user_of(&region, 0xff), bob);
    assert_eq!(region.state.access_keys_of_user(bob.id).count(), 1);
    for number in [6, 7] {
        let created = region.run(access_key(number, "bob"));
        assert_eq!(created.is_ok(), number == 6, "a user has two access keys");
    }
}

#[test]
fn stale_access_keys_keep_their_deleted_or_renamed_user() {
    let renamed = |user: &IamResource| IamResource {
        name: "reader".into(),
        attached_policies: BTreeSet::new(),
        ..user.clone()
    };
    for change in [IamResource::ended, renamed] {
        let mut region = region_at(1);
        for number in [1, 2] {
            region.run(access_key(number, "app")).expect("created");
        }
        let stale = region.state.clone();
        raise(&mut region, GENERATED_USERS_LEVEL);
        for key in stale.access_keys() {
            region.run(Command::DeleteAccessKey(key.id)).expect("deleted");
        }
        let user = change(
            region
                .state
                .iam_named(account(), IamKind::User, "app")
                .expect("a user"),
        );
        let user = put(&mut region, &user).expect("changed");
        // The user's id derives from only one of the two keys.
        for key in stale.access_keys() {
            let (mut state, mut changes) = (region.state.clone(), Changes::none());
            LegacyUsers::new(&state, &user.home).give_to(&mut changes, key);
            state.write(changes.into_parts().0);
            assert_eq!(state.access_key(&key.id).expect("a row").user, Some(user.id));
            assert_eq!(**state.iam_resource(&user.id).expect("a row"), user);
        }
    }
}

#[test]
fn stale_second_access_key_keeps_its_deleted_user_without_the_first_key() {
    let generated = |number| IamId::of_access_key(&AccessKeyId::from_random([number; 10]));
    let ordinary = new(IamKind::User, 3, "app");
    // A later user may have taken the name. Of the generated ids, one sorts before the deleted user's.
    for later_id in [None, Some(ordinary.id), Some(generated(0)), Some(generated(3))] {
        let mut home = region_at(1);
        home.run(access_key(2, "app")).expect("created");
        let stale = home.state.access_keys().next().expect("a key").clone();
        let deleted = IamResource {
            id: generated(1),
            ..new(IamKind::User, 1, "app").ended()
        };
        let (mut state, mut arrived) = (region_at(GENERATED_USERS_LEVEL).state, Changes::none());
        change_home_row(&state, &mut arrived, deleted.clone());
        if let Some(id) = later_id {
            let later = IamResource {
                id,
                creation_date: START.plus_days(1),
                ..ordinary.clone()
            };
            change_home_row(&state, &mut arrived, later);
        }
        state.write(arrived.into_parts().0);

        let mut changes = Changes::none();
        LegacyUsers::new(&state, &deleted.home).give_to(&mut changes, &stale);
        state.write(changes.into_parts().0);
        assert_eq!(state.access_key(&stale.id).expect("a row").user, Some(deleted.id));
    }
}

#[test]
fn restore_creates_users_for_access_keys_from_before_iam() {
    let mut region = region_at(IAM_LEVEL - 1);
    region.run(access_key(1, "app")).expect("created");
    super::restore::restore(&mut region);
    let user = region
        .state
        .iam_named(account(), IamKind::User, "app")
        .expect("a user");
    assert!(user.administers());
    assert_eq!(region.state.access_keys_of_user(user.id).count(), 1);
}

pub(super) fn grant(key: KeyName, number: u8, name: &str) -> Grant {
    Grant {
        key,
        id: GrantId([number; 32]),
        name: name.to_owned(),
        creation_date: START,
        grantee: GrantPrincipal {
            arn: "arn:aws:iam::111122223333:user/app".into(),
            id: None,
        },
        retiring: None,
        issuing_account: account(),
        operations: BTreeSet::from([GrantOperation::Encrypt]),
        constraint: None,
    }
}

#[test]
fn named_grant_is_idempotent_and_only_ending_it_stales_guards() {
    let mut region = region_at(IAM_LEVEL);
    let key = region.create(1);
    let revision = |region: &TestRegion| region.state.key(&key).expect("a key").revisions.authz;
    let before = revision(&region);
    let create = |grant: Grant| Command::CreateGrant(Box::new(grant));
    let first = Reply::GrantCreated { id: GrantId([1; 32]) };
    assert_eq!(region.run(create(grant(key, 1, "n"))), Ok(first.clone()));
    assert_eq!(region.run(create(grant(key, 2, "n"))), Ok(first));
    let unnamed = |number| {
        Ok(Reply::GrantCreated {
            id: GrantId([number; 32]),
        })
    };
    assert_eq!(region.run(create(grant(key, 3, ""))), unnamed(3));
    assert_eq!(region.run(create(grant(key, 4, ""))), unnamed(4));
    assert_eq!(
        (region.state.grant_count_on(&key), revision(&region)),
        (3, before)
    );
    let id = GrantId([3; 32]);
    region
        .run(Command::EndGrant(EndGrant { key, id }))
        .expect("ended");
    assert_eq!(
        (region.state.grant_count_on(&key), revision(&region)),
        (2, before + 1)
    );
    let gone = region.refusal(Command::EndGrant(EndGrant { key, id }));
    assert_eq!(gone.0, "NotFoundException");
}

#[test]
fn grant_constraint_matches_an_equal_or_larger_context() {
    let pairs = |names: &[&str]| -> BTreeMap<String, String> {
        names
            .iter()
            .map(|name| ((*name).to_owned(), "v".to_owned()))
            .collect()
    };
    let constraint = |is_subset, names: &[&str]| GrantConstraint {
        is_subset,
        context: pairs(names),
    };
    let fits = |constraint: &GrantConstraint, names: &[&str]| {
        constraint.fits(&EncryptionContext::new(pairs(names)).expect("context"))
    };
    let (exact, at_least) = (constraint(false, &["a"]), constraint(true, &["a"]));
    assert!(fits(&exact, &["a"]) && !fits(&exact, &["a", "b"]) && !fits(&exact, &[]));
    assert!(fits(&at_least, &["a"]) && fits(&at_least, &["a", "b"]) && !fits(&at_least, &["b"]));
    assert!(
        fits(&exact, &["A"]) && fits(&at_least, &["A", "b"]),
        "keys ignore case"
    );
    assert!(exact.is_within(&at_least) && !at_least.is_within(&exact));
    assert!(constraint(true, &["a", "b"]).is_within(&at_least));
    assert!(!constraint(false, &["a", "b"]).is_within(&exact));
}

#[test]
fn built_in_policy_cannot_be_attached_below_its_feature_level() {
    for policy in crate::model::iam::BUILT_IN_POLICIES {
        let mut region = region_at(crate::feature_level::COMMON_POLICIES_LEVEL - 1);
        let user = IamResource {
            attached_policies: policy.id().into_iter().collect(),
            ..new(IamKind::User, 1, "alice")
        };
        let is_attached = put(&mut region, &user).is_ok();
        assert_eq!(
            is_attached,
            region.state.has_level(policy.level),
            "{}",
            policy.name
        );
        if !is_attached {
            raise(&mut region, policy.level);
            put(&mut region, &user).expect("attached");
        }
    }
}

#[test]
fn last_use_keeps_the_newest_and_skips_unknown_identities() {
    use crate::model::command::RecordLastUses;
    use crate::model::identity::IdentityId;
    use crate::model::last_use::{LAST_USES_PER_COMMAND_MAX, LastUse};

    let mut region = region_at(crate::feature_level::FEATURE_LEVEL);
    region.run(access_key(1, "alice")).expect("created");
    let [key, unknown] = [1, 2].map(|number| IdentityId::AccessKey(AccessKeyId::from_random([number; 10])));
    let used = |of, after_ms| LastUse {
        of,
        at: START.plus_ms(after_ms),
        region: "eu-west-1".parse().expect("region"),
        service: "kms".to_owned(),
    };
    let record = |uses| Command::RecordLastUses(RecordLastUses { uses });
    region
        .run(record(vec![used(key, 9), used(key, 5), used(unknown, 5)]))
        .expect("recorded");
    region.run(record(vec![used(key, 7)])).expect("recorded");
    assert_eq!(**region.state.last_use(&key).expect("a row"), used(key, 9));
    assert!(region.state.last_use(&unknown).is_none());
    let too_many = vec![used(key, 10); LAST_USES_PER_COMMAND_MAX + 1];
    assert!(matches!(
        region.run(record(too_many)),
        Err(KmsError::Validation(_))
    ));
}
