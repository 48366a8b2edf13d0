//! Looks up the region, its peers, keys, aliases, accounts, the outbox and deadlines.

use super::State;
use super::indexes::Deadline;
use crate::limits::{ACCESS_KEY_ROWS_MAX, ACCOUNT_ROWS_MAX, IAM_ROWS_MAX};
use crate::model::endpoints::PublishedEndpoints;
use crate::model::identity::{AccessKey, Account};
use crate::model::key::{Alias, Key, KeyName, Material};
use crate::model::multi_region::{RecordId, Tombstone};
use crate::model::peer_blocks::PeerBlock;
use crate::model::rows::{
    Answer, HpkeKeyRow, ImportParameters, KeyUsageRow, OutboxRow, PeerRegion, Region, WrappingKeyRow,
};
use crate::vocabulary::{
    AccessKeyId, AccountId, AliasName, HpkeKeyId, ImportTokenId, KeyArn, MaterialId, Principal, RegionName,
    Timestamp, WrappingKeyId,
};
use std::ops::Bound;
use std::sync::Arc;

impl State {
    /// The region; `None` until bootstrap.
    pub fn region(&self) -> Option<&Arc<Region>> {
        self.region.as_ref()
    }

    /// Whether the region is at this feature level or a higher one. False before bootstrap.
    pub(crate) fn has_level(&self, level: u32) -> bool {
        self.region().is_some_and(|region| region.feature_level >= level)
    }

    /// The time that deadlines use. Only a Pulse advances it.
    pub fn log_time(&self) -> Timestamp {
        self.region.as_ref().map(|r| r.log_time).unwrap_or_default()
    }

    /// The time by which a peer's HPKE key expires. Either the wall clock or log time may have run ahead, and
    /// neither alone should stop replication.
    pub fn hpke_expiry_time(&self, now: Timestamp) -> Timestamp {
        self.log_time().min(now)
    }

    /// Returns the wrapping key with this id, even if it is retired.
    pub fn wrapping_key(&self, id: WrappingKeyId) -> Option<&Arc<WrappingKeyRow>> {
        self.wrapping_keys.get(&id)
    }

    /// All wrapping keys, oldest first.
    pub fn wrapping_keys(&self) -> impl Iterator<Item = &Arc<WrappingKeyRow>> {
        self.wrapping_keys.values()
    }

    /// Returns this region's HPKE key pair with this id.
    pub fn hpke_key(&self, id: HpkeKeyId) -> Option<&Arc<HpkeKeyRow>> {
        self.hpke_keys.get(&id)
    }

    /// Returns a paired region.
    pub fn peer(&self, name: &RegionName) -> Option<&Arc<PeerRegion>> {
        self.peers.get(name)
    }

    /// All paired regions, sorted by name.
    pub fn peers(&self) -> impl Iterator<Item = &Arc<PeerRegion>> {
        self.peers.values()
    }

    /// Returns this region's key with this name, whatever its key state.
    pub fn key(&self, name: &KeyName) -> Option<&Arc<Key>> {
        self.keys.get(name)
    }

    /// Finds a key by id in any account. This takes one lookup per account that has keys.
    pub fn key_of_any_account(&self, key_id: crate::vocabulary::KeyId) -> Option<&Arc<Key>> {
        let mut accounts = self.derived.keys_per_account.keys();
        accounts.find_map(|account| {
            self.keys
                .get(&KeyName {
                    account: *account,
                    key_id,
                })
                .filter(|key| key.kmip.is_none())
        })
    }

    /// Every key, by account and id.
    pub fn keys(&self) -> impl Iterator<Item = &Arc<Key>> {
        self.keys.values()
    }

    /// The keys from `first` onwards, by account and id, without KMIP objects.
    pub fn keys_from(&self, first: KeyName) -> impl Iterator<Item = &Arc<Key>> {
        self.keys
            .range(first..)
            .map(|(_, key)| key)
            .filter(|key| key.kmip.is_none())
    }

    /// The number of keys in all accounts.
    pub fn key_count(&self) -> usize {
        self.keys.len()
    }

    /// The number of keys in an account.
    pub fn key_count_of(&self, account: AccountId) -> u64 {
        self.derived.keys_per_account.get(&account).copied().unwrap_or(0)
    }

