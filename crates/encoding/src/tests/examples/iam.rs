//! Example values for IAM resources, grants and blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kms_domain::model::command::RecordLastUses;
use kms_domain::model::command::{
    CreateAccessKey, DisableLinkedKey, EndGrant, RestoreBlocks, UpdatePeerBlocks,
};
use kms_domain::model::grant::{Grant, GrantConstraint, GrantPrincipal};
use kms_domain::model::history::{Dispute, DisputeKind, Edit, History, LastEdit};
use kms_domain::model::iam::{IamResource, PolicyVersion, Provider, ProviderKeys};
use kms_domain::model::identity::{AccessKey, AccessKeyStatus, Creator};
use kms_domain::model::identity::{Block, IdentityId};
use kms_domain::model::last_use::LastUse;
use kms_domain::model::multi_region::SharedDisable;
use kms_domain::model::multi_region::{IdentityRecord, IdentityShipment};
use kms_domain::model::peer_blocks::PeerBlock;
use kms_domain::model::rows::Answer;
use kms_domain::model::setting::{Setting, Value};
use kms_domain::vocabulary::{AccessKeyId, GrantId, GrantOperation, IamId, IamKind, Incarnation};
use kms_domain::{Command, Guard, Proposal, Reply, Row};

use super::{NOW, account, incarnation, key, other_region, principal, proposal, region, tags, wrapped};

fn id(kind: IamKind) -> IamId {
    IamId::from_random(kind, [0x91; 17])
}

fn resource(kind: IamKind) -> IamResource {
    IamResource {
        path: "/division/".to_owned(),
        revision: 7,
        changed: 6,
        ..IamResource::new(id(kind), account(), "Zoe", NOW, region())
    }
}

fn user() -> IamResource {
    IamResource {
        tags: tags(),
        inline_policies: BTreeMap::from([("own".to_owned(), "{}".into())]),
        attached_policies: BTreeSet::from([id(IamKind::Policy)]),
        boundary: Some(id(IamKind::Policy)),
        groups: BTreeSet::from([id(IamKind::Group)]),
        ..resource(IamKind::User)
    }
}

fn disputed_user() -> IamResource {
    let edit = Edit {
        author: incarnation(),
        revision: 9,
    };
    let history = History {
        base: 3,
        known: vec![edit],
        last_edits: vec![LastEdit {
            setting: 7,
            edit,
            moves_alias: true,
        }],
        dropped: vec![edit],
        disputes: vec![Dispute {
            setting: Setting::InlinePolicy("deny".into()),
            value: Some(Value::Policy("{}".into())),
            region: other_region(),
            edit,
            kind: DisputeKind::Enforced,
        }],
    };
    IamResource {
        history: Some(history.shared()),
        ..user()
    }
}

fn role() -> IamResource {
    IamResource {
        description: "for jobs".to_owned(),
        trust: Some("{}".into()),
        session_seconds_max: 3_600,
        ..resource(IamKind::Role)
    }
}

fn policy() -> IamResource {
    let version = PolicyVersion {
        document: "{}".into(),
        creation_date: NOW,
    };
    IamResource {
        versions: BTreeMap::from([(2, version)]),
        default_version: 2,
        last_version: 3,
        ..resource(IamKind::Policy)
    }
}

fn provider() -> IamResource {
    let provider = Provider {
        client_ids: BTreeSet::from(["sts.amazonaws.com".to_owned()]),
        thumbprints: vec!["ab".repeat(20)],
        key_set: "{}".to_owned(),
    };
    IamResource {
        path: "/".to_owned(),
        provider: Some(provider),
        ..resource(IamKind::Provider)
    }
}

fn provider_keys() -> ProviderKeys {
    ProviderKeys {
        id: id(IamKind::Provider),
        key_set: r#"{"keys":[]}"#.to_owned(),
        fetched: NOW,
    }
}

fn last_use() -> LastUse {
    LastUse {
        of: block().of,
        at: NOW,
        region: region(),
        service: "kms".to_owned(),
    }
}

fn peer_block() -> PeerBlock {
    PeerBlock {
        region: other_region(),
        tag: [0x7a; 32],
        incarnation: Incarnation([0x1c; 16]),
        block: block(),
        is_lifted: false,
    }
}

fn block() -> Block {
    Block {
        of: IdentityId::AccessKey(access_key().id),
        reason: "INC-4211".to_owned(),
        operator: "carol".to_owned(),
        since: NOW,
        all_regions: false,
    }
}

pub(super) fn grant() -> Grant {
    Grant {
        key: key(),
        id: GrantId([0x92; 32]),
        name: "backup".to_owned(),
        creation_date: NOW,
        grantee: GrantPrincipal {
            arn: principal().to_string(),
            id: Some(id(IamKind::User)),
        },
        retiring: Some(GrantPrincipal {
            arn: "backup.amazonaws.com".to_owned(),
            id: None,
        }),
        issuing_account: account(),
        operations: BTreeSet::from([GrantOperation::Encrypt, GrantOperation::RetireGrant]),
        constraint: Some(GrantConstraint {
            is_subset: true,
            context: tags(),
        }),
    }
}

