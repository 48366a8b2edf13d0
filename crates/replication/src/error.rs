//! What can go wrong between regions. Refusals of a record are not here: they are answers of the protocol.

/// Why a shipment was not sent, not taken, or not answered. The text is shown to operators and never holds a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReplicationError {
    /// A key of this region that seals, opens or signs could not be had.
    #[error("a key of this region is not available: {0}")]
    KeyRing(String),
    /// There is no channel to the peer region.
    #[error("cannot connect: {0}")]
    Dial(String),
    /// The peer region could not be called, or answered with an error of its own.
    #[error("the peer region did not answer: {0}")]
    Call(String),
    /// The peer region answered something that is no answer to what was sent.
    #[error("invalid response from the peer region: {0}")]
    Answer(&'static str),
    /// What the peer region acknowledges would be gone when its newest disks are put back.
    #[error("the peer region was rolled back to old copies of its disks, so replication to it is paused")]
    RolledBack,
    /// This region did not read or write in time.
    #[error("a read or write in this region failed: {0}")]
    Region(String),
    /// A batch of shipments is malformed or over its limits.
    #[error("malformed batch: {0}")]
    Batch(&'static str),
    /// A shipment's signature is not the pinned region's over this shipment between these lives of these regions.
    #[error("the shipment's signature is not valid for the paired source region and this region")]
    Signature,
    /// A peer's new HPKE key is malformed, out of its validity, or not signed by the pinned signing key.
    #[error("rejected the peer region's new HPKE key: {0}")]
    HpkeKey(String),
    /// A shipment does not decode.
    #[error("cannot decode the shipment: {0}")]
    Shipment(String),
}
