//! What holds the end of a trail fast: the region's signature, and what others have seen.

use crate::Digest;
use crate::line::read_hex;
use kms_crypto::Fields;
use kms_crypto::region::{RegionVerifyingKey, Signature};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// How far a node's trail goes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Head {
    /// The node's region.
    pub region: String,
    /// The node.
    pub node: u64,
    /// Its last line that a call has caused.
    pub sequence: u64,
    /// That line's digest.
    pub digest: Digest,
}

/// A node's word on its trail, and on those of others as they have told it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// The node's cluster.
    pub cluster: String,
    /// How far its own trail went.
    pub head: Head,
    /// The region's key, Ed25519.
    pub key: Hex<32>,
    /// Its signature under [`signed_fields`].
    pub signature: Hex<64>,
    /// How far others' trails went that have grown since the last checkpoint.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub seen: Vec<Head>,
}

impl Checkpoint {
    /// Whether the region has signed it.
    pub(crate) fn is_signed(&self) -> bool {
        let key = RegionVerifyingKey::from_bytes(self.key.0);
        let fields = signed_fields(&self.cluster, &self.head);
        key.verify(&fields, &Signature(self.signature.0)).is_ok()
    }
}

/// What a region signs of a trail: all lines up to its head, since each names the one before it.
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
