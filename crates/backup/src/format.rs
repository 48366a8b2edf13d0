//! The byte format of a backup.

use aws_lc_rs::digest::{Context, SHA256};
use kms_crypto::Fields;
use kms_crypto::wrap::{BackupId, RootKey, RootKeyId};
use prost::Message;

use crate::SegmentHead;

/// The format version that this crate writes, and the newest that it reads.
pub const FORMAT_VERSION: u32 = 1;

/// The maximum size of a frame's body. It exceeds the largest row, which is 8 MiB.
pub const FRAME_BYTES_MAX: usize = 9 << 20;

pub(crate) const MAGIC: &[u8; 8] = b"CKMSBACK";
pub(crate) const SEGMENT_MAGIC: &[u8; 8] = b"CKMSSEGM";
pub(crate) const CHECK_BYTES: usize = 16;
/// The size of a frame's kind, length and checksum.
pub(crate) const FRAME_HEADER_BYTES: usize = 1 + 4 + CHECK_BYTES;

const SIGNED_LABEL: &str = "concord.kms/backup/v1";

/// The kind of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Kind {
    Head = 1,
    Encrypted = 2,
    Tail = 3,
}

impl Kind {
    pub(crate) const fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            1 => Some(Self::Head),
            2 => Some(Self::Encrypted),
            3 => Some(Self::Tail),
            _ => None,
        }
    }
}

/// The unencrypted header of a backup or a segment. Never reuse a field number.
#[derive(Clone, PartialEq, Message)]
pub struct Head {
    /// The backup's id, 16 random bytes.
    #[prost(bytes = "vec", tag = "1")]
    pub id: Vec<u8>,
    /// The name of the cluster.
    #[prost(string, tag = "2")]
    pub cluster: String,
    /// The name of the region that was backed up.
    #[prost(string, tag = "3")]
    pub region: String,
    /// The region's incarnation: a random 16-byte id, which changes when the region is restored.
    #[prost(bytes = "vec", tag = "4")]
    pub incarnation: Vec<u8>,
    /// The public signing key of that incarnation, 32 bytes.
    #[prost(bytes = "vec", tag = "5")]
    pub signing_public: Vec<u8>,
    /// The index of the last log entry that the backup includes.
    #[prost(uint64, tag = "6")]
    pub log_index: u64,
    /// The creating node's clock at the time of the backup, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "7")]
    pub made_at_ms: u64,
    /// The region's feature level.
    #[prost(uint32, tag = "8")]
    pub feature_level: u32,
    /// The hash of the state, 32 bytes.
    #[prost(bytes = "vec", tag = "9")]
    pub state_hash: Vec<u8>,
    /// The backup's key, wrapped by the region's root key.
    #[prost(bytes = "vec", tag = "10")]
    pub wrapped_key: Vec<u8>,
    /// The version of the `kmsd` that created the backup.
    #[prost(string, tag = "11")]
    pub software_version: String,
    /// Keys in the region, in every state.
    #[prost(uint64, tag = "12")]
    pub keys: u64,
    /// The seals of the root key, as `kms-seal` encodes them. They never include a plain key. Backups of
    /// earlier releases have none.
    #[prost(bytes = "vec", tag = "13")]
    pub seals: Vec<u8>,
    /// Set if and only if the file is a segment. The other fields then describe the state after its last entry.
    #[prost(message, optional, tag = "14")]
    pub segment: Option<SegmentHead>,
}

impl Head {
    pub(crate) const fn magic(&self) -> &'static [u8; 8] {
        if self.segment.is_some() {
            SEGMENT_MAGIC
        } else {
            MAGIC
        }
    }

    /// Returns the id of the root key that the backup needs, or `None` if the header is malformed.
    pub fn root_key_id(&self) -> Option<RootKeyId> {
        RootKey::id_of(&self.wrapped_key).ok()
    }
}

/// The last frame of a backup. Never reuse a field number.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Tail {
    /// The total number of rows, so that a reader can check that it has all of them.
    #[prost(uint64, tag = "1")]
    pub(crate) rows: u64,
    /// The region's Ed25519 signature, 64 bytes.
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) signature: Vec<u8>,
}

pub(crate) fn check_of(id: &[u8], number: u64, kind: Kind, body: &[u8]) -> [u8; CHECK_BYTES] {
    let mut hasher = Context::new(&SHA256);
    hasher.update(id);
    hasher.update(&number.to_be_bytes());
    hasher.update(&[kind as u8]);
    hasher.update(body);

    let mut check = [0; CHECK_BYTES];
    check.copy_from_slice(&hasher.finish().as_ref()[..CHECK_BYTES]);
    check
}

/// Returns the fields that the region signs. `digest` covers the whole file up to the tail.
pub(crate) fn signed_fields(id: &BackupId, rows: u64, digest: &[u8]) -> Fields {
    Fields::new(SIGNED_LABEL).bytes(id).number(rows).bytes(digest)
}
