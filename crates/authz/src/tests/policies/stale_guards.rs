//! Tests that the state machine rejects a change whose permission was revoked between authorization and
//! commit.

use super::Account;
use crate::tests::{USER, access_key_id, context, request, rule};
use crate::{Action, Caller, Resource, Ruling, Session, Verdict};
use IamKind::{Group, Policy, Role, User};
use kms_domain::model::command::{
    CreateAccessKey, DeleteAlias, EndGrant, SetAlias, TagResource, UntagResource,
};
use kms_domain::model::grant::{Grant, GrantPrincipal};
use kms_domain::model::iam::{IamResource, PolicyVersion};
use kms_domain::model::identity::{Block, IdentityId};
use kms_domain::model::key::WrappedMaterial;
use kms_domain::model::policy_text::PolicyText;
use kms_domain::vocabulary::{AccessKeyId, GrantId, GrantOperation, IamId, IamKind, KeyReference, Timestamp};
use kms_domain::{Command, KmsError, Operation};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const SOMETHING_ELSE: &str = r#"{"Effect":"Allow","Action":"kms:ListKeys","Resource":"*"}"#;

fn id(kind: IamKind) -> IamId {
    IamId::from_random(kind, [1; 17])
}

fn allowing(action: &str) -> PolicyText {
    format!(
        r#"{{"Version":"2012-10-17","Statement":{{"Effect":"Allow","Action":"{action}","Resource":"*"}}}}"#
    )
    .into()
}

impl Account {
    /// The user has no permission on the key. A managed policy allows everything in the first of its two
    /// versions, and is attached to a group and a role.
    fn with_fixtures() -> Self {
        let mut account = Self::new();
        account.restrict(SOMETHING_ELSE);
        let user = account.user();
        let new = |kind| IamResource::new(id(kind), user.account, "other", Timestamp(1), user.home.clone());
        let version = |action| PolicyVersion {
            document: allowing(action),
            creation_date: Timestamp(1),
        };
        account.put(IamResource {
            versions: BTreeMap::from([(1, version("*")), (2, version("kms:ListKeys"))]),
            default_version: 1,
            ..new(Policy)
        });
        for kind in [Group, Role] {
            account.put(IamResource {
                attached_policies: BTreeSet::from([id(Policy)]),
                trust: (kind == Role).then(|| "{}".into()),
                ..new(kind)
            });
        }
        account.put(new(User));
        account
    }

    fn edit(&mut self, id: IamId, change: impl FnOnce(&mut IamResource)) {
        let mut row = IamResource::clone(self.state().iam_resource(&id).expect("a row"));
        change(&mut row);
        self.put(row);
    }

    pub(super) fn block(&mut self, of: IdentityId) {
        let (reason, operator, since) = (String::new(), String::new(), Timestamp(1));
        self.identities.run(Command::BlockIdentity(Box::new(Block {
            all_regions: false,
            of,
            reason,
            operator,
            since,
        })));
    }

    fn allow_if(&mut self, condition: &str) {
        self.restrict(&format!(
            r#"{{"Effect":"Allow","Action":"*","Resource":"*","Condition":{condition}}}"#
        ));
    }

    pub(super) fn open_key_to(&mut self, arn: &str) {
        self.put_key_policy(&format!(
            r#"{{"Effect":"Allow","Principal":{{"AWS":"{arn}"}},"Action":"kms:*","Resource":"*"}}"#
        ));
    }

    fn numbered_grant(&self, number: u8) -> Box<Grant> {
        Box::new(Grant {
            key: self.key,
            id: GrantId([number; 32]),
            name: String::new(),
            creation_date: Timestamp(1),
            grantee: GrantPrincipal {
                arn: USER.to_owned(),
                id: Some(self.user().id),
            },
            retiring: None,
            issuing_account: self.key.account,
            operations: BTreeSet::from([GrantOperation::CreateGrant, GrantOperation::Encrypt]),
            constraint: None,
        })
    }

    fn add_grant(&mut self, number: u8) {
        self.identities
            .run(Command::CreateGrant(self.numbered_grant(number)));
    }