    /// Returns the material of `key` with this id.
    pub fn material(&self, key: &KeyName, id: &MaterialId) -> Option<&Arc<Material>> {
        self.materials.get(&(*key, *id))
    }

    /// A key's materials from sequence number `from`, in the order in which this region received them.
    pub fn materials_of(&self, key: KeyName, from: u64) -> impl Iterator<Item = &Arc<Material>> {
        let first = (from == 0).then(|| self.first_material(key)).flatten();
        let later = self.derived.later_materials.range((key, from)..=(key, u64::MAX));
        let later = later.filter_map(move |(_, id)| self.materials.get(&(key, *id)));
        first.into_iter().chain(later)
    }

    /// The material with sequence number 0, which is not indexed.
    fn first_material(&self, key: KeyName) -> Option<&Arc<Material>> {
        let all = (key, MaterialId([0; 32]))..=(key, MaterialId([0xff; 32]));
        let mut materials = self.materials.range(all).map(|(_, material)| material);
        materials.find(|material| material.sequence == 0)
    }

    /// Returns the account's alias with this name, if it exists.
    pub fn alias(&self, account: AccountId, alias: &AliasName) -> Option<&Arc<Alias>> {
        self.aliases.get(&(account, alias.clone()))
    }

    /// Aliases of one account in name order, from `after` (exclusive).
    pub fn aliases_of(
        &self,
        account: AccountId,
        after: Option<&AliasName>,
    ) -> impl Iterator<Item = &Arc<Alias>> {
        let from = match after {
            Some(alias) => Bound::Excluded((account, alias.clone())),
            None => Bound::Included((account, AliasName::lower_bound())),
        };
        self.aliases
            .range((from, Bound::Unbounded))
            .take_while(move |((owner, _), _)| *owner == account)
            .map(|(_, alias)| alias)
    }

    /// The number of aliases in an account.
    pub fn alias_count_of(&self, account: AccountId) -> u64 {
        self.derived
            .aliases_per_account
            .get(&account)
            .copied()
            .unwrap_or(0)
    }

    /// Names of a key's aliases, in order.
    pub fn aliases_of_key(&self, key: &KeyName) -> impl Iterator<Item = &AliasName> {
        self.derived.aliases_by_key.get(key).into_iter().flatten()
    }

    /// Whether the key is a service key, that is, has an alias under `alias/aws/`.
    pub fn is_service_key(&self, key: &KeyName) -> bool {
        self.key(key)
            .is_some_and(|key| self.visible_aliases(key).any(AliasName::is_reserved))
    }

    /// Returns the tombstone of a deleted multi-Region key.
    pub fn tombstone(&self, key: &KeyName) -> Option<&Arc<Tombstone>> {
        self.tombstones.get(key)
    }

    /// The tombstones of replicas whose deletion the recorded primary has not acknowledged.
    pub fn unreported_tombstones(&self) -> impl Iterator<Item = &Arc<Tombstone>> {
        self.derived
            .unreported_tombstones
            .iter()
            .filter_map(|key| self.tombstones.get(key))
    }

    /// A peer's outbox entries in record order, starting after `after`.
    pub fn outbox_of(
        &self,
        peer: &RegionName,
        after: Option<RecordId>,
    ) -> impl Iterator<Item = &Arc<OutboxRow>> {
        let wanted = peer.clone();
        let first = RecordId::Key(KeyName {
            account: AccountId::FIRST,
            key_id: crate::vocabulary::KeyId::uuid([0; 16]),
        });
        let from = match after {
            Some(record) => Bound::Excluded((peer.clone(), record)),
            None => Bound::Included((peer.clone(), first)),
        };
        self.outbox
            .range((from, Bound::Unbounded))
            .take_while(move |((owner, _), _)| *owner == wanted)
            .map(|(_, row)| row)
    }

    /// Returns the outbox entry for one peer and record.
    pub fn outbox_row(&self, peer: &RegionName, record: &RecordId) -> Option<&Arc<OutboxRow>> {
        self.outbox.get(&(peer.clone(), *record))
    }

    /// The number of outbox entries for all peers.
    pub fn outbox_len(&self) -> usize {
        self.outbox.len()
    }

    /// Returns a key's import parameters for an import token.
    pub fn import_parameters(&self, key: &KeyName, id: &ImportTokenId) -> Option<&Arc<ImportParameters>> {
        self.import_parameters.get(&(*key, *id))
    }

