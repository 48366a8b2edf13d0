//! The calls that start, confirm and cancel rotations of the wrapping key and the root key. The tasks in
//! `hierarchy` do the rest.

use crate::call::AdminCall;
use kms_crypto::region::TransferKey;
use kms_crypto::wrap::{RootKey, RootKeyId};
use kms_domain::model::key_hierarchy::{
    BeginRootKey, ConfirmRootKey, HierarchyChange, RootRotation, RotateWrappingKey,
};
use kms_domain::{Command, KmsError, State};
use kms_keyring::seal::manager::{conflict, refusal, secret};
use kms_platform::errors::{OperationError, invalid};
use kms_proto::admin::v1;
use kms_seal::{Passphrase, Provider, Seal, Secret, Share};
use kms_service::change::AuthorizedChange;
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use zeroize::Zeroizing;

impl AdminCall {
    /// Describes the region's own keys, after a linearizable read.
    pub(crate) async fn get_key_hierarchy(
        &self,
        _: v1::GetKeyHierarchyRequest,
    ) -> Result<v1::KeyHierarchy, OperationError> {
        let view = self.view().await?;
        self.describe_hierarchy(&view.state)
    }

    /// Makes a new wrapping key current.
    pub(crate) async fn rotate_wrapping_key(
        &self,
        request: v1::RotateWrappingKeyRequest,
    ) -> Result<v1::KeyHierarchy, OperationError> {
        self.change_hierarchy(&request, |state| {
            Ok(HierarchyChange::RotateWrappingKey(RotateWrappingKey {
                key: self.keyring.next_wrapping_key(state)?,
                destroys: request.destroy,
            }))
        })
        .await
    }

    /// Sets or removes the schedule of wrapping key rotations.
    pub(crate) async fn schedule_wrapping_key_rotation(
        &self,
        request: v1::ScheduleWrappingKeyRotationRequest,
    ) -> Result<v1::KeyHierarchy, OperationError> {
        let change = |_: &State| Ok(HierarchyChange::ScheduleWrappingKey(request.period_days));
        self.change_hierarchy(&request, change).await
    }

    /// Ends the sessions that were issued before the last wrapping key rotation.
    pub(crate) async fn end_sessions(
        &self,
        request: v1::EndSessionsRequest,
    ) -> Result<v1::KeyHierarchy, OperationError> {
        self.change_hierarchy(&request, |state| match state.retiring_keys().last() {
            Some(newest) => Ok(HierarchyChange::EndSessions(newest.id + 1)),
            None => Err(conflict(
                "no session needs a replaced wrapping key. To end all current sessions, run `kmsctl region \
                 rotate-wrapping-key --end-sessions`",
            )),
        })
        .await
    }

    /// Generates a root key and its shares, and starts the rotation to it.
    pub(crate) async fn begin_root_key_rotation(
        &self,
        request: v1::BeginRootKeyRotationRequest,
    ) -> Result<v1::BeginRootKeyRotationResponse, OperationError> {
        let passphrases = passphrases(request)?;
        self.preserve_mac_keys().await?;
        let _changing = self.seals.lock().await;
        let view = self.view().await?;
        if view.state.root_key_rotation().is_some() {
            return Err(conflict(
                "a root key rotation is in progress: continue it with `kmsctl seal rotate --resume`, or use \
                 --cancel",
            ));
        }
        self.seals.reconfigure().await?;
        let old = self.keyring.root_of(&view.state)?;
        let mut seals = self.seals.list().await?;
        seals.retain(|seal| seal.root_key == old.id());

        let new = self.keyring.with_rng(|rng| RootKey::generate(rng));
        let (shared, shares) = self.create_shared_seals(&seals, &new, passphrases).await?;
        let files = seals.iter().filter(|seal| seal.provider() == Provider::File);
        let files: BTreeSet<String> = files.map(|seal| seal.name.to_string()).collect();
        let shared_names: BTreeSet<String> = shared.iter().map(|seal| seal.name.to_string()).collect();
        let transfer_key = TransferKey::derive(&old, new.id())?;
        let begin = BeginRootKey {
            old_key: old.id().0,
            new_key: new.id().0,
            transfer_key_wrapped: self.keyring.with_rng(|rng| transfer_key.wrap(&new, rng))?.into(),
            unconfirmed_seals: shared_names.union(&files).cloned().collect(),
            shared_seals: shared_names,
        };
        self.hierarchy_step(HierarchyChange::BeginRootKey(begin)).await?;

        let returns_file = !files.is_empty() && self.seals.check_new_secrets().is_ok();
        let root_key_file = returns_file.then(|| self.seals.store().root_key_file(&new));
        let new_key = new.id();
        if let Err(error) = self.adopt_new_key(new, shared).await {
            // The operator does not get the shares, so the rotation could never be confirmed.
            self.hierarchy_step(HierarchyChange::CancelRootKey(new_key.0))
                .await?;
            return Err(error);
        }
        Ok(v1::BeginRootKeyRotationResponse {
            new_root_key_id: new_key.to_string(),
            shares: shares.iter().map(|share| share.to_text().to_string()).collect(),
            root_key_file: root_key_file
                .map(|file| file.expose().to_vec())
                .unwrap_or_default(),
        })
    }

