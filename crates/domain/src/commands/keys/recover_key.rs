//! Puts a deleted single-Region key back, from its last state in the backup store.
//!
//! The deleted incarnation stays deleted. A protected key returns as a new one, in an epoch above that of
//! every tombstone, so the ordinary rules of replication reject late messages about its deletion.

use super::create_key::check_quota;
use crate::commands::Outcome;
use crate::feature_level::KEY_RECOVERY_LEVEL;
use crate::model::backup::RecoverKey;
use crate::model::history::History;
use crate::model::identity::AccountStatus;
use crate::model::key::{Key, KeyName, Material};
use crate::model::rows::Region;
use crate::model::setting::Setting;
use crate::multi_region::keys::disables::{merge, new_disable};
use crate::multi_region::keys::protection::{convert, may_have_copies};
use crate::rules::region::{check_wrapping_key, current_region};
use crate::vocabulary::{Incarnation, KeyOrigin, RegionName, RegionSet};
use crate::{Changes, KmsError, Reply, Row, State};
use std::sync::Arc;

/// Writes the key, disabled, and all its materials. `keep_protected` then requests the partners' copies.
pub(crate) fn handle(state: &State, command: &RecoverKey) -> Outcome {
    let region = current_region(state)?;
    state.check_recovery(command)?;

    let mut changes = Changes::none();
    for material in &command.materials {
        if let Some(wrapped) = &material.wrapped {
            check_wrapping_key(state, wrapped)?;
        }
        changes.put(Row::Material(Arc::new(Material {
            held_by: RegionSet::default(),
            ..material.clone()
        })));
    }

    let mut key = Key {
        enabled: false,
        deletion: None,
        multi_region: None,
        ..command.key.clone()
    };
    // The prepared material of an unfinished rotation returns too, but only decrypts.
    key.rotation.pending = None;

    if may_be_known_elsewhere(state, &command.key) {
        key = convert(state, region, &key);
        begin_incarnation(state, &mut key, command);
        inherit_restrictions(state, region, &mut key, &command.key);
    }

    let key_id = key.name.key_id;
    changes.put(Row::Key(Arc::new(key)));
    Ok((Reply::KeyCreated { key_id }, changes))
}

/// Whether another region may have a copy or a tombstone of the key.
fn may_be_known_elsewhere(state: &State, deleted: &Key) -> bool {
    deleted.multi_region.is_some()
        || state.tombstone(&deleted.name).is_some()
        || may_have_copies(state, deleted)
}

/// Stamps the key above all its earlier records. Those that a restore has made this region forget belong to
/// an earlier generation than the new primary.
fn begin_incarnation(state: &State, key: &mut Key, command: &RecoverKey) {
    let tombstone = state.tombstone(&key.name).map(|ended| ended.stamp.clone());
    let last_record = command.key.multi_region.as_ref().map(|copy| copy.stamp());
    let Some(copy) = &mut key.multi_region else {
        return;
    };

    // A restore may also have discarded the resolution that began a record's generation.
    let generation = copy.epoch.generation();
    for stamp in tombstone.into_iter().chain(last_record) {
        if stamp.epoch.generation() == generation {
            copy.epoch.counter = copy.epoch.counter.max(stamp.epoch.counter);
        }
        copy.shared_revision = copy.shared_revision.max(stamp.shared_revision);
    }

    copy.incarnation = command.incarnation;
    copy.epoch.counter = copy.epoch.counter.saturating_add(1);
    copy.epoch_promised = copy.epoch.counter;
    copy.shared_revision = copy.shared_revision.saturating_add(1);

    // A site that missed a failover or a handover still needs its proofs. A handover that was only offered is void.
    if let Some(deleted) = &command.key.multi_region {
        let completed = deleted.proofs.iter().filter(|proof| proof.to <= deleted.epoch);
        copy.proofs = completed.cloned().collect();
    }
}

/// Keeps the disables and disputes of the deleted key. The recovery supersedes all its edits, so a copy from
/// an old backup has none to merge.
fn inherit_restrictions(state: &State, region: &Region, key: &mut Key, deleted: &Key) {
    if let Some((link, earlier)) = key.link_mut().zip(deleted.link()) {
        link.disables = vec![new_disable(&region.name, &earlier.disables, state.log_time())];
        merge(state, &mut link.disables, &earlier.disables);
    }

    let mut history = History {
        base: key.edit_revision(),
        ..deleted.version().history
    };
    history
        .disputes
        .retain(|dispute| !matches!(dispute.setting, Setting::Alias(_)));
    key.set_history(Some(history.shared()));
}

