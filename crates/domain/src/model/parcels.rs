//! The changes that another site must get even if this region is lost before it can deliver them.
//!
//! A region numbers such changes in a queue for each peer. A **parcel** has the current form of everything in a
//! range of those numbers. The leader delivers it to the peer or, if the peer does not respond, leaves it with
//! the other members of the council. They hold it, encrypted, until the peer has applied it.

use super::command::{DisableLinkedKey, EndGrant};
use super::grant::Grant;
use super::identity::IdentityId;
use super::key::{ImportTerm, KeyName};
use super::multi_region::RecordId;
use super::peer_blocks::PeerBlock;
use super::peer_keys::{ChangePeerKey, PeerKey};
use crate::vocabulary::{Incarnation, RegionName, Timestamp};
use std::sync::Arc;

/// How a [`QueuedChange`] interprets its record id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChangeKind {
    /// The record is in the peer's outbox. The change leaves the queue when the record leaves the outbox.
    Shipped,
    /// The id names something that no record carries: a copy's own settings, pending disables and deletions
    /// of material, a grant of a multi-Region key, or the block of an identity.
    Regional,
    /// The id names a key whose copy in a lost region a caller has changed here.
    ForLostRegion,
}

/// A change that a peer has not acknowledged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueuedChange {
    /// The peer.
    pub peer: RegionName,
    /// What `record` means.
    pub kind: ChangeKind,
    /// The subject of the change.
    pub record: RecordId,
    /// The number of the subject's newest change.
    pub number: u64,
    /// The blocks of the identity that an operator has removed everywhere, named by the times at which they were added.
    pub lifted: Vec<Timestamp>,
    /// The number of the newest of these changes that a caller of this region has requested, and that may be a
    /// revocation. Zero if there is none.
    pub requested: u64,
}

/// The exchange of parcels with one peer. Changes are queued only while this row exists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exchange {
    /// The peer.
    pub peer: RegionName,
    /// The peer's incarnation. The progress below is void once either region is restored.
    pub incarnation: Incarnation,
    /// This region's incarnation.
    pub own_incarnation: Incarnation,
    /// Whether the peer is a stand-in partner. Other sites get only revocations of [`ChangeKind::Shipped`].
    pub is_partner: bool,
    /// Whether the multi-Region keys from before this row have been queued.
    pub has_all_keys: bool,
    /// The number of the newest queued change.
    pub newest: u64,
    /// The log index of that change.
    pub newest_index: u64,
    /// The peer has all changes up to this number.
    pub delivered: u64,
    /// The highest [`QueuedChange::requested`] of a key among those changes.
    pub delivered_request: u64,
    /// A majority of the council holds the further changes up to this number.
    pub left: u64,
    /// The resolution that defined that council. A later one may have replaced the holders.
    pub left_under: u64,
    /// This region has all of the peer's changes up to this number.
    pub received: u64,
    /// Whether those include all of its keys and grants.
    pub has_received_all: bool,
}

/// The content of a parcel, apart from its shipments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AcceptParcel {
    /// The sender.
    pub from: RegionName,
    /// The sender's incarnation.
    pub incarnation: Incarnation,
    /// The parcel begins after the change with this number.
    pub after: u64,
    /// It ends with this one.
    pub through: u64,
    /// Whether this and the earlier parcels have all of the sender's multi-Region keys and their grants.
    pub is_complete: bool,
    /// The settings of the sender's copies of multi-Region keys.
    pub keys: Vec<PeerKey>,
    /// The copies that it has deleted.
    pub deleted_keys: Vec<KeyName>,
    /// Its new grants on such keys.
    pub grants: Vec<Grant>,
    /// Its revoked and retired grants.
    pub ended_grants: Vec<EndGrant>,
    /// Its new blocks. Unlike stored copies, they say whether they apply to all regions.
    pub blocks: Vec<PeerBlock>,
    /// Its removed blocks.
    pub unblocked: Vec<Unblocked>,
    /// The disables of linked keys. Each is proposed as a command of its own.
    pub disables: Vec<DisableLinkedKey>,
    /// The changes that its callers have made in place of a lost region.
    pub key_changes: Vec<ChangePeerKey>,
    /// See [`Exchange::received`]. The settings above include the receiver's changes up to this number.
    pub received: u64,
    /// The imports and deletions of material that its copies without the primary role know.
    pub import_terms: Vec<KeyImportTerms>,
}

/// The [`ImportTerm`]s of one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyImportTerms {
    /// The key.
    pub key: KeyName,
    /// All terms that the sender's copy has.
    pub terms: Vec<ImportTerm>,
}

/// A block that the sender of a parcel no longer has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unblocked {
    /// The identity.
    pub of: IdentityId,
    /// See [`QueuedChange::lifted`]. The receiver keeps a block that the operator did not know of.
    pub lifted: Vec<Timestamp>,
}

/// An encrypted parcel. A member of the council stores it as a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeldParcel {
    /// The recipient.
    pub to: RegionName,
    /// The sender.
    pub from: RegionName,
    /// See [`AcceptParcel::through`].
    pub through: u64,
    /// See [`AcceptParcel::after`].
    pub after: u64,
    /// The recipient's incarnation.
    pub to_incarnation: Incarnation,
    /// The sender's incarnation.
    pub from_incarnation: Incarnation,
    /// The sender's newest resolution, which the recipient needs before it can apply the parcel.
    pub resolution: u64,
    /// The content, which the sender has signed and encrypted for the recipient.
    pub bytes: Arc<[u8]>,
}

/// Sets the peers for which changes are queued.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetRecipients {
    /// Paired sites.
    pub sites: Vec<RegionName>,
    /// The stand-in partners among them.
    pub partners: Vec<RegionName>,
}

/// Queues multi-Region keys and grants that are older than an [`Exchange`] with a partner.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueKeys {
    /// The peer.
    pub peer: RegionName,
    /// Its incarnation.
    pub incarnation: Incarnation,
    /// The next keys and grants.
    pub records: Vec<RecordId>,
    /// Whether no others remain.
    pub is_last: bool,
}

/// Records who has the queued changes up to a number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordParcels {
    /// The peer.
    pub peer: RegionName,
    /// Its incarnation.
    pub incarnation: Incarnation,
    /// The number of the last change.
    pub through: u64,
    /// `None` if the peer has them. Otherwise, see [`Exchange::left_under`].
    pub left_under: Option<u64>,
}

/// Drops parcels that their recipient has applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReleaseParcels {
    /// The recipient.
    pub to: RegionName,
    /// The sender.
    pub from: RegionName,
    /// The [`HeldParcel::through`] of each parcel.
    pub parcels: Vec<u64>,
}

impl AcceptParcel {
    /// An empty parcel that begins after the change `after`.
    pub const fn new(from: RegionName, incarnation: Incarnation, after: u64) -> Self {
        Self {
            from,
            incarnation,
            after,
            through: after,
            is_complete: false,
            keys: Vec::new(),
            deleted_keys: Vec::new(),
            grants: Vec::new(),
            ended_grants: Vec::new(),
            blocks: Vec::new(),
            unblocked: Vec::new(),
            disables: Vec::new(),
            key_changes: Vec::new(),
            received: 0,
            import_terms: Vec::new(),
        }
    }

    /// Whether the parcel has nothing but its shipments.
    pub fn is_empty(&self) -> bool {
        let empty = Self {
            through: self.through,
            is_complete: self.is_complete,
            received: self.received,
            ..Self::new(self.from.clone(), self.incarnation, self.after)
        };
        *self == empty
    }
}