    /// Uses CreateGrant because every source of permission can allow it, including another grant.
    fn decide_grant(&self, caller: &Caller) -> (Arc<Ruling>, Command) {
        let key = self
            .state()
            .resolve(self.key.account, &KeyReference::KeyId(self.key.key_id));
        let (context, grant) = (context(caller), self.numbered_grant(9));
        let mut authz_request = request(
            &context,
            Operation::CreateGrant.into(),
            vec![Resource::Key(key.expect("the key"))],
        );
        authz_request.grant = Some(&grant);
        (rule(self.state(), authz_request), Command::CreateGrant(grant))
    }

    fn decide_access_key(&self) -> (Arc<Ruling>, Command) {
        let arn = USER.replace("app", "other");
        let command = Command::CreateAccessKey(Box::new(CreateAccessKey {
            id: AccessKeyId::from_random([8; 10]),
            principal: arn.parse().expect("principal"),
            secret: WrappedMaterial {
                wrapping_key: 1,
                bytes: [0; 40].into(),
            },
            user: Some(id(User)),
            creator: None,
        }));
        let (context, user) = (context(&self.caller()), Resource::Iam(self.key.account, arn));
        (
            rule(
                self.state(),
                request(&context, Action::Iam("CreateAccessKey"), vec![user]),
            ),
            command,
        )
    }
}

type Step = fn(&mut Account);

/// Asserts that the change is applied after an unrelated grant is added, and rejected after `revoke`.
fn race(what: &str, (permit, revoke): (Step, Step), decide: impl Fn(&Account) -> (Arc<Ruling>, Command)) {
    let decided = || {
        let mut account = Account::with_fixtures();
        permit(&mut account);
        let (ruling, command) = decide(&account);
        assert_eq!(ruling.decision.verdict, Verdict::Allow, "{what}");
        let guard = ruling.guard(account.state());
        (account, guard, command)
    };
    let (mut account, guard, command) = decided();
    account.add_grant(2);
    assert_eq!(account.identities.run_under(guard, command), Ok(()), "{what}");

    let (mut account, guard, command) = decided();
    revoke(&mut account);
    assert_eq!(decide(&account).0.decision.verdict, Verdict::Deny, "{what}");
    let before: Vec<_> = account.state().rows().collect();
    assert_eq!(
        account.identities.run_under(guard, command),
        Err(KmsError::StaleGuard),
        "{what}"
    );
    assert!(account.state().rows().eq(before), "{what}");
}

