//! What the callers of one search act on, and how they observe it.

use crate::simulation::harness::invariants::promises_hold::listed_calls;
use crate::simulation::harness::model_crypto::wrap;
use crate::simulation::harness::world::{NAMES, World};
use crate::simulation::recovery::revocations::permissions::{
    change_object, create, create_object, inline, key_policy, may_use, policy, user_may,
};
use kms_domain::model::command::{
    CreateAccessKey, CreateAccount, DeleteImportedKeyMaterial, EnableKeyRotation, EndGrant, PutKeyPolicy,
    RotateKey, ScheduleKeyDeletion, SetAccessKeyStatus, SetAccountStatus, UpdateKeyDescription,
};
use kms_domain::model::iam::IamResource;
use kms_domain::model::identity::{AccessKeyStatus, AccountStatus, Block, IdentityId};
use kms_domain::model::key::KeyName;
use kms_domain::model::kmip::KmipObject;
use kms_domain::model::multi_region::RecordId;
use kms_domain::model::peer_keys::{ChangePeerKey, KeyChange};
use kms_domain::vocabulary::{AccessKeyId, AccountId, GrantId, IamId, IamKind, KmipState, MaterialId};
use kms_domain::{Command, KeyState, Operation, Proposal, State};
use kms_oracle::{Access, Report, Told};

/// The bytes of the imported key.
const SECRET: [u8; 32] = [9; 32];

/// A caller's request. Its meaning depends on the subject.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Call {
    /// Disables the key or the identity, revokes the grant, or deletes the imported material.
    Revoke,
    /// Enables the key or the identity, or imports the material again.
    Give,
    ScheduleDeletion,
    CancelDeletion,
    Rotate,
    /// Revokes the key's other grant, whose tombstone can merge with the subject's.
    RevokeNeighbour,
}

/// The kinds of [`Subject`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Key,
    RotatedKey,
    ImportedMaterial,
    /// A grant from before its key was protected.
    Grant,
    /// The second of two grants with consecutive ids.
    AdjacentGrant,
    AccessKey,
    Account,
    KeyPolicy,
    UserPolicy,
    MultiRegionKey,
    /// Site 0's own copy of a multi-Region key, as its callers see it at either partner.
    RegionalCopy,
    /// The block of an access key in all regions.
    Block,
    KmipObject,
}

impl Kind {
    /// The calls that a search makes.
    pub(super) const fn calls(self) -> &'static [Call] {
        match self {
            Self::Key => &[
                Call::Revoke,
                Call::Give,
                Call::ScheduleDeletion,
                Call::CancelDeletion,
            ],
            Self::RotatedKey | Self::MultiRegionKey => &[Call::Rotate],
            Self::Grant => &[Call::Revoke],
            Self::AdjacentGrant => &[Call::Revoke, Call::RevokeNeighbour],
            Self::KmipObject => &[Call::Revoke, Call::ScheduleDeletion, Call::CancelDeletion],
            Self::ImportedMaterial
            | Self::AccessKey
            | Self::Account
            | Self::KeyPolicy
            | Self::UserPolicy
            | Self::RegionalCopy
            | Self::Block => &[Call::Revoke, Call::Give],
        }
    }
}

/// The one thing whose promises a search checks. Region 0 has created it.
#[derive(Debug, Clone, Copy)]
pub(super) enum Subject {
    Key(KeyName),
    ImportedMaterial(KeyName),
    Grant(KeyName, GrantId),
    AccessKey(AccessKeyId),
    Account(AccountId),
    KeyPolicy(KeyName),
    UserPolicy(IamId),
    /// It has a replica at each site. Its state is regional, so only its material is promised to survive.
    MultiRegionKey(KeyName),
    RegionalCopy(KeyName),
    Block(AccessKeyId),
    KmipObject(KeyName),
}

