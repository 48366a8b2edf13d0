//! An account in which each kind of setting decides one call.

use crate::simulation::harness::levels::Levels;
use crate::simulation::harness::model_crypto::wrap;
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use crate::simulation::recovery::kmip_objects::creation;
use kms_authz::{Action, Caller, Context, Parameters, Request, Resource, Verdict, evaluate};
use kms_domain::model::command::{
    CreateAccessKey, CreateAccount, LinkKey, PutKeyPolicy, SetAccessKeyStatus, TagResource,
};
use kms_domain::model::iam::IamResource;
use kms_domain::model::identity::{AccessKeyStatus, IdentityId};
use kms_domain::model::key::KeyName;
use kms_domain::model::kmip::{ChangeKmipObject, KmipObject};
use kms_domain::model::multi_region::RecordId;
use kms_domain::model::setting::{Setting, Value};
use kms_domain::state::Resolved;
use kms_domain::vocabulary::{AccessKeyId, IamId, IamKind, KmipState, Principal};
use kms_domain::{Command, KmsError, Operation, Reply, State};
use std::collections::BTreeSet;

/// A call that is allowed at first, named after the setting that decides it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Permission {
    InlineAllow,
    InlineDeny,
    Attachment,
    Membership,
    Boundary,
    Device,
    ManagedPolicy,
    TrustPolicy,
    AccessKey,
    ProtectedPolicy,
    LinkedPolicy,
    KeyEnabled,
    KmipUse,
    KmipValue,
}

use Permission::*;

pub(super) const PERMISSIONS: [Permission; 14] = [
    InlineAllow,
    InlineDeny,
    Attachment,
    Membership,
    Boundary,
    Device,
    ManagedPolicy,
    TrustPolicy,
    AccessKey,
    ProtectedPolicy,
    LinkedPolicy,
    KeyEnabled,
    KmipUse,
    KmipValue,
];

const USER_ARN: &str = "arn:aws:iam::111122223333:user/app";
const FINGERPRINT: [u8; 32] = [7; 32];

pub(super) struct Fixture {
    pub(super) user: IamId,
    pub(super) attached: IamId,
    group: IamId,
    managed: IamId,
    pub(super) boundary: IamId,
    role: IamId,
    access_key: AccessKeyId,
    pub(super) protected: KeyName,
    pub(super) linked: KeyName,
    revoked_object: KeyName,
    destroyed_object: KeyName,
}

