//! Who may ask this region for what. [`Topic::is_served_despite`] is the table, and the receiver enforces it.
//!
//! docs/internals/replication.md repeats the table. A test compares each of its cells with what a receiver does.

/// A call between regions, or a part of one that has its own rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Topic {
    /// The part of a heartbeat response that tells the caller that the council has dismissed it.
    Dismissal,
    /// The rest of a heartbeat, except for the next two parts.
    Heartbeat,
    /// A heartbeat's pending disables of linked keys, and its checksums of blocks and aliases.
    PartnerState,
    /// A heartbeat's KMIP coverage and revoked KMIP objects.
    KmipState,
    RevocationLists,
    Shipments,
    HpkeKey,
    /// Promises, votes, consents and resolutions.
    Council,
    /// The council's surveys and inventories, which list keys.
    Survey,
    /// A node's status, from which a site plans automatic steps.
    Status,
    BlockCopies,
    /// A parcel for this region.
    ParcelDelivery,
    /// A parcel for another site.
    ParcelHolding,
    /// The parcels that this region holds for the caller.
    ParcelCollection,
    ForwardedRequest,
    KmipReservation,
    LastUses,
    /// The audit records of what this site did for the caller.
    AuditSearch,
    Aliases,
    /// This site's data on the keys that it shares with the caller: its records of them, and its uses.
    KeyRecords,
    KnownKeys,
    Material,
    KmipSearch,
}

/// Something about the caller's region or this one that may rule out a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Condition {
    /// This region has not pinned the caller's region, or has pinned another certificate authority for it.
    Unpaired,
    /// One of the regions has not pinned the other's current incarnation.
    OtherIncarnation,
    /// The caller's region runs on old copies of its disks.
    RolledBack,
    /// The caller's region has reported a feature level below the floor.
    TooOld,
    /// The council has declared the caller's region lost.
    Lost,
    /// One of the regions is a witness.
    Witness,
    /// The caller's region is not a stand-in partner.
    NotPartner,
    /// The caller's region is not a member of the council.
    NotMember,
    /// This region knows that it runs on old copies of its disks.
    RolledBackHere,
    /// This region is fenced, for whatever reason.
    FencedHere,
}

impl Condition {
    /// The columns of the table. A refusal names the first one that applies.
    pub(crate) const ALL: [Self; 10] = [
        Self::Unpaired,
        Self::OtherIncarnation,
        Self::RolledBack,
        Self::TooOld,
        Self::Lost,
        Self::Witness,
        Self::NotPartner,
        Self::NotMember,
        Self::RolledBackHere,
        Self::FencedHere,
    ];
}

impl Topic {
    /// Whether a region serves this topic although `condition` applies.
    #[rustfmt::skip]
    pub(crate) const fn is_served_despite(self, condition: Condition) -> bool {
        const YES: bool = true;
        const NO: bool = false;

        let row: [bool; Condition::ALL.len()] = match self {
            //                         un-     other   rolled  too     lost    witness not     not     rolled  fenced
            //                         paired  incarn. back    old                     partner member  b. here here

            // A dismissed region must fence itself, although its peers have usually unpaired it.
            Self::Dismissal        => [YES,    YES,    YES,    YES,    YES,    YES,    YES,    YES,    YES,    YES],

            // Heartbeats are how regions detect these conditions, and how they know that a peer runs.
            Self::Heartbeat        => [NO,     YES,    YES,    YES,    YES,    YES,    YES,    YES,    YES,    YES],

            // These carry revocations, which any region that may still serve callers should get.
            Self::PartnerState     => [NO,     YES,    YES,    YES,    YES,    NO,     NO,     YES,    YES,    YES],
            Self::KmipState        => [NO,     YES,    YES,    YES,    YES,    NO,     YES,    YES,    YES,    YES],
            Self::RevocationLists  => [NO,     YES,    YES,    NO,     YES,    YES,    YES,    YES,    YES,    YES],

            // A lost or fenced region needs these to return. `kms-domain` decides about each record and vote.
            Self::Shipments        => [NO,     NO,     NO,     NO,     YES,    YES,    YES,    YES,    YES,    YES],
            Self::HpkeKey          => [NO,     NO,     NO,     NO,     YES,    YES,    YES,    YES,    YES,    YES],
            Self::Council          => [NO,     NO,     NO,     NO,     YES,    YES,    YES,    YES,    YES,    YES],
            Self::Survey           => [NO,     NO,     NO,     NO,     YES,    YES,    YES,    NO,     YES,    YES],
            Self::Status           => [NO,     NO,     NO,     NO,     YES,    YES,    YES,    NO,     YES,    YES],

            // The sender counts a parcel as safe once it is accepted, so neither side may have outdated state.
            Self::ParcelDelivery   => [NO,     NO,     NO,     NO,     NO,     NO,     YES,    YES,    NO,     NO],
            Self::ParcelHolding    => [NO,     NO,     NO,     NO,     NO,     YES,    YES,    YES,    NO,     NO],
            Self::ParcelCollection => [NO,     NO,     NO,     NO,     YES,    YES,    YES,    YES,    YES,    YES],

            // These concern keys or identities, of which a witness has none.
            Self::BlockCopies      => [NO,     NO,     NO,     NO,     YES,    NO,     YES,    YES,    YES,    YES],
            Self::ForwardedRequest => [NO,     NO,     NO,     NO,     YES,    NO,     YES,    YES,    YES,    YES],
            Self::KmipReservation  => [NO,     NO,     NO,     NO,     YES,    NO,     YES,    YES,    YES,    YES],
            Self::LastUses         => [NO,     NO,     NO,     NO,     YES,    NO,     YES,    YES,    YES,    YES],

            // Only a partner's calls are served here. The records do not depend on this region's state.
            Self::AuditSearch      => [NO,     NO,     NO,     NO,     YES,    NO,     NO,     YES,    YES,    YES],

            // The caller relies on what these answers omit, and a rolled-back region may get its newest disks back.
            Self::Aliases          => [NO,     NO,     NO,     NO,     YES,    NO,     NO,     YES,    NO,     YES],
            Self::KeyRecords       => [NO,     NO,     NO,     NO,     YES,    NO,     NO,     YES,    NO,     YES],
            Self::KnownKeys        => [NO,     NO,     NO,     NO,     YES,    NO,     YES,    YES,    NO,     YES],
            Self::Material         => [NO,     NO,     NO,     NO,     YES,    NO,     YES,    YES,    NO,     YES],

            // A reply also vouches for the objects of silent regions, which a fenced region may lack.
            Self::KmipSearch       => [NO,     NO,     NO,     NO,     YES,    NO,     YES,    YES,    NO,     NO],
        };
        row[condition as usize]
    }
}
