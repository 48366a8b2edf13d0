//! A running node's seals: which it has, whether they open, and the root keys that they have yielded.
//!
//! `kms_seal` stores and opens seals. This module adds what a long-running process needs: retries in the
//! background (`attempts.rs`), a limit on wrong guesses (`secrets.rs`), the wait for a root key at start-up
//! (`unsealing.rs`), and the status and metrics (`status.rs`).

mod attempts;
mod secrets;
mod status;
mod unsealing;

pub use secrets::secret;

use crate::Keyring;
use attempts::Attempts;
use kms_crypto::wrap::{RootKey, RootKeyId};
use kms_domain::KmsError;
use kms_platform::config::Config;
use kms_platform::errors::{OperationError, blocking};
use kms_platform::rate_clock::RateClock;
use kms_seal::{Failure, Seal, SealError, SealName, Seals, Secret};
use secrets::Guesses;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;
use unsealing::Unsealing;

/// The seals of this node.
pub struct SealManager {
    store: Seals,
    config_path: PathBuf,
    state: Mutex<State>,
    guesses: Guesses,
    /// Held while seals are added or removed, so that two removals cannot each count on the other's seal.
    changing: tokio::sync::Mutex<()>,
    /// Held while the seals or their settings are read, so that an older result cannot replace a newer one.
    listing: tokio::sync::Mutex<()>,
    changed: watch::Sender<()>,
}

/// The last known state of the node's seals.
#[derive(Default)]
struct State {
    /// `None` while the node is sealed.
    keyring: Option<Arc<Keyring>>,
    /// `None` until the seals have been listed once.
    seals: Option<Vec<Seal>>,
    /// Why the seal file cannot be read.
    problem: Option<String>,
    /// Whether the configuration file failed to load, so that the node could not restart.
    has_invalid_config: bool,
    /// The configured root key files that hold no usable key.
    unusable_files: Vec<Failure>,
    /// The file seals that have been listed and not removed. A missing file is a fault only for these, because
    /// the settings of a removed seal may remain in the configuration.
    expected_files: BTreeSet<SealName>,
    /// The seals that a restore has reinstated, with the reason.
    reinstated: BTreeMap<SealName, &'static str>,
    attempts: BTreeMap<(RootKeyId, SealName), Attempts>,
    unsealing: Unsealing,
}

impl SealManager {
    /// Creates the manager of a sealed node, and starts trying its automatic seals in the background.
    pub fn start(config: &Config) -> Arc<Self> {
        let manager = Arc::new(Self {
            store: super::offline::seals_of(config),
            config_path: config.path.clone(),
            state: Mutex::default(),
            guesses: Guesses::new(RateClock::new(&config.data_dir)),
            changing: tokio::sync::Mutex::default(),
            listing: tokio::sync::Mutex::default(),
            changed: watch::Sender::new(()),
        });
        tokio::spawn(Arc::clone(&manager).try_automatic_seals());
        manager
    }

    /// Returns the stored seals. Hold [`SealManager::lock`] while changing them, and call
    /// [`SealManager::refresh`] afterwards.
    pub const fn store(&self) -> &Seals {
        &self.store
    }

    /// Waits until no other call is changing the seals.
    pub async fn lock(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.changing.lock().await
    }

    /// Reads `[seal]` from the configuration file again, so that a new HSM or key needs no restart.
    pub async fn reconfigure(&self) -> Result<(), OperationError> {
        let _listing = self.listing.lock().await;
        let path = self.config_path.clone();
        // A configuration that arrived through a pipe cannot be read twice.
        let loaded = blocking(move || path.is_file().then(|| Config::load(&path))).await?;
        let loaded = loaded.transpose();
        self.update(|state| state.has_invalid_config = loaded.is_err());
        let loaded = loaded.map_err(|error| conflict(format!("cannot reload the configuration: {error}")))?;
        if let Some(config) = loaded
            && config.seal != self.store.config()
        {
            self.store.reconfigure(config.seal);
            self.update(|state| state.attempts.values_mut().for_each(Attempts::make_due));
        }
        Ok(())
    }

    /// Reads the seals of all root keys from the disk, and updates the status and the metrics.
    pub async fn list(&self) -> Result<Vec<Seal>, OperationError> {
        let _listing = self.listing.lock().await;
        let store = self.store.clone();
        let (listed, (files, unusable_files)) = blocking(move || (store.list(), store.file_seals())).await?;

        let store = self.store.clone();
        let present = listed.as_ref().unwrap_or(&files).clone();
        let reinstated = blocking(move || {
            let mark_of = |seal: Seal| store.reinstatement(&seal.name).map(|reason| (seal.name, reason));
            present
                .into_iter()
                .filter_map(mark_of)
                .collect::<BTreeMap<_, _>>()
        })
        .await?;

        self.update(|state| {
            state
                .expected_files
                .extend(files.iter().map(|seal| seal.name.clone()));
            // A root key file still opens the node if the seal file is damaged.
            let seals = listed.as_ref().cloned().unwrap_or(files);
            let is_listed = |(root_key, name): &(RootKeyId, SealName)| {
                seals
                    .iter()
                    .any(|seal| seal.root_key == *root_key && seal.name == *name)
            };
            state.attempts.retain(|key, _| is_listed(key));
            state.unsealing.drop_keys_without_seal(&seals);

            state.problem = listed.as_ref().err().map(ToString::to_string);
            state.unusable_files = unusable_files;
            state.reinstated = reinstated;
            state.seals = Some(seals);
        });

        listed.map_err(refusal)
    }

