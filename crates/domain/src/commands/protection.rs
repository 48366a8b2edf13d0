//! Keeps the copies of ordinary keys in line with their [`ProtectedAccount`].

use super::Outcome;
use super::kmip::add_replica;
use crate::limits::KEYS_PER_SETTLEMENT_MAX;
use crate::model::key::Key;
use crate::model::protection::{ProtectKeys, ProtectedAccount};
use crate::multi_region::keys::protection::{
    can_hold, convert, convert_as_restored, is_unwanted, may_have_copies, missing_copies,
};
use crate::multi_region::keys::replica_set::abandon_replica;
use crate::multi_region::keys::replica_set::incarnation_at;
use crate::multi_region::keys::shared_change::shared_change;
use crate::rules::region::current_region;
use crate::vocabulary::RegionName;
use crate::{Changes, Command, KmsError, Reply, Row, State};
use std::sync::Arc;

/// Stores the setting. The leader then applies it to the existing keys.
pub(crate) fn protect_account(state: &State, command: &ProtectedAccount) -> Outcome {
    state.check_fence()?;
    if let Some(partner) = command.partners.iter().find(|partner| !can_hold(state, partner)) {
        return Err(KmsError::Validation(format!(
            "cannot copy keys to {partner}: both regions must be paired members of the council, and no witnesses"
        )));
    }
    let mut changes = Changes::none();
    changes.put(Row::ProtectedAccount(Arc::new(command.clone())));
    Ok((Reply::Done, changes))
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
    for held in keys.filter(|key| state.needs_protection_step(key)) {
        if may_have_copies(state, held) {
            convert_as_restored(state, region, held, &mut changes);
        } else if held.is_convertible() {
            changes.put(Row::Key(Arc::new(convert(state, region, held))));
        } else if let Some(unwanted) = unwanted_copy(state, held) {
            abandon_replica(state, &mut changes, region, held, unwanted, state.log_time());
        } else {
            let mut key = Key::clone(held);
            if let Some(link) = key.link_mut() {
                link.aliases = state.visible_aliases(held).cloned().collect();
            }
            shared_change(state, &mut changes, key);
        }
    }
    Ok((Reply::Done, changes))
}

/// Runs after every command. Protects a new key, and requests the copies that a changed key lacks.
pub(crate) fn keep_protected(state: &State, log_index: u64, command: &Command, changes: &mut Changes) {
    let is_new = |key: &Key| {
        key.is_convertible() && state.is_protected(key.name.account) && state.key(&key.name).is_none()
    };
    let keys: Vec<Key> = changes
        .keys_mut()
        .filter(|key| is_new(key) || !missing_copies(state, key).is_empty())
        .map(|key| Key::clone(key))
        .collect();
    for mut key in keys {
        if key.is_convertible()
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
        let mut has_requested = false;
        for target in missing_copies(state, &key) {
            has_requested |= add_replica(state, &mut key, &target, incarnation).is_ok();
        }
        if has_requested {
            shared_change(state, changes, key);
        }
    }
}

impl State {
    /// Whether [`Command::ProtectKeys`] would change the key.
    pub fn needs_protection_step(&self, key: &Key) -> bool {
        let is_due = match key.link().filter(|link| link.owner.is_some()) {
            None => key.is_convertible() && self.is_protected(key.name.account),
            Some(link) => {
                // After a restore, an alias in the partner's record can name another key here.
                !link.aliases.iter().eq(self.visible_aliases(key))
                    || link.is_disable_pending
                    || unwanted_copy(self, key).is_some()
                    || !missing_copies(self, key).is_empty()
            }
        };
        is_due && self.is_active_primary(key) && self.is_council_member()
    }
}

fn unwanted_copy<'a>(state: &State, key: &'a Key) -> Option<&'a RegionName> {
    key.multi_region
        .as_ref()?
        .replicas
        .keys()
        .find(|region| is_unwanted(state, key, region))
}
