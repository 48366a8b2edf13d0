//! The actions that apply to a key, and their kinds.

use crate::CallAction;
use kms_authz::{Action, AlikeActions, Permission, stand_in_serves};
use kms_domain::key_states::{KeyState, check_state};
use kms_domain::model::error::StateProblem;
use kms_domain::model::key::Key;
use kms_domain::vocabulary::{KeyOrigin, KeySpec, KeyUsage};
use kms_domain::{KmsError, Operation, Resolved, State};
use kms_policy::{ActionSet, positions};
use kms_proto::admin::v1::KeyAccess;
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

/// The kinds of action, in the order in which a report lists them.
const KINDS: [&str; 9] = [
    "encrypt", "decrypt", "sign", "verify", "derive", "read", "grant", "manage", "delete",
];

/// The most outlines of policies that a page remembers, and the longest.
const OUTLINES_MAX: usize = 256;
const OUTLINE_BYTES_MAX: usize = 16 << 10;

/// The requested actions. Many keys share the answers about them, so one page computes each only once.
pub(super) struct Actions {
    list: Vec<Action>,
    pub(super) alike: AlikeActions,
    names: BTreeMap<ActionSet, Vec<u8>>,
    possible: Vec<(KeyType, Possible)>,
    /// The permissions that earlier keys have given to groups of actions, by the outline of their policies.
    evaluated: BTreeMap<Vec<u8>, BTreeMap<ActionSet, Vec<Permission>>>,
}

/// The actions that can succeed on a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Possible {
    pub(super) actions: ActionSet,
    /// Those for which the key's state has to change first.
    pub(super) awaiting_state: ActionSet,
}

/// Everything about a key that decides which actions are possible.
#[derive(PartialEq, Eq)]
struct KeyType {
    state: KeyState,
    spec: KeySpec,
    usage: KeyUsage,
    origin: KeyOrigin,
    is_multi_region: bool,
    is_protected: bool,
    is_partner_copy: bool,
    is_in_key_store: bool,
    is_kmip: bool,
}

impl Actions {
    pub(super) fn new(list: Vec<Action>) -> Self {
        Self {
            alike: AlikeActions::new(&list),
            list,
            names: BTreeMap::new(),
            possible: Vec::new(),
            evaluated: BTreeMap::new(),
        }
    }

    pub(super) fn of(&self, set: ActionSet) -> impl Iterator<Item = Action> {
        positions(set).filter_map(|position| self.list.get(position).copied())
    }

    /// Returns the permissions of a group, which are evaluated unless an earlier key has had the same outline.
    pub(super) fn evaluate_once(
        &mut self,
        outline: &[u8],
        group: ActionSet,
        evaluate: impl Fn() -> Vec<Permission>,
    ) -> Vec<Permission> {
        if let Some(known) = self.evaluated.get(outline).and_then(|groups| groups.get(&group)) {
            debug_assert_eq!(*known, evaluate(), "the outline lacks something");
            return known.clone();
        }

        // Policies can be large, and all different.
        let permissions = evaluate();
        if self.evaluated.len() < OUTLINES_MAX && outline.len() <= OUTLINE_BYTES_MAX {
            let groups = self.evaluated.entry(outline.to_vec()).or_default();
            groups.insert(group, permissions.clone());
        }
        permissions
    }

    /// The encoded fields `kinds` and `actions` of a row with these actions.
    pub(super) fn encoded_names(&mut self, set: ActionSet) -> &[u8] {
        let list = &self.list;
        self.names.entry(set).or_insert_with(|| {
            let actions = Vec::from_iter(positions(set).filter_map(|position| list.get(position).copied()));
            let names = KeyAccess {
                kinds: kinds_of(&actions),
                actions: actions.iter().map(ToString::to_string).collect(),
                ..KeyAccess::default()
            };
            names.encode_to_vec()
        })
    }

    /// Returns those of `wanted` that can succeed on the key.
    pub(super) fn possible_on(&mut self, state: &State, key: &Resolved, wanted: ActionSet) -> Possible {
        let row = &key.key;
        let key_type = KeyType {
            state: state.key_state(row),
            spec: row.spec,
            usage: row.usage,
            origin: row.origin,
            is_multi_region: row.name.key_id.is_multi_region(),
            is_protected: row.owner().is_some(),
            is_partner_copy: state.is_partner_copy(row),
            is_in_key_store: row.store.is_some(),
            is_kmip: row.kmip.is_some(),
        };
        let possible = match self.possible.iter().find(|(known, _)| *known == key_type) {
            Some((_, possible)) => *possible,
            None => {
                let possible = possible_on(state, key, &self.list);
                self.possible.push((key_type, possible));
                possible
            }
        };

        debug_assert_eq!(
            possible,
            possible_on(state, key, &self.list),
            "KeyType lacks a field"
        );
        Possible {
            actions: possible.actions & wanted,
            ..possible
        }
    }
}