impl Subject {
    /// Creates the subject in an account that is not protected yet.
    pub(super) fn create(world: &mut World, kind: Kind) -> Self {
        match kind {
            Kind::Key | Kind::RotatedKey => Self::Key(world.create_ordinary_key(0).unwrap()),
            Kind::ImportedMaterial => {
                let subject = Self::ImportedMaterial(world.create_external_key(0, 0).unwrap());
                assert!(subject.call(world, 0, Call::Give));
                subject
            }
            Kind::Grant => {
                let key = world.create_ordinary_key(0).unwrap();
                Self::Grant(key, world.create_grant(0, key).unwrap())
            }
            Kind::AdjacentGrant => {
                world.protect(0, true).unwrap();
                let key = world.create_ordinary_key(0).unwrap();
                world.create_grant(0, key).unwrap();
                Self::Grant(key, world.create_grant(0, key).unwrap())
            }
            Kind::AccessKey => Self::AccessKey(create_access_key(world)),
            Kind::Account => Self::Account(create_account(world)),
            Kind::KeyPolicy => Self::KeyPolicy(world.create_ordinary_key(0).unwrap()),
            Kind::UserPolicy => {
                create_account(world);
                let settings = [(inline("own"), policy("Allow", "GetUser"))];
                Self::UserPolicy(create(world, IamKind::User, "app", &settings))
            }
            Kind::MultiRegionKey => Self::MultiRegionKey(create_replicated_key(world)),
            Kind::RegionalCopy => Self::RegionalCopy(create_replicated_key(world)),
            Kind::Block => Self::Block(create_access_key(world)),
            Kind::KmipObject => {
                create_account(world);
                Self::KmipObject(create_object(world))
            }
        }
    }

    /// The key, if the subject is part of a protected key.
    pub(super) const fn protected_key(self) -> Option<KeyName> {
        match self {
            Self::Key(key) | Self::ImportedMaterial(key) | Self::Grant(key, _) | Self::KeyPolicy(key) => {
                Some(key)
            }
            _ => None,
        }
    }

    const fn key(self) -> Option<KeyName> {
        match self {
            Self::MultiRegionKey(key) | Self::KmipObject(key) => Some(key),
            _ => self.protected_key(),
        }
    }

    /// Whether another site can give the subject back to one that is restored or recreated.
    pub(super) const fn outlasts_its_site(self) -> bool {
        !matches!(self, Self::RegionalCopy(_) | Self::Block(_))
    }

    /// The access that [`Call::Revoke`] takes away.
    pub(super) const fn access(self) -> Access {
        match self {
            Self::ImportedMaterial(_) => Access::ImportedBytes,
            _ => Access::Use,
        }
    }

    /// What the caller is told by a call that succeeds.
    pub(super) fn told_by(self, call: Call) -> Vec<Told> {
        match call {
            Call::Revoke => vec![Told::Revoked(self.access())],
            Call::Give => vec![Told::Given(self.access())],
            Call::ScheduleDeletion if matches!(self, Self::KmipObject(_)) => {
                vec![Told::Revoked(Access::Existence)]
            }
            Call::ScheduleDeletion => vec![Told::Revoked(Access::Use), Told::Revoked(Access::Existence)],
            Call::CancelDeletion => vec![Told::Given(Access::Existence)],
            Call::Rotate | Call::RevokeNeighbour => Vec::new(),
        }
    }

    /// Whether the call would tell its caller anything new. A repeated disable does, because it has an identity. Writing
    /// the same policy again does not.
    pub(super) fn has_effect(self, call: Call, state: &State) -> bool {
        match (self, call) {
            (_, Call::Give) => self.is_usable(state) == Some(false),
            (Self::KeyPolicy(_) | Self::UserPolicy(_) | Self::KmipObject(_), Call::Revoke) => {
                self.is_usable(state) == Some(true)
            }
            (Self::KmipObject(key), Call::CancelDeletion) => {
                let object = state.key(&key).and_then(|key| key.kmip_object());
                object.is_some_and(KmipObject::is_destroyed)
            }
            _ => true,
        }
    }

