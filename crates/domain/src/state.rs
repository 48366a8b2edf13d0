//! The state of one region, in ordered persistent maps: a copy is O(1), and applying never disturbs a reader's copy.

use crate::grant_index::GrantIndex;
use crate::identity::IdentityId;
use crate::key::{Alias, Key, KeyName, Material};
use crate::multi_region::{RecordId, Tombstone};
use crate::peer_blocks::BlockTag;
use crate::rows::{
    AccessKey, Account, Answer, HpkeKeyRow, ImportParameters, KeyUsageRow, OutboxRow, PeerRegion, Region,
    Row, RowChange, RowKey, WrappingKeyRow,
};
use crate::vocabulary::{
    AccessKeyId, AccountId, AliasName, GrantId, HpkeKeyId, IamId, IamKind, ImportTokenId, KeyArn, MaterialId,
    Principal, RegionName, Timestamp, WrappingKeyId,
};
use imbl::{OrdMap, OrdSet};
use std::sync::Arc;

/// What a row is held under: the one part of its name, or all of them.
macro_rules! parts {
    ($part:ty) => { $part };
    ($($part:ty),+) => { ($($part),+) };
}

macro_rules! state {
    ($($(#[$doc:meta])* $number:literal $kind:ident($($part:ident: $type:ty),+) $($value:ident)::+ in $rows:ident wraps [$($wrapped:ident)?];)+) => {
        /// Everything a region knows. Equal logs give equal states.
        #[derive(Debug, Clone, Default, PartialEq, Eq)]
        pub struct State {
            pub(crate) region: Option<Arc<Region>>,
            $(pub(crate) $rows: OrdMap<parts!($($type),+), Arc<$($value)::+>>,)+
            pub(crate) derived: Derived,
        }

        impl State {
            /// Every row, in row key order.
            pub fn rows(&self) -> impl Iterator<Item = Row> + '_ {
                let rows = self.region.iter().cloned().map(Row::Region);
                $(let rows = rows.chain(self.$rows.values().cloned().map(Row::$kind));)+
                rows
            }

            /// The row under `key`.
            pub fn row(&self, key: &RowKey) -> Option<Row> {
                match key {
                    RowKey::Region => self.region.clone().map(Row::Region),
                    $(RowKey::$kind($($part),+) => {
                        self.$rows.get(&($(Clone::clone($part)),+)).cloned().map(Row::$kind)
                    })+
                }
            }

            pub(crate) fn insert(&mut self, row: Row) {
                match row {
                    Row::Region(row) => self.region = Some(row),
                    $(Row::$kind(row) => drop(self.$rows.insert(($(Clone::clone(&row.$part)),+), row)),)+
                }
            }

            pub(crate) fn delete(&mut self, key: &RowKey) {
                match key {
                    RowKey::Region => self.region = None,
                    $(RowKey::$kind($($part),+) => drop(self.$rows.remove(&($(Clone::clone($part)),+))),)+
                }
            }
        }
    };
}

crate::every_row_kind!(state);

/// Indexes that follow from the rows; never persisted, rebuilt as rows are written.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Derived {
    pub(crate) aliases_by_key: OrdMap<KeyName, OrdSet<AliasName>>,
    pub(crate) materials_by_sequence: OrdMap<(KeyName, u64), MaterialId>,
    pub(crate) keys_per_account: OrdMap<AccountId, u64>,
    pub(crate) aliases_per_account: OrdMap<AccountId, u64>,
    /// Multi-Region keys by the region and the counter of the epoch that is held, and of one that is on its way.
    pub(crate) keys_by_holder: OrdSet<(RegionName, u64, KeyName)>,
    /// Copies that came from a backup and that nobody has confirmed.
    pub(crate) unconfirmed: OrdSet<KeyName>,
    pub(crate) deadlines: OrdSet<(Timestamp, Deadline)>,
    pub(crate) deletions_to_start: OrdSet<KeyName>,
    pub(crate) answers_by_age: OrdMap<(Timestamp, u64), Arc<Answer>>,
    pub(crate) answers_by_principal: OrdMap<(Principal, u64), Arc<Answer>>,
    pub(crate) answers_per_principal: OrdMap<Principal, u64>,
    pub(crate) tombstones_to_tell: OrdSet<KeyName>,
    pub(crate) accounts_kept: u64,
    pub(crate) access_keys_kept: u64,
    pub(crate) access_keys_per_principal: OrdMap<Principal, u64>,
    pub(crate) active_access_keys_per_account: OrdMap<AccountId, u64>,
    /// Access keys that are not deleted, by the user whom they prove.
    pub(crate) access_keys_by_user: OrdSet<(IamId, AccessKeyId)>,
    /// IAM resources that are not deleted, by their names in lower case.
    pub(crate) iam_names: OrdSet<(AccountId, IamKind, String, IamId)>,
    /// IAM resources that are named by others, each with those.
    pub(crate) iam_references: OrdSet<(IamId, IamId)>,
    /// Grants by whom they are for and the mark of their constraint, by who may retire them, and by their names.
    pub(crate) grants_by_grantee: GrantIndex,
    pub(crate) grants_by_retiring: OrdSet<(String, KeyName, GrantId)>,
    pub(crate) grants_by_name: OrdSet<(KeyName, String, GrantId)>,
    pub(crate) grants_per_key: OrdMap<KeyName, u64>,
}

