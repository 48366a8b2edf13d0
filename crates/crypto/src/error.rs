//! The crate's errors, grouped by the party that caused them.

use kms_domain::vocabulary::{KeySpec, SigningAlgorithm};

/// An error from a cryptographic operation. No variant reveals which of several checks on secret data failed.
/// [`CryptoError::fault`] returns the party responsible.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CryptoError {
    /// The plaintext is not 1 to 4,096 bytes long.
    #[error("the plaintext must be 1 to 4096 bytes")]
    PlaintextLength,
    /// The requested number of random bytes is not 1 to 1,024.
    #[error("the number of bytes must be 1 to 1024")]
    NumberOfBytes,
    /// The ciphertext cannot be decrypted. This covers a wrong length, version, key, material, account or
    /// encryption context, and any modification.
    #[error("invalid ciphertext")]
    InvalidCiphertext,
    /// The signature is not valid for this key and message.
    #[error("invalid signature")]
    InvalidSignature,
    /// The MAC is not valid for this key and message.
    #[error("invalid MAC")]
    InvalidMac,
    /// A DIGEST message does not have the length of the algorithm's digest.
    #[error("Digest is invalid length for algorithm {0}.")]
    DigestLength(SigningAlgorithm),
    /// An EXTERNAL_MU message is not 64 bytes long.
    #[error("Message representative mu is invalid length for algorithm {0}.")]
    MuLength(SigningAlgorithm),
    /// The plaintext is too long for RSA-OAEP with this key.
    #[error("RSA-OAEP can encrypt at most {max_bytes} bytes with this key")]
    OaepPlaintextLength {
        /// Longest plaintext, in bytes.
        max_bytes: usize,
    },
    /// The other party's public key is not a valid key on this curve.
    #[error("the public key is not acceptable: {0}")]
    PublicKey(&'static str),
    /// The imported bytes are not valid key material for the key's spec.
    #[error("the key material is not acceptable: {0}")]
    ImportedMaterial(&'static str),
    /// The import token was modified, or was issued for another key or region.
    #[error("invalid import token")]
    ImportToken,
    /// The imported key material cannot be decrypted with the import wrapping key.
    #[error("cannot decrypt the imported key material")]
    ImportUnwrap,
    /// The key material does not support the operation. This is a bug, because the server validates the key
    /// usage, spec and algorithm first.
    #[error("key spec {0} does not support this operation")]
    WrongSpec(KeySpec),

    /// Wrapped data cannot be decrypted with this key, purpose and context.
    #[error("cannot decrypt: the key is wrong, or the data was damaged or moved")]
    Unwrap,
    /// Stored data is malformed or was written by a newer version.
    #[error("stored data is malformed: {0}")]
    StoredFormat(&'static str),

    /// The root key cannot be unsealed.
    #[error("root key: {0}")]
    RootKey(&'static str),

    /// A signature does not verify with the peer region's pinned signing key.
    #[error("the signature does not match the region's pinned signing key")]
    PeerSignature,
    /// A peer region's frame is malformed, has an unknown version or suite, or cannot be decrypted in this
    /// context.
    #[error("cannot decrypt data from a peer region: it is malformed or was encrypted for a different use")]
    PeerFrame,
    /// Key material from a peer region does not match the commitment sent with it.
    #[error("key material from a peer region does not match its commitment")]
    PeerCommitment,
    /// A peer region's HPKE public key is invalid.
    #[error("HPKE public key rejected: {0}")]
    PeerKey(&'static str),

    /// This operation is not implemented for the key spec.
    #[error("key spec {0} is not supported")]
    SpecNotSupported(KeySpec),
    /// The cryptographic library failed on valid input.
    #[error("the cryptographic library failed: {0}")]
    Library(&'static str),
}

/// The party responsible for an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The API caller sent invalid input.
    Caller,
    /// This region's stored data was damaged, modified or moved.
    StoredData,
    /// The operator supplied an unusable root key.
    Operator,
    /// A peer region sent invalid data.
    Peer,
    /// The service itself has a bug.
    Internal,
}

impl CryptoError {
    /// Returns the party responsible for this error.
    pub const fn fault(&self) -> Fault {
        match self {
            Self::PlaintextLength
            | Self::NumberOfBytes
            | Self::InvalidCiphertext
            | Self::InvalidSignature
            | Self::InvalidMac
            | Self::DigestLength(_)
            | Self::MuLength(_)
            | Self::OaepPlaintextLength { .. }
            | Self::PublicKey(_)
            | Self::ImportedMaterial(_)
            | Self::ImportToken
            | Self::ImportUnwrap => Fault::Caller,
            Self::Unwrap | Self::StoredFormat(_) => Fault::StoredData,
            Self::RootKey(_) => Fault::Operator,
            Self::PeerSignature | Self::PeerFrame | Self::PeerCommitment | Self::PeerKey(_) => Fault::Peer,
            Self::SpecNotSupported(_) | Self::WrongSpec(_) | Self::Library(_) => Fault::Internal,
        }
    }
}
