//! How the copies of a protected key differ from other linked copies.

use super::deletions::{follow_deletion, identify_deletion};
use super::disables::{lacks_any, merge, new_disable};
use super::imports::add_first_terms;
use super::linking::follow_aliases;
use super::replica_set::{first_primary, unacknowledged_replicas};
use crate::feature_level::{
    CANCELLATIONS_LEVEL, KEY_RECOVERY_LEVEL, MANAGEMENT_LEVEL, PROTECTED_IMPORTS_LEVEL, PROTECTION_LEVEL,
};
use crate::model::key::{Deletion, Key, KeyName};
use crate::model::multi_region::{Link, Linked, SharedRecord, Tombstone};
use crate::model::protection::ProtectedSettings;
use crate::model::rows::Region;
use crate::rules::fenced_disables::is_disable_remembered;
use crate::state::copies::lacks_material;
use crate::vocabulary::{Incarnation, KeyArn, RegionName};
use crate::{Changes, Effect, KmsError, Row, State};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Turns an ordinary key into the linked primary of a protected key, which has no replicas yet.
pub(crate) fn convert(state: &State, region: &Region, held: &Key) -> Key {
    let mut key = held.clone();
    key.enabled &= key.deletion.is_none();
    key.multi_region = Some(Box::new(first_primary(state, region, region.incarnation)));

    // A fenced region has its state from a backup, and the key may have been enabled since.
    let is_revoked = !key.enabled && (!region.fenced || is_disable_remembered(state, &key.name));
    let disable = new_disable(&region.name, &[], state.log_time());
    key.set_link(Some(Link {
        in_force: true,
        aliases: state.aliases_of_key(&key.name).cloned().collect(),
        enabled: key.enabled,
        owner: Some(region.name.clone()),
        disables: Vec::from_iter(is_revoked.then(|| disable.clone())),
        ..Link::default()
    }));
    if key.deletion.is_some() {
        identify_deletion(state, &mut key, &[disable]);
    }

    // Likewise, its material may have been imported again.
    if !region.fenced {
        add_first_terms(state, &mut key);
    }
    key
}

/// Whether an ordinary key may have been converted after the backup from which this region was restored.
pub(crate) fn may_have_copies(state: &State, key: &Key) -> bool {
    state.is_convertible(key)
        && state.has_level(PROTECTION_LEVEL)
        && state.region().is_some_and(|own| state.was_restored(&own.name))
}

/// Whether a restored key from before its first import believes that `sender` has a copy, although it has no material with
/// which to verify a proof. The sender could plant material, so this applies only while the site catches up, or to a partner.
/// If the sender causes the key's conversion, it stays listed as a replica afterwards.
pub(crate) fn believes_without_proof(state: &State, key: &Key, sender: &RegionName) -> bool {
    lacks_material(state, key) && (is_account_partner(state, key, sender) || state.check_fence().is_err())
}

/// Whether this site lists `region` as a partner of the key's account.
pub(crate) fn is_account_partner(state: &State, key: &Key, region: &RegionName) -> bool {
    state
        .partners_of(key.name.account)
        .is_some_and(|partners| partners.contains(region))
}

/// Turns a key that [`may_have_copies`] into a restored primary that is older than any other copy. Its claim then
/// finds them, or shows that there are none.
///
/// A key without material lists `holder`, a region that has reported a copy, as a replica. If that region is lost and a
/// first import happens here before it returns, the two copies have no material in common, so it could not rejoin otherwise.
pub(crate) fn convert_as_restored(
    state: &State,
    region: &Region,
    held: &Key,
    holder: Option<&RegionName>,
    changes: &mut Changes,
) {
    let mut key = convert(state, region, held);
    let holder = holder.filter(|_| lacks_material(state, held) && state.has_level(PROTECTED_IMPORTS_LEVEL));
    if let Some(copy) = &mut key.multi_region {
        copy.epoch.counter = 0;
        copy.epoch_promised = 0;
        copy.unconfirmed = true;
        let replica = holder.map(|holder| (holder, Incarnation::UNKNOWN));
        copy.replicas = unacknowledged_replicas(replica, &BTreeSet::new());
    }
    changes.put(Row::Key(Arc::new(key)));
}