fn access_key() -> AccessKey {
    AccessKey {
        id: AccessKeyId::from_random([0x83; 10]),
        principal: principal(),
        status: AccessKeyStatus::Active,
        creation_date: NOW,
        home: region(),
        revision: 5,
        secret: Some(wrapped()),
        user: Some(id(IamKind::User)),
        creator: None,
        deactivations: Vec::new(),
        disputes: Vec::new(),
    }
}

fn creator() -> Creator {
    Creator {
        principal: principal(),
        access_key: Some(AccessKeyId::from_random([0x84; 10])),
    }
}

pub(super) fn iam_commands() -> Vec<(&'static str, Command)> {
    let create = CreateAccessKey {
        id: access_key().id,
        principal: principal(),
        secret: wrapped(),
        user: Some(id(IamKind::User)),
        creator: None,
    };
    let shipped = IdentityShipment {
        from: region(),
        from_incarnation: incarnation(),
        to: other_region(),
        lost_home: None,
        record: IdentityRecord::IamResource(Box::new(user())),
    };
    let end = EndGrant {
        key: key(),
        id: grant().id,
    };
    vec![
        ("put-iam-resource", Command::PutIamResource(Box::new(role()))),
        ("create-grant", Command::CreateGrant(Box::new(grant()))),
        ("end-grant", Command::EndGrant(end)),
        ("block-identity", Command::BlockIdentity(Box::new(block()))),
        ("lift-blocks", Command::LiftBlocks(block().of)),
        (
            "block-in-all-regions",
            Command::BlockIdentity(Box::new(Block {
                all_regions: true,
                ..block()
            })),
        ),
        (
            "disable-linked-key",
            Command::DisableLinkedKey(DisableLinkedKey {
                key: grant().key,
                reported: vec![SharedDisable {
                    region: other_region(),
                    at: NOW,
                }],
            }),
        ),
        ("unblock-identity", Command::UnblockIdentity(block().of)),
        (
            "record-last-uses",
            Command::RecordLastUses(RecordLastUses {
                uses: vec![last_use()],
            }),
        ),
        (
            "update-peer-blocks",
            Command::UpdatePeerBlocks(UpdatePeerBlocks {
                region: other_region(),
                store: vec![peer_block()],
                discard: vec![[0x7b; 32]],
            }),
        ),
        (
            "restore-blocks",
            Command::RestoreBlocks(RestoreBlocks {
                blocks: vec![block()],
            }),
        ),
        (
            "put-provider-keys",
            Command::PutProviderKeys(Box::new(provider_keys())),
        ),
        (
            "create-access-key-with-creator",
            Command::CreateAccessKey(Box::new(CreateAccessKey {
                creator: Some(creator()),
                ..create.clone()
            })),
        ),
        (
            "create-access-key-of-user",
            Command::CreateAccessKey(Box::new(create)),
        ),
        (
            "accept-identity-iam-resource",
            Command::AcceptIdentity(Box::new(shipped)),
        ),
    ]
}

/// A log entry whose guard names IAM resources.
pub(super) fn guarded_by_policies() -> (&'static str, Proposal) {
    let end = proposal(Command::DeleteAccount(account()));
    let guard = Guard {
        accounts: vec![(account(), Some(4))],
        iam: vec![(id(IamKind::User), Some(7)), (id(IamKind::Policy), None)],
        ..end.guard.clone()
    };
    ("guarded-by-policies", Proposal { guard, ..end })
}

pub(super) fn iam_rows() -> Vec<(&'static str, Row)> {
    let answer = Answer {
        principal: principal(),
        operation: "CreateGrant".into(),
        request_id: "2f1e".into(),
        parameters_hash: [0x77; 32],
        reply: Reply::GrantCreated { id: grant().id },
        remembered_at: NOW,
        sequence: 79,
    };
    let outbox = kms_domain::model::rows::OutboxRow {
        peer: other_region(),
        record: IdentityId::IamResource(id(IamKind::User)).into(),
        since: NOW,
        refusal: None,
    };
    vec![
        ("iam-user", Row::IamResource(Arc::new(user()))),
        (
            "iam-group",
            Row::IamResource(Arc::new(resource(IamKind::Group).ended())),
        ),
        ("iam-user-disputed", Row::IamResource(Arc::new(disputed_user()))),
        ("iam-role", Row::IamResource(Arc::new(role()))),
        ("iam-policy", Row::IamResource(Arc::new(policy()))),
        ("grant", Row::Grant(Arc::new(grant()))),
        ("iam-provider", Row::IamResource(Arc::new(provider()))),
        ("provider-keys", Row::ProviderKeys(Arc::new(provider_keys()))),
        ("block", Row::Block(Arc::new(block()))),
        ("last-use", Row::LastUse(Arc::new(last_use()))),
        ("peer-block", Row::PeerBlock(Arc::new(peer_block()))),
        ("access-key-of-user", Row::AccessKey(Arc::new(access_key()))),
        (
            "access-key-with-creator",
            Row::AccessKey(Arc::new(AccessKey {
                creator: Some(creator()),
                ..access_key()
            })),
        ),
        ("answer-grant", Row::Answer(Arc::new(answer))),
        ("outbox-iam-resource", Row::Outbox(Arc::new(outbox))),
    ]
}
