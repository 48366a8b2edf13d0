//! The wire format of a batch of signed shipments, and the addressing of requests between regions.
//!
//! Each signature covers the incarnations of both regions. A shipment therefore cannot be replayed to another
//! region, or after either region has been restored.

use kms_crypto::CryptoError;
use kms_crypto::fields::Fields;
use kms_crypto::region::{RegionIncarnation, RegionSigningKey, RegionVerifyingKey, Signature};
use kms_domain::model::rows::{PeerRegion, Region};
use kms_proto::internal::replication::v1 as pb;

use crate::ReplicationError;
use crate::limits::REQUEST_SHIPMENTS_MAX;
use crate::reseal::{incarnation_of_peer, incarnation_of_region};

const LABEL: &str = "concord.kms/shipment/v1";
const BATCH_LABEL: &str = "concord.kms/shipments/v1";

const LENGTH_BYTES: usize = 4;
const SIGNATURE_BYTES: usize = 64;

/// The sender and recipient of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Route {
    /// The name of the installation.
    pub(crate) cluster: String,
    /// The sender.
    pub(crate) from: RegionIncarnation,
    /// The recipient.
    pub(crate) to: RegionIncarnation,
}

/// A request that names its cluster, sender and recipient.
pub(crate) trait Routed {
    fn route(
        &self,
    ) -> (
        &str,
        Option<&pb::RegionIncarnation>,
        Option<&pb::RegionIncarnation>,
    );

    fn set_route(&mut self, route: &Route);
}

macro_rules! routed {
    ($($request:ident),*) => {$(
        impl Routed for pb::$request {
            fn route(&self) -> (&str, Option<&pb::RegionIncarnation>, Option<&pb::RegionIncarnation>) {
                (&self.cluster, self.from.as_ref(), self.to.as_ref())
            }

            fn set_route(&mut self, route: &Route) {
                self.cluster.clone_from(&route.cluster);
                self.from = Some(incarnation_message(&route.from));
                self.to = Some(incarnation_message(&route.to));
            }
        }
    )*};
}

routed!(
    ShipRequest,
    SealingKeyRequest,
    CouncilRequest,
    HandOnRequest,
    ReportLastUsesRequest,
    CopyBlocksRequest,
    ParcelRequest,
    CollectParcelsRequest,
    ReserveKmipChangeRequest,
    SearchKmipRequest,
    SearchAuditRequest,
    ListAliasesRequest,
    ListKeyRecordsRequest,
    ReportStatusRequest,
    FetchRevocationListsRequest,
    FindKeyUsesRequest,
    FindKnownKeysRequest,
    CheckMaterialRequest
);

impl Route {
    /// The route from this region to a peer's pinned incarnation.
    pub(crate) fn between(own: &Region, peer: &PeerRegion) -> Self {
        Self {
            cluster: own.cluster.clone(),
            from: incarnation_of_region(own),
            to: incarnation_of_peer(peer),
        }
    }

    pub(crate) fn reversed(self) -> Self {
        Self {
            cluster: self.cluster,
            from: self.to,
            to: self.from,
        }
    }

    fn signed_fields(&self, label: &'static str, content: &[u8]) -> Fields {
        Fields::new(label)
            .text(&self.cluster)
            .region(&self.from.region)
            .incarnation(&self.from.incarnation)
            .region(&self.to.region)
            .incarnation(&self.to.incarnation)
            .bytes(content)
    }

    /// Appends a shipment and its own signature to the batch of a parcel.
    pub(crate) fn append_signed(
        &self,
        batch: &mut Vec<u8>,
        shipment: &[u8],
        key: &RegionSigningKey,
    ) -> Result<(), CryptoError> {
        let signature = key.sign(&self.signed_fields(LABEL, shipment))?;
        append_unsigned(batch, shipment)?;
        batch.extend_from_slice(&signature.0);
        Ok(())
    }

    /// Builds the request for a batch of unsigned shipments, and signs them together.
    pub(crate) fn signed_request(
        &self,
        shipments: Vec<u8>,
        key: &RegionSigningKey,
    ) -> Result<pb::ShipRequest, CryptoError> {
        let signature = key.sign(&self.signed_fields(BATCH_LABEL, &shipments))?;
        Ok(self.address(pb::ShipRequest {
            shipments,
            signature: signature.0.to_vec(),
            ..Default::default()
        }))
    }

