//! Checkpoints, which protect the end of a trail against truncation. A checkpoint holds the region's
//! signature and the heads of other nodes' trails.

use crate::Digest;
use crate::line::read_hex;
use kms_crypto::Fields;
use kms_crypto::region::{RegionVerifyingKey, Signature};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The position up to which a node's trail is signed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Head {
    /// The node's region.
    pub region: String,
    /// The node's id.
    pub node: u64,
    /// The sequence number of the last line that needs a signature.
    pub sequence: u64,
    /// The digest of the line at `sequence`.
    pub digest: Digest,
}

/// A node's signature over its own trail, with the heads that other nodes have reported to it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// The name of the cluster.
    pub cluster: String,
    /// The head of the node's own trail.
    pub head: Head,
    /// The region's Ed25519 public key.
    pub key: Hex<32>,
    /// The signature over [`signed_fields`].
    pub signature: Hex<64>,
    /// The heads of other nodes' trails that have grown since the last checkpoint.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub seen: Vec<Head>,
}

impl Checkpoint {
    /// Whether the signature is valid for the key in the checkpoint.
    pub(crate) fn is_signed(&self) -> bool {
        let key = RegionVerifyingKey::from_bytes(self.key.0);
        let fields = signed_fields(&self.cluster, &self.head);
        key.verify(&fields, &Signature(self.signature.0)).is_ok()
    }
}

/// Returns the fields that a region signs. They cover every line up to the head, because each line contains
/// the digest of its predecessor.
pub fn signed_fields(cluster: &str, head: &Head) -> Fields {
    Fields::new("concord.kms/v1/trail")
        .text(cluster)
        .text(&head.region)
        .number(head.node)
        .number(head.sequence)
        .bytes(&head.digest.0)
}

/// Bytes that are written as hexadecimal digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Hex<const N: usize>(pub [u8; N]);

impl<const N: usize> Serialize for Hex<N> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&base16ct::lower::encode_string(&self.0))
    }
}

impl<'de, const N: usize> Deserialize<'de> for Hex<N> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut bytes = [0; N];
        let text = String::deserialize(deserializer)?;
        read_hex(&text, &mut bytes).ok_or_else(|| D::Error::custom("wrong number of hexadecimal digits"))?;
        Ok(Self(bytes))
    }
}
