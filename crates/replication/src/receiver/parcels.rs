//! Applies a parcel, or holds one for another site and hands it over.

use std::sync::Arc;

use kms_domain::model::parcels::{HeldParcel, ReleaseParcels};
use kms_domain::{Command, KmsError, Proposal, Reply, Row};
use kms_proto::internal::replication::v1 as pb;
use kms_raft::{decode_row, encode_row};
use tonic::Status;

use super::Receiver;
use super::admission::Admitted;
use crate::driver::parcels::apply_parcels;

/// The size at which a page of parcels is full, in bytes.
const PAGE_BYTES: usize = 1 << 20;

impl Receiver {
    pub(super) async fn apply_parcel(
        &self,
        admitted: &Admitted<'_>,
        request: &pb::ParcelRequest,
    ) -> Result<pb::ParcelResponse, Status> {
        let parcel = parcel_of(admitted, request)?;
        let driver = self.driver.as_ref();
        let driver = driver.ok_or_else(|| Status::unimplemented("this node does not replicate"))?;

        let is_complete = Box::pin(apply_parcels(
            &driver.shared,
            &admitted.caller.peer.name,
            vec![parcel],
        ))
        .await
        .map_err(|error| Status::unavailable(error.to_string()))?;

        // The sender keeps the changes until both regions list each other.
        if !is_complete {
            return Err(Status::permission_denied("the caller is not a stand-in partner"));
        }
        Ok(pb::ParcelResponse::default())
    }

    pub(super) async fn store_parcel(
        &self,
        admitted: &Admitted<'_>,
        request: &pb::ParcelRequest,
    ) -> Result<pb::ParcelResponse, Status> {
        let parcel = Arc::unwrap_or_clone(parcel_of(admitted, request)?);
        self.apply(admitted, Command::HoldParcel(Box::new(parcel)))
            .await?
            .map_err(|refusal| Status::failed_precondition(refusal.to_string()))?;
        Ok(pb::ParcelResponse::default())
    }

    /// Drops the parcels that the caller has applied, and returns the next ones of one sender.
    pub(super) async fn hand_over_parcels(
        &self,
        admitted: &Admitted<'_>,
        request: pb::CollectParcelsRequest,
    ) -> Result<pb::CollectParcelsResponse, Status> {
        let to = &admitted.caller.peer.name;
        let mut state = Arc::clone(&admitted.caller.state);
        if let Ok(from) = request.sender.parse() {
            let release = ReleaseParcels {
                to: to.clone(),
                from,
                parcels: request.applied,
            };
            self.apply(admitted, Command::ReleaseParcels(release))
                .await?
                .map_err(|refusal| Status::failed_precondition(refusal.to_string()))?;
            state = self.confirmed_state(admitted.deadline).await?;
        }

        let mut ready = state
            .held_parcels(to)
            .filter(|parcel| parcel.resolution <= request.resolution)
            .peekable();
        let from = ready.peek().map(|parcel| parcel.from.clone());

        let (mut parcels, mut bytes) = (Vec::new(), 0);
        while let Some(parcel) =
            ready.next_if(|parcel| bytes < PAGE_BYTES && Some(&parcel.from) == from.as_ref())
        {
            bytes += parcel.bytes.len();
            parcels.push(encode_row(&Row::HeldParcel(Arc::clone(parcel))));
        }
        Ok(pb::CollectParcelsResponse { parcels })
    }

    async fn apply(
        &self,
        admitted: &Admitted<'_>,
        command: Command,
    ) -> Result<Result<Reply, KmsError>, Status> {
        let proposal = Proposal::internal((self.clock)(), command);
        let applied = self.region.propose(proposal, admitted.deadline).await;
        applied
            .map(|applied| applied.reply)
            .map_err(|error| Status::unavailable(error.to_string()))
    }
}

/// Decodes a parcel, which must be from the caller.
fn parcel_of(admitted: &Admitted<'_>, request: &pb::ParcelRequest) -> Result<Arc<HeldParcel>, Status> {
    match decode_row(&request.parcel) {
        Ok(Row::HeldParcel(parcel)) if parcel.from == admitted.caller.peer.name => Ok(parcel),
        _ => Err(Status::invalid_argument(
            "the parcel is malformed, or from another region",
        )),
    }
}
