//! Resolves a `KeyId` parameter to a key.

use super::State;
use crate::model::error::KmsError;
use crate::model::guard::Guard;
use crate::model::key::{Alias, Key, KeyName};
use crate::vocabulary::{AccountId, AliasArn, AliasName, KeyArn, KeyReference, RegionName};
use std::sync::Arc;

/// A key, and the alias through which it was found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resolved {
    /// The key that the `KeyId` parameter refers to.
    pub key: Arc<Key>,
    /// The key's ARN, even if the caller named an alias.
    pub arn: KeyArn,
    /// The alias row that was read, when the caller named an alias.
    pub alias: Option<Arc<Alias>>,
}

impl Resolved {
    /// Applies [`Key::for_scan`].
    #[must_use]
    pub fn for_scan(self) -> Self {
        Self {
            key: self.key.for_scan(),
            ..self
        }
    }

    /// The key's name.
    pub fn name(&self) -> KeyName {
        self.key.name
    }

    /// Adds the key, and the alias if one was used, to a guard.
    pub fn add_to(&self, guard: &mut Guard) {
        let revision = Some(self.key.revisions.authz);
        guard.keys.push((self.key.name, revision));

        // A partner has no row for the alias of a protected key, whose own revision covers its aliases.
        if let Some(row) = self.alias.as_ref().filter(|row| row.is_stored()) {
            let alias = (row.account, row.alias.clone(), Some(row.revision));
            guard.aliases.push(alias);
        }
    }
}

impl State {
    /// Resolves `reference` for a caller in `account`. An ARN may name another account, so the caller must be
    /// authorized before it sees the result.
    ///
    /// # Errors
    /// [`KmsError::ArnNotFound`] for an ARN of another region, [`KmsError::KeyNotFound`],
    /// [`KmsError::AliasNotFound`], or [`KmsError::Bootstrap`] if the region is not bootstrapped.
    pub fn resolve(&self, account: AccountId, reference: &KeyReference) -> Result<Resolved, KmsError> {
        match reference {
            KeyReference::KeyId(key_id) => self.resolved(account, *key_id, None),
            KeyReference::KeyArn(arn) => {
                self.check_region(&arn.region)?;
                self.resolved(arn.account, arn.key_id, None)
            }
            KeyReference::Alias(alias) => self.resolve_alias(account, alias),
            KeyReference::AliasArn(arn) => {
                self.check_region(&arn.region)?;
                self.resolve_alias(arn.account, &arn.alias)
            }
        }
    }

    /// As [`State::resolve`], for a call that may be `addressed` to a partner. Only such a call finds that region's
    /// protected keys, which keep their ARN. An ARN in `reference` must have been translated to this region.
    ///
    /// # Errors
    /// As [`State::resolve`].
    pub fn resolve_for(
        &self,
        account: AccountId,
        reference: &KeyReference,
        addressed: Option<&RegionName>,
    ) -> Result<Resolved, KmsError> {
        let Some(owner) = addressed else {
            return self.resolve(account, reference);
        };
        let by_id = |account, key_id| (self.key(&KeyName { account, key_id }), None);
        let by_alias = |account, alias| (self.protected_key_named(owner, account, alias), Some(alias));
        let (found, alias) = match reference {
            KeyReference::KeyId(key_id) => by_id(account, *key_id),
            KeyReference::KeyArn(arn) => by_id(arn.account, arn.key_id),
            KeyReference::Alias(alias) => by_alias(account, alias),
            KeyReference::AliasArn(arn) => by_alias(arn.account, &arn.alias),
        };

        let Some(key) = found.filter(|key| key.owner() == addressed) else {
            return self.resolve(account, reference);
        };
        let KeyName { account, key_id } = key.name;
        Ok(Resolved {
            key: Arc::clone(key),
            arn: KeyArn {
                region: owner.clone(),
                account,
                key_id,
            },
            alias: alias.and_then(|alias| self.visible_alias(key, alias)),
        })
    }

    /// As [`State::resolve`], for operations that take a key id or key ARN only.
    ///
    /// # Errors
    /// [`KmsError::InvalidKeyId`] for an alias, else as [`State::resolve`].
    pub fn resolve_without_alias(
        &self,
        account: AccountId,
        reference: &KeyReference,
    ) -> Result<Resolved, KmsError> {
        match reference {
            KeyReference::Alias(alias) => Err(KmsError::InvalidKeyId(alias.to_string())),
            KeyReference::AliasArn(arn) => Err(KmsError::InvalidKeyId(arn.to_string())),
            KeyReference::KeyId(_) | KeyReference::KeyArn(_) => self.resolve(account, reference),
        }
    }

    /// The key under `name`, with its ARN.
    ///
    /// # Errors
    /// [`KmsError::KeyNotFound`]; [`KmsError::Bootstrap`] before the region exists.
    pub fn existing_key(&self, name: &KeyName) -> Result<(&Arc<Key>, KeyArn), KmsError> {
        let arn = self.key_arn(name).ok_or_else(not_bootstrapped)?;
        match self.key(name) {
            Some(key) => Ok((key, arn)),
            None => Err(KmsError::KeyNotFound(arn)),
        }
    }

    /// The alias row under `alias`.
    ///
    /// # Errors
    /// [`KmsError::AliasNotFound`]; [`KmsError::Bootstrap`] before the region exists.
    pub fn existing_alias(&self, account: AccountId, alias: &AliasName) -> Result<&Arc<Alias>, KmsError> {
        match self.alias(account, alias) {
            Some(row) => Ok(row),
            None => Err(KmsError::AliasNotFound(self.alias_arn(account, alias)?)),
        }
    }

    /// The ARN of an alias in this region, whether it exists or not.
    ///
    /// # Errors
    /// [`KmsError::Bootstrap`] before the region exists.
    pub fn alias_arn(&self, account: AccountId, alias: &AliasName) -> Result<AliasArn, KmsError> {
        let region = self.region().ok_or_else(not_bootstrapped)?.name.clone();
        Ok(AliasArn {
            region,
            account,
            alias: alias.clone(),
        })
    }

    fn resolve_alias(&self, account: AccountId, alias: &AliasName) -> Result<Resolved, KmsError> {
        let row = self.existing_alias(account, alias)?;
        self.resolved(account, row.key_id, Some(row))
    }

    fn resolved(
        &self,
        account: AccountId,
        key_id: crate::vocabulary::KeyId,
        alias: Option<&Arc<Alias>>,
    ) -> Result<Resolved, KmsError> {
        let (key, arn) = self.existing_key(&KeyName { account, key_id })?;
        key.check_not_kmip(&arn)?;
        if self.is_partner_copy(key) {
            return Err(KmsError::KeyNotFound(arn));
        }
        Ok(Resolved {
            key: Arc::clone(key),
            arn,
            alias: alias.cloned(),
        })
    }

    fn check_region(&self, named: &RegionName) -> Result<(), KmsError> {
        let region = self.region().ok_or_else(not_bootstrapped)?;
        if region.name == *named {
            return Ok(());
        }
        Err(KmsError::ArnNotFound(named.to_string()))
    }
}

fn not_bootstrapped() -> KmsError {
    KmsError::Bootstrap("the region is not bootstrapped".into())
}

impl Key {
    /// Returns an equal row for use in a scan. A parsed policy takes several times the memory of a key, and a scan
    /// would otherwise leave one behind for every key.
    pub fn for_scan(self: &Arc<Self>) -> Arc<Self> {
        match self.policy.disposable_copy() {
            Some(policy) => Arc::new(Self {
                policy,
                ..Self::clone(self)
            }),
            None => Arc::clone(self),
        }
    }
}
