//! Indexes that are derived from the rows and updated on every write.

use super::backlog::BacklogIndex;
use super::disputes::disputed_record;
use super::failbacks::FailbackIndex;
use super::grant_index::{GrantIndex, hash_principal, hash_terms};
use super::key_lists::KeyLists;
use super::kmip::KmipIndex;
use super::kmip_attributes::AttributeIndex;
use super::outage::{CopiesIndex, has_regional_policy};
use super::parcels::ParcelIndex;
use super::peer_aliases::AliasChecksums;
use super::protection::ProtectionIndex;
use super::revoked_replicas::RevokedReplicas;
use super::tenures::TenureIndex;
use crate::limits::HANDOVER_WAIT_MS;
use crate::model::grant::{Grant, GrantPrincipal};
use crate::model::iam::IamResource;
use crate::model::identity::{AccessKey, AccessKeyStatus, AccountStatus, IdentityId};
use crate::model::key::{Alias, DeletionDeadline, Key, KeyName, Material};
use crate::model::multi_region::RecordId;
use crate::model::policy_text::PolicyText;
use crate::model::rows::{Answer, ImportParameters, Row};
use crate::vocabulary::KeyStoreId;
use crate::vocabulary::{
    AccessKeyId, AccountId, AliasName, GrantId, IamId, IamKind, ImportTokenId, MaterialId, Principal,
    RegionName, Timestamp,
};
use imbl::{OrdMap, OrdSet};
use std::sync::Arc;

/// Indexes over the rows. They are never persisted, and are updated whenever a row is written.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Indexes {
    pub(crate) aliases_by_key: OrdMap<KeyName, OrdSet<AliasName>>,
    /// Materials by sequence number. Each key's first material is omitted, because most keys have no other.
    pub(crate) later_materials: OrdMap<(KeyName, u64), MaterialId>,
    /// The number of keys with each policy, except the default policy.
    pub(crate) keys_per_policy: OrdMap<PolicyText, u64>,
    pub(crate) keys_per_account: OrdMap<AccountId, u64>,
    pub(crate) aliases_per_account: OrdMap<AccountId, u64>,
    pub(crate) tenures: TenureIndex,
    pub(crate) failbacks: FailbackIndex,
    pub(crate) backlogs: BacklogIndex,
    pub(crate) parcels: ParcelIndex,
    /// Keys and IAM resources with open disputes.
    pub(crate) disputed: OrdSet<RecordId>,
    /// Copies that came from a backup and are not yet confirmed.
    pub(crate) unconfirmed: OrdSet<KeyName>,
    /// Linked copies with a disable that their primary has yet to show.
    pub(crate) pending_disables: OrdSet<KeyName>,
    pub(crate) revoked_replicas: RevokedReplicas,
    /// The number of copies of each peer's blocks, excluding lifted ones.
    pub(crate) peer_blocks: OrdMap<(IdentityId, RegionName), u64>,
    pub(crate) deadlines: OrdSet<(Timestamp, Deadline)>,
    /// The expiries of material among `deadlines`, which can also hold a rotation for every key.
    pub(crate) material_expiries: OrdSet<(Timestamp, Deadline)>,
    pub(crate) deletions_to_start: OrdSet<KeyName>,
    /// The keys whose deletion is scheduled, except KMIP objects.
    pub(crate) pending_deletions: OrdSet<KeyName>,
    pub(crate) answers_by_age: OrdMap<(Timestamp, u64), Arc<Answer>>,
    pub(crate) answers_by_principal: OrdMap<(Principal, u64), Arc<Answer>>,
    pub(crate) answers_per_principal: OrdMap<Principal, u64>,
    pub(crate) unreported_tombstones: OrdSet<KeyName>,
    pub(crate) live_accounts: u64,
    pub(crate) live_access_keys: u64,
    pub(crate) access_keys_per_principal: OrdMap<Principal, u64>,
    pub(crate) active_access_keys_per_account: OrdMap<AccountId, u64>,
    /// Access keys by account, including deleted ones.
    pub(crate) access_keys_by_account: OrdSet<(AccountId, AccessKeyId)>,
    /// Access keys by user, excluding deleted ones.
    pub(crate) access_keys_by_user: OrdSet<(IamId, AccessKeyId)>,
    /// IAM resources by lowercase name, excluding deleted ones.
    pub(crate) iam_names: OrdSet<(AccountId, IamKind, String, IamId)>,
    /// Each referenced IAM resource, with the account and the id of a resource that refers to it.
    pub(crate) iam_references: OrdSet<(IamId, AccountId, IamId)>,
    /// The members of each group, by lowercase name.
    pub(crate) group_members: OrdSet<(IamId, String, IamId)>,
    /// Grants by key, grantee and the hash of their constraint.
    pub(crate) grants_by_grantee: GrantIndex,
    pub(crate) grants_by_retiring: OrdSet<(String, KeyName, GrantId)>,
    /// Grants by the hash of their grantee's ARN, and also by that of its unique id.
    pub(crate) grants_by_listed_grantee: OrdSet<(KeyName, u64, GrantId)>,
    /// Grants that have a name, by the hash of their terms.
    pub(crate) named_grants: OrdSet<(KeyName, u64, GrantId)>,
    pub(crate) grants_per_key: OrdMap<KeyName, u64>,
    pub(crate) ended_ranges_per_key: OrdMap<KeyName, u64>,
    /// The keys that have grants and are not protected.
    pub(crate) keys_with_regional_grants: OrdSet<KeyName>,
    pub(crate) secrets_per_wrapping_key: OrdMap<crate::vocabulary::WrappingKeyId, u64>,
    /// Keys by their custom key store and external key id.
    pub(crate) keys_by_store: OrdSet<(KeyStoreId, Option<String>, KeyName)>,
    pub(crate) key_lists: KeyLists,
    pub(crate) kmip: KmipIndex,
    pub(crate) kmip_attributes: AttributeIndex,
    pub(crate) alias_checksums: AliasChecksums,
    pub(crate) protection: ProtectionIndex,
    pub(crate) copies: CopiesIndex,
    /// IAM resources with a policy that may depend on the region, excluding deleted ones.
    pub(crate) regional_iam: OrdSet<IamId>,
    /// Users by the fingerprints of their KMIP devices. `None` serves only as the start of a range.
    pub(crate) kmip_devices: OrdSet<([u8; 32], Option<IamId>)>,
}