    /// All stored import parameters of a key, including used ones.
    pub fn import_parameters_of(&self, key: KeyName) -> impl Iterator<Item = &Arc<ImportParameters>> {
        let range = (key, ImportTokenId([0; 32]))..=(key, ImportTokenId([0xff; 32]));
        self.import_parameters.range(range).map(|(_, row)| row)
    }

    /// The last recorded use of a key.
    pub fn key_usage(&self, key: &KeyName) -> Option<&Arc<KeyUsageRow>> {
        self.key_usages.get(key)
    }

    /// Returns an account, even if it is deleted.
    pub fn account(&self, id: AccountId) -> Option<&Arc<Account>> {
        self.accounts.get(&id)
    }

    /// All accounts sorted by id, including deleted ones.
    pub fn accounts(&self) -> impl ExactSizeIterator<Item = &Arc<Account>> {
        self.accounts.values()
    }

    /// The accounts of [`State::accounts`] that follow `after`.
    pub fn accounts_after(&self, after: Option<AccountId>) -> impl Iterator<Item = &Arc<Account>> {
        super::rows_after(&self.accounts, after)
    }

    /// The number of accounts, excluding deleted ones.
    pub fn account_count(&self) -> u64 {
        self.derived.live_accounts
    }

    /// Returns an access key, even if it is deleted.
    pub fn access_key(&self, id: &AccessKeyId) -> Option<&Arc<AccessKey>> {
        self.access_keys.get(id)
    }

    /// All access keys, by id, deleted ones included.
    pub fn access_keys(&self) -> impl ExactSizeIterator<Item = &Arc<AccessKey>> {
        self.access_keys.values()
    }

    /// The access keys of [`State::access_keys`] that follow `after`.
    pub fn access_keys_after(&self, after: Option<AccessKeyId>) -> impl Iterator<Item = &Arc<AccessKey>> {
        super::rows_after(&self.access_keys, after)
    }

    /// An account's access keys by id from `after` (exclusive), including deleted ones.
    pub fn access_keys_of(
        &self,
        account: AccountId,
        after: Option<AccessKeyId>,
    ) -> impl Iterator<Item = &Arc<AccessKey>> {
        // No access key has the first id.
        let start = Bound::Excluded((account, after.unwrap_or(AccessKeyId::FIRST)));
        self.derived
            .access_keys_by_account
            .range((start, Bound::Unbounded))
            .take_while(move |(owner, _)| *owner == account)
            .filter_map(|(_, id)| self.access_keys.get(id))
    }

