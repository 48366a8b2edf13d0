//! Obtains the root keys of older backups for one search. They never enter the node's own keyring.

use crate::backup::{Backup, BackupCreator, ContentsError, seals_in};
use kms_crypto::wrap::{RootKey, RootKeyId};
use kms_keyring::Keyring;
use kms_seal::{Seals, Secret, combine};
use std::collections::BTreeMap;

/// The secrets that an operator has supplied to open the backups from before a root key rotation.
pub struct EarlierSeal {
    /// Shares or a passphrase.
    pub secret: Option<Secret>,
    /// The keys in a root key file.
    pub root_keys: Vec<RootKey>,
    /// Identifies both, so that a call never joins a search that lacks its secrets.
    pub digest: [u8; 32],
}

pub(super) struct RootKeys {
    keyring: Keyring,
    seals: Seals,
    secret: Option<Secret>,
    /// Why each set of encoded seals did not open. Many backups carry the same set, and an attempt is slow.
    failures: BTreeMap<(RootKeyId, Vec<u8>), String>,
}

impl RootKeys {
    pub(super) fn new(creator: &BackupCreator, seal: EarlierSeal) -> Self {
        let keyring = Keyring::new(creator.keyring.root());
        for root in seal.root_keys {
            keyring.add_root(root);
        }

        Self {
            keyring,
            seals: creator.seals.clone(),
            secret: seal.secret,
            failures: BTreeMap::new(),
        }
    }

    /// Returns a keyring that has the backup's root key.
    pub(super) async fn keyring_for(&mut self, backup: &Backup) -> Result<&Keyring, ContentsError> {
        let location = &backup.file.location;
        let Some(id) = backup.head.root_key_id() else {
            return Err(ContentsError::Refused(format!("{location} has a malformed key")));
        };

        let attempt = (id, backup.head.seals.to_vec());
        if self.keyring.root_with_id(id).is_none() && !self.failures.contains_key(&attempt) {
            match Box::pin(self.open(backup, id)).await {
                Ok(root) => self.keyring.add_root(root),
                Err(error) => {
                    self.failures.insert(attempt.clone(), error.to_string());
                }
            }
        }

        match self.failures.get(&attempt) {
            Some(reason) if self.keyring.root_with_id(id).is_none() => Err(ContentsError::Refused(format!(
                "{location} needs the earlier root key {id} ({reason}). Supply it with --share-file, \
                 --passphrase-file or --key-file"
            ))),
            _ => Ok(&self.keyring),
        }
    }

    async fn open(&self, backup: &Backup, id: RootKeyId) -> Result<RootKey, ContentsError> {
        // Shares need no seal, so unreadable seals do not rule them out.
        let carried = seals_in(&backup.head).unwrap_or_default();
        let mut automatic = self.seals.open_automatic_among(&carried, Some(id)).await;
        if let Some(root) = automatic.keys.pop() {
            return Ok(root);
        }

        let root = match &self.secret {
            Some(Secret::Shares(shares)) => combine(shares)?,
            Some(passphrase) => {
                self.seals
                    .open_with_among(&carried, passphrase, Some(id))
                    .await?
                    .1
            }
            None => {
                let mut reasons = vec!["no automatic seal or supplied file has it".to_owned()];
                reasons.extend(automatic.failures.iter().map(ToString::to_string));
                return Err(ContentsError::Refused(reasons.join("; ")));
            }
        };
        if root.id() != id {
            let reason = format!("the shares belong to root key {}", root.id());
            return Err(ContentsError::Refused(reason));
        }
        Ok(root)
    }
}