/// What is due at a deadline.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Deadline {
    /// The key's waiting period ends.
    Deletion(KeyName),
    /// The key's rotation period ends.
    Rotation(KeyName),
    /// A hand-over has lasted as long as callers must wait for it.
    HandoverPatience(KeyName),
    /// Imported material is to be deleted.
    MaterialExpiry(KeyName, MaterialId),
    /// An import token is worth nothing more.
    ImportParametersExpiry(KeyName, ImportTokenId),
}

impl State {
    /// A state from rows, as an image or a snapshot holds them, in any order.
    pub fn from_rows(rows: impl IntoIterator<Item = Row>) -> Self {
        let mut state = Self::default();
        for row in rows {
            state.write_row(row.key(), Some(row));
        }
        state
    }

    /// The region; `None` until bootstrap.
    pub fn region(&self) -> Option<&Arc<Region>> {
        self.region.as_ref()
    }

    /// Whether all nodes of the region have the semantics of this feature level.
    pub fn has_level(&self, level: u32) -> bool {
        self.region().is_some_and(|region| region.feature_level >= level)
    }

    /// Log time: moved by Pulse only.
    pub fn log_time(&self) -> Timestamp {
        self.region.as_ref().map(|r| r.log_time).unwrap_or_default()
    }

    /// A wrapping key.
    pub fn wrapping_key(&self, id: WrappingKeyId) -> Option<&Arc<WrappingKeyRow>> {
        self.wrapping_keys.get(&id)
    }

    /// All wrapping keys, oldest first.
    pub fn wrapping_keys(&self) -> impl Iterator<Item = &Arc<WrappingKeyRow>> {
        self.wrapping_keys.values()
    }

    /// An HPKE key pair of this region.
    pub fn hpke_key(&self, id: HpkeKeyId) -> Option<&Arc<HpkeKeyRow>> {
        self.hpke_keys.get(&id)
    }

    /// A pinned region.
    pub fn peer(&self, name: &RegionName) -> Option<&Arc<PeerRegion>> {
        self.peers.get(name)
    }

    /// All pinned regions, by name.
    pub fn peers(&self) -> impl Iterator<Item = &Arc<PeerRegion>> {
        self.peers.values()
    }

    /// A key.
    pub fn key(&self, name: &KeyName) -> Option<&Arc<Key>> {
        self.keys.get(name)
    }

    /// Keys of one account in key id order, from `after` (exclusive).
    pub fn keys_of(
        &self,
        account: AccountId,
        after: Option<crate::vocabulary::KeyId>,
    ) -> impl Iterator<Item = &Arc<Key>> {
        use std::ops::Bound;
        let first = crate::vocabulary::KeyId::uuid([0; 16]);
        let from = match after {
            Some(key_id) => Bound::Excluded(KeyName { account, key_id }),
            None => Bound::Included(KeyName {
                account,
                key_id: first,
            }),
        };
        self.keys
            .range((from, Bound::Unbounded))
            .map(|(_, key)| key)
            .take_while(move |k| k.name.account == account)
    }

