//! Errors of replication. A peer's refusal of a record is not one of them: it is a regular outcome in a
//! receipt.

use kms_domain::vocabulary::RegionName;
use kms_proto::floor::{OLDEST_SERVED_LEVEL, upgrade_step};

/// Why a call between regions, or a shipment in it, failed. The text is shown to operators and never contains
/// a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReplicationError {
    /// One of this region's wrapping, HPKE or signing keys is unavailable.
    #[error("a key of this region is not available: {0}")]
    KeyRing(String),
    /// No channel to the peer region could be created.
    #[error("cannot connect: {0}")]
    Dial(String),
    /// The call to the peer region failed, or the peer returned an error.
    #[error("the peer region did not answer: {0}")]
    Call(String),
    /// The peer region's response does not match the request.
    #[error("invalid response from the peer region: {0}")]
    InvalidResponse(&'static str),
    /// The peer region was rolled back. Anything that it acknowledged now would be lost when its newest disks
    /// are put back.
    #[error("the peer region was rolled back to old copies of its disks, so replication to it is paused")]
    RolledBack,
    /// The peer region's feature level is below the floor, so only heartbeats pass between the two regions.
    #[error(
        "{region} is at feature level {level}, but this release works only with regions from level \
         {OLDEST_SERVED_LEVEL}: {}",
        upgrade_step(.region.as_str())
    )]
    TooOld {
        /// The peer region.
        region: RegionName,
        /// The level that it last reported.
        level: u32,
    },
    /// The peer region does not answer a question, because its state may be incomplete.
    #[error("the peer region is fenced")]
    Fenced,
    /// The peer region does not work with this incarnation of this region.
    #[error("the peer region refuses: {0}")]
    Refused(String),
    /// A read or a proposal in this region failed or timed out.
    #[error("a read or write in this region failed: {0}")]
    Region(String),
    /// A batch of shipments is malformed or over its limits.
    #[error("malformed batch: {0}")]
    Batch(&'static str),
    /// A shipment's signature does not verify for the pinned signing key and the two regions' current
    /// incarnations.
    #[error("the shipment's signature is not valid for the paired source region and this region")]
    Signature,
    /// A peer's new HPKE key is malformed, outside its validity period, or not signed by the pinned signing
    /// key.
    #[error("rejected the peer region's new HPKE key: {0}")]
    HpkeKey(String),
    /// The endpoints that a peer published are malformed or not authentic.
    #[error("rejected the peer region's endpoints: {0}")]
    Endpoints(&'static str),
    /// A shipment cannot be decoded.
    #[error("cannot decode the shipment: {0}")]
    Shipment(String),
}