/// An identity-based policy with one statement.
pub(crate) fn policy(effect: &str, action: &str) -> Value {
    Value::Policy(
        format!(r#"{{"Statement":{{"Effect":"{effect}","Action":"iam:{action}","Resource":"*"}}}}"#).into(),
    )
}

pub(crate) fn inline(name: &str) -> Setting {
    Setting::InlinePolicy(name.to_owned())
}

fn trust_policy(allows: bool) -> Value {
    let effect = if allows { "Allow" } else { "Deny" };
    let statement =
        format!(r#"{{"Effect":"{effect}","Principal":{{"AWS":"111122223333"}},"Action":"sts:AssumeRole"}}"#);
    Value::Policy(format!(r#"{{"Statement":{statement}}}"#).into())
}

pub(crate) fn create(world: &mut World, kind: IamKind, name: &str, settings: &[(Setting, Value)]) -> IamId {
    let id = IamId::from_random(kind, world.prng.bytes());
    let home = &world.regions[0];
    let mut row = IamResource::new(
        id,
        world.principal.account(),
        name,
        home.state.log_time(),
        home.name.clone(),
    );
    for (setting, value) in settings {
        row.set(setting, Some(value.clone()));
    }

    world
        .propose_now(0, Command::PutIamResource(Box::new(row)))
        .unwrap();
    id
}

pub(crate) fn put(
    world: &mut World,
    here: usize,
    id: IamId,
    setting: &Setting,
    value: Option<Value>,
) -> Result<Reply, KmsError> {
    let mut row = IamResource::clone(world.regions[here].state.iam_resource(&id).unwrap());
    row.set(setting, value);
    row.close_disputes(setting);
    world.propose_now(here, Command::PutIamResource(Box::new(row)))
}

pub(super) fn create_linked_key(world: &mut World) -> KeyName {
    let Command::CreateKey(create) = world.create_key(0) else {
        unreachable!("create_key returns CreateKey");
    };
    let key = create.name;
    world.propose_now(0, Command::CreateKey(create)).unwrap();
    for there in world.sites().into_iter().skip(1) {
        let command = world.replicate_key(key, world.regions[there].name.clone());
        world.propose_now(0, command).unwrap();
    }
    world.converge();

    for here in world.sites().into_iter().rev() {
        world
            .propose_now(here, Command::LinkKey(LinkKey { key, links: true }))
            .unwrap();
    }
    key
}

pub(crate) fn create_object(world: &mut World) -> KeyName {
    let mut command = creation(world, 0, "");
    command.object.state = KmipState::Active;
    command
        .object
        .regions
        .retain(|region| !world.regions[0].state.is_witness(region));

    let name = command.name;
    world
        .propose_now(0, Command::CreateKmipObject(Box::new(command)))
        .unwrap();
    name
}

pub(crate) fn change_object(state: &State, name: KeyName, change: impl FnOnce(&mut KmipObject)) -> Command {
    let (key, object) = state.kmip_object(&name).unwrap();
    let mut object = object.clone();
    change(&mut object);
    Command::ChangeKmipObject(Box::new(ChangeKmipObject {
        key: name,
        revision: key.revisions.authz,
        object,
    }))
}

fn is_allowed(state: &State, caller: Caller, action: Action, resource: Resource) -> bool {
    let context = Context {
        caller,
        source: [127, 0, 0, 1].into(),
        time: state.log_time(),
        region: state.region().unwrap().name.clone(),
        addressed_region: None,
        is_secure: true,
        user_agent: None,
        services: Default::default(),
    };
    let request = Request {
        context: &context,
        action,
        resources: vec![resource],
        encryption_context: None,
        tags: None,
        parameters: Parameters::NONE,
        grant: None,
    };
    evaluate(state, &request).verdict == Verdict::Allow
}

/// Whether the user `app` may call an IAM action.
pub(crate) fn user_may(state: &State, user: IamId, action: &'static str) -> bool {
    let principal: Principal = USER_ARN.parse().unwrap();
    let account = Resource::Account(principal.account());
    is_allowed(
        state,
        Caller::KmipClient { principal, user },
        Action::Iam(action),
        account,
    )
}

/// A key policy that allows everything, or everything but Decrypt.
pub(crate) fn key_policy(allows_decrypt: bool) -> String {
    let deny = r#"{"Statement":[
        {"Effect":"Allow","Principal":"*","Action":"kms:*","Resource":"*"},
        {"Effect":"Deny","Principal":"*","Action":"kms:Decrypt","Resource":"*"}]}"#;
    if allows_decrypt { "" } else { deny }.to_owned()
}

fn administrator() -> Caller {
    Caller::Administrator("arn:aws:iam::111122223333:user/admin".parse().unwrap())
}

pub(crate) fn may_use(state: &State, name: KeyName, operation: Operation) -> bool {
    let resolved = Resolved {
        key: state.key(&name).unwrap().clone(),
        arn: state.key_arn(&name).unwrap(),
        alias: None,
    };
    is_allowed(state, administrator(), operation.into(), Resource::Key(resolved))
}

impl Fixture {
    /// Returns three converged regions, of which the first manages every row.
    pub(super) fn install(seed: u64, levels: Levels, witness: Option<usize>) -> (World, Self) {
        let mut world = World::with_witness(seed, 3, NetworkQuality::RELIABLE, levels, witness);
        world.form_council();
        let account = CreateAccount {
            id: world.principal.account(),
            name: "test".into(),
        };
        world.propose_now(0, Command::CreateAccount(account)).unwrap();
        world.protect(0, true).unwrap();

        let fixture = Self::create_rows(&mut world);
        for permission in [InlineAllow, Attachment, Membership, Device] {
            fixture.set(&mut world, 0, permission, true).unwrap();
        }
        world.converge();

        assert_eq!(fixture.given(&world.regions[1].state), PERMISSIONS.into());
        (world, fixture)
    }

    fn create_rows(world: &mut World) -> Self {
        let mut managed_policy =
            |name, document| create(world, IamKind::Policy, name, &[(Setting::Policy, document)]);
        let attached = managed_policy("attached", policy("Allow", "Attachment"));
        let managed = managed_policy("managed", policy("Allow", "Managed*"));
        let limit = r#"{"Statement":{"Effect":"Allow","NotAction":"iam:BaseBoundary","Resource":"*"}}"#;
        let boundary = managed_policy("boundary", Value::Policy(limit.into()));

        let settings = [
            (inline("base"), policy("Allow", "Base*")),
            (Setting::AttachedPolicy(managed), Value::Present),
        ];
        let user = create(world, IamKind::User, "app", &settings);
        let access_key = AccessKeyId::from_random(world.prng.bytes());
        let command = CreateAccessKey {
            id: access_key,
            principal: USER_ARN.parse().unwrap(),
            secret: wrap(world.regions[0].region(), &[1; 40]),
            user: Some(user),
            creator: None,
        };
        world
            .propose_now(0, Command::CreateAccessKey(Box::new(command)))
            .unwrap();

        Self {
            user,
            attached,
            managed,
            boundary,
            access_key,
            group: create(
                world,
                IamKind::Group,
                "group",
                &[(inline("own"), policy("Allow", "Membership"))],
            ),
            role: create(
                world,
                IamKind::Role,
                "role",
                &[(Setting::TrustPolicy, trust_policy(true))],
            ),
            protected: world.create_ordinary_key(0).unwrap(),
            linked: create_linked_key(world),
            revoked_object: create_object(world),
            destroyed_object: create_object(world),
        }
    }

    /// The row and the setting that decide the call, unless a status does.
    pub(super) fn setting_of(&self, permission: Permission) -> Option<(RecordId, Setting)> {
        let iam = |id| RecordId::from(IdentityId::IamResource(id));
        Some(match permission {
            InlineAllow => (iam(self.user), inline("allow")),
            InlineDeny => (iam(self.user), inline("deny")),
            Attachment => (iam(self.user), Setting::AttachedPolicy(self.attached)),
            Membership => (iam(self.user), Setting::Group(self.group)),
            Boundary => (iam(self.user), Setting::Boundary),
            Device => (
                iam(self.user),
                Setting::Device(FINGERPRINT, "db".parse().unwrap()),
            ),
            ManagedPolicy => (iam(self.managed), Setting::Policy),
            TrustPolicy => (iam(self.role), Setting::TrustPolicy),
            ProtectedPolicy => (self.protected.into(), Setting::Policy),
            LinkedPolicy => (self.linked.into(), Setting::Policy),
            KmipUse => (self.revoked_object.into(), Setting::KmipState),
            KmipValue => (self.destroyed_object.into(), Setting::KmipState),
            AccessKey | KeyEnabled => return None,
        })
    }

    /// Grants or removes a permission in one region.
    pub(super) fn set(
        &self,
        world: &mut World,
        here: usize,
        permission: Permission,
        grants: bool,
    ) -> Result<Reply, KmsError> {
        let Some((RecordId::Identity(IdentityId::IamResource(id)), setting)) = self.setting_of(permission)
        else {
            let command = self.command(&world.regions[here].state, permission, grants)?;
            return world.propose_now(here, command);
        };

        let value = match permission {
            InlineAllow => grants.then(|| policy("Allow", "InlineAllow")),
            InlineDeny => (!grants).then(|| policy("Deny", "BaseDeny")),
            Boundary => (!grants).then_some(Value::Reference(self.boundary)),
            ManagedPolicy => Some(policy(
                "Allow",
                if grants { "Managed*" } else { "ManagedBystander" },
            )),
            TrustPolicy => Some(trust_policy(grants)),
            _ => grants.then_some(Value::Present),
        };
        put(world, here, id, &setting, value)
    }

    fn command(&self, state: &State, permission: Permission, grants: bool) -> Result<Command, KmsError> {
        let policy = key_policy(grants);

        Ok(match (permission, grants) {
            (AccessKey, enabled) => Command::SetAccessKeyStatus(SetAccessKeyStatus {
                id: self.access_key,
                enabled,
            }),
            (ProtectedPolicy, _) => Command::PutKeyPolicy(PutKeyPolicy {
                key: self.protected,
                policy,
            }),
            (LinkedPolicy, _) => Command::PutKeyPolicy(PutKeyPolicy {
                key: self.linked,
                policy,
            }),
            (KeyEnabled, true) => Command::EnableKey(self.protected),
            (KeyEnabled, false) => Command::DisableKey(self.protected),
            (KmipUse, false) => change_object(state, self.revoked_object, |object| {
                object.state = KmipState::Compromised;
                object.compromise_date = Some(state.log_time());
            }),
            (KmipValue, false) => change_object(state, self.destroyed_object, |object| {
                object.state = KmipState::Destroyed
            }),
            (KmipValue, true) => Command::RecoverKmipObject(self.destroyed_object),
            _ => return Err(KmsError::UnsupportedOperation("a compromise is final".into())),
        })
    }

    /// Tries to change the permission's row in a way that affects no call.
    pub(super) fn edit_something_else(&self, world: &mut World, here: usize, permission: Permission) {
        let text = world.prng.next().to_string();
        let state = &world.regions[here].state;
        let _ = match self.setting_of(permission) {
            Some((RecordId::Identity(IdentityId::IamResource(id)), _)) => put(
                world,
                here,
                id,
                &Setting::Tag("note".into()),
                Some(Value::Text(text)),
            ),
            Some((RecordId::Key(key), Setting::KmipState)) => {
                let command = change_object(state, key, |object| {
                    object.attributes[0].value = text.as_bytes().into()
                });
                world.propose_now(here, command)
            }
            Some((RecordId::Key(key), _)) => world.propose_now(
                here,
                Command::TagResource(TagResource {
                    key,
                    tags: vec![("note".into(), text)],
                }),
            ),
            _ => return,
        };
    }

    pub(super) fn user_may(&self, state: &State, action: &'static str) -> bool {
        user_may(state, self.user, action)
    }

    /// Like [`Fixture::user_may`], for a call that is signed with the user's access key.
    pub(super) fn access_key_may(&self, state: &State, action: &'static str) -> bool {
        let id = self.access_key;
        let principal = state.principal_of(state.access_key(&id).unwrap());
        let account = Resource::Account(principal.account());
        is_allowed(
            state,
            Caller::AccessKey { principal, id },
            Action::Iam(action),
            account,
        )
    }

    pub(super) fn is_given(&self, state: &State, permission: Permission) -> bool {
        match permission {
            InlineAllow => self.user_may(state, "InlineAllow"),
            InlineDeny => self.user_may(state, "BaseDeny"),
            Attachment => self.user_may(state, "Attachment"),
            Membership => self.user_may(state, "Membership"),
            Boundary => self.user_may(state, "BaseBoundary"),
            ManagedPolicy => self.user_may(state, "ManagedPolicy"),
            Device => state.kmip_devices(FINGERPRINT).next().is_some(),
            TrustPolicy => {
                let role = state.iam_resource(&self.role).unwrap();
                is_allowed(
                    state,
                    administrator(),
                    Action::Sts("AssumeRole"),
                    Resource::Role(role.account, role.arn()),
                )
            }
            AccessKey => state.access_key(&self.access_key).unwrap().status == AccessKeyStatus::Active,
            ProtectedPolicy => may_use(state, self.protected, Operation::Decrypt),
            LinkedPolicy => may_use(state, self.linked, Operation::Decrypt),
            KeyEnabled => state.key(&self.protected).unwrap().enabled,
            KmipUse => state.kmip_object(&self.revoked_object).unwrap().1.state == KmipState::Active,
            KmipValue => {
                let key = state.key(&self.destroyed_object).unwrap();
                key.deletion.is_none() && !key.is_disabled_kmip_object()
            }
        }
    }

    pub(super) fn given(&self, state: &State) -> BTreeSet<Permission> {
        PERMISSIONS
            .into_iter()
            .filter(|permission| self.is_given(state, *permission))
            .collect()
    }

    /// Whether the calls that every version of every setting allows are allowed.
    pub(super) fn admits_bystanders(&self, state: &State) -> bool {
        self.user_may(state, "BaseBystander")
            && self.user_may(state, "ManagedBystander")
            && [self.protected, self.linked]
                .iter()
                .all(|key| may_use(state, *key, Operation::Encrypt))
    }
}
