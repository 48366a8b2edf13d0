//! Linked keys. Aliases, policy, tags and enabled state are normally regional; a linked replica takes them
//! from its primary.
//!
//! Each copy must be linked by an operator of its own region, so that a compromised region cannot grant
//! itself access elsewhere. A linked replica can be disabled locally, but cannot be more permissive than its
//! primary. All other linked settings are changed at the primary.
//!
//! Between stand-in regions, any copy can also disable all the others. See [`super::disables`].

use super::disables::{lacks_any, merge};
use super::protection::{follow_settings, not_managed_here};
use super::shared_change::shared_change;
use crate::feature_level::MANAGEMENT_LEVEL;
use crate::limits::ALIASES_PER_KEY_MAX;
use crate::model::key::{Alias, Deletion, DeletionDeadline, Key, KeyName};
use crate::model::multi_region::{Link, Linked, SharedRecord};
use crate::model::protection::ProtectedSettings;
use crate::model::rows::{Row, RowKey};
use crate::rules::aliases::{check_account_quota, next_revision, record_alias_change};
use crate::rules::validation::{check_description, check_policy, check_tags, check_text_bytes};
use crate::vocabulary::{AccountId, AliasName, KeyArn, KeyId};
use crate::{Changes, Command, Effect, KmsError, State};
use std::collections::BTreeSet;
use std::sync::Arc;

