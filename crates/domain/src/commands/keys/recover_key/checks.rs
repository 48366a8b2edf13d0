//! Decides whether a deleted key can be recovered.

use super::recovered_object;
use super::sites::{partner_unaware_of_deletion, recovering_site};
use crate::commands::keys::create_key::check_quota;
use crate::feature_level::{KEY_RECOVERY_LEVEL, WIDER_RECOVERY_LEVEL};
use crate::model::backup::RecoverKey;
use crate::model::identity::AccountStatus;
use crate::model::key::{Key, KeyName, Material};
use crate::rules::region::current_region;
use crate::vocabulary::KeyOrigin;
use crate::{KmsError, State};

impl State {
    /// Runs the checks of a recovery that need no backup.
    ///
    /// # Errors
    /// The reason why the key cannot be recovered now.
    pub fn check_recoverable(&self, name: &KeyName) -> Result<(), KmsError> {
        self.check_fence()?;
        self.check_not_witness(&current_region(self)?.name)?;
        check_level(self, name, KEY_RECOVERY_LEVEL)?;
        if name.key_id.is_multi_region() {
            check_level(self, name, WIDER_RECOVERY_LEVEL)?;
        }

        // Decrypt finds a key by its id alone, in any account.
        if self.key_of_any_account(name.key_id).is_some() {
            let text = format!("key id {} is in use", name.key_id);
            return Err(KmsError::AlreadyExists(text));
        }

        let account = self.account(name.account);
        if account.is_some_and(|account| account.status == AccountStatus::Deleted) {
            return Err(unsupported(name, "its account has been deleted"));
        }

        if let Some(partner) = partner_unaware_of_deletion(self, name) {
            let reason = format!(
                "{partner} has not acknowledged its deletion. Try again when `kmsctl replication status` \
                 shows that region as up to date"
            );
            return Err(unsupported(name, &reason));
        }
        check_quota(self, name)
    }

    /// Checks a recovery without making it.
    ///
    /// # Errors
    /// The reason why the key cannot be recovered.
    pub fn check_recovery(&self, command: &RecoverKey) -> Result<(), KmsError> {
        let name = &command.key.name;
        self.check_recoverable(name)?;
        check_site(self, &command.key)?;
        check_origin(self, &command.key)?;

        // The times only identify the destructions, so a wrong clock cannot reorder one and the deletion.
        let destruction = self.last_destruction();
        if destruction.is_some() && destruction != command.survived_destruction {
            let reason = "a destruction began after its last stored state, which makes its deletion final";
            return Err(unsupported(name, reason));
        }
        check_materials(command)
    }
}

fn unsupported(name: &KeyName, reason: &str) -> KmsError {
    KmsError::UnsupportedOperation(format!("cannot recover key {}: {reason}", name.key_id))
}

fn check_level(state: &State, name: &KeyName, level: u32) -> Result<(), KmsError> {
    if state.has_level(level) {
        return Ok(());
    }
    let reason = format!(
        "that needs feature level {level}. Upgrade all nodes, and run `kmsctl region raise-feature-level`"
    );
    Err(unsupported(name, &reason))
}

fn check_site(state: &State, key: &Key) -> Result<(), KmsError> {
    let own = &current_region(state)?.name;
    let site = recovering_site(state, own, key);
    if site == *own {
        return match key.owner() {
            Some(owner) if owner != own => check_level(state, &key.name, WIDER_RECOVERY_LEVEL),
            _ => Ok(()),
        };
    }

    let reason = if key.owner().is_some() {
        format!("this region had only a partner's copy. Recover the key in {site}")
    } else {
        format!(
            "this region had only a replica. If the primary still exists, replicate it again. Otherwise recover the \
             key in {site} first"
        )
    };
    Err(unsupported(&key.name, &reason))
}

fn check_origin(state: &State, key: &Key) -> Result<(), KmsError> {
    let name = &key.name;
    if key.origin == KeyOrigin::AwsKms {
        return Ok(());
    }
    if key.origin == KeyOrigin::AwsCloudHsm {
        let reason = "its material was in the HSMs of a custom key store, from which its deletion removes it";
        return Err(unsupported(name, reason));
    }
    check_level(state, name, WIDER_RECOVERY_LEVEL)?;

    if key.origin == KeyOrigin::ExternalKeyStore {
        check_external_key_is_free(state, key)?;
    }
    match recovered_object(state, key) {
        Some(object) => state.check_kmip_labels(name, &object),
        None => Ok(()),
    }
}

fn check_external_key_is_free(state: &State, key: &Key) -> Result<(), KmsError> {
    let external_id = key.store.as_ref().and_then(|binding| binding.xks_key_id.as_ref());
    let Some((store, external_id)) = state.key_store_of(key).zip(external_id) else {
        return Err(unsupported(&key.name, "its custom key store has been deleted"));
    };

    match state.key_with_external_id(store.id, external_id) {
        Some(other) => {
            let reason = format!("key {} now uses its external key {external_id}", other.key_id);
            Err(unsupported(&key.name, &reason))
        }
        None => Ok(()),
    }
}

fn check_materials(command: &RecoverKey) -> Result<(), KmsError> {
    let RecoverKey { key, materials, .. } = command;
    let is_imported = key.origin == KeyOrigin::External;
    if is_imported && key.current_material.is_none() {
        return Err(unsupported(&key.name, "it never had key material"));
    }

    let fits_key = |row: &Material| {
        row.key == key.name && row.imported.is_some() == is_imported && row.wrapped.is_none() == is_imported
    };
    let has_current = materials
        .iter()
        .any(|row| Some(row.material_id) == key.current_material);
    let is_ordered = materials.is_sorted_by(|one, next| one.sequence < next.sequence);

    if materials.iter().all(fits_key) && has_current && is_ordered {
        Ok(())
    } else {
        Err(unsupported(&key.name, "its stored materials are inconsistent"))
    }
}
