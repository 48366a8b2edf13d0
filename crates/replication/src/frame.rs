//! The wire format of a batch of signed shipments, and the addressing of requests between regions.
//!
//! Each signature covers the incarnations of both regions. A shipment therefore cannot be replayed to another
//! region, or after either region has been restored.

use kms_crypto::CryptoError;
use kms_crypto::fields::Fields;
use kms_crypto::region::{RegionIncarnation, RegionSigningKey, RegionVerifyingKey, Signature};
use kms_proto::internal::replication::v1 as pb;
use pb::council_request::Question;

use crate::ReplicationError;

const LABEL: &str = "concord.kms/shipment/v1";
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

impl Route {
    fn signed_fields(&self, shipment: &[u8]) -> Fields {
        Fields::new(LABEL)
            .text(&self.cluster)
            .region(&self.from.region)
            .incarnation(&self.from.incarnation)
            .region(&self.to.region)
            .incarnation(&self.to.incarnation)
            .bytes(shipment)
    }

    /// Appends a shipment and its signature to a batch.
    pub(crate) fn append_signed(
        &self,
        batch: &mut Vec<u8>,
        shipment: &[u8],
        key: &RegionSigningKey,
    ) -> Result<(), CryptoError> {
        let length = u32::try_from(shipment.len())
            .map_err(|_| CryptoError::Library("a shipment must be shorter than 4 GiB"))?;
        let signature = key.sign(&self.signed_fields(shipment))?;
        batch.extend_from_slice(&length.to_be_bytes());
        batch.extend_from_slice(shipment);
        batch.extend_from_slice(&signature.0);
        Ok(())
    }

    /// Builds the request that carries a batch.
    pub(crate) fn request(&self, shipments: Vec<u8>) -> pb::ShipRequest {
        pb::ShipRequest {
            cluster: self.cluster.clone(),
            from: Some(incarnation_message(&self.from)),
            to: Some(incarnation_message(&self.to)),
            shipments,
        }
    }

    /// Builds the request for the recipient's HPKE key.
    pub(crate) fn hpke_key_request(&self) -> pb::SealingKeyRequest {
        pb::SealingKeyRequest {
            cluster: self.cluster.clone(),
            from: Some(incarnation_message(&self.from)),
            to: Some(incarnation_message(&self.to)),
        }
    }

    /// Builds a council request.
    pub(crate) fn council_request(&self, question: Question) -> pb::CouncilRequest {
        pb::CouncilRequest {
            cluster: self.cluster.clone(),
            from: Some(incarnation_message(&self.from)),
            to: Some(incarnation_message(&self.to)),
            question: Some(question),
        }
    }

    /// Builds the request that reports uses of access keys and roles.
    pub(crate) fn last_uses_request(&self, uses: Vec<pb::ReportedUse>) -> pb::ReportLastUsesRequest {
        pb::ReportLastUsesRequest {
            cluster: self.cluster.clone(),
            from: Some(incarnation_message(&self.from)),
            to: Some(incarnation_message(&self.to)),
            uses,
        }
    }

    /// Builds a request that lists the recipient's copies of the sender's blocks without changing them.
    pub(crate) fn copy_blocks_request(&self) -> pb::CopyBlocksRequest {
        pb::CopyBlocksRequest {
            cluster: self.cluster.clone(),
            from: Some(incarnation_message(&self.from)),
            to: Some(incarnation_message(&self.to)),
            ..Default::default()
        }
    }

    /// Builds the request for a KMIP reservation.
    pub(crate) fn reservation_request(&self, row: Vec<u8>) -> pb::ReserveKmipChangeRequest {
        pb::ReserveKmipChangeRequest {
            cluster: self.cluster.clone(),
            from: Some(incarnation_message(&self.from)),
            to: Some(incarnation_message(&self.to)),
            row,
        }
    }

    /// Sets the cluster, sender and recipient of a forwarded request.
    pub(crate) fn set_route_of(&self, request: &mut pb::HandOnRequest) {
        request.cluster.clone_from(&self.cluster);
        request.from = Some(incarnation_message(&self.from));
        request.to = Some(incarnation_message(&self.to));
    }

    /// Whether a request's `cluster`, `from` and `to` match this route.
    pub(crate) fn matches(
        &self,
        cluster: &str,
        from: Option<&pb::RegionIncarnation>,
        to: Option<&pb::RegionIncarnation>,
    ) -> bool {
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
        key.verify(&self.signed_fields(signed.shipment), &Signature(signed.signature))
            .map_err(|_| ReplicationError::Signature)
    }
}

fn incarnation_message(value: &RegionIncarnation) -> pb::RegionIncarnation {
    pb::RegionIncarnation {
        region: value.region.to_string(),
        incarnation: value.incarnation.0.to_vec(),
    }
}

/// One shipment of a batch, not verified yet.
pub(crate) struct SignedShipment<'a> {
    pub(crate) shipment: &'a [u8],
    signature: [u8; SIGNATURE_BYTES],
}

/// Splits a batch into shipments. Fails if it is truncated or has more than `shipments_max`.
pub(crate) fn split_batch(
    mut batch: &[u8],
    shipments_max: usize,
) -> Result<Vec<SignedShipment<'_>>, ReplicationError> {
    const CUT: ReplicationError = ReplicationError::Batch("a shipment is truncated");
    let mut shipments = Vec::new();
    while !batch.is_empty() {
        if shipments.len() == shipments_max {
            return Err(ReplicationError::Batch("too many shipments"));
        }
        let (length, rest) = batch.split_first_chunk::<LENGTH_BYTES>().ok_or(CUT)?;
        let length = usize::try_from(u32::from_be_bytes(*length)).map_err(|_| CUT)?;
        let (shipment, rest) = rest.split_at_checked(length).ok_or(CUT)?;
        let (signature, rest) = rest.split_first_chunk::<SIGNATURE_BYTES>().ok_or(CUT)?;
        shipments.push(SignedShipment {
            shipment,
            signature: *signature,
        });
        batch = rest;
    }
    Ok(shipments)
}
