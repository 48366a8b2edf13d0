//! The rows that make up a region's state. The storage layer persists rows without interpreting them.

use super::identity::{AccessKey, Account, IdentityId};
use super::peer_blocks::BlockTag;
use super::protocol_text::StoredReason;
use super::reply::Reply;
use crate::model::backup::{AdoptedStore, SettledHistory};
use crate::model::key::{Alias, Key, KeyName, Material, WrappedMaterial};
use crate::model::multi_region::{RecordId, Tombstone};
use crate::vocabulary::KeyStoreId;
use crate::vocabulary::{
    AccessKeyId, AccountId, AliasName, GrantId, HpkeKeyId, IamId, ImportTokenId, Incarnation, MaterialId,
    Operation, Principal, RegionName, Timestamp, WrappingAlgorithm, WrappingKeyId, WrappingKeySpec,
};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The format version of key material rows. It is authenticated when material is wrapped, so the material
/// cannot be unwrapped from a row of another format. All code that wraps or unwraps material must use this
/// value.
pub const MATERIAL_ROW_FORMAT: u64 = 1;

/// Like [`MATERIAL_ROW_FORMAT`], for access key rows and their wrapped secrets.
pub const ACCESS_KEY_ROW_FORMAT: u64 = 1;

macro_rules! rows {
    ($($(#[$doc:meta])* $number:literal $kind:ident($($part:ident: $type:ty),+) $($value:ident)::+ in $rows:ident wraps [$($wrapped:ident)?];)+) => {
        /// The key of a row. The order of the variants and their fields determines the order of rows in a
        /// snapshot.
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
        pub enum RowKey {
            /// The single row that describes the region.
            Region,
            $($(#[$doc])* $kind($($type),+),)+
        }

        /// The value of a row. It is reference-counted, so that copying the state is cheap.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub enum Row {
            /// The region itself.
            Region(Arc<Region>),
            $($(#[$doc])* $kind(Arc<$($value)::+>),)+
        }

        impl Row {
            /// The key under which this row is stored.
            pub fn key(&self) -> RowKey {
                match self {
                    Self::Region(_) => RowKey::Region,
                    $(Self::$kind(row) => RowKey::$kind($(Clone::clone(&row.$part)),+),)+
                }
            }

            /// The secrets in this row that are wrapped under one of the region's wrapping keys.
            pub fn wrapped(&self) -> Vec<&WrappedMaterial> {
                match self {
                    $($(Self::$kind(row) => row.$wrapped(),)?)+
                    _ => Vec::new(),
                }
            }

            /// The same secrets as [`Row::wrapped`], in the same order, so that they can be replaced.
            pub(crate) fn wrapped_mut(&mut self) -> Vec<&mut WrappedMaterial> {
                match self {
                    $($(Self::$kind(row) => {
                        // Mentioning the method limits this arm to the kinds that have secrets.
                        let _ = stringify!($wrapped);
                        Arc::make_mut(row).wrapped_parts_mut()
                    })?)+
                    _ => Vec::new(),
                }
            }
        }
    };
}

crate::every_row_kind!(rows);

macro_rules! identity_row_keys {
    ($($(#[$doc:meta])* $kind:ident($id:ident) $label:literal in $rows:ident;)+) => {
        impl From<IdentityId> for RowKey {
            fn from(id: IdentityId) -> Self {
                match id {
                    $(IdentityId::$kind(id) => Self::$kind(id),)+
                }
            }
        }
    };
}

crate::every_home_row!(identity_row_keys);

/// A change to one row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowChange {
    /// The row's key.
    pub key: RowKey,
    /// The previous value. `None` if the row is new.
    pub before: Option<Row>,
    /// The new value. `None` if the row was removed.
    pub after: Option<Row>,
}

/// The region's own identity, settings and counters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Region {
    /// The cluster name, which all regions of an installation share: 1 to 64 characters from `a-z`, `0-9` and
    /// `-`.
    pub cluster: String,
    /// The region's name.
    pub name: RegionName,
    /// The region's current incarnation.
    pub incarnation: Incarnation,
    /// The feature level, which every node of the region supports. See [`crate::feature_level`].
    pub feature_level: u32,
    /// The time that deadlines use. Only a Pulse advances it, and it never goes back.
    pub log_time: Timestamp,
    /// The wrapping key that wraps new material.
    pub wrapping_key: WrappingKeyId,
    /// The HPKE key pair to which peers encrypt secrets for this region.
    pub hpke_key: HpkeKeyId,
    /// The Ed25519 public key that verifies this region's records and handovers.
    pub signing_public: [u8; 32],
    /// The private signing key, wrapped by the root key.
    pub signing_private_wrapped: Arc<[u8]>,
    /// A counter that increases whenever an alias is created or updated, so that a re-created alias gets a
    /// new revision.
    pub alias_revision: u64,
    /// Whether the region is fenced. After a restore or rollback, it neither uses keys nor changes shared
    /// state until it has caught up with its peers.
    pub fenced: bool,
    /// The regions that have seen a newer state of this region, which indicates a rollback.
    pub rollback_reporters: BTreeSet<RegionName>,
    /// The number of the resolution that dismissed this incarnation while it was lost.
    pub dismissed_by: Option<u64>,
    /// The regions that get copies of the ordinary keys of every account that has no setting of its own.
    pub default_partners: BTreeSet<RegionName>,
    /// The restored incarnation that took over the backup store while this one was down, until an operator says that it
    /// was only a copy.
    pub restored_copy: Option<Incarnation>,
    /// Whether the region was restored from the newest source, so that it applies the plain removals which it finds.
    pub applies_removals: bool,
    /// For a restored region, the log time of the state from which it was restored.
    pub as_of: Option<Timestamp>,
    /// For a restored region, the time of the restore. Anything created later did not come from the backup.
    pub restored_at: Option<Timestamp>,
    /// Whether new key material is used only once the backup store or another region has it.
    pub backup_required: bool,
    /// The last log entry that a restore from the backup store would recover. It never decreases.
    pub covered_index: u64,
    /// When that entry was the last applied one. `None` until this incarnation has been backed up.
    pub covered_at: Option<Timestamp>,
    /// The backup store, once this incarnation has adopted one.
    pub backup_store: Option<AdoptedStore>,
    /// The other histories that a restore of this one need not ask about.
    pub settled_histories: Vec<SettledHistory>,
    /// Whether the region only votes, and holds no keys or identities. This never changes.
    pub is_witness: bool,
    /// Until when an operator has suspended automatic failover and failback.
    pub failover_suspended_until: Option<Timestamp>,
}

/// A key that wraps stored secrets such as key material, and is itself wrapped by the root key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrappingKeyRow {
    /// The wrapping key's id.
    pub id: WrappingKeyId,
    /// The id of the root key that wraps it.
    pub root_key_id: [u8; 16],
    /// The wrapped bytes.
    pub wrapped: Arc<[u8]>,
    /// Always false: the row is removed when the key retires.
    pub retired: bool,
}

/// An HPKE key pair of this region.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HpkeKeyRow {
    /// The key pair's id, which increases with each renewal.
    pub id: HpkeKeyId,
    /// The public key, in X-Wing encoding.
    pub public: Arc<[u8]>,
    /// The private key, wrapped by the root key.
    pub private_wrapped: Arc<[u8]>,
    /// The expiry time, by the clock of the node that generated the key pair.
    pub valid_until: Timestamp,
    /// The region's signature over the id, expiry time and public key.
    pub signature: Arc<[u8]>,
}

/// The identity of a peer region, as an administrator pinned it. Only the HPKE key is ever updated over the
/// network, and only with a valid signature from the pinned signing key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerRegion {
    /// The peer's name.
    pub name: RegionName,
    /// The pinned incarnation.
    pub incarnation: Incarnation,
    /// The peer's Ed25519 public key.
    pub signing_public: [u8; 32],
    /// The id of the peer's HPKE key. A key with a lower id is rejected.
    pub hpke_key: HpkeKeyId,
    /// The peer's HPKE public key, in X-Wing encoding.
    pub hpke_public: Arc<[u8]>,
    /// When the HPKE key expires.
    pub hpke_valid_until: Timestamp,
    /// SHA-256 of the SubjectPublicKeyInfo of the CA that issues its nodes' replication certificates.
    pub issuing_ca_spki_sha256: [u8; 32],
    /// The replication endpoints of the peer's nodes, as `https://host:port`. They are tried in turn,
    /// after those that the peer has [published](super::endpoints).
    pub endpoints: Vec<String>,
    /// Whether the endpoints that the peer publishes are ignored.
    pub pinned_only: bool,
    /// The peer's [`Region::is_witness`].
    pub is_witness: bool,
}

/// An outbox entry: a peer has not acknowledged the current version of a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutboxRow {
    /// The region that the record must be shipped to.
    pub peer: RegionName,
    /// The record to ship.
    pub record: RecordId,
    /// The log time at which the entry was queued.
    pub since: Timestamp,
    /// The peer's most recent rejection of the record, if any.
    pub refusal: Option<Box<Refusal>>,
}

/// A peer's rejection of a record. The record stays in the outbox, and is sent again after a backoff.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// Why the record is shipped again, in at most 256 characters.
    pub reason: StoredReason,
    /// The number of consecutive rejections.
    pub count: u32,
    /// The log time at which the backoff ends.
    pub retry_after: Timestamp,
}

