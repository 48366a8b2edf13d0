//! The shipments and receipts that replicate the grants of protected keys.

use super::RecordId;
use crate::model::grant::{EndedGrants, Grant};
use crate::model::key::KeyName;
use crate::vocabulary::{GrantId, Incarnation, RegionName};

/// The replicated form of a grant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GrantRecord {
    /// A grant that is in force at the sender.
    Live(Box<Grant>),
    /// Grants that were revoked or retired.
    Ended(EndedGrants),
}

/// A replication message about the grants of a protected key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GrantShipment {
    /// The sending region.
    pub from: RegionName,
    /// The sender's incarnation, which must be the pinned one.
    pub from_incarnation: Incarnation,
    /// The receiving region.
    pub to: RegionName,
    /// The sender's generation, which shows whether it knows of the newest failover.
    pub generation: u64,
    /// The grant, or the range of ended grants.
    pub record: GrantRecord,
}

/// What the receiver did with a [`GrantRecord`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GrantOutcome {
    /// The receiver has the record, or knows that the grant has ended.
    Adopted {
        /// The incarnation of the receiver's copy of the key.
        copy: Incarnation,
    },
    /// The receiver rejected the shipment. The sender retries after a backoff.
    Refused {
        /// The reason, in at most 256 characters.
        reason: String,
    },
}

/// The response to a [`GrantShipment`]. It identifies exactly what it acknowledges.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GrantReceipt {
    /// The responding region. The transport authenticates it before the receipt is proposed.
    pub from: RegionName,
    /// The responding region's incarnation. Receipts from an earlier incarnation are ignored.
    pub from_incarnation: Incarnation,
    /// The key that the grants are on.
    pub key: KeyName,
    /// The id of the live grant, or the first id of the range.
    pub first: GrantId,
    /// The last id of the range. `None` for a live grant.
    pub last: Option<GrantId>,
    /// What the receiver did with the shipment.
    pub outcome: GrantOutcome,
}

impl GrantRecord {
    /// The key that the grants are on.
    pub const fn key(&self) -> KeyName {
        match self {
            Self::Live(grant) => grant.key,
            Self::Ended(range) => range.key,
        }
    }

    /// The subject of the record's outbox entry.
    pub const fn id(&self) -> RecordId {
        match self {
            Self::Live(grant) => RecordId::Grant(grant.key, grant.id),
            Self::Ended(range) => RecordId::EndedGrants(range.key, range.first),
        }
    }

    /// The last id of a range, which serves as its version. A live grant never changes.
    pub const fn last(&self) -> Option<GrantId> {
        match self {
            Self::Live(_) => None,
            Self::Ended(range) => Some(range.last),
        }
    }
}

impl GrantReceipt {
    /// The subject of the outbox entry that the receipt concerns.
    pub const fn record(&self) -> RecordId {
        match self.last {
            None => RecordId::Grant(self.key, self.first),
            Some(_) => RecordId::EndedGrants(self.key, self.first),
        }
    }
}
