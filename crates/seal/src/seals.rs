//! The seals of one node: those in its seal file, and the root key files that its configuration names.
//!
//! A configured file that holds a root key is always a seal, because anyone who reads it has the key. The
//! seal file records the seals of the other providers.

mod create;
mod open;
mod removals;

#[cfg(test)]
mod tests;

pub use open::{Failure, Opened, Secret};

use crate::error::printable;
use crate::providers::file;
use crate::providers::pkcs11::{Hsm, Logins};
use crate::seal::{self, SealedCopy};
use crate::{
    ENCODED_BYTES_MAX, Pkcs11Settings, Provider, Result, Seal, SealConfig, SealError, SealName, Settings,
    files,
};
use kms_crypto::wrap::{RootKey, RootKeyId};
use kms_hsm::WorkerCommand;
use kms_text::atomic_file::folder_of;
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

/// The subfolder of a node's data folder that holds the seal file.
pub const FOLDER: &str = "seal";

const FILE: &str = "seals.json";
const WHAT: &str = "seal file";

/// The node that seals belong to.
#[derive(Debug, Clone)]
pub struct Place {
    /// The node's data folder.
    pub data_dir: PathBuf,
    /// The name of the cluster.
    pub cluster: String,
    /// The name of the region.
    pub region: String,
    /// Whether the node runs in development mode. Production mode refuses the seals that such a node creates.
    pub development: bool,
    /// The `kmsd` binary, which runs the workers for HSMs.
    pub kmsd: PathBuf,
}

/// A handle to the seals of one node. Every change is atomic and durable. Use one handle and its clones per
/// process, because they share the record of rejected PINs.
#[derive(Clone)]
pub struct Seals(Arc<Shared>);

struct Shared {
    place: Place,
    config: Mutex<SealConfig>,
    /// Held while the seal file is read or replaced.
    file: Mutex<()>,
    logins: Mutex<BTreeMap<SealName, Logins>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn now_ms() -> u64 {
    let elapsed = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)
}

impl Seals {
    /// Creates the handle. It reads nothing yet.
    pub fn new(config: SealConfig, place: Place) -> Self {
        Self(Arc::new(Shared {
            place,
            config: Mutex::new(config),
            file: Mutex::default(),
            logins: Mutex::default(),
        }))
    }

    /// Replaces the settings, after the configuration file has been read again.
    pub fn reconfigure(&self, config: SealConfig) {
        *lock(&self.0.config) = config;
    }

    /// Returns the current settings.
    pub fn config(&self) -> SealConfig {
        lock(&self.0.config).clone()
    }

    /// Returns the path of the seal file.
    pub fn path(&self) -> PathBuf {
        self.0.place.data_dir.join(FOLDER).join(FILE)
    }

    /// Lists the seals of all root keys. It omits root key files that cannot be read.
    ///
    /// # Errors
    /// If the seal file exists but cannot be used.
    pub fn list(&self) -> Result<Vec<Seal>> {
        Ok([self.stored()?, self.file_seals().0].concat())
    }

    /// Stores a seal, in place of any with the same name and root key.
    ///
    /// # Errors
    /// If the seal is not for `root` and this region, or cannot be written.
    pub fn store(&self, seal: Seal, root: &RootKey) -> Result<()> {
        self.check_usable(&seal)?;
        if !seal.holds(root) {
            return Err(SealError::Invalid(format!(
                "{seal} does not hold root key {}",
                root.id()
            )));
        }
        if self.config().files().any(|(name, _)| *name == seal.name) {
            return Err(SealError::Invalid(format!(
                "the name \"{}\" belongs to a file seal in this node's configuration; choose another",
                seal.name
            )));
        }
        self.update(|seals| {
            seals.retain(|stored| !seal.replaces(stored));
            seals.push(seal);
            Ok(())
        })
    }

    /// Stores the seals of another node or of a backup, in a node that has none of its own.
    ///
    /// # Errors
    /// If the node has other seals, or these belong to another region or cannot be written.
    pub fn install(&self, seals: Vec<Seal>) -> Result<()> {
        if seals.is_empty() {
            return Err(SealError::Invalid(
                "there are no seals to install: the region has only a root key file, which must be copied"
                    .to_owned(),
            ));
        }
        seals.iter().try_for_each(|seal| self.check_usable(seal))?;
        self.update(|stored| {
            if stored.is_empty() {
                *stored = seals;
            } else if crate::encode_seals(stored) != crate::encode_seals(&seals) {
                return Err(SealError::AlreadyInitialized(self.path()));
            }
            Ok(())
        })
    }

