//! Merges the settings of a linked key, a protected key or a KMIP object.
//!
//! A copy with edits that its primary lacks merges them into each record that it follows, so they never stop
//! applying there. Its receipts return the result until the primary has merged it too.

use super::{Merge, was_present_at};
use crate::feature_level::KEPT_REVOCATIONS_LEVEL;
use crate::limits::ALIASES_PER_KEY_MAX;
use crate::model::history::{History, Version};
use crate::model::key::{Key, KeyName};
use crate::model::multi_region::{Linked, SharedRecord};
use crate::model::recovery::Takeover;
use crate::model::setting::{Setting, Value, differences};
use crate::multi_region::keys::linking::{follow_aliases, with_own_arn};
use crate::multi_region::keys::shared_change::shared_change;
use crate::rules::kmip::set_object;
use crate::rules::validation::check_text_bytes;
use crate::state::Direction;
use crate::vocabulary::{AliasName, RegionName};
use crate::{Changes, KmsError, Reply, State};
use std::borrow::Cow;
use std::sync::Arc;

/// Returns the record that this region's copy, `held`, must follow in place of `record`.
pub(crate) fn with_own_edits<'a>(
    state: &State,
    held: &Key,
    record: &'a SharedRecord,
) -> Cow<'a, SharedRecord> {
    let Some((history, region)) = record.history.as_ref().zip(state.region()) else {
        return Cow::Borrowed(record);
    };
    let has_work = may_have_diverged(state, &region.name, &record.takeovers) || !history.disputes.is_empty();
    if !has_work || !state.has_level(KEPT_REVOCATIONS_LEVEL) {
        return Cow::Borrowed(record);
    }

    let key = with_settings_of(state, held, record, history, &region.name);
    let mut record = record.clone();
    record.history = key.history().cloned();
    if let Some((shipped, object)) = record.kmip.as_deref_mut().zip(key.kmip_object()) {
        shipped.clone_from(object);
    }
    if let Some((linked, link)) = record.linked.as_deref_mut().zip(key.link()) {
        linked.aliases.clone_from(&link.aliases);
        linked.policy = key.policy.to_string();
        linked.tags.clone_from(&key.tags);
    }
    Cow::Owned(record)
}

/// Returns `held` with the settings of a successor's record that it has not followed. `None` if it has all its edits.
pub(crate) fn with_newer_settings(state: &State, held: &Key, record: &SharedRecord) -> Option<Key> {
    let (history, region) = record.history.as_ref().zip(state.region())?;
    let is_new = held.shares_settings() && held.history().is_none_or(|own| history.is_ahead_of(own));
    is_new.then(|| with_settings_of(state, held, record, history, &region.name))
}

/// Returns `held` with the record's settings, merged with any edits of its own that the record lacks.
fn with_settings_of(
    state: &State,
    held: &Key,
    record: &SharedRecord,
    history: &Arc<History>,
    region: &RegionName,
) -> Key {
    let mut key = held.clone();
    key.set_history(Some(history.clone()));
    if let Some((copy, object)) = key.kmip.as_mut().zip(record.kmip.as_deref()) {
        copy.object.clone_from(object);
        copy.reported = None;
    }
    if let Some((link, linked)) = key.link_mut().zip(record.linked.as_deref()) {
        link.aliases.clone_from(&linked.aliases);
        key.policy = linked.policy.as_str().into();
        key.tags.clone_from(&linked.tags);
    }
    let shipped = with_own_arns(state, held, key.version());
    set_version(&mut key, shipped);

    let own = held.version();
    let may_have_edits = held.shares_settings() && (held.history().is_some() || !held.is_replica());
    if may_have_edits && own.history.is_ahead_of(history) {
        let was_primary = record.lost_home.as_ref() == Some(region);
        let was_present = was_primary && was_present_at_takeover(state, region, &record.takeovers);
        merge_into(state, &mut key, &own, region, was_present);
    }
    key
}

/// Merges the settings that a replica in `region` has returned to its primary, `held`, and queues the result.
///
/// Does nothing during a handover, because whichever region is the primary afterwards ships its record again.
pub(crate) fn merge_returned_settings(
    state: &State,
    changes: &mut Changes,
    held: &Key,
    region: &RegionName,
    returned: &Version,
) -> Result<(), KmsError> {
    let Some((copy, history)) = held.multi_region.as_deref().zip(held.history()) else {
        return Ok(());
    };
    let may_merge =
        state.has_role(held) && held.shares_settings() && may_have_diverged(state, region, &copy.takeovers);
    if !may_merge || !returned.history.is_ahead_of(history) {
        return Ok(());
    }

    let was_primary = copy.lost_home.as_ref() == Some(region);
    let was_present = was_primary && was_present_at_takeover(state, region, &copy.takeovers);
    let returned = with_own_arns(state, held, returned.clone());
    let mut key = held.clone();
    merge_into(state, &mut key, &returned, region, was_present);

    write_settings(state, changes, held, key).map(drop)
}