/// The link of a copy that a record creates. A key whose erasure the record's primary has missed returns disabled.
pub(super) fn new_link(
    state: &State,
    name: &KeyName,
    owner: &RegionName,
    record: &SharedRecord,
) -> Box<Link> {
    let disables = match unnoticed_deletion(state, name, record) {
        Some(ended) if lacks_cause(state, record, ended) => ended.deleted_by.clone(),
        Some(ended) => vec![new_disable(&ended.stamp.epoch.region, &[], state.log_time())],
        None => Vec::new(),
    };

    Box::new(Link {
        in_force: true,
        owner: Some(owner.clone()),
        disables,
        ..Link::default()
    })
}

/// The tombstone of a protected key that was erased, if the record's primary did not know of that deletion.
pub(crate) fn unnoticed_deletion<'a>(
    state: &'a State,
    name: &KeyName,
    record: &SharedRecord,
) -> Option<&'a Tombstone> {
    let (own, owner, ended) = (state.region()?, record.owner()?, state.tombstone(name)?);
    let may_have_deleted = own.name == *owner || state.has_level(MANAGEMENT_LEVEL);
    let has_deleted = may_have_deleted && ended.stamp.epoch.region == own.name;

    // A successor that took over the last record has the deletion too, or has cancelled it. The last record of a
    // restored copy does not show its deletion.
    let was_known = state.has_level(CANCELLATIONS_LEVEL)
        && ended.stamp.epoch.incarnation == own.incarnation
        && record.takeovers.iter().any(|known| known.stamp == ended.stamp);

    let has_missed_own = has_deleted && !was_known && !has_returned_since(state, ended, record);
    (has_missed_own || lacks_cause(state, record, ended)).then_some(ended)
}

fn lacks_cause(state: &State, record: &SharedRecord, ended: &Tombstone) -> bool {
    let mut linked = record.linked.iter();
    linked.any(|linked| lacks_any(state, &linked.disables, &ended.deleted_by))
}

/// Whether the record shows that the owner has disabled the key since it wrote this tombstone, as a recovery
/// does. The owner has then lost the key only through a restore, and must not disable it again.
fn has_returned_since(state: &State, ended: &Tombstone, record: &SharedRecord) -> bool {
    let owner = &ended.stamp.epoch.region;
    let mut disables = record.linked.iter().flat_map(|linked| &linked.disables);
    state.has_level(KEY_RECOVERY_LEVEL)
        && disables.any(|disable| disable.region == *owner && disable.at >= ended.deleted_at)
}

/// Applies the primary's settings. A disable that the primary does not know stays in force.
pub(super) fn follow_settings(
    state: &State,
    changes: &mut Changes,
    key: &mut Key,
    linked: &Linked,
    settings: &ProtectedSettings,
) {
    let Some(mut link) = key.link().cloned() else {
        return;
    };
    let before = key.clone();
    let deletion = follow_deletion(state, key, &mut link, linked, settings);

    link.is_disable_pending = !key.enabled && lacks_any(state, &linked.disables, &link.disables);
    if !link.is_disable_pending {
        link.disables.clear();
    }
    merge(state, &mut link.disables, &linked.disables);
    key.enabled = linked.enabled && !link.is_disable_pending;
    if before.enabled && !key.enabled {
        changes.effect(Effect::Evict {
            key: key.name,
            material: None,
        });
    }

    if *key.policy != *linked.policy {
        key.policy = linked.policy.as_str().into();
    }
    key.tags.clone_from(&linked.tags);
    key.description.clone_from(&settings.description);

    key.deletion = deletion.map(|deletion| Deletion {
        is_final: false,
        ..deletion
    });

    let mut has_new_names = false;
    if !state.is_partner_copy(key) {
        has_new_names = follow_aliases(state, changes, &key.name, &link.aliases, &linked.aliases);
    }
    key.set_link(Some(Link {
        aliases: linked.aliases.clone(),
        enabled: linked.enabled,
        ..link
    }));

    if has_new_names || *key != before {
        key.raise_authz_revision();
    }
}