/// A cached reply, which is returned again when the request is retried. Replies never contain secrets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// The caller.
    pub principal: Principal,
    /// AWS operation name. Like the id, it is shared, because every write copies some of the map's keys.
    pub operation: Arc<str>,
    /// The request's id.
    pub request_id: Arc<str>,
    /// SHA-256 of the canonical parameters.
    pub parameters_hash: [u8; 32],
    /// The reply to the first attempt, which a retry of the request receives again.
    pub reply: Reply,
    /// The log time at which the reply was cached.
    pub remembered_at: Timestamp,
    /// The log index of the command, which orders replies that were cached at the same log time.
    pub sequence: u64,
}

/// The result of GetParametersForImport: a key pair for one import, and the id of its import token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportParameters {
    /// The random id, which the import token contains.
    pub id: ImportTokenId,
    /// The key whose material is to be imported.
    pub key: KeyName,
    /// The algorithm with which the caller must wrap the material.
    pub algorithm: WrappingAlgorithm,
    /// The spec of the key pair.
    pub wrapping_key_spec: WrappingKeySpec,
    /// SHA-256 of the public key's DER-encoded SubjectPublicKeyInfo.
    pub public_sha256: [u8; 32],
    /// The private key, wrapped under this region's wrapping key.
    pub private_wrapped: WrappedMaterial,
    /// The log time at which the token expires: the proposer's clock plus 24 hours.
    pub expires: Timestamp,
    /// The import for which the token was used. A token is valid for one import and its retries.
    pub used: Option<UsedFor>,
}

impl ImportParameters {
    pub(crate) fn wrapped_parts(&self) -> Vec<&WrappedMaterial> {
        vec![&self.private_wrapped]
    }

    pub(crate) fn wrapped_parts_mut(&mut self) -> Vec<&mut WrappedMaterial> {
        vec![&mut self.private_wrapped]
    }
}

/// The import for which a token was used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UsedFor {
    /// SHA-256 over the token, the encrypted bytes and the other parameters.
    pub request_sha256: [u8; 32],
    /// The imported material.
    pub material_id: MaterialId,
}

/// The most recent cryptographic use of a key that this region's log has recorded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyUsageRow {
    /// The key that was used.
    pub key: KeyName,
    /// The cryptographic operation that used the key.
    pub operation: Operation,
    /// The time of the use, by the clock of the node that served it. It is only displayed.
    pub at: Timestamp,
    /// The request id, if known.
    pub request_id: Option<String>,
}