    /// The key with this id, whoever owns it. Looks once into each account that has keys.
    pub fn key_of_any_account(&self, key_id: crate::vocabulary::KeyId) -> Option<&Arc<Key>> {
        let mut accounts = self.derived.keys_per_account.keys();
        accounts.find_map(|account| {
            self.keys.get(&KeyName {
                account: *account,
                key_id,
            })
        })
    }

    /// Every key, by account and id.
    pub fn keys(&self) -> impl Iterator<Item = &Arc<Key>> {
        self.keys.values()
    }

    /// How many keys there are in all accounts.
    pub fn key_count(&self) -> usize {
        self.keys.len()
    }

    /// How many keys an account has.
    pub fn key_count_of(&self, account: AccountId) -> u64 {
        self.derived.keys_per_account.get(&account).copied().unwrap_or(0)
    }

    /// A material of a key.
    pub fn material(&self, key: &KeyName, id: &MaterialId) -> Option<&Arc<Material>> {
        self.materials.get(&(*key, *id))
    }

    /// A key's materials, in the order in which this region learned of them, from sequence `from`.
    pub fn materials_of(&self, key: KeyName, from: u64) -> impl Iterator<Item = &Arc<Material>> {
        self.derived
            .materials_by_sequence
            .range((key, from)..=(key, u64::MAX))
            .filter_map(move |(_, id)| self.materials.get(&(key, *id)))
    }

    /// An alias.
    pub fn alias(&self, account: AccountId, alias: &AliasName) -> Option<&Arc<Alias>> {
        self.aliases.get(&(account, alias.clone()))
    }

    /// Aliases of one account in name order, from `after` (exclusive).
    pub fn aliases_of(
        &self,
        account: AccountId,
        after: Option<&AliasName>,
    ) -> impl Iterator<Item = &Arc<Alias>> {
        use std::ops::Bound;
        let from = match after {
            Some(alias) => Bound::Excluded((account, alias.clone())),
            None => Bound::Included((account, AliasName::lower_bound())),
        };
        self.aliases
            .range((from, Bound::Unbounded))
            .take_while(move |((owner, _), _)| *owner == account)
            .map(|(_, alias)| alias)
    }

    /// How many aliases an account has.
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

    /// Whether a key is a service's own in its account.
    pub fn is_of_service(&self, key: &KeyName) -> bool {
        self.aliases_of_key(key).any(AliasName::is_reserved)
    }

    /// A tombstone.
    pub fn tombstone(&self, key: &KeyName) -> Option<&Arc<Tombstone>> {
        self.tombstones.get(key)
    }

    /// Tombstones whose end the recorded primary has not been told.
    pub fn tombstones_to_tell(&self) -> impl Iterator<Item = &Arc<Tombstone>> {
        self.derived
            .tombstones_to_tell
            .iter()
            .filter_map(|key| self.tombstones.get(key))
    }