/// An event that is scheduled for a log time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Deadline {
    /// The key's waiting period ends.
    Deletion(KeyName),
    /// The key's rotation period ends.
    Rotation(KeyName),
    /// A handover has blocked DisableKey and similar operations for the maximum time.
    HandoverWait(KeyName),
    /// Imported material expires.
    MaterialExpiry(KeyName, MaterialId),
    /// An import token expires.
    ImportParametersExpiry(KeyName, ImportTokenId),
}

impl Indexes {
    /// Replaces a key's policy with an equal one that is already stored, so that keys created from one
    /// template share its text and its parsed form.
    pub(crate) fn share_policy(&self, before: Option<&Row>, row: &mut Row) {
        let Row::Key(key) = row else {
            return;
        };
        let stored = match before {
            Some(Row::Key(before)) if before.policy == key.policy => Some(&before.policy),
            _ => self
                .keys_per_policy
                .get_key_value(&key.policy)
                .map(|(stored, _)| stored),
        };

        if let Some(stored) = stored.filter(|stored| !stored.is_shared_with(&key.policy)) {
            Arc::make_mut(key).policy = stored.clone();
        }
    }

    /// Updates the indexes for a row that is written or removed.
    pub(crate) fn replace_row(&mut self, before: Option<&Row>, after: Option<&Row>) {
        if let Some(before) = before {
            self.remove_row(before);
        }
        if let Some(after) = after {
            self.add_row(after);
        }
        self.move_key(before.and_then(as_key), after.and_then(as_key));
    }

    /// Updates the indexes that have an entry for every key. They are large, and most changes leave a key's entries as
    /// they are.
    fn move_key(&mut self, before: Option<&Key>, after: Option<&Key>) {
        let [old_policy, new_policy] = [before, after].map(|key| key.map(|key| &key.policy));
        if old_policy != new_policy {
            if let Some(policy) = old_policy.filter(|policy| !policy.is_empty()) {
                decrement(&mut self.keys_per_policy, policy);
            }
            if let Some(policy) = new_policy.filter(|policy| !policy.is_empty()) {
                *self.keys_per_policy.entry(policy.clone()).or_insert(0) += 1;
            }
        }

        self.tenures.replace(before, after);
        self.key_lists.replace(before, after);
    }

