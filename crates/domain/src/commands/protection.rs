//! Keeps the copies of ordinary keys in line with their [`ProtectedAccount`].

use super::Outcome;
use super::keys::create_key;
use super::kmip::add_replica;
use crate::feature_level::{MANAGEMENT_LEVEL, PROTECTED_IMPORTS_LEVEL};
use crate::limits::KEYS_PER_SETTLEMENT_MAX;
use crate::model::history::{Dispute, DisputeKind, Edit};
use crate::model::identity::AccountStatus;
use crate::model::key::Key;
use crate::model::protection::{CreateKeyFor, ProtectByDefault, ProtectKeys, ProtectedAccount};
use crate::model::rows::Region;
use crate::model::setting::{Setting, Value};
use crate::multi_region::keys::deletions::{deletion_id, identify_deletion};
use crate::multi_region::keys::protection::{
    can_hold, convert, convert_as_restored, has_outdated_failback, is_unwanted, may_have_copies,
    missing_copies, update_failback,
};
use crate::multi_region::keys::replica_set::abandon_replica;
use crate::multi_region::keys::replica_set::incarnation_at;
use crate::multi_region::keys::shared_change::shared_change;
use crate::rules::region::current_region;
use crate::state::LossStatus;
use crate::vocabulary::RegionName;
use crate::{Changes, Command, KmsError, Proposal, Reply, Row, State};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Stores the setting. The leader then applies it to the existing keys.
pub(crate) fn protect_account(state: &State, command: &ProtectedAccount) -> Outcome {
    check_partners(state, &command.partners)?;
    let mut changes = Changes::none();
    changes.put(Row::ProtectedAccount(Arc::new(command.clone())));
    Ok((Reply::Done, changes))
}

/// Stores the region's default, which the leader then applies to the existing keys.
pub(crate) fn protect_by_default(state: &State, command: &ProtectByDefault) -> Outcome {
    check_partners(state, &command.partners)?;
    let mut region = Region::clone(current_region(state)?);
    let former = std::mem::replace(&mut region.default_partners, command.partners.clone());

    let mut changes = Changes::none();
    changes.put(Row::Region(Arc::new(region)));

    // Ending the default must not silently leave the next key of a protected account without a copy.
    if command.partners.is_empty() {
        for account in state.accounts() {
            if account.status != AccountStatus::Deleted && state.is_protected_by_default(account.id) {
                changes.put(Row::ProtectedAccount(Arc::new(ProtectedAccount {
                    account: account.id,
                    partners: former.clone(),
                })));
            }
        }
    }
    Ok((Reply::Done, changes))
}

fn check_partners(state: &State, partners: &BTreeSet<RegionName>) -> Result<(), KmsError> {
    state.check_fence()?;
    match partners.iter().find(|partner| !can_hold(state, partner)) {
        Some(partner) => Err(KmsError::Validation(format!(
            "cannot copy keys to {partner}: both regions must be paired members of the council, and no witnesses"
        ))),
        None => Ok(()),
    }
}

/// Creates a protected key of a region that this site manages. [`keep_protected`] then requests its copies.
pub(crate) fn create_key_for(state: &State, proposal: &Proposal, command: &CreateKeyFor) -> Outcome {
    let region = current_region(state)?;
    let CreateKeyFor { owner, key: create } = command;
    if !state.manages(owner, create.name.account) {
        return Err(KmsError::DependencyTimeout(format!(
            "{} no longer manages {owner}; try again",
            region.name
        )));
    }

    let (reply, mut changes) = create_key::handle(state, proposal, create)?;
    for created in changes.keys_mut() {
        if !state.is_convertible(created) {
            return Err(KmsError::Validation(
                "only an ordinary key with generated or imported material can be protected".into(),
            ));
        }
        let can_return =
            state.can_receive(owner, created) || state.loss_status(owner) == LossStatus::Dismissed;
        if !can_return {
            return Err(KmsError::UnsupportedOperation(format!(
                "{owner} could not receive a key with Origin EXTERNAL, because it was below feature level \
                 {PROTECTED_IMPORTS_LEVEL} when it last responded. Create the key once {owner} is upgraded or dismissed."
            )));
        }

        let mut key = convert(state, region, created);
        if let Some(link) = key.link_mut() {
            link.owner = Some(owner.clone());
        }
        if has_outdated_failback(state, &key) {
            update_failback(state, &mut key);
        }
        *created = Arc::new(key);
    }
    Ok((reply, changes))
}