    /// Creates the counterpart of each `shamir` and `passphrase` seal, without storing it.
    async fn create_shared_seals(
        &self,
        seals: &[Seal],
        new: &RootKey,
        mut passphrases: BTreeMap<String, Passphrase>,
    ) -> Result<(Vec<Seal>, Vec<Share>), OperationError> {
        if seals.is_empty() {
            return Err(conflict(
                "this node has no seal of the current root key: see `kmsctl seal status`",
            ));
        }

        let store = self.seals.store();
        let mut created = Vec::new();
        let mut all_shares = Vec::new();
        for old in seals.iter().filter(|seal| !seal.provider().is_automatic()) {
            self.seals.check_new_secrets()?;
            let name = old.name.clone();
            if let Some(quorum) = old.quorum() {
                let (seal, shares) = store.create_shares(name, new, quorum).map_err(refusal)?;
                created.push(seal);
                all_shares.extend(shares);
            } else {
                let passphrase = passphrases.remove(name.as_str());
                let passphrase =
                    passphrase.ok_or_else(|| invalid(format!("{old} needs a new passphrase")))?;
                created.push(
                    store
                        .create_passphrase(name, new, &passphrase)
                        .await
                        .map_err(refusal)?,
                );
            }
        }

        match passphrases.keys().next() {
            Some(name) => Err(invalid(format!("this node has no passphrase seal {name:?}"))),
            None => Ok((created, all_shares)),
        }
    }

    /// Stores the shared seals, and hands the key to this node's member task, which also serves it to the
    /// other members.
    async fn adopt_new_key(&self, new: RootKey, shared: Vec<Seal>) -> Result<(), OperationError> {
        let keyring = Arc::clone(&self.keyring);
        let new_key = new.id();
        keyring.add_root(new);
        // The key is gone only if the rotation has already been cancelled.
        let new = keyring.root_with_id(new_key).ok_or_else(no_rotation)?;
        let store_all =
            move |store: &kms_seal::Seals| shared.into_iter().try_for_each(|seal| store.store(seal, &new));
        self.seals.change(store_all).await
    }

    /// Records that the operator holds one of the new secrets. It also gives the new key back to nodes that
    /// have restarted and cannot open it themselves.
    pub(crate) async fn confirm_root_key_rotation(
        &self,
        request: v1::ConfirmRootKeyRotationRequest,
    ) -> Result<v1::KeyHierarchy, OperationError> {
        let shares = request.shares;
        let passphrase = request.passphrase;
        let has_secret = !shares.is_empty() || passphrase.is_some();
        let file = request.root_key_file.map(Zeroizing::new);
        let secret = secret(has_secret.then_some(v1::SealSecret { shares, passphrase }))?;

        let view = self.view().await?;
        let rotation = view.state.root_key_rotation().ok_or_else(no_rotation)?;
        let (new, seals) = match (secret, file) {
            (Some(secret), None) => self.open_new_seal(rotation, &secret).await?,
            (None, Some(file)) => {
                let files = rotation.unconfirmed_seals.difference(&rotation.shared_seals);
                (new_key_in_file(rotation, &file)?, files.cloned().collect())
            }
            _ => return Err(invalid("set exactly one of shares, passphrase and root_key_file")),
        };

        self.keyring.add_root(new);
        let new_key = rotation.new_key;
        self.hierarchy_step(HierarchyChange::ConfirmRootKey(ConfirmRootKey { new_key, seals }))
            .await
    }

