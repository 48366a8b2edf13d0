//! Handles one request from start to end: builds it, sends it, and commits its receipts to this region's log.

use std::sync::Arc;
use std::time::Duration;

use kms_domain::messages::{AnyOutcome, AnyReceipt};
use kms_domain::model::multi_region::{AcceptOutcome, GrantOutcome, IdentityOutcome, Possession, RecordId};
use kms_domain::model::rows::PeerRegion;
use kms_domain::vocabulary::MaterialId;
use kms_domain::{Proposal, Reply, State};
use kms_proto::internal::replication::v1 as pb;
use kms_proto::internal::replication::v1::replication_internal_client::ReplicationInternalClient;
use kms_raft::{decode_receipt, transfer_time};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::Request;
use tonic::transport::Channel;

use super::Shared;
use super::batch::{Batch, Shipped, build_batch};
use super::connection::call_with_timeout;
use super::peer_levels::check_served;
use super::schedule::RecordResult;
use crate::ReplicationError;
use crate::peer_metrics::PeerMetrics;
use crate::reseal::HpkeReseal;

/// The outcome of one request.
pub(crate) struct BatchResult {
    /// The outcome for each record.
    pub(crate) results: Vec<(RecordId, RecordResult)>,
    /// Records that did not fit in the request.
    pub(crate) left_over: Vec<RecordId>,
    /// The duration or the error of the call, or `None` if there was nothing to send.
    pub(crate) call: Option<Result<Duration, ReplicationError>>,
    /// The number of the connection that was used.
    pub(crate) connection: u64,
}

/// Ships records to `peer`, in a request of about `batch_bytes`.
pub(crate) async fn send_batch(
    shared: Arc<Shared>,
    state: State,
    peer: Arc<PeerRegion>,
    records: Vec<RecordId>,
    batch_bytes: usize,
    client: ReplicationInternalClient<Channel>,
    connection: u64,
) -> BatchResult {
    let untried: Vec<(RecordId, RecordResult)> = records
        .iter()
        .map(|record| (*record, RecordResult::Untried))
        .collect();
    let failed = |error| BatchResult {
        results: untried,
        left_over: Vec::new(),
        call: Some(Err(error)),
        connection,
    };

    if let Err(error) = check_served(&shared, &peer, &client, shared.limits.call_timeout).await {
        return failed(error);
    }

    let building = {
        let shared = Arc::clone(&shared);
        let peer = Arc::clone(&peer);
        let state = state.clone();
        move || {
            build_batch(
                &state,
                &peer,
                records,
                shared.key_ring.as_ref(),
                batch_bytes,
                (shared.clock)(),
            )
        }
    };
    let batch = match tokio::task::spawn_blocking(building).await {
        Ok(Ok(batch)) => batch,
        Ok(Err(error)) => return failed(error),
        Err(_) => {
            return failed(ReplicationError::Region(
                "the task that builds a batch failed".to_owned(),
            ));
        }
    };

    let Batch {
        request,
        shipped,
        mut results,
        left_over,
    } = batch;
    if shipped.is_empty() {
        return BatchResult {
            results,
            left_over,
            call: None,
            connection,
        };
    }

    PeerMetrics::of(&peer.name).sent(request.shipments.len());
    // A record cannot be split, so it may exceed the size that suits the link.
    let timeout =
        shared.limits.call_timeout + transfer_time(request.shipments.len().saturating_sub(batch_bytes));
    let sent_at = Instant::now();
    let call = match call(client, request, shipped.len(), timeout).await {
        Ok(responses) => {
            let took = sent_at.elapsed();
            results.extend(record_receipts(&shared, &state, &peer, shipped, responses).await);
            Ok(took)
        }
        Err(error) => {
            results.extend(
                shipped
                    .into_iter()
                    .map(|shipped| (shipped.record, RecordResult::Untried)),
            );
            Err(error)
        }
    };

    BatchResult {
        results,
        left_over,
        call: Some(call),
        connection,
    }
}

async fn call(
    mut client: ReplicationInternalClient<Channel>,
    request: pb::ShipRequest,
    shipments: usize,
    timeout: Duration,
) -> Result<Vec<pb::ShipmentResponse>, ReplicationError> {
    let mut request = Request::new(request);
    request.set_timeout(timeout);
    let responses = call_with_timeout(timeout, client.ship(request)).await?.responses;
    if responses.len() == shipments {
        Ok(responses)
    } else {
        Err(ReplicationError::InvalidResponse(
            "the number of responses differs from the number of shipments",
        ))
    }
}

/// Proposes all receipts concurrently, so that they share disk syncs.
async fn record_receipts(
    shared: &Arc<Shared>,
    state: &State,
    peer: &Arc<PeerRegion>,
    shipped: Vec<Shipped>,
    responses: Vec<pb::ShipmentResponse>,
) -> Vec<(RecordId, RecordResult)> {
    let mut results = Vec::with_capacity(shipped.len());
    let mut proposals = JoinSet::new();
    let reseal = HpkeReseal::new(state, shared.key_ring.as_ref());
    for (shipped, response) in shipped.into_iter().zip(responses) {
        match receipt_of(&shipped, &response, state, peer, &reseal) {
            Ok(receipt) => {
                PeerMetrics::of(&peer.name).acknowledged(receipt_name(&receipt));
                let shared = Arc::clone(shared);
                proposals
                    .spawn(async move { (shipped.record, record_receipt(&shared, &shipped, receipt).await) });
            }
            Err(error) => results.push((shipped.record, RecordResult::Failed(error.to_string()))),
        }
    }
    while let Some(recorded) = proposals.join_next().await {
        results.extend(recorded.ok());
    }
    results
}