    /// Removes a seal. For a `file` seal, this removes the key from the file.
    ///
    /// # Errors
    /// If there is no such seal, or a file cannot be changed.
    pub fn remove(&self, name: &SealName, root_key: RootKeyId) -> Result<()> {
        let is_meant = |seal: &Seal| (&seal.name, seal.root_key) == (name, root_key);
        match self.list()?.into_iter().find(is_meant).map(|seal| seal.copy) {
            None => Err(SealError::NoSuchSeal(format!(
                "this node has no seal \"{name}\" for root key {root_key}"
            ))),
            Some(SealedCopy::File(path)) => file::remove(&path, root_key),
            Some(_) => self.retain(|seal| !is_meant(seal)),
        }
    }

    /// Removes every seal of a root key, if there are any.
    ///
    /// # Errors
    /// If a file cannot be changed. All other seals of the key are removed nevertheless.
    pub fn remove_root_key(&self, root_key: RootKeyId) -> Result<()> {
        let mut outcome = self.retain(|seal| seal.root_key != root_key);
        for (_, path) in self.config().files() {
            outcome = outcome.and(file::remove(path, root_key));
        }
        outcome
    }

    fn retain(&self, keep: impl Fn(&Seal) -> bool) -> Result<()> {
        self.update(|seals| {
            seals.retain(keep);
            Ok(())
        })
    }

    /// Fails unless this node may use the seal.
    fn check_usable(&self, seal: &Seal) -> Result<()> {
        let place = &self.0.place;
        if (&seal.cluster, &seal.region) != (&place.cluster, &place.region) {
            return Err(SealError::Invalid(format!(
                "{seal} belongs to region {} of cluster {}, but this node is in region {} of cluster {}",
                printable(&seal.region),
                printable(&seal.cluster),
                place.region,
                place.cluster
            )));
        }
        if seal.development && !place.development {
            return Err(SealError::Development(seal.to_string()));
        }
        Ok(())
    }

    /// Returns an untested seal of this node.
    fn new_seal(&self, name: SealName, root: &RootKey, copy: SealedCopy) -> Result<Seal> {
        let place = &self.0.place;
        Ok(Seal {
            name,
            root_key: root.id(),
            created_at_ms: now_ms(),
            tested_at_ms: None,
            cluster: place.cluster.clone(),
            region: place.region.clone(),
            development: place.development,
            check: Seal::check_of(root)?,
            copy,
        })
    }

    /// Describes a key that was just read from its file, which is a test.
    fn file_seal(&self, name: &SealName, path: &Path, root: &RootKey) -> Result<Seal> {
        Ok(Seal {
            created_at_ms: 0,
            tested_at_ms: Some(now_ms()),
            ..self.new_seal(name.clone(), root, SealedCopy::File(path.to_owned()))?
        })
    }

    fn settings(&self, name: &SealName) -> Option<Settings> {
        lock(&self.0.config).entries.get(name).cloned()
    }

    fn hsm(&self, name: &SealName, settings: Pkcs11Settings) -> Hsm {
        let place = &self.0.place;
        Hsm {
            name: name.clone(),
            settings,
            worker: WorkerCommand::kmsd(&place.kmsd, place.development),
            record: place.data_dir.join(FOLDER).join(format!("{name}.rejected-pin")),
            logins: Arc::clone(lock(&self.0.logins).entry(name.clone()).or_default()),
        }
    }

    /// Returns the seals in the seal file.
    fn stored(&self) -> Result<Vec<Seal>> {
        let _reading = lock(&self.0.file);
        self.read_file()
    }

    fn read_file(&self) -> Result<Vec<Seal>> {
        let path = self.path();
        let mut bytes = Vec::new();
        let limit = ENCODED_BYTES_MAX as u64 + 1;
        match std::fs::File::open(&path).and_then(|file| file.take(limit).read_to_end(&mut bytes)) {
            Ok(_) => seal::decode(&bytes).map_err(|problem| SealError::UnusableSealFile { path, problem }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(SealError::io(WHAT, &path)(error)),
        }
    }

    /// Changes the seal file. It is written only if the change has an effect.
    fn update(&self, change: impl FnOnce(&mut Vec<Seal>) -> Result<()>) -> Result<()> {
        let _writing = lock(&self.0.file);
        let before = self.read_file()?;
        let mut after = before.clone();
        change(&mut after)?;
        if after == before {
            return Ok(());
        }

        if after.iter().any(|seal| seal.provider() == Provider::File) {
            return Err(SealError::Invalid(
                "a file seal cannot be stored in the seal file".to_owned(),
            ));
        }
        let path = self.path();
        let bytes = seal::encode(&after);
        // This enforces the limits, so that the node never writes a file that it cannot read.
        seal::decode(&bytes).map_err(SealError::Invalid)?;

        files::create_folder(folder_of(&path))
            .and_then(|()| files::replace(&path, &bytes))
            .map_err(SealError::io(WHAT, &path))
    }
}