    /// Splits a request into its shipments, and verifies that the source region signed them for this route.
    pub(crate) fn verified_shipments<'a>(
        &self,
        request: &'a pb::ShipRequest,
        key: &RegionVerifyingKey,
    ) -> Result<Vec<&'a [u8]>, ReplicationError> {
        let signature = request.signature.as_slice().try_into();
        let signature = Signature(signature.map_err(|_| ReplicationError::Signature)?);
        key.verify(&self.signed_fields(BATCH_LABEL, &request.shipments), &signature)
            .map_err(|_| ReplicationError::Signature)?;

        let frames = split_frames::<0>(&request.shipments, REQUEST_SHIPMENTS_MAX)?;
        Ok(frames.into_iter().map(|(shipment, _)| shipment).collect())
    }

    /// Sets the cluster, sender and recipient of a request.
    pub(crate) fn address<T: Routed>(&self, mut request: T) -> T {
        request.set_route(self);
        request
    }

    /// Whether a request has this cluster, sender and recipient.
    pub(crate) fn is_named_by(&self, request: &impl Routed) -> bool {
        let (cluster, from, to) = request.route();
        cluster == self.cluster
            && from == Some(&incarnation_message(&self.from))
            && to == Some(&incarnation_message(&self.to))
    }

    /// Verifies that the source region signed this shipment for this route.
    pub(crate) fn verify(
        &self,
        signed: &SignedShipment<'_>,
        key: &RegionVerifyingKey,
    ) -> Result<(), ReplicationError> {
        key.verify(
            &self.signed_fields(LABEL, signed.shipment),
            &Signature(signed.signature),
        )
        .map_err(|_| ReplicationError::Signature)
    }
}

fn incarnation_message(value: &RegionIncarnation) -> pb::RegionIncarnation {
    pb::RegionIncarnation {
        region: value.region.to_string(),
        incarnation: value.incarnation.0.to_vec(),
    }
}

/// One shipment of a parcel, not verified yet.
pub(crate) struct SignedShipment<'a> {
    pub(crate) shipment: &'a [u8],
    signature: [u8; SIGNATURE_BYTES],
}

/// Appends a shipment to a batch that is signed as a whole.
pub(crate) fn append_unsigned(batch: &mut Vec<u8>, shipment: &[u8]) -> Result<(), CryptoError> {
    let length = u32::try_from(shipment.len())
        .map_err(|_| CryptoError::Library("a shipment must be shorter than 4 GiB"))?;
    batch.extend_from_slice(&length.to_be_bytes());
    batch.extend_from_slice(shipment);
    Ok(())
}

/// Splits a parcel's batch into signed shipments. Fails if it is truncated or has more than `shipments_max`.
pub(crate) fn split_batch(
    batch: &[u8],
    shipments_max: usize,
) -> Result<Vec<SignedShipment<'_>>, ReplicationError> {
    let frames = split_frames(batch, shipments_max)?.into_iter();
    Ok(frames
        .map(|(shipment, signature)| SignedShipment { shipment, signature })
        .collect())
}

/// A shipment, and the `N` bytes that follow it.
type Frame<'a, const N: usize> = (&'a [u8], [u8; N]);

fn split_frames<const N: usize>(
    mut batch: &[u8],
    shipments_max: usize,
) -> Result<Vec<Frame<'_, N>>, ReplicationError> {
    const CUT: ReplicationError = ReplicationError::Batch("a shipment is truncated");
    let mut frames = Vec::new();
    while !batch.is_empty() {
        if frames.len() == shipments_max {
            return Err(ReplicationError::Batch("too many shipments"));
        }

        let (length, rest) = batch.split_first_chunk::<LENGTH_BYTES>().ok_or(CUT)?;
        let length = usize::try_from(u32::from_be_bytes(*length)).map_err(|_| CUT)?;
        let (shipment, rest) = rest.split_at_checked(length).ok_or(CUT)?;
        let (trailer, rest) = rest.split_first_chunk::<N>().ok_or(CUT)?;
        frames.push((shipment, *trailer));
        batch = rest;
    }
    Ok(frames)
}