/// Validates `key`, which is `held` with other settings, and writes it with its aliases and its deletion.
pub(crate) fn write_settings(
    state: &State,
    changes: &mut Changes,
    held: &Key,
    mut key: Key,
) -> Result<Reply, KmsError> {
    check_text_bytes(&key)?;
    let is_valid = Linked::of(&key).is_none_or(|linked| linked.is_well_formed())
        && key.history().is_none_or(|history| history.is_within_limits());
    if !is_valid {
        return Err(KmsError::LimitExceeded(format!(
            "the policy, tags, aliases or disputed settings of key {} would exceed their limits",
            key.name.key_id
        )));
    }

    if let Some(object) = key.recorded_kmip_object() {
        object.check_limits()?;
        key.kmip.clone_from(&held.kmip);
        set_object(&mut key, &object);
    }
    if let Some((before, after)) = held.link().zip(key.link())
        && !state.is_partner_copy(held)
    {
        follow_aliases(state, changes, &key.name, &before.aliases, &after.aliases);
    }

    if key.tags != held.tags {
        key.revisions.tags = key.revisions.tags.saturating_add(1);
    }
    key.raise_authz_revision();
    if !key.shares_settings() || !state.has_role(held) {
        changes.put(crate::Row::Key(key.into()));
        return Ok(Reply::Done);
    }
    Ok(shared_change(state, changes, key))
}

/// Whether the copy in `region` can have edits of its own: the key has failed over, or that region was lost
/// or restored. A primary accepts no settings from any other replica.
pub(crate) fn may_have_diverged(state: &State, region: &RegionName, takeovers: &[Takeover]) -> bool {
    !takeovers.is_empty() || state.loss(region).is_some()
}

fn was_present_at_takeover(state: &State, region: &RegionName, takeovers: &[Takeover]) -> bool {
    let loss = takeovers
        .last()
        .and_then(|takeover| state.ended_by(&takeover.stamp.epoch));
    loss.is_some_and(|number| was_present_at(state, region, number))
}

fn merge_into(state: &State, key: &mut Key, returned: &Version, region: &RegionName, was_present: bool) {
    let held = key.version();
    if was_present && !held.history.is_ahead_of(&returned.history) {
        return set_version(key, returned.clone());
    }

    let added = returned
        .settings
        .keys()
        .filter(|setting| !held.settings.contains_key(setting));
    let aliases = held
        .settings
        .keys()
        .chain(added)
        .filter(|setting| matches!(setting, Setting::Alias(_)));
    let is_full = aliases.count() > ALIASES_PER_KEY_MAX;

    let merged = Merge {
        state,
        held: &held,
        returned,
        region,
        is_alias_contested: &|alias| is_full || is_alias_changed_elsewhere(state, key, alias),
    }
    .run();
    set_version(key, merged);
}

/// Whether this region, as the key's successor, has moved or deleted the alias on another linked key.
fn is_alias_changed_elsewhere(state: &State, key: &Key, alias: &AliasName) -> bool {
    let takeover = key.multi_region.as_ref().and_then(|copy| copy.takeovers.last());
    let Some((takeover, own)) = takeover.zip(state.region()) else {
        return false;
    };
    if !state.has_role(key) || key.owner() == Some(&own.name) {
        return false;
    }

    let setting = Setting::Alias(alias.clone());
    let account = key.name.account;
    let ids: Vec<_> = match key.owner() {
        Some(owner) => state.protected_key_ids(owner, account, None).collect(),
        None => state.key_ids_of(account, None, Direction::Ascending).collect(),
    };
    let others = ids
        .into_iter()
        .filter(|key_id| *key_id != key.name.key_id)
        .filter_map(|key_id| state.key(&KeyName { account, key_id }));
    let histories = others
        .filter_map(|other| other.history())
        .filter(|history| !history.last_edits.is_empty());
    let mut edits = histories.flat_map(|history| history.last_edits_of(&setting));
    edits.any(|last| {
        last.edit.author == own.incarnation && last.edit.generation() > takeover.stamp.epoch.generation()
    })
}

fn set_version(key: &mut Key, version: Version) {
    for setting in differences(&key.settings(), &version.settings) {
        key.set(setting, version.settings.get(setting).cloned());
    }
    key.set_history(Some(version.history.shared()));
}

/// Applies [`with_own_arn`] to every policy. A protected key has the same ARN in all regions.
fn with_own_arns(state: &State, key: &Key, mut version: Version) -> Version {
    if key.owner().is_some() {
        return version;
    }

    let disputed = version
        .history
        .disputes
        .iter_mut()
        .flat_map(|dispute| &mut dispute.value);
    for value in version.settings.values_mut().chain(disputed) {
        if let Value::Policy(text) = value {
            *text = with_own_arn(state, &key.name, text).into();
        }
    }
    version
}