    /// Updates the status and the metrics after the seals have changed. The status reports any error.
    pub async fn refresh(&self) {
        drop(self.list().await);
    }

    /// Runs a blocking operation on the stored seals, and then updates the status and the metrics.
    pub async fn change(
        &self,
        operation: impl FnOnce(&Seals) -> Result<(), SealError> + Send + 'static,
    ) -> Result<(), OperationError> {
        let store = self.store.clone();
        let result = blocking(move || operation(&store)).await?;
        self.refresh().await;
        result.map_err(refusal)
    }

    /// Stops reporting the file of the seal `name` as lost, because an operator has removed the seal.
    pub fn forget_file(&self, name: &SealName) {
        self.update(|state| state.expected_files.remove(name));
    }

    /// Opens a stored seal and records the result. Wrong secrets are rate-limited.
    pub async fn test(&self, seal: &Seal, secret: Option<&Secret>) -> Result<(), OperationError> {
        let testing = self.store.test(seal, secret);
        let result = match secret {
            Some(secret) => self.guesses.limit(secret, testing).await,
            None => {
                let result = testing.await;
                if seal.provider().is_automatic() {
                    self.record_attempt(seal, result.as_ref().err().map(ToString::to_string));
                }
                result.map_err(refusal)
            }
        };
        self.refresh().await;
        result
    }

    /// Opens a seal that need not be stored, without recording the result. Wrong secrets are rate-limited.
    pub async fn open(&self, seal: &Seal, secret: &Secret) -> Result<RootKey, OperationError> {
        self.guesses
            .limit(secret, self.store.open(seal, Some(secret)))
            .await
    }

    /// Finds and opens the stored seal that `secret` belongs to, among those of root key `wanted` or else of
    /// any root key. Wrong secrets are rate-limited.
    pub(crate) async fn open_with(
        &self,
        secret: &Secret,
        wanted: Option<RootKeyId>,
    ) -> Result<(Seal, RootKey), OperationError> {
        let result = self
            .guesses
            .limit(secret, self.store.open_with(secret, wanted))
            .await;
        self.refresh().await;
        result
    }

    /// Returns the stored seals in their encoded form: those of the root key in use, or all of them while the
    /// node is sealed.
    pub async fn export(&self) -> Result<Vec<u8>, OperationError> {
        let mut seals = self.list().await?;
        let in_use = self.state().root_key();
        seals.retain(|seal| in_use.is_none_or(|id| seal.root_key == id));
        Ok(kms_seal::encode_seals(&seals))
    }

    /// Ends the sealed state. From now on, `keyring` holds the root keys.
    pub fn set_unsealed(&self, keyring: Arc<Keyring>) {
        self.update(|state| {
            state.keyring = Some(keyring);
            state.unsealing = Unsealing::default();
        });
    }

    /// Fails if the configuration forbids new shares and passphrases, which give an operator the root key.
    pub fn check_new_secrets(&self) -> Result<(), OperationError> {
        if !self.store.config().allow_new_secrets {
            return Err(conflict(
                "this node creates no shares and accepts no new passphrase, because seal.allow_new_secrets is \
                 false in its configuration",
            ));
        }
        Ok(())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the state, updates the metrics, and wakes the tasks that wait for a change.
    fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state();
        let result = change(&mut state);
        state.set_gauges();
        drop(state);
        self.changed.send_replace(());
        result
    }
}

impl State {
    /// The root key in use. `None` while the node is sealed.
    fn root_key(&self) -> Option<RootKeyId> {
        self.keyring.as_ref().map(|keyring| keyring.root().id())
    }

    fn is_sealed(&self) -> bool {
        self.keyring.is_none()
    }

    fn seals(&self) -> &[Seal] {
        self.seals.as_deref().unwrap_or_default()
    }

    fn attempts_of(&self, seal: &Seal) -> Option<&Attempts> {
        self.attempts.get(&(seal.root_key, seal.name.clone()))
    }
}

/// Converts an error of a seal to the error of an operator's call.
pub fn refusal(error: SealError) -> OperationError {
    match error {
        SealError::Busy(_) => OperationError::Unavailable(error.to_string()),
        _ if error.is_invalid_input() || error.is_wrong_secret() => {
            KmsError::Validation(error.to_string()).into()
        }
        _ => conflict(error.to_string()),
    }
}

/// Returns the error for a call that the state of the node's seals does not allow.
pub fn conflict(message: impl Into<String>) -> OperationError {
    KmsError::IdentityConflict(message.into()).into()
}
