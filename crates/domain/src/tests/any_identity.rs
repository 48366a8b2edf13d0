//! Strategies for random identity commands from operators and from other regions, including invalid ones.

use super::any_message::regions;
use super::test_region::material;
use crate::Command;
use crate::model::command::{CreateAccessKey, CreateAccount, EndGrant, SetAccessKeyStatus, SetAccountStatus};
use crate::model::grant::{Grant, GrantPrincipal};
use crate::model::iam::{IamResource, PolicyVersion};
use crate::model::identity::{AccessKeyStatus, AccountStatus, IdentityId};
use crate::model::key::{KeyName, WrappedMaterial};
use crate::model::multi_region::{
    AccessKeyRecord, AccountRecord, IdentityOutcome, IdentityReceipt, IdentityRecord, IdentityShipment,
};
use crate::model::policy_text::PolicyText;
use crate::vocabulary::{
    AccessKeyId, AccountId, GrantId, GrantOperation, IamId, IamKind, Incarnation, Principal, RegionName,
    Timestamp,
};
use proptest::option;
use proptest::prelude::{Just, Strategy, any, prop_oneof};
use proptest::sample::select;
use std::collections::{BTreeMap, BTreeSet};

/// Draws from few accounts, so that commands often affect the same one. The first owns the test keys.
fn accounts() -> impl Strategy<Value = AccountId> {
    select(vec!["111122223333", "222233334444", "333344445555"]).prop_map(|id| id.parse().expect("account"))
}

fn access_keys() -> impl Strategy<Value = AccessKeyId> {
    (0u8..4).prop_map(|number| AccessKeyId::from_random([number; 10]))
}

fn users() -> impl Strategy<Value = Principal> {
    let names = select(vec!["user/a", "user/b", "root", "user/a/b"]);
    (accounts(), names).prop_map(|(account, name)| {
        format!("arn:aws:iam::{account}:{name}")
            .parse()
            .expect("principal")
    })
}

/// Secrets wrapped under the region's wrapping key or, occasionally, under another key.
fn secrets() -> impl Strategy<Value = WrappedMaterial> {
    (0u8..4, prop_oneof![9 => Just(1u64), 1 => Just(2)]).prop_map(|(number, wrapping_key)| WrappedMaterial {
        wrapping_key,
        ..material(number).wrapped
    })
}

fn revisions() -> impl Strategy<Value = u64> {
    prop_oneof![20 => 0u64..6, 1 => any::<u64>()]
}

fn records() -> impl Strategy<Value = IdentityRecord<WrappedMaterial>> {
    let account_statuses = select(vec![
        AccountStatus::Active,
        AccountStatus::Disabled,
        AccountStatus::Deleted,
    ]);
    let account = (accounts(), account_statuses, 0u64..2, revisions()).prop_map(
        |(id, status, creation_date, revision)| {
            IdentityRecord::Account(AccountRecord {
                id,
                name: "an account".into(),
                status,
                creation_date: Timestamp(creation_date),
                revision,
                deactivations: Vec::new(),
                opts_out_of_protection: false,
                former_homes: Vec::new(),
                disputed_by: None,
            })
        },
    );
    let statuses = select(vec![
        AccessKeyStatus::Active,
        AccessKeyStatus::Inactive,
        AccessKeyStatus::Deleted,
    ]);
    let parts = (
        access_keys(),
        users(),
        statuses,
        0u64..2,
        revisions(),
        option::weighted(0.8, secrets()),
    );
    let access_key = parts.prop_map(|(id, principal, status, creation_date, revision, secret)| {
        IdentityRecord::AccessKey(AccessKeyRecord {
            id,
            principal,
            status,
            creation_date: Timestamp(creation_date),
            revision,
            secret,
            user: None,
            creator: None,
            deactivations: Vec::new(),
            disputed_by: None,
        })
    });
    let resource = (iam_resources(), revisions())
        .prop_map(|(row, revision)| IdentityRecord::IamResource(Box::new(IamResource { revision, ..row })));
    prop_oneof![account, access_key, resource]
}

/// A few IAM resources of each kind that refer to each other. Some are invalid.
fn iam_resources() -> impl Strategy<Value = IamResource> {
    let names = select(vec!["a", "A", "b", "no name"]);
    let named = proptest::collection::btree_set(iam_ids(), 0..3);
    let parts = (iam_ids(), accounts(), names, named, any::<bool>(), 0u8..8);
    parts.prop_map(|(id, account, name, named, has_policy, is_deleted)| {
        let row = IamResource::new(id, account, name, Timestamp(1), placeholder_home());
        let of = |kind: IamKind| named.iter().copied().filter(move |id| id.kind() == kind);
        let document = || PolicyText::from("{}");
        let row = match id.kind() {
            IamKind::Policy => IamResource {
                versions: BTreeMap::from([(
                    1,
                    PolicyVersion {
                        document: document(),
                        creation_date: Timestamp(1),
                    },
                )]),
                default_version: 1,
                ..row
            },
            kind => IamResource {
                inline_policies: has_policy
                    .then(|| ("own".to_owned(), document()))
                    .into_iter()
                    .collect(),
                attached_policies: of(IamKind::Policy).collect(),
                groups: of(IamKind::Group).filter(|_| kind == IamKind::User).collect(),
                trust: (kind == IamKind::Role).then(document),
                ..row
            },
        };
        if is_deleted == 0 { row.ended() } else { row }
    })
}