    /// Makes a call at `site`, and returns whether it succeeded.
    pub(super) fn call(self, world: &mut World, site: usize, call: Call) -> bool {
        // A fenced node accepts only revocations, and none that would destroy material.
        let is_allowed_while_fenced = call == Call::Revoke && !matches!(self, Self::ImportedMaterial(_));
        if world.regions[site].region().fenced && !is_allowed_while_fenced {
            return false;
        }

        let commands = self.commands(world, site, call);
        !commands.is_empty()
            && commands
                .into_iter()
                .all(|command| world.propose_now(site, command).is_ok())
    }

    fn commands(self, world: &mut World, site: usize, call: Call) -> Vec<Command> {
        let enabled = call == Call::Give;
        let command = match (self, call) {
            (Self::Key(key), Call::Revoke) => Command::DisableKey(key),
            (Self::Key(key), Call::Give) => Command::EnableKey(key),
            (Self::Key(key), Call::ScheduleDeletion) => Command::ScheduleKeyDeletion(ScheduleKeyDeletion {
                key,
                pending_window_days: 7,
            }),
            (Self::Key(key), Call::CancelDeletion) => Command::CancelKeyDeletion(key),
            (Self::Key(key) | Self::MultiRegionKey(key), Call::Rotate) => {
                Command::RotateKeyOnDemand(RotateKey {
                    key,
                    material: world.material(site),
                })
            }
            (Self::ImportedMaterial(key), Call::Revoke) => {
                let material_id = None;
                Command::DeleteImportedKeyMaterial(DeleteImportedKeyMaterial { key, material_id })
            }
            (Self::ImportedMaterial(key), Call::Give) => {
                let held = world.regions[site].state.key(&key).cloned();
                let commands = held.map(|held| world.import_commands(site, &held, &SECRET, None));
                return commands.into_iter().flatten().collect();
            }
            (Self::Grant(key, id), Call::Revoke) => Command::EndGrant(EndGrant { key, id }),
            (Self::Grant(key, own), Call::RevokeNeighbour) => {
                let others = world.regions[site]
                    .state
                    .grants_on(key)
                    .filter(|grant| grant.id != own);
                return others
                    .map(|grant| Command::EndGrant(EndGrant { key, id: grant.id }))
                    .collect();
            }
            (Self::AccessKey(id), Call::Revoke | Call::Give) => {
                Command::SetAccessKeyStatus(SetAccessKeyStatus { id, enabled })
            }
            (Self::Account(id), Call::Revoke | Call::Give) => {
                Command::SetAccountStatus(SetAccountStatus { id, enabled })
            }
            (Self::KeyPolicy(key), Call::Revoke | Call::Give) => Command::PutKeyPolicy(PutKeyPolicy {
                key,
                policy: key_policy(enabled),
            }),
            (Self::UserPolicy(id), Call::Revoke | Call::Give) => {
                let mut row = IamResource::clone(world.regions[site].state.iam_resource(&id).unwrap());
                row.set(&inline("own"), enabled.then(|| policy("Allow", "GetUser")));
                row.close_disputes(&inline("own"));
                Command::PutIamResource(Box::new(row))
            }
            (Self::RegionalCopy(key), Call::Give) if site == 0 => Command::EnableKey(key),
            (Self::RegionalCopy(key), _) if site == 0 => Command::DisableKey(key),
            (Self::RegionalCopy(key), _) => Command::ChangePeerKey(Box::new(ChangePeerKey {
                region: world.regions[0].name.clone(),
                key,
                change: KeyChange {
                    enabled: Some(enabled),
                    ..KeyChange::default()
                },
            })),
            (Self::Block(id), Call::Give) => Command::UnblockEverywhere(IdentityId::AccessKey(id)),
            (Self::Block(id), _) => Command::BlockIdentity(Box::new(Block {
                of: IdentityId::AccessKey(id),
                reason: String::new(),
                operator: String::new(),
                since: world.regions[site].clock(world.now_ms),
                all_regions: true,
            })),
            (Self::KmipObject(key), Call::CancelDeletion) => Command::RecoverKmipObject(key),
            (Self::KmipObject(key), _) => {
                return Vec::from_iter(end_object(&world.regions[site].state, key, call));
            }
            _ => panic!("{self:?} has no call {call:?}"),
        };
        vec![command]
    }

