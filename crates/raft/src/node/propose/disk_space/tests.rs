use std::collections::BTreeSet;

use kms_domain::model::command::{PutKeyPolicy, SetAccessKeyStatus, TagResource, UpdateKeyDescription};
use kms_domain::model::iam::IamResource;
use kms_domain::model::key::KeyName;
use kms_domain::model::rows::Row;
use kms_domain::vocabulary::{IamId, IamKind, KeyId, Timestamp};
use kms_domain::{Command, State};

use super::*;
use crate::type_config::{Member, Membership};

fn members(sets: &[&[NodeId]]) -> StoredMembership {
    let sets: Vec<BTreeSet<NodeId>> = sets.iter().map(|ids| ids.iter().copied().collect()).collect();
    let nodes: BTreeMap<NodeId, Member> = sets
        .iter()
        .flatten()
        .map(|id| (*id, Member::unidentified("127.0.0.1:1")))
        .collect();
    StoredMembership::new(None, Membership::new(sets, nodes).unwrap())
}

fn full() -> Option<pb::FullDisk> {
    Some(pb::FullDisk {
        folder: "/data".to_owned(),
        ..Default::default()
    })
}

fn used_up() -> Option<pb::FullDisk> {
    full().map(|disk| pb::FullDisk {
        refuses_proposals: true,
        ..disk
    })
}

#[test]
fn writes_are_limited_only_when_no_majority_has_space() {
    let region = members(&[&[1, 2, 3]]);
    let cases = [
        (vec![(1, None), (2, None), (3, used_up())], Writable::Everything),
        (vec![(1, None), (2, full()), (3, full())], Writable::Revocations),
        // Node 3 is down, so both others must accept every entry.
        (vec![(1, None), (2, full())], Writable::Revocations),
        (
            vec![(1, full()), (2, used_up()), (3, used_up())],
            Writable::Accepted,
        ),
        // A new leader that has no reports yet.
        (vec![(1, full())], Writable::Everything),
    ];
    for (disks, expected) in cases {
        let disks = Disks::from_iter(disks);
        assert_eq!(writable_by_majority(&region, &disks), expected, "{disks:?}");
    }
}

#[test]
fn joint_membership_needs_space_in_both_majorities() {
    let joint = members(&[&[1, 2, 3], &[3, 4, 5]]);
    let disks = Disks::from([(1, None), (2, None), (3, None), (4, full()), (5, full())]);
    assert_eq!(writable_by_majority(&joint, &disks), Writable::Revocations);
}

#[test]
fn only_revocations_may_use_reserved_space() {
    let account = "111122223333".parse().unwrap();
    let key = KeyName {
        account,
        key_id: "1234abcd-12ab-34cd-56ef-1234567890ab".parse::<KeyId>().unwrap(),
    };
    let access_key = |enabled| {
        Command::SetAccessKeyStatus(SetAccessKeyStatus {
            id: "AKIAIOSFODNN7EXAMPLE".parse().unwrap(),
            enabled,
        })
    };
    let description = UpdateKeyDescription {
        key,
        description: String::new(),
    };
    let tags = [("team".to_owned(), "red".to_owned())].into();
    let cases = [
        (Command::DisableKey(key), true),
        (Command::DisableKeyRotation(key), true),
        (Command::TagResource(TagResource { key, tags }), false),
        (Command::EnableKey(key), false),
        (Command::CancelKeyDeletion(key), false),
        (Command::UpdateKeyDescription(description), false),
        (access_key(false), true),
        (access_key(true), false),
    ];
    for (command, expected) in cases {
        let accepted = revocations::space_needed(&State::default(), &command, 200) < Writable::Everything;
        assert_eq!(accepted, expected, "{command:?}");
    }
}

#[test]
fn policy_changes_need_more_reserved_space_than_removals() {
    let key = KeyName {
        account: "111122223333".parse().unwrap(),
        key_id: "1234abcd-12ab-34cd-56ef-1234567890ab".parse().unwrap(),
    };
    let id = IamId::from_random(IamKind::User, [1; 17]);
    let without_policy = IamResource::new(id, key.account, "app", Timestamp(1), "us-east-1".parse().unwrap());
    let with_policy = IamResource {
        inline_policies: [("own".to_owned(), "{}".into())].into(),
        ..without_policy.clone()
    };
    let state = State::from_rows([Row::IamResource(Arc::new(with_policy.clone()))]);
    let of_policy = [Writable::SmallRevocations, Writable::Revocations];
    let policy = String::new();
    for (command, expected) in [
        (Command::PutKeyPolicy(PutKeyPolicy { key, policy }), of_policy),
        (Command::PutIamResource(with_policy.into()), of_policy),
        (
            Command::PutIamResource(without_policy.into()),
            [Writable::Removals; 2],
        ),
        (Command::DisableKey(key), [Writable::Removals; 2]),
    ] {
        let needed = [500, 30_000].map(|bytes| revocations::space_needed(&state, &command, bytes));
        assert_eq!(needed, expected, "{command:?}");
    }
}
