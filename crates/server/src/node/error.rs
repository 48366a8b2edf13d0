//! Errors that prevent a node from starting, or force it to stop.

use kms_crypto::CryptoError;
use kms_platform::memory::MemoryError;
use kms_platform::tls::TlsError;
use kms_raft::StartError;
use kms_seal::SealError;
use kms_service::audit::TrailOpenError;
use kms_storage::StorageError;
use std::io;
use std::net::SocketAddr;

/// The reason why a node did not start or had to stop. The messages are for operators, and never contain
/// secrets.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The process's memory could not be protected.
    #[error(transparent)]
    Memory(#[from] MemoryError),
    /// A listener's certificates cannot be used.
    #[error("{listener}: {source}")]
    Tls {
        /// The listener's section in the configuration.
        listener: &'static str,
        /// The problem with the certificates.
        source: TlsError,
    },
    /// The root key cannot be loaded.
    #[error(transparent)]
    Seal(#[from] SealError),
    /// The root key cannot be used.
    #[error(transparent)]
    Crypto(#[from] CryptoError),
    /// The data folder cannot be opened.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The Raft member did not start.
    #[error(transparent)]
    Raft(#[from] StartError),
    /// A listener cannot bind its address.
    #[error("{listener}: cannot listen on {address}: {source}")]
    Listen {
        /// The listener's section in the configuration.
        listener: &'static str,
        /// The configured address.
        address: SocketAddr,
        /// The operating system's error.
        source: io::Error,
    },
    /// The client for web identity providers cannot be set up.
    #[error("web_identity: {0}")]
    WebIdentity(String),
    /// The audit trail cannot be opened.
    #[error(transparent)]
    Audit(#[from] TrailOpenError),
    /// The metrics recorder cannot be installed.
    #[error("metrics: {0}")]
    Metrics(String),
    /// Subscribing to signals failed, or a blocking start-up task did not complete.
    #[error("{what}: {source}")]
    Process {
        /// The step that failed.
        what: &'static str,
        /// The underlying error.
        source: io::Error,
    },
    /// The Raft member stopped, for example because its disk failed or the log contains an entry that this
    /// version cannot apply.
    #[error("the node has stopped: {0}")]
    Stopped(String),
}