    /// The material with which a site would encrypt now.
    pub(super) fn encrypt(self, state: &State) -> Option<MaterialId> {
        let key = state.key(&self.key()?)?;
        let is_usable = key.state() == KeyState::Enabled && state.check_fence().is_ok();
        key.current_material.filter(|_| is_usable)
    }

    /// Whether a site shows the key as pending deletion.
    pub(super) fn awaits_deletion(self, state: &State) -> bool {
        let key = self.key().and_then(|key| state.key(&key));
        key.is_some_and(|key| {
            matches!(
                key.state(),
                KeyState::PendingDeletion | KeyState::PendingReplicaDeletion
            )
        })
    }

    /// What a site shows, except whether it [accepts changes](Self::accepts_changes).
    pub(super) fn report(self, state: &State) -> Report {
        let exists = !self.awaits_deletion(state);
        // A restored copy that is known to be deleted only waits to be erased again.
        let is_discarded = self
            .key()
            .and_then(|key| state.key(&key))
            .is_some_and(|key| key.was_destroyed());
        let given = self.is_usable(state).filter(|_| !is_discarded).map(|is_usable| {
            let access = [(self.access(), is_usable), (Access::Existence, exists)];
            Vec::from_iter(
                access
                    .into_iter()
                    .filter_map(|(access, is_given)| is_given.then_some(access)),
            )
        });
        let materials = self.key().into_iter().flat_map(|key| state.materials_of(key, 0));

        Report {
            is_fenced: state.check_fence().is_err(),
            accepts_changes: false,
            given,
            materials: materials.map(|material| material.material_id.0).collect(),
            listed: self.listed(state),
        }
    }

    /// `None` if the site does not have the subject.
    fn is_usable(self, state: &State) -> Option<bool> {
        Some(match self {
            Self::Key(key) | Self::ImportedMaterial(key) | Self::MultiRegionKey(key) => {
                state.key(&key)?.state() == KeyState::Enabled
            }
            Self::RegionalCopy(key) => {
                let own = state.key(&key)?;
                let primary = NAMES[0].parse().unwrap();
                state
                    .peer_key(&primary, &key)
                    .map_or(own.enabled, |record| record.enabled)
            }
            Self::Block(id) => state.block(&IdentityId::AccessKey(id)).is_none(),
            Self::Grant(key, id) => state.key(&key).map(|_| state.grant(&key, &id).is_some())?,
            Self::AccessKey(id) => state.access_key(&id)?.status == AccessKeyStatus::Active,
            Self::Account(id) => state.account(id)?.status == AccountStatus::Active,
            Self::KeyPolicy(key) => state.key(&key).map(|_| may_use(state, key, Operation::Decrypt))?,
            Self::UserPolicy(id) => state.iam_resource(&id).map(|_| user_may(state, id, "GetUser"))?,
            Self::KmipObject(key) => state.key(&key)?.kmip_object()?.compromise_date.is_none(),
        })
    }

    /// The calls that `kmsctl disaster review` shows.
    fn listed(self, state: &State) -> Vec<Told> {
        let mut listed = self.key().map_or_else(Vec::new, |key| listed_calls(state, key));

        let record = match self {
            Self::UserPolicy(id) => Some(IdentityId::IamResource(id).into()),
            Self::AccessKey(id) => Some(IdentityId::AccessKey(id).into()),
            Self::Account(id) => Some(IdentityId::Account(id).into()),
            _ => self.key().map(RecordId::from),
        };
        if record.is_some_and(|record| !state.disputes_of(record).is_empty()) {
            listed.extend([Told::Given(Access::Use), Told::Given(Access::Existence)]);
        }
        listed
    }

