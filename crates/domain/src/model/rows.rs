//! The rows a region's state consists of. Storage persists rows and knows nothing else of the state.

use super::identity::{AccessKey, Account, IdentityId};
use super::peer_blocks::BlockTag;
use super::protocol_text::StoredReason;
use super::reply::Reply;
use crate::model::key::{Alias, Key, KeyName, Material, WrappedMaterial};
use crate::model::multi_region::{RecordId, Tombstone};
use crate::vocabulary::{
    AccessKeyId, AccountId, AliasName, GrantId, HpkeKeyId, IamId, ImportTokenId, Incarnation, MaterialId,
    Operation, Principal, RegionName, Timestamp, WrappingAlgorithm, WrappingKeyId, WrappingKeySpec,
};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The encoding of materials' rows. Wrapped key material is bound to it, so that it opens in no row of another encoding: all who
/// wrap and unwrap must agree.
pub const MATERIAL_ROW_FORMAT: u64 = 1;

/// The same of access keys' rows and their wrapped secrets.
pub const ACCESS_KEY_ROW_FORMAT: u64 = 1;

macro_rules! rows {
    ($($(#[$doc:meta])* $number:literal $kind:ident($($part:ident: $type:ty),+) $($value:ident)::+ in $rows:ident wraps [$($wrapped:ident)?];)+) => {
        /// Names a row. The order of variants and fields is the order of rows in a snapshot.
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
        pub enum RowKey {
            /// The one row about the region itself.
            Region,
            $($(#[$doc])* $kind($($type),+),)+
        }

        /// A row's value. Shared pointers, so that a copy of the state costs nothing.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub enum Row {
            /// The region itself.
            Region(Arc<Region>),
            $($(#[$doc])* $kind(Arc<$($value)::+>),)+
        }

        impl Row {
            /// The key under which this row is held.
            pub fn key(&self) -> RowKey {
                match self {
                    Self::Region(_) => RowKey::Region,
                    $(Self::$kind(row) => RowKey::$kind($(Clone::clone(&row.$part)),+),)+
                }
            }

            /// What it holds that a wrapping key of the region opens.
            pub fn wrapped(&self) -> Vec<&WrappedMaterial> {
                match self {
                    $($(Self::$kind(row) => row.$wrapped(),)?)+
                    _ => Vec::new(),
                }
            }
        }
    };
}

crate::every_row_kind!(rows);

/// A row that changed: absent before when it is new, absent after when it is gone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowChange {
    /// Which row.
    pub key: RowKey,
    /// Its value before.
    pub before: Option<Row>,
    /// Its value after.
    pub after: Option<Row>,
}

/// What a region is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Region {
    /// Names the whole installation; 1 to 64 characters of `a-z`, `0-9` and `-`.
    pub cluster: String,
    /// This region.
    pub name: RegionName,
    /// Its present life.
    pub incarnation: Incarnation,
    /// Semantics that all nodes support; new ones branch on it.
    pub feature_level: u32,
    /// Moved by Pulse only; never goes back.
    pub log_time: Timestamp,
    /// The wrapping key that wraps new material.
    pub wrapping_key: WrappingKeyId,
    /// The HPKE key pair that peers seal to.
    pub hpke_key: HpkeKeyId,
    /// Ed25519 public key that signs records and hand-overs, 32 bytes.
    pub signing_public: [u8; 32],
    /// Its private half, wrapped by the root key.
    pub signing_private_wrapped: Arc<[u8]>,
    /// Grows with each change of an alias, so that a re-made alias has a revision of its own.
    pub alias_revision: u64,
    /// A restored region serves no crypto and no shared change until its peers have told it what it missed.
    pub fenced: bool,
    /// Regions that have seen a newer state of this one.
    pub doubted_by: BTreeSet<RegionName>,
    /// Of a restored region: the log time of the state with which its life began.
    pub as_of: Option<Timestamp>,
    /// Of a restored region: when it was restored. What was created later did not come from the backup.
    pub restored_at: Option<Timestamp>,
}

/// A wrapping key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrappingKeyRow {
    /// Its id.
    pub id: WrappingKeyId,
    /// The root key that wraps it, by its id.
    pub root_key_id: [u8; 16],
    /// The wrapped bytes.
    pub wrapped: Arc<[u8]>,
    /// No longer wraps new material.
    pub retired: bool,
}

/// An HPKE key pair of this region.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HpkeKeyRow {
    /// Its counter.
    pub id: HpkeKeyId,
    /// The public half, X-Wing encoding.
    pub public: Arc<[u8]>,
    /// The private half, wrapped by the root key.
    pub private_wrapped: Arc<[u8]>,
    /// End of its validity, by the clock of the node that made it.
    pub valid_until: Timestamp,
    /// The region signing key's signature over id, validity and public half.
    pub signature: Arc<[u8]>,
}

/// A region pinned by an administrator. Nothing here is ever learned from the wire.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerRegion {
    /// Its name.
    pub name: RegionName,
    /// Its life when it was pinned.
    pub incarnation: Incarnation,
    /// Ed25519 public key of the region, 32 bytes.
    pub signing_public: [u8; 32],
    /// Counter of the HPKE key below; a lower one is refused.
    pub hpke_key: HpkeKeyId,
    /// Its HPKE public key, X-Wing encoding.
    pub hpke_public: Arc<[u8]>,
    /// End of the HPKE key's validity.
    pub hpke_valid_until: Timestamp,
    /// SHA-256 of the SubjectPublicKeyInfo of the CA that issues its nodes' replication certificates.
    pub issuing_ca_spki_sha256: [u8; 32],
    /// Replication listeners of its nodes, `https://host:port`, tried in turn.
    pub endpoints: Vec<String>,
}