    /// Each kind of identity, the number of its rows, and the most that the region can ever have. A deleted identity
    /// keeps its row, so that no other region can bring it back.
    pub fn identity_rows(&self) -> [(&'static str, usize, usize); 3] {
        [
            ("accounts", self.accounts.len(), ACCOUNT_ROWS_MAX),
            ("access_keys", self.access_keys.len(), ACCESS_KEY_ROWS_MAX),
            ("iam_resources", self.iam_row_count(), IAM_ROWS_MAX),
        ]
    }

    /// The number of access keys, excluding deleted ones.
    pub fn access_key_count(&self) -> u64 {
        self.derived.live_access_keys
    }

    /// The number of a principal's access keys, excluding deleted ones.
    pub fn access_key_count_of(&self, principal: &Principal) -> u64 {
        let count = self.derived.access_keys_per_principal.get(principal).copied();
        count.unwrap_or(0)
    }

    /// The number of active access keys in an account.
    pub fn active_access_key_count_of(&self, account: AccountId) -> u64 {
        let count = self.derived.active_access_keys_per_account.get(&account).copied();
        count.unwrap_or(0)
    }

    /// Returns the cached reply to a request.
    pub fn answer(&self, principal: &Principal, operation: &str, id: &str) -> Option<&Arc<Answer>> {
        self.answers
            .get(&(principal.clone(), operation.into(), id.into()))
    }

    /// The number of cached replies for a principal.
    pub fn answer_count_of(&self, principal: &Principal) -> usize {
        let count = self.derived.answers_per_principal.get(principal).copied();
        usize::try_from(count.unwrap_or(0)).unwrap_or(usize::MAX)
    }

    /// The cached replies for a principal, oldest first.
    pub(crate) fn answers_of(&self, principal: &Principal) -> impl Iterator<Item = &Arc<Answer>> {
        let range = (principal.clone(), 0)..=(principal.clone(), u64::MAX);
        self.derived
            .answers_by_principal
            .range(range)
            .map(|(_, answer)| answer)
    }

    /// The replies that were cached at or before `limit`, oldest first.
    pub(crate) fn answers_until(&self, limit: Timestamp) -> impl Iterator<Item = &Arc<Answer>> {
        self.derived
            .answers_by_age
            .range(..=(limit, u64::MAX))
            .map(|(_, answer)| answer)
    }

    /// The ARN of a key in this region.
    pub fn key_arn(&self, name: &KeyName) -> Option<KeyArn> {
        let region = self.region.as_ref()?.name.clone();
        Some(KeyArn {
            region,
            account: name.account,
            key_id: name.key_id,
        })
    }

    /// The log time of the earliest deadline, if any.
    pub fn next_deadline(&self) -> Option<Timestamp> {
        self.derived.deadlines.get_min().map(|(at, _)| *at)
    }

    /// The deadlines at or before `now`, earliest first.
    pub fn due(&self, now: Timestamp) -> impl Iterator<Item = &Deadline> {
        self.derived
            .deadlines
            .iter()
            .take_while(move |(at, _)| *at <= now)
            .map(|(_, what)| what)
    }

    /// The expiries of imported material that would make a key unusable, earliest first. A key appears once
    /// for each such material. Keys that are pending deletion and material that awaits rotation are omitted.
    pub fn key_expiries(&self) -> impl Iterator<Item = (KeyName, Timestamp)> {
        self.derived
            .material_expiries
            .iter()
            .filter_map(move |(at, deadline)| {
                let Deadline::MaterialExpiry(name, material) = deadline else {
                    return None;
                };
                let key = self.key(name)?;
                let is_needed = key.deletion.is_none() && key.imported_pending() != Some(*material);
                is_needed.then_some((*name, *at))
            })
    }

    /// Whether any deadline is after `from` and no later than `to`.
    pub(crate) fn deadline_between(&self, from: Timestamp, to: Timestamp) -> bool {
        let first = match from.0.checked_add(1) {
            Some(next) => Timestamp(next),
            None => return false,
        };
        let lowest = Deadline::Deletion(crate::model::key::KeyName {
            account: AccountId::FIRST,
            key_id: crate::vocabulary::KeyId::uuid([0; 16]),
        });
        let next = self.derived.deadlines.range((first, lowest)..).next();
        next.is_some_and(|(at, _)| *at <= to)
    }

    /// Keys whose waiting period starts at the next Pulse.
    pub fn deletions_to_start(&self) -> impl Iterator<Item = &KeyName> {
        self.derived.deletions_to_start.iter()
    }

    /// The keys whose deletion is scheduled, except KMIP objects.
    pub fn keys_pending_deletion(&self) -> impl Iterator<Item = &Arc<Key>> {
        self.derived
            .pending_deletions
            .iter()
            .filter_map(|name| self.key(name))
    }

    /// The newest known endpoints of the members of this region or of a peer's pinned incarnation.
    pub fn published_endpoints(&self, region: &RegionName) -> Option<&Arc<PublishedEndpoints>> {
        self.endpoints.get(region)
    }

    /// The copies of a peer's blocks, from all of its incarnations.
    pub fn peer_blocks(&self, region: &RegionName) -> impl Iterator<Item = &Arc<PeerBlock>> {
        let all = (region.clone(), [0; 32])..=(region.clone(), [0xff; 32]);
        self.peer_blocks.range(all).map(|(_, copy)| copy)
    }

    /// The copies of blocks that remain from regions which were lost and then unpaired.
    pub fn blocks_of_unpaired_regions(&self) -> impl Iterator<Item = &Arc<PeerBlock>> {
        self.peer_blocks
            .values()
            .filter(|copy| self.peer(&copy.region).is_none())
    }

    /// The copies of blocks that a restored peer has yet to fetch: those from its earlier incarnations.
    pub fn former_blocks_of(&self, peer: &PeerRegion) -> impl Iterator<Item = &Arc<PeerBlock>> {
        let copies = self.peer_blocks(&peer.name);
        copies.filter(|copy| copy.incarnation != peer.incarnation)
    }
}
