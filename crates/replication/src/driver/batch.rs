//! Builds one request's shipments from the current state.

use std::sync::Arc;

use kms_crypto::CryptoError;
use kms_domain::State;
use kms_domain::messages::{AnyReceipt, AnyShipment, ship_record};
use kms_domain::model::identity::{AccessKeyStatus, IdentityId};
use kms_domain::model::multi_region::{RecordId, ShipmentBody};
use kms_domain::model::rows::PeerRegion;
use kms_domain::vocabulary::{Incarnation, MaterialId, Timestamp};
use kms_proto::internal::replication::v1 as pb;
use kms_raft::encode_sealed_shipment;

use super::schedule::{RecordResult, Version};
use crate::ReplicationError;
use crate::frame::{Route, append_unsigned};
use crate::key_ring::KeyRing;
use crate::reseal::HpkeReseal;

/// Refusals of a user after which its access keys are shipped without it. One refusal is not enough, because
/// its cause may be temporary.
const USER_REFUSALS_MAX: u32 = 4;

/// A request to send, and the outcome for the records that are not in it.
pub(crate) struct Batch {
    pub(crate) request: pb::ShipRequest,
    /// The shipments in the request, in order.
    pub(crate) shipped: Vec<Shipped>,
    /// Records that have nothing to send yet, or that could not be encrypted.
    pub(crate) results: Vec<(RecordId, RecordResult)>,
    /// Records that did not fit in the request.
    pub(crate) left_over: Vec<RecordId>,
}

/// A summary of one shipment, against which its receipt is checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Shipped {
    pub(crate) record: RecordId,
    /// `None` for a notice that carries no version of the record, such as a replica's deletion.
    pub(crate) version: Option<Version>,
    /// The incarnation that the receipt must name: the replica's for a key, and the peer region's for an
    /// identity or a grant.
    incarnation: Incarnation,
    materials: Vec<MaterialId>,
}

impl Shipped {
    /// Summarizes a shipment to `peer`.
    pub(crate) fn of(shipment: &AnyShipment<Arc<[u8]>>, peer: &PeerRegion) -> Self {
        let record = shipment.record();
        let (version, incarnation, materials) = match shipment {
            AnyShipment::Identity(shipment) => {
                let version = Version::Revision(shipment.record.revision());
                (Some(version), peer.incarnation, Vec::new())
            }
            AnyShipment::Grant(shipment) => {
                let version = Version::LastGrant(shipment.record.last());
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
                    known_materials,
                    ..
                } => {
                    // A copy that rejoins was sent no material, and reports which of the listed ones it has.
                    let ids = if *replica_incarnation == Incarnation::UNKNOWN {
                        known_materials.iter().map(|known| known.material_id).collect()
                    } else {
                        materials.iter().map(|material| material.material_id).collect()
                    };
                    (
                        Some(Version::Stamp(record.stamp.clone())),
                        *replica_incarnation,
                        ids,
                    )
                }
            },
        };
        Self {
            record,
            version,
            incarnation,
            materials,
        }
    }

    /// Whether `receipt` is from `peer` and acknowledges exactly this shipment. A peer must not be able to
    /// acknowledge anything that it was not sent.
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
            AnyReceipt::Grant(receipt) => {
                receipt.from == peer.name
                    && receipt.record() == self.record
                    && self.version == Some(Version::LastGrant(receipt.last))
                    && receipt.from_incarnation == self.incarnation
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

/// Builds and signs shipments for `records` until the request has at least `bytes` bytes. Blocks for about
/// 0.1 ms per key material.
///
/// # Errors
/// If the region's signing key is unavailable, which affects all records.
pub(crate) fn build_batch(
    state: &State,
    peer: &PeerRegion,
    records: Vec<RecordId>,
    key_ring: &dyn KeyRing,
    bytes: usize,
    now: Timestamp,
) -> Result<Batch, ReplicationError> {
    let region = state
        .region()
        .ok_or_else(|| ReplicationError::Region("it has not been bootstrapped".to_owned()))?;
    let signing_key = key_ring
        .signing_key(region)
        .map_err(|error| ReplicationError::KeyRing(error.to_string()))?;
    let route = Route::between(region, peer);
    let reseal = HpkeReseal::new(state, key_ring).at(now);
    let unsigned = |error: CryptoError| ReplicationError::KeyRing(error.to_string());

    let mut shipments = Vec::new();
    let mut shipped = Vec::new();
    let mut results = Vec::new();
    let mut records = records.into_iter();
    while shipments.len() < bytes
        && let Some(record) = records.next()
    {
        if waits_for_user(state, peer, &record) {
            results.push((record, RecordResult::Stuck(None)));
            continue;
        }

        match ship_record(state, peer, &record, &reseal) {
            Ok(Some(shipment)) => {
                append_unsigned(&mut shipments, &encode_sealed_shipment(&shipment)).map_err(unsigned)?;
                shipped.push(Shipped::of(&shipment, peer));
            }
            Ok(None) => results.push((record, RecordResult::Stuck(None))),
            Err(error) => results.push((record, RecordResult::Failed(error.0))),
        }
    }

    Ok(Batch {
        request: route.signed_request(shipments, &signing_key).map_err(unsigned)?,
        shipped,
        results,
        left_over: records.collect(),
    })
}

/// Whether `record` is an active access key whose user the peer has not acknowledged yet.
///
/// An access key authenticates no caller without its user. If the key arrived first, a key that predates IAM
/// users would stop working in the peer until the user followed.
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