/// How a command affects a key's linked settings.
#[derive(Clone, Copy)]
enum Touch<'a> {
    Settings,
    GainsAlias(&'a AliasName),
    LosesAlias(&'a AliasName),
    Enables,
    Disables,
    /// After a cancelled deletion the copy is disabled, and the link must not enable it.
    SchedulesDeletion,
}

/// Runs after every command. If the command changed a linked setting, a primary queues the change for its
/// replicas, and a replica rejects the command.
pub(crate) fn keep_linked(state: &State, command: &Command, changes: &mut Changes) -> Result<(), KmsError> {
    let mut touch = |name: &KeyName, how| touch(state, changes, name, how);
    match command {
        Command::PutKeyPolicy(put) => touch(&put.key, Touch::Settings),
        Command::TagResource(tag) => touch(&tag.key, Touch::Settings),
        Command::UntagResource(untag) => touch(&untag.key, Touch::Settings),
        Command::UpdateKeyDescription(update) => touch(&update.key, Touch::Settings),
        Command::CancelKeyDeletion(key) => touch(key, Touch::Settings),
        Command::EnableKey(key) => touch(key, Touch::Enables),
        Command::DisableKey(key) => touch(key, Touch::Disables),
        Command::ScheduleKeyDeletion(deletion) => touch(&deletion.key, Touch::SchedulesDeletion),
        Command::CreateAlias(set) | Command::UpdateAlias(set) => {
            let holders = state.alias_holders(&set.key, &set.alias);
            if holders == [set.key] {
                return Ok(());
            }
            for before in holders.iter().filter(|before| **before != set.key) {
                touch(before, Touch::LosesAlias(&set.alias))?;
            }
            touch(&set.key, Touch::GainsAlias(&set.alias))
        }
        Command::DeleteAliasOf(gone) => state
            .alias_holders(&gone.key, &gone.alias)
            .iter()
            .try_for_each(|before| touch(before, Touch::LosesAlias(&gone.alias))),
        Command::DeleteAlias(gone) => holder(state, gone.account, &gone.alias)
            .map_or(Ok(()), |before| touch(&before, Touch::LosesAlias(&gone.alias))),
        _ => Ok(()),
    }
}

fn holder(state: &State, account: AccountId, alias: &AliasName) -> Option<KeyName> {
    let key_id = state.alias(account, alias)?.key_id;
    Some(KeyName { account, key_id })
}

fn touch(state: &State, changes: &mut Changes, name: &KeyName, how: Touch<'_>) -> Result<(), KmsError> {
    let Some((held, before)) = state.key(name).and_then(|key| Some((key, key.link()?))) else {
        return Ok(());
    };
    match how {
        // The handlers of these commands have disabled all copies of a protected key.
        Touch::Disables | Touch::SchedulesDeletion if held.owner().is_some() => return Ok(()),
        Touch::GainsAlias(_) if state.is_partner_copy(held) && !state.has_level(MANAGEMENT_LEVEL) => {
            return Err(KmsError::KeyNotFound(state.existing_key(name)?.1));
        }
        _ => {}
    }

    let mut key = match changes.pending(&RowKey::Key(*name)) {
        Some(Some(Row::Key(changed))) => Key::clone(changed),
        _ => Key::clone(held),
    };
    let decides = state.is_active_primary(held);
    let mut link = touched_link(before, how, decides);
    if let Some(changed) = key.link() {
        link.scheduled_by.clone_from(&changed.scheduled_by);
        link.cancelled.clone_from(&changed.cancelled);
    }
    key.set_link(Some(link));

    let linked = Linked::of(&key);
    let is_unchanged = linked == Linked::of(held) && (linked.is_none() || key.disputes() == held.disputes());
    // The copy of a protected key cannot withdraw a pending disable.
    if is_unchanged && (held.owner().is_none() || key.enabled == held.enabled) {
        if key != **held {
            changes.put(Row::Key(Arc::new(key)));
        }
        return Ok(());
    }

    let (_, arn) = state.existing_key(name)?;
    if !decides && held.owner().is_some() {
        return Err(not_managed_here(held, arn));
    }
    if !decides {
        return Err(KmsError::UnsupportedOperation(format!(
            "{arn} is linked: its aliases, policy, tags and enabled state follow its primary key. Change \
             them there, or have an operator unlink this copy."
        )));
    }

    // The linked aliases include those that point to other keys in this region, so they can exceed the quota.
    if linked.is_some_and(|linked| !linked.is_well_formed()) {
        return Err(KmsError::LimitExceeded(format!(
            "{arn} has reached its quota of {ALIASES_PER_KEY_MAX} linked aliases"
        )));
    }
    check_text_bytes(&key)?;

    shared_change(state, changes, key);
    Ok(())
}

/// The link after a command. `decides` means that this copy is the active primary.
fn touched_link(before: &Link, how: Touch<'_>, decides: bool) -> Link {
    let mut link = before.clone();
    link.has_disabled &= !matches!(how, Touch::Enables | Touch::Disables | Touch::SchedulesDeletion);
    link.is_disable_pending &= !matches!(how, Touch::Enables);

    match how {
        _ if !link.in_force => {}
        Touch::GainsAlias(alias) => {
            link.aliases.insert(alias.clone());
        }
        Touch::LosesAlias(alias) => {
            link.aliases.remove(alias);
        }
        Touch::Enables => link.enabled = true,
        Touch::Disables => link.enabled &= !decides,
        Touch::Settings | Touch::SchedulesDeletion => {}
    }
    link
}

/// Applies the linked settings of the primary's record, if this copy is linked.
pub(super) fn follow_link(state: &State, changes: &mut Changes, key: &mut Key, record: &SharedRecord) {
    if let Some(linked) = &record.linked
        && let Some(settings) = &linked.protected
    {
        follow_settings(state, changes, key, linked, settings);
        return take_later_aliases(state, changes, key, record);
    }

    let Some(mut link) = key.link().cloned() else {
        return;
    };
    let before = key.clone();
    link.in_force = false;
    let Some(linked) = record.linked.as_deref() else {
        link.is_disable_pending = false;
        return key.set_link(Some(link));
    };

    // A new primary may have missed the last disable of the lost one.
    let has_new_primary = key
        .multi_region
        .as_ref()
        .is_some_and(|copy| copy.epoch != record.stamp.epoch);
    link.is_disable_pending |= has_new_primary && linked.enabled && !link.enabled && !key.enabled;
    link.is_disable_pending &= lacks_any(state, &linked.disables, &link.disables);
    merge(state, &mut link.disables, &linked.disables);

    link.enabled = linked.enabled;
    if key.enabled && !linked.enabled && key.deletion.is_none() {
        key.enabled = false;
        link.has_disabled = true;
        changes.effect(Effect::Evict {
            key: key.name,
            material: None,
        });
    }

    let following = with_linked_settings(state, key, &link, linked);
    // Settings that exceed this region's limits are not applied. Operators then see that the link is not in
    // force.
    let mut has_new_names = false;
    if check_policy(&following.policy).is_ok() && check_text_bytes(&following).is_ok() {
        has_new_names = follow_aliases(state, changes, &key.name, &link.aliases, &linked.aliases);
        *key = following;
    } else {
        key.set_link(Some(link));
    }

    if key.tags != before.tags {
        key.revisions.tags = key.revisions.tags.saturating_add(1);
    }
    if has_new_names || *key != before {
        key.raise_authz_revision();
    }
}

/// Returns `key` as it would be with its primary's settings in force.
fn with_linked_settings(state: &State, key: &Key, link: &Link, linked: &Linked) -> Key {
    let may_enable = linked.enabled && !link.is_disable_pending;
    let mut following = Key {
        enabled: key.enabled || (may_enable && link.has_disabled),
        tags: linked.tags.clone(),
        ..key.clone()
    };
    let policy = with_own_arn(state, &key.name, &linked.policy);
    if *following.policy != *policy {
        following.policy = policy.into();
    }

    following.set_link(Some(Link {
        in_force: true,
        aliases: linked.aliases.clone(),
        has_disabled: link.has_disabled && !may_enable,
        owner: None,
        former_primaries: Vec::new(),
        ..link.clone()
    }));
    following
}

/// Replaces the key's ARNs in other regions with its ARN here. A Deny statement that names the key would
/// otherwise not apply to this copy.
pub(crate) fn with_own_arn(state: &State, name: &KeyName, policy: &str) -> String {
    let Some(own) = state.key_arn(name) else {
        return policy.to_owned();
    };
    state.peers().fold(policy.to_owned(), |policy, peer| {
        let there = KeyArn {
            region: peer.name.clone(),
            ..own.clone()
        };
        policy.replace(&there.to_string(), &own.to_string())
    })
}

/// Creates the primary's aliases that are unused here, and removes those that it no longer has. Returns
/// whether any changed.
///
/// An alias is never taken from another key. When it moves between two linked keys, their records may arrive
/// in either order, so the key that loses the alias passes it to a linked key that wants it.
pub(crate) fn follow_aliases(
    state: &State,
    changes: &mut Changes,
    key: &KeyName,
    before: &BTreeSet<AliasName>,
    now: &BTreeSet<AliasName>,
) -> bool {
    let account = key.account;
    let lost = before.difference(now);
    let lost: Vec<&AliasName> = lost
        .filter(|alias| holder(state, account, alias) == Some(*key))
        .collect();
    for alias in &lost {
        let wants = |other: &&Arc<Key>| {
            other.name != *key
                && other
                    .link_in_force()
                    .is_some_and(|link| link.aliases.contains(*alias))
        };
        match state.keys_of(account, None).find(wants) {
            Some(next) => {
                point(state, changes, account, alias, next.name.key_id);
                record_alias_change(state, changes, &next.name);
            }
            None => changes.remove(RowKey::Alias(account, (*alias).clone())),
        }
    }

    let has_quota = check_account_quota(state, account).is_ok();
    let is_free = |alias: &&AliasName| has_quota && state.alias(account, alias).is_none();
    let free: Vec<&AliasName> = now.iter().filter(is_free).collect();
    for alias in &free {
        point(state, changes, account, alias, key.key_id);
    }

    !(lost.is_empty() && free.is_empty())
}

/// Gives the owner's copy of a protected key those of its aliases that another protected key received in an earlier
/// generation. If both sides of a failover have set an alias, the successor's therefore wins.
fn take_later_aliases(state: &State, changes: &mut Changes, key: &mut Key, record: &SharedRecord) {
    let Some((linked, history)) = record.linked.as_deref().zip(record.history.as_deref()) else {
        return;
    };
    if state.is_partner_copy(key) {
        return;
    }

    let name = key.name;
    for alias in &linked.aliases {
        let Some(other) = holder(state, name.account, alias).and_then(|other| state.key(&other)) else {
            continue;
        };
        let is_rival = other.name != name && other.owner().is_some();
        if is_rival && other.alias_generation(alias) < history.alias_generation(alias) {
            point(state, changes, name.account, alias, name.key_id);
            record_alias_change(state, changes, &other.name);
            key.revisions.authz = state
                .key(&name)
                .map_or(0, |held| held.revisions.authz.saturating_add(1));
        }
    }
}

fn point(state: &State, changes: &mut Changes, account: AccountId, alias: &AliasName, key_id: KeyId) {
    // This fails only before bootstrap, when there are no keys.
    let Ok(revision) = next_revision(state, changes) else {
        return;
    };
    let now = state.log_time();
    changes.put(Row::Alias(Arc::new(Alias {
        account,
        alias: alias.clone(),
        key_id,
        creation_date: state.alias(account, alias).map_or(now, |row| row.creation_date),
        last_updated_date: now,
        revision,
    })));
}

impl Linked {
    /// The linked settings of `key`. `None` unless its link is in force.
    pub fn of(key: &Key) -> Option<Box<Self>> {
        let link = key.link_in_force()?;
        Some(Box::new(Self {
            policy: key.policy.to_string(),
            tags: key.tags.clone(),
            aliases: link.aliases.clone(),
            enabled: link.enabled,
            disables: link.disables.clone(),
            protected: link.owner.clone().map(|owner| ProtectedSettings {
                owner,
                description: key.description.clone(),
                deletion: key.deletion.map(|deletion| Deletion {
                    deadline: DeletionDeadline::StartsAtNextPulse,
                    ..deletion
                }),
                scheduled_by: link.scheduled_by.clone(),
            }),
        }))
    }

    /// Whether the settings are within the limits that apply to local callers.
    pub(crate) fn is_well_formed(&self) -> bool {
        check_policy(&self.policy).is_ok()
            && check_tags(&self.tags).is_ok()
            && self.aliases.len() <= ALIASES_PER_KEY_MAX
            && match &self.protected {
                Some(settings) => check_description(&settings.description).is_ok(),
                None => !self.aliases.iter().any(AliasName::is_reserved),
            }
    }
}