/// Skips the id of all zeros, which is also the id of the user derived from the first access key. Real ids are
/// random and never collide like that.
fn iam_ids() -> impl Strategy<Value = IamId> {
    (select(IamKind::ALL.to_vec()), 1u8..4).prop_map(|(kind, number)| IamId::from_random(kind, [number; 17]))
}

/// A placeholder: the region that creates or sends a row determines its home.
fn placeholder_home() -> RegionName {
    "us-east-1".parse().expect("region")
}

/// Commands that create or end a few grants to one grantee.
pub(super) fn grant_commands(keys: impl Strategy<Value = KeyName>) -> impl Strategy<Value = Command> {
    let parts = (keys, 0u8..4, select(vec!["", "named"]), any::<bool>());
    parts.prop_map(|(key, number, name, ends)| {
        let id = GrantId([number; 32]);
        if ends {
            return Command::EndGrant(EndGrant { key, id });
        }
        Command::CreateGrant(Box::new(Grant {
            key,
            id,
            name: name.to_owned(),
            creation_date: Timestamp(1),
            grantee: GrantPrincipal {
                arn: "arn:aws:iam::111122223333:user/a".to_owned(),
                id: None,
            },
            retiring: None,
            issuing_account: key.account,
            operations: BTreeSet::from([GrantOperation::Encrypt]),
            constraint: None,
        }))
    })
}

fn ids() -> impl Strategy<Value = IdentityId> {
    prop_oneof![
        accounts().prop_map(IdentityId::Account),
        access_keys().prop_map(IdentityId::AccessKey),
        iam_ids().prop_map(IdentityId::IamResource),
    ]
}

fn incarnations() -> impl Strategy<Value = Incarnation> {
    prop_oneof![9 => Just(1u8), 1 => Just(9)].prop_map(|incarnation| Incarnation([incarnation; 16]))
}

fn receipts() -> impl Strategy<Value = Command> {
    let outcomes = (revisions(), 0u8..3).prop_map(|(revision, kind)| match kind {
        0 => IdentityOutcome::Adopted { revision },
        1 => IdentityOutcome::Stale { revision },
        _ => IdentityOutcome::Refused { reason: "no".into() },
    });
    let parts = (regions(), incarnations(), ids(), revisions(), outcomes);
    parts.prop_map(|(from, from_incarnation, id, revision, outcome)| {
        Command::NoteIdentityReceipt(Box::new(IdentityReceipt {
            from,
            from_incarnation,
            id,
            revision,
            outcome,
        }))
    })
}

pub(super) fn identity_messages() -> impl Strategy<Value = Command> {
    let shipments =
        (regions(), incarnations(), regions(), records()).prop_map(|(from, from_incarnation, to, record)| {
            Command::AcceptIdentity(Box::new(IdentityShipment {
                from,
                from_incarnation,
                to,
                lost_home: None,
                record,
            }))
        });
    prop_oneof![3 => shipments, 2 => receipts()]
}

pub(super) fn identity_commands() -> impl Strategy<Value = Command> {
    let names = select(vec![String::new(), "Payroll".to_owned(), "x".repeat(51)]);
    let creations =
        (accounts(), names).prop_map(|(id, name)| Command::CreateAccount(CreateAccount { id, name }));
    let access_key_creations = (access_keys(), users(), secrets()).prop_map(|(id, principal, secret)| {
        Command::CreateAccessKey(Box::new(CreateAccessKey {
            id,
            principal,
            secret,
            user: None,
            creator: None,
        }))
    });
    prop_oneof![
        3 => creations,
        2 => (accounts(), any::<bool>())
            .prop_map(|(id, enabled)| Command::SetAccountStatus(SetAccountStatus { id, enabled })),
        1 => accounts().prop_map(Command::DeleteAccount),
        4 => access_key_creations,
        2 => (access_keys(), any::<bool>())
            .prop_map(|(id, enabled)| Command::SetAccessKeyStatus(SetAccessKeyStatus { id, enabled })),
        1 => access_keys().prop_map(Command::DeleteAccessKey),
        6 => iam_resources().prop_map(|row| Command::PutIamResource(Box::new(row))),
    ]
}