fn unsupported(name: &KeyName, reason: &str) -> KmsError {
    KmsError::UnsupportedOperation(format!("cannot recover key {}: {reason}", name.key_id))
}

fn check_kind(region: &Region, key: &Key) -> Result<(), KmsError> {
    let reason = match (key.origin, key.owner()) {
        (KeyOrigin::External, _) => "its material was imported, and imported material never returns",
        (KeyOrigin::AwsCloudHsm | KeyOrigin::ExternalKeyStore, _) => {
            "its material belongs to a custom key store"
        }
        (KeyOrigin::Kmip, _) => "it is a KMIP object",
        (KeyOrigin::AwsKms, Some(owner)) if *owner != region.name => {
            "this region had only a partner's copy. Recover the key in the region that owns it"
        }
        (KeyOrigin::AwsKms, _) => return Ok(()),
    };
    Err(unsupported(&key.name, reason))
}

fn check_materials(command: &RecoverKey) -> Result<(), KmsError> {
    let RecoverKey { key, materials, .. } = command;
    let are_generated = materials
        .iter()
        .all(|row| row.key == key.name && row.wrapped.is_some() && row.imported.is_none());
    let has_current = materials
        .iter()
        .any(|row| Some(row.material_id) == key.current_material);

    if are_generated && has_current && materials.is_sorted_by(|one, next| one.sequence < next.sequence) {
        Ok(())
    } else {
        Err(unsupported(&key.name, "its stored materials are inconsistent"))
    }
}

impl State {
    /// Builds the command that recovers a key as this earlier state has it. The caller must wrap its
    /// materials under the running region's wrapping key.
    pub fn recovery_of(&self, name: &KeyName, incarnation: Incarnation) -> Option<RecoverKey> {
        Some(RecoverKey {
            key: Key::clone(self.key(name)?),
            materials: self
                .materials_of(*name, 0)
                .map(|row| Material::clone(row))
                .collect(),
            incarnation,
            survived_destruction: self.last_destruction(),
        })
    }

    /// Runs the checks of a recovery that need no backup.
    ///
    /// # Errors
    /// The reason why the key cannot be recovered now.
    pub fn check_recoverable(&self, name: &KeyName) -> Result<(), KmsError> {
        self.check_fence()?;
        self.check_not_witness(&current_region(self)?.name)?;
        if !self.has_level(KEY_RECOVERY_LEVEL) {
            let reason = format!(
                "that needs feature level {KEY_RECOVERY_LEVEL}. Upgrade all nodes, and run `kmsctl region \
                 raise-feature-level`"
            );
            return Err(unsupported(name, &reason));
        }

        if name.key_id.is_multi_region() {
            let reason = "it is a multi-Region key or a KMIP object, whose copies no single region controls. \
                          If its primary still exists, replicate that again";
            return Err(unsupported(name, reason));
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

        if let Some(partner) = self.partner_unaware_of_deletion(name) {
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
        check_kind(current_region(self)?, &command.key)?;

        // The times only identify the destructions, so a wrong clock cannot reorder one and the deletion.
        let destruction = self.last_destruction();
        if destruction.is_some() && destruction != command.survived_destruction {
            let reason = "a destruction began after its last stored state, which makes its deletion final";
            return Err(unsupported(name, reason));
        }
        check_materials(command)
    }

    /// The regions that must confirm to the proposer of a recovery that they have no copy of the key. After a
    /// failover or a restore, one of them may be its primary without this region's knowledge.
    pub fn possible_holders_of(&self, deleted: &Key) -> Vec<RegionName> {
        let tombstone = self.tombstone(&deleted.name).zip(self.region());
        let has_told_all = tombstone.is_some_and(|(ended, own)| {
            ended.stamp.epoch.region == own.name && self.ended_by(&ended.stamp.epoch).is_none()
        });
        if (has_told_all && !may_have_copies(self, deleted)) || !may_be_known_elsewhere(self, deleted) {
            return Vec::new();
        }

        self.sites().map(|peer| peer.name.clone()).collect()
    }

    fn partner_unaware_of_deletion(&self, name: &KeyName) -> Option<&RegionName> {
        let tombstone = self.tombstone(name)?;
        let mut notified = tombstone.abandoned.keys().chain(&tombstone.report_to);
        notified.find(|region| self.peer(region).is_some())
    }
}
