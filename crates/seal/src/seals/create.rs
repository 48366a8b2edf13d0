//! Creates seals.

use super::{Seals, now_ms};
use crate::providers::{file, kms, passphrase};
use crate::seal::SealedCopy;
use crate::share::{self, ShareSet};
use crate::{Passphrase, Provider, Quorum, Result, Seal, SealError, SealName, Settings, Share};
use kms_crypto::SecretBytes;
use kms_crypto::wrap::RootKey;

impl Seals {
    /// Creates, tests and stores the `file`, `pkcs11` or `kms` seal that the configuration describes under
    /// `name`. `is_own_key` returns whether a key ARN denotes a key of this region.
    ///
    /// # Errors
    /// If any step fails. An existing seal with this name and root key is replaced only on success.
    pub async fn create(
        &self,
        name: &SealName,
        root: &RootKey,
        is_own_key: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<Seal> {
        let seal = self.prepare(name, root, is_own_key).await?;
        if seal.provider() != Provider::File {
            self.store(seal.clone(), root)?;
        }
        Ok(seal)
    }

    /// Like [`Seals::create`], but leaves the seal file unchanged. A `file` seal is written nevertheless.
    ///
    /// # Errors
    /// If the seal is not configured, or cannot be created or opened.
    pub async fn prepare(
        &self,
        name: &SealName,
        root: &RootKey,
        is_own_key: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<Seal> {
        let place = &self.0.place;
        let copy = match self.settings(name) {
            Some(Settings::File { path }) => {
                file::add(&path, root, place.development)?;
                SealedCopy::File(path)
            }
            Some(Settings::Pkcs11(settings)) => {
                SealedCopy::Pkcs11(Box::pin(self.hsm(name, settings).seal(root)).await?)
            }
            Some(Settings::Kms(settings)) => {
                SealedCopy::Kms(Box::pin(kms::seal(&settings, place, root, is_own_key)).await?)
            }
            Some(Settings::Shamir(_) | Settings::Passphrase) | None => {
                return Err(SealError::NotConfigured(format!(
                    "this node's configuration has no [seal.{name}] with the provider file, pkcs11 or kms"
                )));
            }
        };
        let mut seal = self.new_seal(name.clone(), root, copy)?;
        // This is what a restart does. An HSM gets a new worker, which sees only the keys that it has stored.
        self.open(&seal, None).await?;
        seal.tested_at_ms = Some(now_ms());
        Ok(seal)
    }

    /// Returns whether creating the seal `name` would generate a key pair in an HSM.
    ///
    /// # Errors
    /// If the HSM fails.
    pub async fn would_generate_key(&self, name: &SealName) -> Result<bool> {
        match self.settings(name) {
            Some(Settings::Pkcs11(settings)) => Box::pin(self.hsm(name, settings).lacks_key()).await,
            _ => Ok(false),
        }
    }

    /// Splits the root key into new shares. The seal is not stored, so that the shares can be delivered
    /// first.
    ///
    /// # Errors
    /// [`SealError::Crypto`].
    pub fn create_shares(
        &self,
        name: SealName,
        root: &RootKey,
        quorum: Quorum,
    ) -> Result<(Seal, Vec<Share>)> {
        let (set, shares) = share::split(root, quorum)?;
        Ok((self.shamir_seal(name, root, set)?, shares))
    }

    /// Returns the seal of existing shares, and their root key. The seal counts as tested, and is not stored.
    ///
    /// # Errors
    /// [`SealError::Share`] if the shares do not yield their root key.
    pub fn adopt_shares(&self, name: SealName, shares: &[Share]) -> Result<(Seal, RootKey)> {
        let root = share::combine(shares)?;
        let mut seal = self.shamir_seal(name, &root, share::complete_set(shares)?)?;
        seal.tested_at_ms = Some(now_ms());
        Ok((seal, root))
    }

    fn shamir_seal(&self, name: SealName, root: &RootKey, set: ShareSet) -> Result<Seal> {
        let copy = SealedCopy::Shamir {
            quorum: set.quorum,
            set: set.id,
        };
        self.new_seal(name, root, copy)
    }

    /// Encrypts the root key under a passphrase. The seal is not stored.
    ///
    /// # Errors
    /// If the passphrase is too short, or there is too little memory.
    pub async fn create_passphrase(
        &self,
        name: SealName,
        root: &RootKey,
        secret: &Passphrase,
    ) -> Result<Seal> {
        let copy = passphrase::seal(root, secret).await?;
        self.new_seal(name, root, SealedCopy::Passphrase(copy))
    }

    /// Returns the contents of a root key file for `root`.
    pub fn root_key_file(&self, root: &RootKey) -> SecretBytes {
        file::encode([(root, self.0.place.development)])
    }
}