    /// Dirty rows of one peer, in the order of records, from `after` (exclusive).
    pub fn outbox_of(
        &self,
        peer: &RegionName,
        after: Option<RecordId>,
    ) -> impl Iterator<Item = &Arc<OutboxRow>> {
        use std::ops::Bound;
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

    /// One dirty row.
    pub fn outbox_row(&self, peer: &RegionName, record: &RecordId) -> Option<&Arc<OutboxRow>> {
        self.outbox.get(&(peer.clone(), *record))
    }

    /// How many dirty rows there are for all peers.
    pub fn outbox_len(&self) -> usize {
        self.outbox.len()
    }

    /// What GetParametersForImport made for a key, by its import token.
    pub fn import_parameters(&self, key: &KeyName, id: &ImportTokenId) -> Option<&Arc<ImportParameters>> {
        self.import_parameters.get(&(*key, *id))
    }

    /// Everything that GetParametersForImport made for a key and that is still worth something, used ones included.
    pub fn import_parameters_of(&self, key: KeyName) -> impl Iterator<Item = &Arc<ImportParameters>> {
        let range = (key, ImportTokenId([0; 32]))..=(key, ImportTokenId([0xff; 32]));
        self.import_parameters.range(range).map(|(_, row)| row)
    }

    /// When a key was last used, as far as the log knows.
    pub fn key_usage(&self, key: &KeyName) -> Option<&Arc<KeyUsageRow>> {
        self.key_usages.get(key)
    }

    /// An account that has a row, deleted ones included.
    pub fn account(&self, id: AccountId) -> Option<&Arc<Account>> {
        self.accounts.get(&id)
    }

    /// All accounts that have a row, by id, deleted ones included.
    pub fn accounts(&self) -> impl ExactSizeIterator<Item = &Arc<Account>> {
        self.accounts.values()
    }

    /// How many accounts have a row and are not deleted.
    pub fn account_count(&self) -> u64 {
        self.derived.accounts_kept
    }

    /// An access key, deleted ones included.
    pub fn access_key(&self, id: &AccessKeyId) -> Option<&Arc<AccessKey>> {
        self.access_keys.get(id)
    }

    /// All access keys, by id, deleted ones included.
    pub fn access_keys(&self) -> impl ExactSizeIterator<Item = &Arc<AccessKey>> {
        self.access_keys.values()
    }

    /// How many access keys there are that are not deleted.
    pub fn access_key_count(&self) -> u64 {
        self.derived.access_keys_kept
    }

    /// How many access keys a principal has that are not deleted.
    pub fn access_key_count_of(&self, principal: &Principal) -> u64 {
        let count = self.derived.access_keys_per_principal.get(principal).copied();
        count.unwrap_or(0)
    }

    /// How many active access keys the principals of an account have together.
    pub fn active_access_key_count_of(&self, account: AccountId) -> u64 {
        let count = self.derived.active_access_keys_per_account.get(&account).copied();
        count.unwrap_or(0)
    }

    /// A remembered answer.
    pub fn answer(&self, principal: &Principal, operation: &str, id: &str) -> Option<&Arc<Answer>> {
        self.answers
            .get(&(principal.clone(), operation.to_owned(), id.to_owned()))
    }

    /// How many answers to a principal are remembered.
    pub fn answer_count_of(&self, principal: &Principal) -> usize {
        let count = self.derived.answers_per_principal.get(principal).copied();
        usize::try_from(count.unwrap_or(0)).unwrap_or(usize::MAX)
    }

    /// Remembered answers of a principal, oldest first.
    pub(crate) fn answers_of(&self, principal: &Principal) -> impl Iterator<Item = &Arc<Answer>> {
        let range = (principal.clone(), 0)..=(principal.clone(), u64::MAX);
        self.derived
            .answers_by_principal
            .range(range)
            .map(|(_, answer)| answer)
    }

    /// Answers remembered at `limit` or before, oldest first.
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

    /// The log time at which a Pulse has something to do, if anything is scheduled.
    pub fn next_deadline(&self) -> Option<Timestamp> {
        self.derived.deadlines.get_min().map(|(at, _)| *at)
    }

    /// What is due at or before `now`, earliest first.
    pub fn due(&self, now: Timestamp) -> impl Iterator<Item = &Deadline> {
        self.derived
            .deadlines
            .iter()
            .take_while(move |(at, _)| *at <= now)
            .map(|(_, what)| what)
    }

    /// Whether something falls due after `from` and no later than `to`.
    pub(crate) fn deadline_between(&self, from: Timestamp, to: Timestamp) -> bool {
        let first = match from.0.checked_add(1) {
            Some(next) => Timestamp(next),
            None => return false,
        };
        let lowest = Deadline::Deletion(crate::key::KeyName {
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

    /// Writes rows and says what changed. The only writer beside [`State::from_rows`].
    pub(crate) fn write(&mut self, rows: std::collections::BTreeMap<RowKey, Option<Row>>) -> Vec<RowChange> {
        let mut changes = Vec::with_capacity(rows.len());
        for (key, after) in rows {
            let before = self.row(&key);
            if before == after {
                continue;
            }
            self.write_row(key.clone(), after.clone());
            changes.push(RowChange { key, before, after });
        }
        changes
    }
}
