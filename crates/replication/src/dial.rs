//! Connections to other regions. This crate does not handle certificates: the server supplies mutually
//! authenticated channels.

use kms_domain::model::rows::PeerRegion;
use tonic::transport::Channel;

/// Why a channel to a peer region cannot be created, for example an invalid endpoint.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct DialError(pub String);

/// Creates channels to the replication listeners of peer regions.
pub trait DialRegion: Send + Sync + 'static {
    /// Creates a channel to one of `peer`'s endpoints. The channel must connect on first use and reconnect
    /// automatically. It must reject a server whose certificate does not name the peer's region or was not
    /// issued by the pinned CA, because every response on it is trusted as the peer's.
    ///
    /// # Errors
    /// If the endpoint or the local certificate cannot be used.
    fn channel(&self, peer: &PeerRegion, endpoint: &str) -> Result<Channel, DialError>;
}