    fn add_row(&mut self, row: &Row) {
        self.disputed.extend(disputed_record(row));
        self.failbacks.insert(row);
        self.alias_checksums.toggle(row);
        for secret in row.wrapped() {
            *self
                .secrets_per_wrapping_key
                .entry(secret.wrapping_key)
                .or_insert(0) += 1;
        }

        match row {
            Row::Key(key) => self.add_key(key),
            Row::Material(row) => {
                if row.sequence > 0 {
                    self.later_materials
                        .insert((row.key, row.sequence), row.material_id);
                }
                self.deadlines.extend(expiry_of(row));
                self.material_expiries.extend(expiry_of(row));
            }
            Row::ImportParameters(row) => drop(self.deadlines.insert(token_expiry_of(row))),
            Row::Alias(row) => self.add_alias(row),
            Row::Tombstone(row) if row.report_to.is_some() => {
                self.unreported_tombstones.insert(row.key);
            }
            Row::Outbox(row) => self.backlogs.insert(row),
            Row::QueuedChange(row) => self.parcels.insert_change(row),
            Row::HeldParcel(row) => self.parcels.insert_parcel(row),
            Row::Answer(answer) => self.add_answer(answer),
            Row::Account(row) if row.status != AccountStatus::Deleted => self.live_accounts += 1,
            Row::AccessKey(row) => self.add_access_key(row),
            Row::IamResource(row) => self.add_iam_resource(row),
            Row::Grant(row) => self.add_grant(row),
            Row::EndedGrants(row) => *self.ended_ranges_per_key.entry(row.key).or_insert(0) += 1,
            Row::PeerBlock(row) if !row.is_lifted => {
                *self
                    .peer_blocks
                    .entry((row.block.of, row.region.clone()))
                    .or_insert(0) += 1;
            }
            _ => {}
        }
    }

    fn remove_row(&mut self, row: &Row) {
        if let Some(record) = disputed_record(row) {
            self.disputed.remove(&record);
        }
        self.failbacks.remove(row);
        self.alias_checksums.toggle(row);
        for secret in row.wrapped() {
            decrement(&mut self.secrets_per_wrapping_key, &secret.wrapping_key);
        }

        match row {
            Row::Key(key) => self.remove_key(key),
            Row::Material(row) => {
                self.later_materials.remove(&(row.key, row.sequence));
                if let Some(deadline) = expiry_of(row) {
                    self.deadlines.remove(&deadline);
                    self.material_expiries.remove(&deadline);
                }
            }
            Row::ImportParameters(row) => drop(self.deadlines.remove(&token_expiry_of(row))),
            Row::Alias(row) => self.remove_alias(row),
            Row::Tombstone(row) => drop(self.unreported_tombstones.remove(&row.key)),
            Row::Outbox(row) => self.backlogs.remove(row),
            Row::QueuedChange(row) => self.parcels.remove_change(row),
            Row::HeldParcel(row) => self.parcels.remove_parcel(row),
            Row::Answer(answer) => self.remove_answer(answer),
            Row::Account(row) if row.status != AccountStatus::Deleted => {
                self.live_accounts = self.live_accounts.saturating_sub(1);
            }
            Row::AccessKey(row) => self.remove_access_key(row),
            Row::IamResource(row) => self.remove_iam_resource(row),
            Row::Grant(row) => self.remove_grant(row),
            Row::EndedGrants(row) => decrement(&mut self.ended_ranges_per_key, &row.key),
            Row::PeerBlock(row) if !row.is_lifted => {
                decrement(&mut self.peer_blocks, &(row.block.of, row.region.clone()));
            }
            _ => {}
        }
    }

    fn add_key(&mut self, key: &Key) {
        *self.keys_per_account.entry(key.name.account).or_insert(0) += 1;
        self.keys_by_store.extend(store_entry(key));

        self.kmip.insert(key);
        self.kmip_attributes.insert(key);
        self.revoked_replicas.insert(key);
        self.protection.insert(key);

        self.deadlines.extend(deadlines_of(key));
        if starts_at_next_pulse(key) {
            self.deletions_to_start.insert(key.name);
        }
        if key.deletion.is_some() && key.kmip.is_none() {
            self.pending_deletions.insert(key.name);
        }
        if key.multi_region.as_deref().is_some_and(|copy| copy.unconfirmed) {
            self.unconfirmed.insert(key.name);
        }
        if key.link().is_some_and(|link| link.is_disable_pending) {
            self.pending_disables.insert(key.name);
        }
    }

