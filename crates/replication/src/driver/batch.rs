//! One request's worth of shipments, made from the state at this moment.

use std::sync::Arc;

use kms_domain::State;
use kms_domain::feature_level::IAM_LEVEL;
use kms_domain::identity::{AccessKeyStatus, IdentityId};
use kms_domain::multi_region::{AnyReceipt, AnyShipment, RecordId, ShipmentBody, ship_record};
use kms_domain::rows::PeerRegion;
use kms_domain::vocabulary::{Incarnation, MaterialId};
use kms_proto::internal::replication::v1 as pb;
use kms_raft::encode_sealed_shipment;

use super::schedule::{RecordResult, Version};
use crate::ReplicationError;
use crate::frame::Route;
use crate::key_ring::KeyRing;
use crate::reseal::{HpkeReseal, life_of_peer, life_of_region};

/// How often a user may be refused before its access keys go without it. The first time may have been just before the peer took its level.
const USER_REFUSALS_MAX: u32 = 4;

/// A request to send, and what became of the records that are not in it.
pub(crate) struct Batch {
    pub(crate) request: pb::ShipRequest,
    /// What the request says, in its order.
    pub(crate) shipped: Vec<Shipped>,
    /// Records with nothing to send, or that could not be sealed.
    pub(crate) results: Vec<(RecordId, RecordResult)>,
    /// Records for which there was no room.
    pub(crate) left_over: Vec<RecordId>,
}

/// What a receipt for a shipment may acknowledge.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Shipped {
    pub(crate) record: RecordId,
    /// None for news that are no record.
    pub(crate) version: Option<Version>,
    /// The peer is too old for all of it: it is to hear the rest later.
    pub(crate) is_partial: bool,
    /// The life that may answer; of an identity, the region's.
    incarnation: Incarnation,
    materials: Vec<MaterialId>,
}

impl Shipped {
    /// `peer` is the addressee.
    pub(crate) fn of(shipment: &AnyShipment<Arc<[u8]>>, peer: &PeerRegion) -> Self {
        let record = shipment.record();
        let (version, incarnation, materials) = match shipment {
            AnyShipment::Identity(shipment) => {
                let version = Version::Revision(shipment.record.revision());
                (Some(version), peer.incarnation, Vec::new())
            }
            AnyShipment::Key(shipment) => match &shipment.body {
                ShipmentBody::ReplicaGone { incarnation }
                | ShipmentBody::MaterialsImported { incarnation, .. } => (None, *incarnation, Vec::new()),
                ShipmentBody::Abandoned(notice) => {
                    let version = Version::Stamp(notice.stamp.clone());
                    (Some(version), notice.incarnation, Vec::new())
                }
                ShipmentBody::Claim(claim) => {
                    let version = Version::Stamp(claim.stamp.clone());
                    (Some(version), claim.incarnation, Vec::new())
                }
                ShipmentBody::Record {
                    record,
                    replica_incarnation,
                    materials,
                    ..
                } => (
                    Some(Version::Stamp(record.stamp.clone())),
                    *replica_incarnation,
                    materials.iter().map(|material| material.material_id).collect(),
                ),
            },
        };
        Self {
            record,
            version,
            is_partial: false,
            incarnation,
            materials,
        }
    }

    /// Whether `receipt` answers this shipment: a receipt counts for what was shipped to that region and nothing
    /// more.
    pub(crate) fn matches_receipt(&self, receipt: &AnyReceipt, peer: &PeerRegion) -> bool {
        match receipt {
            AnyReceipt::Key(receipt) => {
                receipt.from == peer.name
                    && RecordId::Key(receipt.key) == self.record
                    && receipt.stamp.clone().map(Version::Stamp) == self.version
                    && receipt.incarnation == self.incarnation
                    && receipt
                        .materials_held
                        .iter()
                        .all(|material| self.materials.contains(material))
            }
            AnyReceipt::Identity(receipt) => {
                receipt.from == peer.name
                    && RecordId::Identity(receipt.id) == self.record
                    && self.version == Some(Version::Revision(receipt.revision))
                    && receipt.from_incarnation == self.incarnation
            }
        }
    }
}

/// Makes and signs shipments about records, until the request holds `bytes` bytes. The peer's feature level is known once it has
/// been greeted. Blocks: sealing takes some 0.1 ms
/// a material.
///
/// # Errors
/// When the region's signing key is not available, which concerns all of them alike.
pub(crate) fn build_batch(
    state: &State,
    (peer, peer_level): (&PeerRegion, Option<u32>),
    records: Vec<RecordId>,
    key_ring: &dyn KeyRing,
    bytes: usize,
) -> Result<Batch, ReplicationError> {
    let region = state
        .region()
        .ok_or_else(|| ReplicationError::Region("it has not been bootstrapped".to_owned()))?;
    let signing_key = key_ring
        .signing_key(region)
        .map_err(|error| ReplicationError::KeyRing(error.to_string()))?;
    let route = Route {
        cluster: region.cluster.clone(),
        from: life_of_region(region),
        to: life_of_peer(peer),
    };
    let reseal = HpkeReseal::new(state, key_ring);
    let mut shipments = Vec::new();
    let mut shipped = Vec::new();
    let mut results = Vec::new();
    let mut records = records.into_iter();
    while shipments.len() < bytes
        && let Some(record) = records.next()
    {
        if peer_level.is_none_or(|level| level >= IAM_LEVEL) && waits_for_user(state, peer, &record) {
            results.push((record, RecordResult::Stuck(None)));
            continue;
        }
        match ship_record(state, peer, &record, &reseal) {
            Ok(Some(shipment)) if peer_level.is_some_and(|level| !shipment.can_be_told(state, level)) => {
                results.push((record, RecordResult::Stuck(None)));
            }
            // One that does not know it would refuse all that comes with it.
            Ok(Some(shipment)) if peer_level.is_some_and(|level| level < shipment.least_level()) => {
                let reason = format!("{} needs feature level {}", peer.name, shipment.least_level());
                results.push((record, RecordResult::Failed(reason)));
            }
            Ok(Some(mut shipment)) => {
                let is_partial = peer_level.is_some_and(|level| shipment.fit_level(level));
                let encoded = encode_sealed_shipment(&shipment);
                route
                    .append_signed(&mut shipments, &encoded, &signing_key)
                    .map_err(|error| ReplicationError::KeyRing(error.to_string()))?;
                shipped.push(Shipped {
                    is_partial,
                    ..Shipped::of(&shipment, peer)
                });
            }
            Ok(None) => results.push((record, RecordResult::Stuck(None))),
            Err(error) => results.push((record, RecordResult::Failed(error.0))),
        }
    }
    Ok(Batch {
        request: route.request(shipments),
        shipped,
        results,
        left_over: records.collect(),
    })
}

/// An active access key follows its user, without whom it proves nobody: one from before there were users would cease to work meanwhile.
fn waits_for_user(state: &State, peer: &PeerRegion, record: &RecordId) -> bool {
    let RecordId::Identity(IdentityId::AccessKey(id)) = record else {
        return false;
    };
    let is_here = |home: &_| state.region().is_some_and(|region| region.name == *home);
    let key = state.access_key(id);
    let key = key.filter(|key| key.status == AccessKeyStatus::Active && is_here(&key.home));
    let user = key.and_then(|key| key.user).map(IdentityId::IamResource);
    let pending = user.and_then(|user| state.outbox_row(&peer.name, &user.into()));
    pending.is_some_and(|pending| {
        pending
            .refusal
            .as_ref()
            .is_none_or(|refusal| refusal.count < USER_REFUSALS_MAX)
    })
}