const ATTACH: Step = |it| it.edit(it.user().id, |user| user.attached_policies = [id(Policy)].into());
const JOIN: Step = |it| it.edit(it.user().id, |user| user.groups = [id(Group)].into());
const OTHER_VERSION: Step = |it| it.edit(id(Policy), |policy| policy.default_version = 2);
const BY_TAG: Step = |it| it.allow_if(r#"{"StringEquals":{"aws:ResourceTag/Team":"payroll"}}"#);

/// Ways to give a user a permission and then to revoke it.
const REVOCATIONS: &[(&str, Step, Step)] = &[
    ("inline policy", BY_TAG, |it| it.restrict(SOMETHING_ELSE)),
    ("detached", ATTACH, |it| {
        it.edit(it.user().id, |user| user.attached_policies.clear())
    }),
    ("default version", ATTACH, OTHER_VERSION),
    ("group left", JOIN, |it| {
        it.edit(it.user().id, |user| user.groups.clear())
    }),
    ("detached from the group", JOIN, |it| {
        it.edit(id(Group), |group| group.attached_policies.clear())
    }),
    ("default version of the group's", JOIN, OTHER_VERSION),
    (
        "boundary",
        |it| {
            BY_TAG(it);
            it.edit(it.user().id, |user| user.boundary = Some(id(Policy)));
        },
        OTHER_VERSION,
    ),
    (
        "key policy",
        |it| it.open_key_to(USER),
        |it| it.open_key_to("111122223333"),
    ),
    (
        "grant",
        |it| it.add_grant(1),
        |it| {
            let (key, id) = (it.key, GrantId([1; 32]));
            it.identities.run(Command::EndGrant(EndGrant { key, id }));
        },
    ),
    ("tag changed", BY_TAG, |it| {
        let (key, tags) = (it.key, vec![("Team".into(), "sales".into())]);
        it.identities.run(Command::TagResource(TagResource { key, tags }));
    }),
    ("tag removed", BY_TAG, |it| {
        let (key, tag_keys) = (it.key, vec!["Team".into()]);
        it.identities
            .run(Command::UntagResource(UntagResource { key, tag_keys }));
    }),
    (
        "alias",
        |it| {
            it.allow_if(r#"{"ForAnyValue:StringEquals":{"kms:ResourceAliases":"alias/a"}}"#);
            let (key, alias) = (it.key, "alias/a".parse().expect("alias"));
            it.identities.run(Command::CreateAlias(SetAlias { key, alias }));
        },
        |it| {
            let (account, alias) = (it.key.account, "alias/a".parse().expect("alias"));
            it.identities
                .run(Command::DeleteAlias(DeleteAlias { account, alias }));
        },
    ),
    ("access key", ATTACH, |it| it.identities.set_access_key(false)),
    ("account", ATTACH, |it| it.identities.set_account(false)),
    ("access key blocked", ATTACH, |it| {
        it.block(IdentityId::AccessKey(access_key_id()))
    }),
    ("user blocked", ATTACH, |it| {
        it.block(IdentityId::IamResource(it.user().id))
    }),
];

#[test]
fn guard_goes_stale_on_revocation_but_not_on_new_grant() {
    for (what, permit, revoke) in REVOCATIONS {
        race(what, (*permit, *revoke), |it| it.decide_grant(&it.caller()));
    }
}

#[test]
fn session_guard_goes_stale_when_role_or_origin_changes() {
    let session = Caller::Session(Arc::new(Session {
        id: AccessKeyId::temporary([2; 10]),
        principal: "arn:aws:sts::111122223333:assumed-role/other/s"
            .parse()
            .expect("principal"),
        of: id(Role),
        name: "s".to_owned(),
        policies: Vec::new(),
        managed_policies: Vec::new(),
        inherited: crate::InheritedAttributes {
            origins: vec![IdentityId::AccessKey(access_key_id())],
            ..Default::default()
        },
        tags: BTreeMap::new(),
        federated: None,
        via: None,
        issuer: Default::default(),
        issued_at: Timestamp(1),
        expires_at: Timestamp(9),
    }));
    let ways: [(&str, Step); 4] = [
        ("origin blocked", |it| {
            it.block(IdentityId::AccessKey(access_key_id()))
        }),
        ("default version", OTHER_VERSION),
        ("deleted", |it| it.edit(id(Role), |role| *role = role.ended())),
        ("blocked", |it| it.block(IdentityId::IamResource(id(Role)))),
    ];
    for (what, revoke) in ways {
        race(what, (|_| (), revoke), |it| it.decide_grant(&session));
    }
}

#[test]
fn certificate_guard_goes_stale_when_named_user_is_deleted() {
    let bearer = Caller::Administrator(USER.replace("app", "other").parse().expect("principal"));
    let permit: Step = |it| it.open_key_to(&USER.replace("app", "other"));
    let revoke: Step = |it| it.edit(id(User), |user| *user = user.ended());
    race("deleted", (permit, revoke), |it| it.decide_grant(&bearer));
}

#[test]
fn guard_goes_stale_when_target_user_loses_required_tag() {
    let permit: Step = |it| {
        BY_TAG(it);
        it.edit(id(User), |user| {
            user.tags = [("Team".into(), "payroll".into())].into()
        });
    };
    let revoke: Step = |it| it.edit(id(User), |user| user.tags.clear());
    race("tag", (permit, revoke), Account::decide_access_key);
}

#[test]
fn blocked_user_can_still_be_managed() {
    let mut account = Account::with_fixtures();
    ATTACH(&mut account);
    account.block(IdentityId::IamResource(id(User)));
    let (ruling, command) = account.decide_access_key();
    let guard = ruling.guard(account.state());
    assert_eq!(account.identities.run_under(guard, command), Ok(()));
}
