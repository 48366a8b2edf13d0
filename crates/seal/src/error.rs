//! The crate's errors. The messages are written for operators, and never contain a secret.

use crate::{SealName, ShareError};
use kms_crypto::CryptoError;
use kms_crypto::wrap::RootKeyId;
use kms_text::secret_file::SecretFileError;
use std::io;
use std::path::{Path, PathBuf};

/// The result of an operation on seals.
pub type Result<T, E = SealError> = std::result::Result<T, E>;

/// The reason why a seal cannot be created, opened or removed.
#[derive(Debug, thiserror::Error)]
pub enum SealError {
    /// The shares cannot be used.
    #[error(transparent)]
    Share(#[from] ShareError),
    /// The passphrase does not open the seal.
    #[error("the passphrase is wrong")]
    WrongPassphrase,
    /// A name, a setting or another input is malformed.
    #[error("{0}")]
    Invalid(String),
    /// The node has no seal that fits the request.
    #[error("{0}")]
    NoSuchSeal(String),
    /// The node's configuration has no suitable entry for a seal.
    #[error("{0}")]
    NotConfigured(String),
    /// The node already has seals, in this file.
    #[error("this node already has seals, in {0}; they are never overwritten")]
    AlreadyInitialized(PathBuf),
    /// A file cannot be read or written.
    #[error("{what} {path}: {source}")]
    Io {
        /// The purpose of the file, such as `PIN file`.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// A file that holds a secret cannot be read, or other users can access it.
    #[error(transparent)]
    SecretFile(#[from] SecretFileError),
    /// A root key file already exists.
    #[error("root key file {0} exists; it is never overwritten")]
    Exists(PathBuf),
    /// The node may not change a root key file, so the operator must.
    #[error("root key file {path} is read-only, so this node cannot {change} root key {root_key}")]
    ReadOnlyFile {
        /// The file.
        path: PathBuf,
        /// `add` or `remove`.
        change: &'static str,
        /// The key to add or remove.
        root_key: RootKeyId,
    },
    /// A root key file does not contain valid root keys.
    #[error(
        "root key file {path}: {source}. A root key file is binary: copy it unchanged from another node of \
         the region, without an editor, a shell variable or base64"
    )]
    UnusableFile {
        /// The file.
        path: PathBuf,
        /// The problem with its contents.
        source: CryptoError,
    },
    /// The seal file is damaged.
    #[error(
        "seal file {path}: {problem}. Move it elsewhere; `kmsctl seal unseal` or `kmsd seal import` then \
         replaces it. If the node is unsealed, run `kmsctl seal add` for each seal instead"
    )]
    UnusableSealFile {
        /// The file.
        path: PathBuf,
        /// The problem with its contents.
        problem: String,
    },
    /// The file or seal that is described here was created in development mode.
    #[error("{0} was created for development; production mode refuses it")]
    Development(String),
    /// A seal holds another root key than the one that is needed.
    #[error("it holds root key {found}, but root key {wanted} is needed")]
    OtherRootKey {
        /// The key that the seal holds.
        found: RootKeyId,
        /// The key that is needed.
        wanted: RootKeyId,
    },
    /// A seal opened, but did not yield its root key.
    #[error("seal \"{0}\" is damaged: it does not yield its root key")]
    Damaged(SealName),
    /// The token rejected the PIN, now or earlier.
    #[error(
        "the token rejected the PIN in {pin_file}. So that the token does not lock, this node will not try that \
         PIN again: correct the file, or delete {record} if the token's PIN has changed"
    )]
    PinRejected {
        /// The file with the PIN.
        pin_file: PathBuf,
        /// The file that records the rejection.
        record: PathBuf,
    },
    /// The HSM or the KMS failed, or cannot be reached.
    #[error("{0}")]
    Provider(String),
    /// The HSM failed temporarily.
    #[error("the token is busy or failed temporarily ({0}); try again")]
    Busy(String),
    /// A cryptographic operation failed.
    #[error(transparent)]
    Crypto(#[from] CryptoError),
}

impl From<kms_client::Error> for SealError {
    fn from(error: kms_client::Error) -> Self {
        match error {
            kms_client::Error::Invalid(message) => Self::Invalid(message),
            kms_client::Error::File(message)
            | kms_client::Error::Call(message)
            | kms_client::Error::Rejected { text: message, .. } => Self::Provider(message),
        }
    }
}

impl SealError {
    /// Whether the error is the response to a guess, so that such attempts should be rate-limited.
    pub const fn is_wrong_secret(&self) -> bool {
        matches!(self, Self::WrongPassphrase | Self::Share(ShareError::Altered))
    }

    /// Whether the caller's input is at fault, rather than the state of the node or of a provider.
    pub const fn is_invalid_input(&self) -> bool {
        matches!(self, Self::Share(_) | Self::WrongPassphrase | Self::Invalid(_))
    }

    /// Whether a file does not exist.
    pub(crate) fn is_not_found(&self) -> bool {
        match self {
            Self::Io { source, .. } | Self::SecretFile(SecretFileError::Io { source, .. }) => {
                source.kind() == io::ErrorKind::NotFound
            }
            _ => false,
        }
    }

    /// Returns a function that adds the purpose and path of a file to an error.
    pub(crate) fn io(what: &'static str, path: &Path) -> impl Fn(io::Error) -> Self {
        move |source| Self::Io {
            what,
            path: path.to_owned(),
            source,
        }
    }
}

/// The most characters of foreign text in a message.
const FOREIGN_CHARACTERS_MAX: usize = 400;

/// Shortens text from a file or a server, and replaces everything in it but printable ASCII.
pub(crate) fn printable(text: &str) -> String {
    kms_text::printable(text, FOREIGN_CHARACTERS_MAX)
}