/// Takes the next step for each key. [`keep_protected`] then requests the missing copies.
pub(crate) fn protect_keys(state: &State, command: &ProtectKeys) -> Outcome {
    let region = current_region(state)?;
    if command.keys.len() > KEYS_PER_SETTLEMENT_MAX {
        return Err(KmsError::Validation(format!(
            "at most {KEYS_PER_SETTLEMENT_MAX} keys can be protected in one command"
        )));
    }

    let mut changes = Changes::none();
    let keys = command.keys.iter().filter_map(|name| state.key(name));
    for held in keys.filter(|key| state.needs_protection_step(key) || state.lacks_deletion_id(key)) {
        if !state.needs_protection_step(held) {
            let mut key = Key::clone(held);
            identify_deletion(state, &mut key, deletion_id(state, held));
            shared_change(state, &mut changes, key);
        } else if may_have_copies(state, held) {
            convert_as_restored(state, region, held, None, &mut changes);
        } else if state.is_convertible(held) {
            changes.put(Row::Key(Arc::new(convert(state, region, held))));
        } else if let Some(unwanted) = unwanted_copy(state, held) {
            abandon_replica(state, &mut changes, region, held, unwanted, state.log_time());
        } else {
            shared_change(state, &mut changes, with_visible_aliases(state, region, held));
        }
    }
    Ok((Reply::Done, changes))
}

/// Returns the key with the aliases that name it here. One that names another key instead becomes a dispute, because a
/// policy may depend on it.
fn with_visible_aliases(state: &State, region: &Region, held: &Key) -> Key {
    let mut key = held.clone();
    let Some(link) = key.link_mut() else {
        return key;
    };
    let visible = state.visible_aliases(held).cloned().collect();
    let before = std::mem::replace(&mut link.aliases, visible);

    let disputes: Vec<Dispute> = before
        .difference(&link.aliases)
        .filter(|alias| state.alias(held.name.account, alias).is_some())
        .map(|alias| Dispute {
            setting: Setting::Alias(alias.clone()),
            value: Some(Value::Present),
            region: region.name.clone(),
            edit: Edit {
                author: region.incarnation,
                revision: held.edit_revision().saturating_add(1),
            },
            kind: DisputeKind::Enforced,
        })
        .collect();

    if let Some(history) = held.history().filter(|_| !disputes.is_empty()) {
        let mut history = Arc::clone(history);
        Arc::make_mut(&mut history).disputes.extend(disputes);
        key.set_history(Some(history));
        key.raise_authz_revision();
    }
    key
}

/// Runs after every command. Protects a new key, requests the copies that a changed key lacks, and follows its owner's
/// dismissal.
pub(crate) fn keep_protected(state: &State, log_index: u64, command: &Command, changes: &mut Changes) {
    let is_new = |key: &Key| state.awaits_conversion(key) && state.key(&key.name).is_none();
    let keys: Vec<Key> = changes
        .keys_mut()
        .filter(|key| {
            is_new(key) || has_outdated_failback(state, key) || !missing_copies(state, key).is_empty()
        })
        .map(|key| Key::clone(key))
        .collect();
    for mut key in keys {
        if state.is_convertible(&key)
            && let Some(region) = state.region()
        {
            key = convert(state, region, &key);
        }
        match (command, key.link_mut()) {
            (Command::CreateServiceKey(create), Some(link)) => link.aliases.extend([create.alias.clone()]),
            (Command::AdoptKey(adopt), Some(link)) => link.aliases.clone_from(&adopt.aliases),
            _ => {}
        }
        let Some(incarnation) = key
            .multi_region
            .as_deref()
            .map(|copy| incarnation_at(copy, log_index))
        else {
            continue;
        };

        let mut has_changed = has_outdated_failback(state, &key);
        if has_changed {
            update_failback(state, &mut key);
        }
        for target in missing_copies(state, &key) {
            has_changed |= add_replica(state, &mut key, &target, incarnation).is_ok();
        }
        if has_changed {
            shared_change(state, changes, key);
        }
    }
}

impl State {
    /// Whether [`Command::ProtectKeys`] would change the key, other than because it [lacks a deletion id](Self::lacks_deletion_id).
    pub fn needs_protection_step(&self, key: &Key) -> bool {
        let is_due = match key.link().filter(|link| link.owner.is_some()) {
            None => self.awaits_conversion(key),
            Some(link) => {
                // After a restore, an alias in the partner's record can name another key here.
                !link.aliases.iter().eq(self.visible_aliases(key))
                    || link.is_disable_pending
                    || has_outdated_failback(self, key)
                    || unwanted_copy(self, key).is_some()
                    || !missing_copies(self, key).is_empty()
            }
        };
        is_due && self.is_active_primary(key) && self.is_council_member()
    }
}

/// Finds a copy to release. After any loss or restore, a copy must first follow this primary, even if its site is lost.
/// It would otherwise claim the key again, or be erased with revocations that it has not delivered.
fn unwanted_copy<'a>(state: &State, key: &'a Key) -> Option<&'a RegionName> {
    let copy = key.multi_region.as_deref()?;
    let has_seen_loss = state.generation() > 0 && state.has_level(MANAGEMENT_LEVEL);

    for (region, replica) in copy.replicas.iter() {
        let is_behind = replica.acknowledged.is_none() && replica.creation.is_none();
        let is_awaited = has_seen_loss && is_behind && state.is_member(region);
        if is_unwanted(state, key, region) && !is_awaited {
            return Some(region);
        }
    }
    None
}