/// Returns the kinds of which there is an action.
fn kinds_of(actions: &[Action]) -> Vec<String> {
    let present: Vec<&str> = actions.iter().map(|action| kind_of(*action)).collect();
    let kinds = KINDS.into_iter().filter(|kind| present.contains(kind));
    kinds.map(str::to_owned).collect()
}

fn kind_of(action: Action) -> &'static str {
    use Operation as O;
    match action.key_operation() {
        _ if action == Action::ReEncryptFrom => "decrypt",
        O::Decrypt | O::Decapsulate => "decrypt",
        O::Sign | O::GenerateMac => "sign",
        O::Verify | O::VerifyMac => "verify",
        O::DeriveSharedSecret => "derive",
        O::CreateGrant | O::RevokeGrant => "grant",
        O::ScheduleKeyDeletion | O::DeleteImportedKeyMaterial => "delete",
        // It changes nothing that a caller can see, but serves only to import material.
        O::GetParametersForImport => "manage",
        operation if operation.uses_keys() => "encrypt",
        operation if operation.is_change() => "manage",
        _ => "read",
    }
}

fn possible_on(state: &State, key: &Resolved, actions: &[Action]) -> Possible {
    let served = actions_of(&key.key);
    let mut possible = Possible::default();
    for (position, &action) in actions.iter().enumerate() {
        let operation = action.key_operation();
        let fits_type = match operation {
            Operation::ReplicateKey | Operation::UpdatePrimaryRegion => key.name().key_id.is_multi_region(),
            _ => !stand_in_serves(operation) || served.contains(&action),
        };
        if !fits_type {
            continue;
        }
        match check_state(state, &key.key, operation, &key.arn) {
            Ok(()) => {}
            Err(
                KmsError::UnsupportedOperation(_)
                | KmsError::InvalidState(_, StateProblem::NotPendingDeletion),
            ) => continue,
            Err(_) => possible.awaiting_state |= 1 << position,
        }
        possible.actions |= 1 << position;
    }
    possible
}

/// The actions that use or describe a key of this type. They are those that a stand-in serves.
pub fn actions_of(key: &Key) -> Vec<Action> {
    actions_for(key.usage, key.spec.is_asymmetric())
}

/// The names of the actions that a stand-in serves on any type of key.
pub(super) static SERVED_ACTIONS: LazyLock<Vec<String>> = LazyLock::new(|| {
    let names: BTreeSet<String> = KeyUsage::ALL
        .iter()
        .flat_map(|usage| [actions_for(*usage, false), actions_for(*usage, true)])
        .flatten()
        .map(|action| action.to_string())
        .collect();
    names.into_iter().collect()
});

fn actions_for(usage: KeyUsage, is_asymmetric: bool) -> Vec<Action> {
    use Operation as O;
    let mut operations = match usage {
        KeyUsage::EncryptDecrypt if is_asymmetric => vec![O::Encrypt, O::Decrypt],
        KeyUsage::EncryptDecrypt => vec![
            O::Encrypt,
            O::Decrypt,
            O::GenerateDataKey,
            O::GenerateDataKeyWithoutPlaintext,
            O::GenerateDataKeyPair,
            O::GenerateDataKeyPairWithoutPlaintext,
        ],
        KeyUsage::SignVerify => vec![O::Sign, O::Verify],
        KeyUsage::GenerateVerifyMac => vec![O::GenerateMac, O::VerifyMac],
        KeyUsage::KeyAgreement => vec![O::DeriveSharedSecret],
        KeyUsage::EncapsulateDecapsulate => vec![O::Encapsulate, O::Decapsulate],
    };
    operations.push(O::DescribeKey);
    if is_asymmetric {
        operations.push(O::GetPublicKey);
    }
    let mut actions: Vec<Action> = operations.into_iter().map(Action::Kms).collect();
    if usage == KeyUsage::EncryptDecrypt {
        actions.extend([Action::ReEncryptFrom, Action::ReEncryptTo]);
    }
    actions
}
