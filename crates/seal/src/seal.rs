//! One seal, and the JSON form in which seals are stored and exchanged. Neither contains a secret.

use crate::error::printable;
use crate::share::SetId;
use crate::{Provider, Quorum, Result, SealError, SealName};
use kms_crypto::SecretKey256;
use kms_crypto::wrap::{RootKey, RootKeyId};
use kms_hsm::OaepHash;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;

/// The size limit of a list of encoded seals.
pub const ENCODED_BYTES_MAX: usize = 256 << 10;

/// The most seals in one list: 16 for each of two root keys.
const SEALS_MAX: usize = 32;

const FORMAT: u32 = 1;

/// The purpose of the derived key that proves that a seal yielded its root key.
const CHECK_PURPOSE: &str = "seal-check";

/// A protected copy of a root key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Seal {
    /// The name, which selects the seal's settings in the node's configuration.
    pub name: SealName,
    /// The root key that the seal holds.
    #[serde(with = "root_key_id")]
    pub root_key: RootKeyId,
    /// When the seal was created, in milliseconds since the Unix epoch. It is 0 for a `file` seal.
    pub created_at_ms: u64,
    /// When this node last opened the seal as a test, if it has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tested_at_ms: Option<u64>,
    pub(crate) cluster: String,
    pub(crate) region: String,
    pub(crate) development: bool,
    #[serde(with = "hex")]
    pub(crate) check: [u8; 16],
    pub(crate) copy: SealedCopy,
}

/// The provider's part of a seal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum SealedCopy {
    /// The root key file is the seal, so this is never encoded.
    #[serde(skip)]
    File(PathBuf),
    Shamir {
        quorum: Quorum,
        #[serde(with = "hex")]
        set: SetId,
    },
    Passphrase(PassphraseCopy),
    Pkcs11(Pkcs11Copy),
    Kms(KmsCopy),
}

/// A root key wrapped under a key that Argon2id derives from a passphrase.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PassphraseCopy {
    pub(crate) memory_kib: u32,
    pub(crate) passes: u32,
    #[serde(with = "hex")]
    pub(crate) salt: [u8; 16],
    #[serde(with = "hex")]
    pub(crate) ciphertext: Vec<u8>,
}

/// A root key encrypted with RSA-OAEP. The token's label is only for display.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Pkcs11Copy {
    pub(crate) token_label: String,
    pub(crate) key_label: String,
    #[serde(with = "hex")]
    pub(crate) public_key_sha256: Vec<u8>,
    pub(crate) hash: OaepHash,
    #[serde(with = "hex")]
    pub(crate) ciphertext: Vec<u8>,
}

/// A root key encrypted by a KMS. The ARN is only for display.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct KmsCopy {
    pub(crate) key_arn: String,
    #[serde(with = "hex")]
    pub(crate) ciphertext: Vec<u8>,
}

impl Seal {
    /// Returns the provider that opens the seal.
    pub const fn provider(&self) -> Provider {
        match self.copy {
            SealedCopy::File(_) => Provider::File,
            SealedCopy::Shamir { .. } => Provider::Shamir,
            SealedCopy::Passphrase(_) => Provider::Passphrase,
            SealedCopy::Pkcs11(_) => Provider::Pkcs11,
            SealedCopy::Kms(_) => Provider::Kms,
        }
    }

    /// Describes what is needed to open the seal.
    pub fn detail(&self) -> String {
        printable(&match &self.copy {
            SealedCopy::File(path) => path.display().to_string(),
            SealedCopy::Shamir { quorum, set } => {
                format!("{quorum} shares, set {:x}", base16ct::HexDisplay(set))
            }
            SealedCopy::Passphrase(copy) => format!("Argon2id with {} MiB", copy.memory_kib >> 10),
            SealedCopy::Pkcs11(copy) => format!("key {} in token {}", copy.key_label, copy.token_label),
            SealedCopy::Kms(copy) => copy.key_arn.clone(),
        })
    }

    /// For a `file` seal, returns whether systemd provides the file as a credential.
    pub fn is_systemd_credential(&self) -> Option<bool> {
        match &self.copy {
            SealedCopy::File(path) => Some(path.starts_with("/run/credentials")),
            _ => None,
        }
    }

    /// Returns the id of a `shamir` seal's set of shares, in hexadecimal.
    pub fn share_set(&self) -> Option<String> {
        match &self.copy {
            SealedCopy::Shamir { set, .. } => Some(format!("{:x}", base16ct::HexDisplay(set))),
            _ => None,
        }
    }

    /// Returns the number of shares of a `shamir` seal.
    pub const fn quorum(&self) -> Option<Quorum> {
        match self.copy {
            SealedCopy::Shamir { quorum, .. } => Some(quorum),
            _ => None,
        }
    }

    /// Whether the seal was created for this root key.
    pub fn holds(&self, root: &RootKey) -> bool {
        root.id() == self.root_key && check_value(root, CHECK_PURPOSE).is_ok_and(|check| check == self.check)
    }