    /// Whether a site accepts a change that only the subject's manager can make.
    pub(super) fn accepts_changes(self, state: &State) -> bool {
        // A Destroy that only a lost site had recorded stays in force as a report. Like any destroyed object, this one
        // accepts a change once it is recovered.
        let mut state = state.clone();
        if let Self::KmipObject(key) = self
            && let Some(reported) = state.key(&key).and_then(|key| key.reported_kmip_state())
            && reported.state == KmipState::Destroyed
        {
            let recovery = Proposal::internal(state.log_time(), Command::RecoverKmipObject(key));
            state.apply(u64::MAX - 1, &recovery);
        }
        let state = &state;

        let command = match self {
            Self::MultiRegionKey(key) => {
                Command::EnableKeyRotation(EnableKeyRotation { key, period_days: 90 })
            }
            Self::KmipObject(key) if state.kmip_object(&key).is_some() => {
                change_object(state, key, |object| object.last_change_date = state.log_time())
            }
            Self::UserPolicy(id) if let Some(row) = state.iam_resource(&id) => {
                let mut row = IamResource::clone(row);
                row.set(&inline("other"), Some(policy("Allow", "ListUsers")));
                Command::PutIamResource(Box::new(row))
            }
            Self::KmipObject(_) | Self::UserPolicy(_) => return false,
            Self::RegionalCopy(_) | Self::Block(_) => return true,
            Self::Key(key) | Self::ImportedMaterial(key) | Self::Grant(key, _) | Self::KeyPolicy(key) => {
                let description = "changed".to_owned();
                Command::UpdateKeyDescription(UpdateKeyDescription { key, description })
            }
            Self::AccessKey(id) => Command::SetAccessKeyStatus(SetAccessKeyStatus { id, enabled: true }),
            Self::Account(id) => Command::SetAccountStatus(SetAccountStatus { id, enabled: true }),
        };
        let proposal = Proposal::internal(state.log_time(), command);
        state.clone().apply(u64::MAX, &proposal).result.is_ok()
    }
}

/// The command that revokes a KMIP object as compromised, or destroys it. `None` if the site cannot find the object.
fn end_object(state: &State, key: KeyName, call: Call) -> Option<Command> {
    state
        .kmip_object(&key)
        .filter(|(key, _)| key.deletion.is_none())?;
    Some(change_object(state, key, |object| {
        if call == Call::Revoke {
            object.state = KmipState::Compromised;
            object.compromise_date = Some(state.log_time());
        } else {
            object.state = KmipState::Destroyed;
        }
    }))
}

fn create_replicated_key(world: &mut World) -> KeyName {
    let create = world.create_key(0);
    world.propose_now(0, create).unwrap();
    let key = world.regions[0].state.keys().next().unwrap().name;

    for site in world.sites().into_iter().skip(1) {
        let command = world.replicate_key(key, world.regions[site].name.clone());
        world.propose_now(0, command).unwrap();
    }
    key
}

fn create_account(world: &mut World) -> AccountId {
    let id = world.principal.account();
    let name = "test".to_owned();
    world
        .propose_now(0, Command::CreateAccount(CreateAccount { id, name }))
        .unwrap();
    id
}

fn create_access_key(world: &mut World) -> AccessKeyId {
    create_account(world);
    let id = AccessKeyId::from_random(world.prng.bytes());
    let command = CreateAccessKey {
        id,
        principal: world.principal.clone(),
        secret: wrap(world.regions[0].region(), &[1; 40]),
        user: None,
        creator: None,
    };
    world
        .propose_now(0, Command::CreateAccessKey(Box::new(command)))
        .unwrap();
    id
}
