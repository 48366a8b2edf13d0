//! Driver and transport of the protocol in `kms_domain::multi_region`, between regions.
//!
//! Every node receives ([`receiver`]); the leader ships ([`start`]). There are no rules here: what is due, what is
//! sent, what is accepted and what an answer means is the domain's. This crate adds what is not pure: signed and
//! sealed bytes, batches, connections, waiting after failures. It must not know certificates or root keys: the server
//! supplies authenticated channels ([`DialRegion`]), says who calls ([`CallingRegion`]), and opens this
//! region's keys ([`KeyRing`]).

#![forbid(unsafe_code)]
// In tests a panic is how an expectation fails.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod block_copy;
mod calling_region;
mod dial;
mod driver;
mod error;
mod forwarding;
mod frame;
mod key_name;
mod key_ring;
mod last_uses;
mod limits;
mod local_region;
mod peer_metrics;
mod receiver;
mod recovery;
mod reseal;
mod witness;

#[cfg(test)]
mod tests;

pub use calling_region::CallingRegion;
pub use dial::{DialError, DialRegion};
pub use driver::{
    Clock, CouncilError, Failure, Greeting, Handle, HeartbeatResponse, Options, PeerStatus, start,
};
pub use error::ReplicationError;
pub use forwarding::AnswerHandedOn;
pub use key_ring::{KeyRing, KeyRingError};
pub use limits::{Limits, REQUEST_BYTES_MAX, REQUEST_SHIPMENTS_MAX, RESPONSE_BYTES_MAX};
pub use local_region::{Later, LocalRegion, Outcome};
pub use receiver::{Receiver, ReceiverOptions, receiver};
pub use recovery::preview::Outlook;
pub use reseal::{life_of_peer, life_of_region};
pub use witness::Witness;