    /// Returns the value that [`Seal::holds`] compares.
    pub(crate) fn check_of(root: &RootKey) -> Result<[u8; 16]> {
        check_value(root, CHECK_PURPOSE)
    }

    /// Converts the plaintext that a provider returned to the seal's root key.
    pub(crate) fn root_key_from(&self, plaintext: &[u8]) -> Result<RootKey> {
        let root = SecretKey256::copy_of(plaintext).map(|key| RootKey::from_parts(self.root_key, key));
        root.filter(|root| self.holds(root))
            .ok_or_else(|| SealError::Damaged(self.name.clone()))
    }

    /// Whether both seals have the same name and root key. A node has only one of them.
    pub(crate) fn replaces(&self, other: &Self) -> bool {
        (&self.name, self.root_key) == (&other.name, other.root_key)
    }
}

impl fmt::Display for Seal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} seal \"{}\"", self.provider(), self.name)
    }
}

/// Returns up to 32 bytes that identify a root key and reveal nothing about it.
pub(crate) fn check_value<const BYTES: usize>(root: &RootKey, purpose: &str) -> Result<[u8; BYTES]> {
    let derived = root.derive(purpose)?;
    Ok(std::array::from_fn(|index| derived.expose()[index]))
}

#[derive(Serialize, Deserialize)]
struct Document<Seals> {
    format: u32,
    seals: Seals,
}

/// Encodes seals for another node or for a backup. It omits `file` seals, and the results of this node's
/// tests.
pub fn encode_seals(seals: &[Seal]) -> Vec<u8> {
    let portable = seals.iter().filter(|seal| seal.provider() != Provider::File);
    encode(&without_tests(portable.cloned()))
}

/// Decodes the output of [`encode_seals`], or a seal file. The seals count as untested.
///
/// # Errors
/// If the bytes are malformed or have a newer format.
pub fn decode_seals(bytes: &[u8]) -> Result<Vec<Seal>> {
    let seals =
        decode(bytes).map_err(|problem| SealError::Invalid(format!("cannot read the seals: {problem}")))?;
    Ok(without_tests(seals))
}

fn without_tests(seals: impl IntoIterator<Item = Seal>) -> Vec<Seal> {
    let untested = |seal| Seal {
        tested_at_ms: None,
        ..seal
    };
    seals.into_iter().map(untested).collect()
}

/// Encodes seals, none of which may be a `file` seal.
pub(crate) fn encode(seals: &[Seal]) -> Vec<u8> {
    // Only a `file` seal fails to serialize. The empty result would not decode, so it is never stored.
    let mut bytes = serde_json::to_vec_pretty(&Document {
        format: FORMAT,
        seals,
    })
    .unwrap_or_default();
    bytes.push(b'\n');
    bytes
}

pub(crate) fn decode(bytes: &[u8]) -> Result<Vec<Seal>, String> {
    if bytes.len() > ENCODED_BYTES_MAX {
        return Err(format!(
            "the list of seals is longer than {ENCODED_BYTES_MAX} bytes"
        ));
    }
    let text = kms_text::decode(bytes).map_err(|error| error.to_string())?;
    let malformed = |error: serde_json::Error| printable(&error.to_string());
    let Document { format, .. } =
        serde_json::from_str::<Document<serde::de::IgnoredAny>>(&text).map_err(malformed)?;
    if format != FORMAT {
        return Err(format!(
            "the format is {format}, but this version reads only format {FORMAT}"
        ));
    }
    let Document { seals, .. } = serde_json::from_str::<Document<Vec<Seal>>>(&text).map_err(malformed)?;
    if seals.len() > SEALS_MAX {
        return Err(format!("at most {SEALS_MAX} seals are allowed"));
    }
    let mut seen = BTreeSet::new();
    match seals
        .iter()
        .find(|seal| !seen.insert((seal.root_key, seal.name.clone())))
    {
        Some(seal) => Err(format!("seal \"{}\" is listed twice", seal.name)),
        None => Ok(seals),
    }
}

/// Bytes as lower-case hexadecimal text.
mod hex {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(bytes: &impl AsRef<[u8]>, output: S) -> Result<S::Ok, S::Error> {
        output.serialize_str(&base16ct::lower::encode_string(bytes.as_ref()))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>, T: TryFrom<Vec<u8>>>(
        input: D,
    ) -> Result<T, D::Error> {
        let bytes = base16ct::lower::decode_vec(String::deserialize(input)?).ok();
        let value = bytes.and_then(|bytes| T::try_from(bytes).ok());
        value.ok_or_else(|| D::Error::custom("expected hexadecimal digits of the right length"))
    }
}

mod root_key_id {
    use kms_crypto::wrap::RootKeyId;
    use serde::{Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(id: &RootKeyId, output: S) -> Result<S::Ok, S::Error> {
        super::hex::serialize(&id.0, output)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<RootKeyId, D::Error> {
        super::hex::deserialize(input).map(RootKeyId)
    }
}