/// A record, as it is now, has not been acknowledged by a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutboxRow {
    /// The peer.
    pub peer: RegionName,
    /// What is to be shipped.
    pub record: RecordId,
    /// Log time at which it became dirty.
    pub since: Timestamp,
    /// Why the peer refused it last, until it accepts.
    pub refusal: Option<Refusal>,
}

/// A peer's refusal: a state with a back-off, not a loss.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// Why the record is shipped again, in at most 256 characters.
    pub reason: StoredReason,
    /// Refusals in a row.
    pub count: u32,
    /// Log time before which it is not shipped again.
    pub retry_after: Timestamp,
}

/// A remembered answer. Holds no secret: responses with plaintext are never remembered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// Who asked.
    pub principal: Principal,
    /// AWS operation name.
    pub operation: String,
    /// The request's id.
    pub request_id: String,
    /// SHA-256 of the canonical parameters.
    pub parameters_hash: [u8; 32],
    /// What was answered.
    pub reply: Reply,
    /// Log time at which it was remembered.
    pub remembered_at: Timestamp,
    /// Log index of the command, which orders answers remembered at one log time.
    pub sequence: u64,
}

/// What GetParametersForImport answered: a key pair for one import, and the token that names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportParameters {
    /// Random; the import token carries it.
    pub id: ImportTokenId,
    /// The key whose material is to be imported.
    pub key: KeyName,
    /// How the caller is to wrap the material.
    pub algorithm: WrappingAlgorithm,
    /// Kind of the key pair.
    pub wrapping_key_spec: WrappingKeySpec,
    /// SHA-256 of the public half, as SubjectPublicKeyInfo in DER.
    pub public_sha256: [u8; 32],
    /// The private half, wrapped under this region's wrapping key.
    pub private_wrapped: WrappedMaterial,
    /// Log time at which pair and token are worth nothing more: the proposer's clock and 24 hours.
    pub expires: Timestamp,
    /// The import that they were used for. A token serves one import, and its retries.
    pub used: Option<UsedFor>,
}

impl ImportParameters {
    pub(crate) fn wrapped_parts(&self) -> Vec<&WrappedMaterial> {
        vec![&self.private_wrapped]
    }
}

/// The import for which a token was used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UsedFor {
    /// SHA-256 over the token, the encrypted bytes and the other parameters.
    pub request_sha256: [u8; 32],
    /// What was imported.
    pub material_id: MaterialId,
}

/// The last time a key was used for cryptography, as far as this region's log knows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyUsageRow {
    /// The key.
    pub key: KeyName,
    /// What it was used for.
    pub operation: Operation,
    /// By the clock of the node that used it; shown only.
    pub at: Timestamp,
    /// The caller's request, if it is known.
    pub request_id: Option<String>,
}
