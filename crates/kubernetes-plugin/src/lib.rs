//! The Kubernetes KMS v2 plugin, which `kmsctl kubernetes-plugin` runs beside a kube-apiserver.
//!
//! The API server encrypts objects under keys that it derives from a **seed**, and calls the plugin only to
//! encrypt and decrypt seeds. The plugin signs its own calls with an access key, because a client certificate
//! would make it an administrator of the account.

#![forbid(unsafe_code)]

mod endpoint;
mod failover;
mod history;
mod log;
mod server;
mod service;
pub mod socket;

use std::io;
use std::path::PathBuf;

pub use endpoint::{Check, Endpoint, Settings, check};
pub use server::serve;
pub use service::time_limit;

/// The code generated from `proto/api.proto`.
#[allow(missing_docs, unreachable_pub, clippy::all, rustdoc::all)]
pub mod api {
    include!(concat!(env!("OUT_DIR"), "/v2.rs"));
}

/// The reason why the plugin cannot start, or has stopped.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A setting is invalid, or a file that it names is unusable.
    #[error("{0}")]
    Settings(String),
    /// The socket cannot be created.
    #[error("cannot listen on {}: {source}", path.display())]
    Socket {
        /// The socket's path.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The process cannot be prepared for serving.
    #[error("cannot set up the process: {0}")]
    Process(#[from] io::Error),
    /// The gRPC server failed.
    #[error("the server failed: {0}")]
    Server(#[from] tonic::transport::Error),
}
