//! Replication between regions: the driver and transport for the protocol in `kms_domain::multi_region`.
//!
//! Every node receives ([`receiver`]), and the leader sends ([`start`]). The protocol's rules are all in
//! `kms-domain`: what is due, what to send, what to accept, and what a receipt means. This crate adds the I/O
//! and cryptography: signatures, HPKE, batching, connections and back-off.
//!
//! It handles neither certificates nor root keys. The server supplies authenticated channels
//! ([`DialRegion`]), identifies callers ([`CallingRegion`]), and unwraps this region's keys ([`KeyRing`]).

#![forbid(unsafe_code)]
// Tests may unwrap, because a panic is how they fail.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod access;
mod audit_search;
mod block_copy;
mod calling_region;
mod dial;
mod driver;
mod endpoints;
mod error;
mod forwarding;
mod frame;
mod key_name;
mod key_ring;
mod key_uses;
mod kmip_messages;
mod last_uses;
mod limits;
mod local_region;
mod peer_metrics;
mod receiver;
mod recovery;
mod reseal;
mod statuses;
mod witness;

#[cfg(test)]
mod tests;

pub use audit_search::AuditSearcher;
pub use calling_region::CallingRegion;
pub use dial::{DialError, DialRegion};
pub use driver::fitness::Faults;
pub use driver::revocation_lists::revocation_lists_of_peers;
pub use driver::{
    Clock, CouncilError, Failure, Handle, HeartbeatResponse, Options, PeerHeartbeat, PeerStatus, start,
};
pub use error::ReplicationError;
pub use forwarding::ForwardedRequestHandler;
pub use key_ring::{KeyRing, KeyRingError};
pub use key_uses::{KEYS_PER_QUESTION_MAX, SiteUses, UnflushedUseSource};
pub use limits::{Limits, REQUEST_BYTES_MAX, REQUEST_SHIPMENTS_MAX, RESPONSE_BYTES_MAX};
pub use local_region::{LocalRegion, Outcome, RegionFuture};
pub use receiver::{Receiver, ReceiverOptions, receiver};
pub use recovery::inventory::SiteInventory;
pub use recovery::preview::{FailoverPreview, OrphanCounts};
pub use recovery::returns::automatic_failovers;
pub use reseal::{incarnation_of_peer, incarnation_of_region};
pub use statuses::StatusSource;
pub use witness::Witness;