    /// Opens the new seal that `secret` belongs to, and returns the key and that seal's name.
    async fn open_new_seal(
        &self,
        rotation: &RootRotation,
        secret: &Secret,
    ) -> Result<(RootKey, BTreeSet<String>), OperationError> {
        let mut seals = self.seals.list().await?;
        seals.retain(|seal| {
            seal.root_key.0 == rotation.new_key && rotation.shared_seals.contains(seal.name.as_str())
        });
        if seals.len() < rotation.shared_seals.len() {
            return Err(OperationError::Unavailable(
                "this node has not received the seals of the new root key yet".to_owned(),
            ));
        }
        let provider = match secret {
            Secret::Shares(_) => Provider::Shamir,
            Secret::Passphrase(_) => Provider::Passphrase,
        };
        seals.retain(|seal| seal.provider() == provider);
        // Two seals may have the same passphrase.
        seals.sort_by_key(|seal| !rotation.unconfirmed_seals.contains(seal.name.as_str()));
        let mut first_error = None;
        for seal in &seals {
            match self.seals.open(seal, secret).await {
                Ok(new) => return Ok((new, BTreeSet::from([seal.name.to_string()]))),
                Err(error) => drop(first_error.get_or_insert(error)),
            }
        }
        Err(first_error.unwrap_or_else(|| invalid(format!("the new root key has no {provider} seal"))))
    }

    /// Cancels a root key rotation that is not committed yet.
    pub(crate) async fn cancel_root_key_rotation(
        &self,
        request: v1::CancelRootKeyRotationRequest,
    ) -> Result<v1::KeyHierarchy, OperationError> {
        self.change_hierarchy(&request, |state| {
            let new_key = state.root_key_rotation().map(|rotation| rotation.new_key);
            let new_key = new_key.filter(|id| RootKeyId(*id).to_string() == request.new_root_key_id);
            new_key
                .map(HierarchyChange::CancelRootKey)
                .ok_or_else(no_rotation)
        })
        .await
    }

    /// Applies a change once per request id.
    async fn change_hierarchy(
        &self,
        request: &impl Message,
        decide: impl Fn(&State) -> Result<HierarchyChange, OperationError>,
    ) -> Result<v1::KeyHierarchy, OperationError> {
        self.preserve_mac_keys().await?;
        let changed = self.change(request, |allowed| {
            Ok(AuthorizedChange::new(allowed, command(decide(allowed.state())?)))
        });
        self.describe_hierarchy(changed.await?.state())
    }

    /// Applies a change without storing a hash of the request, which may contain secrets.
    async fn hierarchy_step(&self, change: HierarchyChange) -> Result<v1::KeyHierarchy, OperationError> {
        let changed = self.step(|allowed| Ok(AuthorizedChange::new(allowed, command(change.clone()))));
        self.describe_hierarchy(changed.await?.state())
    }

    /// Stores the region's MAC keys before its first rotation.
    async fn preserve_mac_keys(&self) -> Result<(), OperationError> {
        if self.view().await?.state.key_hierarchy().is_some() {
            return Ok(());
        }
        let preserved = self.step(|allowed| {
            let change = HierarchyChange::PreserveMacKeys(self.keyring.wrap_mac_keys(allowed.state())?);
            Ok(AuthorizedChange::new(allowed, command(change)))
        });
        preserved.await.map(drop)
    }

    fn describe_hierarchy(&self, state: &State) -> Result<v1::KeyHierarchy, OperationError> {
        let status = kms_tasks::hierarchy::status(state, &self.raft.member_ids());
        status.ok_or_else(|| KmsError::Bootstrap("the region is not bootstrapped".to_owned()).into())
    }
}

fn command(change: HierarchyChange) -> Command {
    Command::ChangeKeyHierarchy(Box::new(change))
}

fn passphrases(
    request: v1::BeginRootKeyRotationRequest,
) -> Result<BTreeMap<String, Passphrase>, OperationError> {
    let entries = request.passphrases.into_iter();
    let texts: Vec<_> = entries
        .map(|entry| (entry.seal, Zeroizing::new(entry.passphrase)))
        .collect();
    let mut passphrases = BTreeMap::new();
    for (seal, text) in texts {
        if passphrases
            .insert(seal, Passphrase::new(&text).map_err(refusal)?)
            .is_some()
        {
            return Err(invalid("a seal has more than one new passphrase"));
        }
    }
    Ok(passphrases)
}

fn new_key_in_file(rotation: &RootRotation, file: &[u8]) -> Result<RootKey, OperationError> {
    let keys =
        kms_seal::parse_root_key_file(file).map_err(|_| invalid("that is not a valid root key file"))?;
    let mut keys = keys.into_iter().map(|(key, _)| key);
    let found = keys.find(|key| TransferKey::unwrap(key, &rotation.transfer_key_wrapped).is_ok());
    found.ok_or_else(|| {
        let id = RootKeyId(rotation.new_key);
        invalid(format!("the file does not contain the new root key, {id}"))
    })
}

fn no_rotation() -> OperationError {
    conflict("no such root key rotation is in progress: see `kmsctl region key-hierarchy`")
}