    fn remove_key(&mut self, key: &Key) {
        decrement(&mut self.keys_per_account, &key.name.account);

        for deadline in deadlines_of(key) {
            self.deadlines.remove(&deadline);
        }
        self.deletions_to_start.remove(&key.name);
        self.pending_deletions.remove(&key.name);
        self.unconfirmed.remove(&key.name);
        self.pending_disables.remove(&key.name);

        self.kmip.remove(key);
        self.kmip_attributes.remove(key);
        self.revoked_replicas.remove(key);
        self.protection.remove(key);
        if let Some(entry) = store_entry(key) {
            self.keys_by_store.remove(&entry);
        }
    }

    fn add_alias(&mut self, row: &Alias) {
        let key = KeyName {
            account: row.account,
            key_id: row.key_id,
        };
        self.aliases_by_key
            .entry(key)
            .or_default()
            .insert(row.alias.clone());
        self.key_lists.insert_alias(row);
        *self.aliases_per_account.entry(row.account).or_insert(0) += 1;
    }

    fn remove_alias(&mut self, row: &Alias) {
        let key = KeyName {
            account: row.account,
            key_id: row.key_id,
        };
        let mut names = self.aliases_by_key.remove(&key).unwrap_or_default();
        names.remove(&row.alias);
        if !names.is_empty() {
            self.aliases_by_key.insert(key, names);
        }
        self.key_lists.remove_alias(row);
        decrement(&mut self.aliases_per_account, &row.account);
    }

    fn add_answer(&mut self, answer: &Arc<Answer>) {
        self.answers_by_age
            .insert((answer.remembered_at, answer.sequence), Arc::clone(answer));
        self.answers_by_principal
            .insert((answer.principal.clone(), answer.sequence), Arc::clone(answer));
        *self
            .answers_per_principal
            .entry(answer.principal.clone())
            .or_insert(0) += 1;
    }

    fn remove_answer(&mut self, answer: &Answer) {
        self.answers_by_age
            .remove(&(answer.remembered_at, answer.sequence));
        self.answers_by_principal
            .remove(&(answer.principal.clone(), answer.sequence));
        decrement(&mut self.answers_per_principal, &answer.principal);
    }

    fn add_access_key(&mut self, row: &AccessKey) {
        self.access_keys_by_account
            .insert((row.principal.account(), row.id));
        if row.status == AccessKeyStatus::Deleted {
            return;
        }
        self.live_access_keys += 1;
        self.access_keys_by_user
            .extend(row.user.map(|user| (user, row.id)));
        *self
            .access_keys_per_principal
            .entry(row.principal.clone())
            .or_insert(0) += 1;
        if row.status == AccessKeyStatus::Active {
            *self
                .active_access_keys_per_account
                .entry(row.principal.account())
                .or_insert(0) += 1;
        }
    }

    fn remove_access_key(&mut self, row: &AccessKey) {
        self.access_keys_by_account
            .remove(&(row.principal.account(), row.id));
        if row.status == AccessKeyStatus::Deleted {
            return;
        }
        self.live_access_keys = self.live_access_keys.saturating_sub(1);
        if let Some(user) = row.user {
            self.access_keys_by_user.remove(&(user, row.id));
        }
        decrement(&mut self.access_keys_per_principal, &row.principal);
        if row.status == AccessKeyStatus::Active {
            decrement(&mut self.active_access_keys_per_account, &row.principal.account());
        }
    }

    fn add_iam_resource(&mut self, row: &IamResource) {
        if !row.deleted {
            self.iam_names.insert(iam_name(row));
            self.regional_iam
                .extend(has_regional_policy(row).then_some(row.id));
            self.kmip_devices.extend(
                row.kmip_devices
                    .iter()
                    .map(|device| (device.fingerprint, Some(row.id))),
            );
            self.iam_references
                .extend(row.references().map(|named| (named, row.account, row.id)));
            self.group_members.extend(memberships(row));
        }
    }

    fn remove_iam_resource(&mut self, row: &IamResource) {
        self.iam_names.remove(&iam_name(row));
        self.regional_iam.remove(&row.id);
        for device in &row.kmip_devices {
            self.kmip_devices.remove(&(device.fingerprint, Some(row.id)));
        }
        for named in row.references() {
            self.iam_references.remove(&(named, row.account, row.id));
        }
        for membership in memberships(row) {
            self.group_members.remove(&membership);
        }
    }

