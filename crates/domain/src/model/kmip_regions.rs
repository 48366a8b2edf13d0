//! The KMIP coverage and reservations that a region stores for use while a peer is down.
//! See docs/internals/replication.md.

use super::key::KeyName;
use crate::vocabulary::{AccountId, Incarnation, KmipScope, RegionName, Timestamp};
use std::collections::BTreeSet;

/// How long the request that made a reservation may still commit its change. Requests end after five seconds.
const RESERVATION_MS: u64 = 10_000;

/// A scope with its account.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct AccountScope {
    /// The owning account.
    pub account: AccountId,
    /// The scope's name.
    pub scope: KmipScope,
}

/// The coverage and the reservations of one region.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KmipRegion {
    /// A peer, or this region.
    pub region: RegionName,
    /// The incarnation that reported them.
    pub incarnation: Incarnation,
    /// The coverage in its newest heartbeat response. `None` for this region.
    pub coverage: Option<KmipCoverage>,
    /// Its changes that have not arrived here, oldest first.
    pub reservations: Vec<KmipReservation>,
}

/// A region's guarantee that each object which it has acknowledged, or will, is also in `copies` of `holders`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KmipCoverage {
    /// The region's log index, which orders its reports.
    pub log_index: u64,
    /// The number of other regions that hold each object. Zero guarantees nothing.
    pub copies: u32,
    /// The incarnations of the regions that count. A restored region is another holder, because it may lack objects.
    pub holders: Vec<Incarnation>,
    /// The scopes to which the guarantee does not apply.
    pub exceptions: BTreeSet<AccountScope>,
}

/// A change that a region is about to commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KmipReservation {
    /// The new or changed object.
    pub key: KeyName,
    /// Its scope.
    pub scope: KmipScope,
    /// Its shared revision after the change.
    pub revision: u64,
    /// The digests of the names and the identifier that it gains.
    pub labels: Vec<[u8; 32]>,
    /// Whether it gets too few copies, which makes its scope an exception to the region's coverage.
    pub has_too_few_copies: bool,
    /// When the reservation arrived, by the clock of the region that stores it.
    pub at: Timestamp,
}

impl KmipReservation {
    /// Whether the request may still be running. A clock that was set back does not prolong that.
    pub const fn is_recent(&self, now: Timestamp) -> bool {
        now.0.abs_diff(self.at.0) < RESERVATION_MS
    }

    pub(crate) fn is_in(&self, account: AccountId, scope: &KmipScope) -> bool {
        self.key.account == account && self.scope == *scope
    }
}

/// Stores the coverage in a peer's heartbeat response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordKmipCoverage {
    /// The peer.
    pub region: RegionName,
    /// Its incarnation.
    pub incarnation: Incarnation,
    /// Its coverage.
    pub coverage: KmipCoverage,
    /// When the heartbeat was sent. The response reflects each reservation that was no longer recent then.
    pub sent_at: Timestamp,
    /// Whether the peer had shipped all its records to this region.
    pub has_shipped_all: bool,
}

/// Stores a reservation, unless another region has recently reserved one of its labels.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReserveKmipChange {
    /// The region that will commit the change.
    pub region: RegionName,
    /// Its incarnation.
    pub incarnation: Incarnation,
    /// The change.
    pub reservation: KmipReservation,
}