fn receipt_of(
    shipped: &Shipped,
    response: &pb::ShipmentResponse,
    state: &State,
    peer: &PeerRegion,
    reseal: &HpkeReseal<'_>,
) -> Result<AnyReceipt, ReplicationError> {
    let bytes = match &response.outcome {
        Some(pb::shipment_response::Outcome::Receipt(bytes)) => bytes,
        Some(pb::shipment_response::Outcome::Failure(reason)) => {
            return Err(ReplicationError::Call(reason.chars().take(256).collect()));
        }
        None => {
            return Err(ReplicationError::InvalidResponse(
                "a shipment's response is empty",
            ));
        }
    };
    let receipt =
        decode_receipt(bytes).map_err(|_| ReplicationError::InvalidResponse("cannot decode a receipt"))?;
    if !shipped.matches_receipt(&receipt, peer) {
        return Err(ReplicationError::InvalidResponse(
            "a receipt does not match its shipment",
        ));
    }
    if !receipt.is_signed(state, peer, reseal) {
        return Err(ReplicationError::InvalidResponse(
            "a vote for a primary claim has no valid signature",
        ));
    }

    let possession = response.possession.as_ref().and_then(decode_possession);
    if receipt.is_unproven_request(state, peer, &possession.map(Box::new), reseal) {
        return Err(ReplicationError::InvalidResponse(
            "the region asks for key material without proving that it has a copy",
        ));
    }
    Ok(receipt)
}

fn decode_possession(proof: &pb::PossessionProof) -> Option<Possession> {
    Some(Possession {
        material_id: MaterialId(proof.material_id.as_slice().try_into().ok()?),
        tag: proof.tag.as_slice().try_into().ok()?,
    })
}

async fn record_receipt(shared: &Shared, shipped: &Shipped, receipt: AnyReceipt) -> RecordResult {
    let (held_more, settles_alone, deletion_acknowledged) = match &receipt {
        AnyReceipt::Identity(_) | AnyReceipt::Grant(_) => (false, true, false),
        AnyReceipt::Key(receipt) => (
            !receipt.materials_held.is_empty(),
            shipped.version.is_some() || matches!(receipt.outcome, AcceptOutcome::ImportsRecorded { .. }),
            receipt.stamp.is_none() && receipt.outcome == AcceptOutcome::GoneRecorded,
        ),
    };
    let proposal = Proposal::internal((shared.clock)(), receipt.into_command());
    let deadline = Instant::now() + shared.limits.region_timeout;
    let recorded = match shared.region.propose(proposal, deadline).await {
        Ok(outcome) => outcome.reply,
        Err(error) => return RecordResult::Failed(error.to_string()),
    };
    let settled = matches!(recorded, Ok(Reply::AcknowledgementRecorded { settled: true }));
    match recorded {
        Err(refusal) => RecordResult::Failed(refusal.to_string()),
        Ok(_) if deletion_acknowledged || (settled && settles_alone) => RecordResult::Settled,
        Ok(_) if held_more => RecordResult::Progressed,
        Ok(_) => RecordResult::Stuck(shipped.version.clone()),
    }
}

/// The outcome's name in metrics.
pub(crate) const fn outcome_name(outcome: &AnyOutcome) -> &'static str {
    match outcome {
        AnyOutcome::Key(outcome) => key_outcome_name(outcome),
        AnyOutcome::Identity(outcome) => identity_outcome_name(outcome),
        AnyOutcome::Grant(outcome) => grant_outcome_name(outcome),
    }
}

/// The name of a receipt's outcome in metrics.
const fn receipt_name(receipt: &AnyReceipt) -> &'static str {
    match receipt {
        AnyReceipt::Key(receipt) => key_outcome_name(&receipt.outcome),
        AnyReceipt::Identity(receipt) => identity_outcome_name(&receipt.outcome),
        AnyReceipt::Grant(receipt) => grant_outcome_name(&receipt.outcome),
    }
}

const fn identity_outcome_name(outcome: &IdentityOutcome) -> &'static str {
    match outcome {
        IdentityOutcome::Adopted { .. } => "adopted",
        IdentityOutcome::Stale { .. } => "stale",
        IdentityOutcome::Refused { .. } => "refused",
    }
}

const fn grant_outcome_name(outcome: &GrantOutcome) -> &'static str {
    match outcome {
        GrantOutcome::Adopted { .. } => "adopted",
        GrantOutcome::Refused { .. } => "refused",
    }
}

const fn key_outcome_name(outcome: &AcceptOutcome) -> &'static str {
    match outcome {
        AcceptOutcome::Adopted { .. } => "adopted",
        AcceptOutcome::Stale { .. } => "stale",
        AcceptOutcome::Gone { .. } => "gone",
        AcceptOutcome::GoneRecorded => "gone_noted",
        AcceptOutcome::NotPrimary { .. } => "not_primary",
        AcceptOutcome::Refused { .. } => "refused",
        AcceptOutcome::HandoverDeclined { .. } => "handover_declined",
        AcceptOutcome::ImportsRecorded { .. } => "imports_noted",
        AcceptOutcome::Yielded { .. } => "yielded",
        AcceptOutcome::MaterialsWanted { .. } => "materials_wanted",
    }
}