    fn add_grant(&mut self, row: &Grant) {
        let by = |principal: &GrantPrincipal| (principal.key().to_owned(), row.key, row.id);
        self.grants_by_grantee.insert(row);
        self.grants_by_retiring.extend(row.retiring.as_ref().map(by));
        for grantee in [row.grantee.key(), row.grantee.arn.as_str()] {
            self.grants_by_listed_grantee
                .insert((row.key, hash_principal(grantee), row.id));
        }
        if !row.name.is_empty() {
            self.named_grants.insert((row.key, hash_terms(row), row.id));
        }
        *self.grants_per_key.entry(row.key).or_insert(0) += 1;
    }

    fn remove_grant(&mut self, row: &Grant) {
        let by = |principal: &GrantPrincipal| (principal.key().to_owned(), row.key, row.id);
        self.grants_by_grantee.remove(row);
        if let Some(retiring) = &row.retiring {
            self.grants_by_retiring.remove(&by(retiring));
        }
        for grantee in [row.grantee.key(), row.grantee.arn.as_str()] {
            self.grants_by_listed_grantee
                .remove(&(row.key, hash_principal(grantee), row.id));
        }
        self.named_grants.remove(&(row.key, hash_terms(row), row.id));
        decrement(&mut self.grants_per_key, &row.key);
    }
}

fn as_key(row: &Row) -> Option<&Key> {
    match row {
        Row::Key(key) => Some(key),
        _ => None,
    }
}

fn iam_name(row: &IamResource) -> (AccountId, IamKind, String, IamId) {
    (row.account, row.kind(), row.name.to_ascii_lowercase(), row.id)
}

fn memberships(row: &IamResource) -> impl Iterator<Item = (IamId, String, IamId)> {
    row.groups
        .iter()
        .map(|group| (*group, row.name.to_ascii_lowercase(), row.id))
}

/// Decrements a count and removes it at zero, so that equal rows always produce equal indexes.
pub(super) fn decrement<K: Ord + Clone>(counts: &mut OrdMap<K, u64>, key: &K) {
    let left = counts.get(key).copied().unwrap_or(0).saturating_sub(1);
    if left == 0 {
        counts.remove(key);
    } else {
        counts.insert(key.clone(), left);
    }
}

fn store_entry(key: &Key) -> Option<(KeyStoreId, Option<String>, KeyName)> {
    let store = key.store.as_ref()?;
    Some((store.id, store.xks_key_id.clone(), key.name))
}

fn starts_at_next_pulse(key: &Key) -> bool {
    key.deletion
        .is_some_and(|d| d.deadline == DeletionDeadline::StartsAtNextPulse)
}

/// The expiry deadline of imported material, if it has one and its bytes are in this region.
fn expiry_of(row: &Material) -> Option<(Timestamp, Deadline)> {
    if row.wrapped.is_some()
        && let Some(imported) = &row.imported
        && let Some(at) = imported.expires
    {
        return Some((at, Deadline::MaterialExpiry(row.key, row.material_id)));
    }
    None
}

fn token_expiry_of(row: &ImportParameters) -> (Timestamp, Deadline) {
    (row.expires, Deadline::ImportParametersExpiry(row.key, row.id))
}

fn deadlines_of(key: &Key) -> Vec<(Timestamp, Deadline)> {
    let mut deadlines = Vec::new();
    if let Some(DeletionDeadline::At(at)) = key.deletion.map(|d| d.deadline)
        && key.is_deleted_on_schedule()
    {
        deadlines.push((at, Deadline::Deletion(key.name)));
    }
    let rotates = key.deletion.is_none() && key.enabled && key.rotation.pending.is_none();
    let decides = key
        .multi_region
        .as_deref()
        .is_none_or(|m| m.decides_shared_state());
    if let Some(at) = key.rotation.next_date
        && rotates
        && decides
    {
        deadlines.push((at, Deadline::Rotation(key.name)));
    }
    if let Some(handover) = key.multi_region.as_deref().and_then(|m| m.handover.as_ref()) {
        deadlines.push((
            handover.since.plus_ms(HANDOVER_WAIT_MS),
            Deadline::HandoverWait(key.name),
        ));
    }
    deadlines
}