/// The error for a change to a protected key whose copy here is not the active primary. A replica's error makes the node
/// forward the call to the primary.
pub(crate) fn not_managed_here(key: &Key, arn: KeyArn) -> KmsError {
    match key.owner().zip(key.multi_region.as_deref()) {
        Some((owner, copy)) if key.is_replica() && copy.epoch.region == *owner => {
            KmsError::UnsupportedOperation(format!(
                "{owner} still manages key {}. Repeat this change when the failover or the failback has finished.",
                key.name.key_id
            ))
        }
        Some((owner, copy)) if key.is_replica() => {
            let primary = &copy.epoch.region;
            KmsError::UnsupportedOperation(format!(
                "{arn} has failed over to {primary}. Make this change through the AWS API, or after `kmsctl -c {primary} disaster \
                 give-back {owner}`."
            ))
        }
        _ => KmsError::KeyUnavailable(arn),
    }
}

/// Whether this site is the successor of the key's owner, and the key does not show yet that the owner was dismissed, or
/// admitted again.
pub(crate) fn has_outdated_failback(state: &State, key: &Key) -> bool {
    let awaits_failback = key.multi_region.iter().any(|copy| copy.lost_home.is_some());
    state.other_owner(key).is_some()
        && state.has_role(key)
        && awaits_failback == state.has_dismissed_owner(key)
}

/// Updates a key that [`has_outdated_failback`]. Once its owner is dismissed, this site deletes it on schedule, so a
/// waiting period starts again.
pub(crate) fn update_failback(state: &State, key: &mut Key) {
    let is_dismissed = state.has_dismissed_owner(key);
    let lost_home = if is_dismissed { None } else { key.owner().cloned() };
    if let Some(copy) = &mut key.multi_region {
        copy.lost_home = lost_home;
    }

    if is_dismissed
        && let Some(own) = state.region()
        && let Some(deletion) = key.deletion.filter(|deletion| !deletion.is_final)
        && let Some(link) = key.link_mut()
    {
        let disable = new_disable(&own.name, &link.disables, state.log_time());
        let restarted = Deletion::after_days(deletion.pending_window_days, disable.at);
        merge(state, &mut link.disables, &[disable]);
        key.deletion = Some(restarted);
    }
}

/// Whether a region can hold a copy and take it over.
pub(crate) fn can_hold(state: &State, region: &RegionName) -> bool {
    state.site(region).is_some() && state.is_member(region) && state.is_council_member()
}

/// The regions in which the primary of a protected key must request a copy. While the owner may return, a
/// successor chooses partners only for a new key.
pub(crate) fn missing_copies(state: &State, key: &Key) -> Vec<RegionName> {
    let Some((owner, copy)) = key.owner().zip(key.multi_region.as_deref()) else {
        return Vec::new();
    };
    if !state.has_role(key) || key.was_destroyed() {
        return Vec::new();
    }

    let partners = if acts_as_owner(state, key) || state.key(&key.name).is_none() {
        state.partners_of(key.name.account)
    } else {
        None
    };
    partners
        .into_iter()
        .flatten()
        .filter(|partner| *partner != owner)
        .chain([owner])
        .filter(|region| !copy.replicas.contains_key(region) && can_hold(state, region))
        .cloned()
        .collect()
}

/// Whether this site decides where a protected key has copies, provided that it is the primary.
pub(crate) fn acts_as_owner(state: &State, key: &Key) -> bool {
    !state.is_partner_copy(key) || state.has_dismissed_owner(key)
}

/// Whether this site [`acts_as_owner`], and no longer wants a copy in `region`.
pub(crate) fn is_unwanted(state: &State, key: &Key, region: &RegionName) -> bool {
    key.owner().is_some()
        && acts_as_owner(state, key)
        && state
            .partners_of(key.name.account)
            .is_some_and(|partners| !partners.contains(region))
}
