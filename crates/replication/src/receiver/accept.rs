//! Processes the shipments of one admitted request. They are verified and decrypted on a blocking thread,
//! then proposed concurrently so that they share disk syncs. Each gets its own response.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use kms_crypto::region::RegionVerifyingKey;
use kms_domain::messages::{AnyOutcome, AnyShipment, any_outcome, any_receipt, receive_record};
use kms_domain::model::command::SettleLoss;
use kms_domain::model::multi_region::{AcceptOutcome, Shipment, ShipmentBody};
use kms_domain::model::rows::PeerRegion;
use kms_domain::state::ClaimStatus;
use kms_domain::{Command, KmsError, Proposal, State};
use kms_proto::internal::replication::v1 as pb;
use kms_raft::{decode_sealed_shipment, encode_receipt};
use pb::shipment_response::Outcome;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::Status;

use crate::ReplicationError;
use crate::driver::{Clock, Shared, outcome_name};
use crate::frame::{Route, SignedShipment, split_batch};
use crate::key_ring::KeyRing;
use crate::limits::{REQUEST_SHIPMENTS_MAX, RESPONSE_BYTES_MAX};
use crate::local_region::LocalRegion;
use crate::peer_metrics::PeerMetrics;
use crate::reseal::HpkeReseal;

/// Maximum attempts to decrypt and rewrap a shipment. It is repeated if the wrapping key changes before the
/// commit.
const OPENINGS_MAX: usize = 3;

/// Maximum passes over the shipments of a parcel. An access key can need its account, and a grant its key.
const PARCEL_ROUNDS_MAX: usize = 3;

const UNEXPECTED_REPLY: ReplicationError =
    ReplicationError::InvalidResponse("unexpected reply from the state machine");

type SealedShipment = AnyShipment<Arc<[u8]>>;

/// The command to propose for a shipment, or its outcome if no log entry is needed.
type Evaluation = Result<Command, AnyOutcome>;

/// One admitted request.
pub(super) struct Call {
    pub(super) region: Arc<dyn LocalRegion>,
    pub(super) key_ring: Arc<dyn KeyRing>,
    pub(super) clock: Clock,
    pub(super) peer: Arc<PeerRegion>,
    pub(super) route: Route,
    pub(super) deadline: Instant,
    /// Whether the peer is a stand-in partner, which is the consent to exchange protected keys.
    pub(super) is_partner: bool,
}

impl Call {
    /// Returns one response per shipment, in order. Fails as a whole only if the batch's framing or
    /// signature is invalid.
    pub(super) async fn respond(
        self,
        state: Arc<State>,
        request: pb::ShipRequest,
    ) -> Result<Vec<pb::ShipmentResponse>, Status> {
        let call = Arc::new(self);
        let opening = {
            let call = Arc::clone(&call);
            let state = state.clone();
            move || call.open_batch(&state, &request)
        };
        let opened = tokio::task::spawn_blocking(opening)
            .await
            .map_err(|_| Status::internal("the task that decrypts a batch failed"))?
            .map_err(|error| Status::invalid_argument(error.to_string()))?;

        let mut responses = vec![None; opened.len()];
        let mut settling = JoinSet::new();
        for (position, opened) in opened.into_iter().enumerate() {
            let call = Arc::clone(&call);
            let state = state.clone();
            settling.spawn(async move { (position, call.settle(state, opened).await) });
        }
        while let Some(settled) = settling.join_next().await {
            let (position, response) =
                settled.map_err(|_| Status::internal("the task that applies a shipment failed"))?;
            responses[position] = Some(response);
        }
        let mut responses: Vec<_> = responses.into_iter().map(Option::unwrap_or_default).collect();

        defer_large_receipts(&mut responses);
        Ok(responses)
    }

    /// Verifies the request, and decodes and evaluates every shipment. One shipment's failure does not affect the others.
    #[allow(clippy::type_complexity)]
    fn open_batch(
        &self,
        state: &State,
        request: &pb::ShipRequest,
    ) -> Result<Vec<Result<(SealedShipment, Evaluation), ReplicationError>>, ReplicationError> {
        let key = RegionVerifyingKey::from_bytes(self.peer.signing_public);
        let signed = self.route.verified_shipments(request, &key)?;
        let open = |verified: &[u8]| {
            let shipment = decode(verified)?;
            let evaluation = self.evaluate(state, &shipment);
            Ok((shipment, evaluation))
        };
        Ok(signed.into_iter().map(open).collect())
    }

    fn evaluate(&self, state: &State, shipment: &SealedShipment) -> Evaluation {
        if let AnyShipment::Key(Shipment {
            body:
                ShipmentBody::Record {
                    record,
                    creation: Some(_),
                    ..
                },
            ..
        }) = shipment
            && record.owner().is_some()
            && !self.is_partner
        {
            let reason = format!(
                "a protected key needs {} in stand_in.regions here",
                self.peer.name
            );
            return Err(AnyOutcome::Key(AcceptOutcome::Refused { reason }));
        }
        receive_record(
            state,
            &self.peer,
            shipment,
            &HpkeReseal::new(state, self.key_ring.as_ref()),
        )
    }

    /// Proposes the shipment's command, if it has one, and builds the response.
    async fn settle(
        self: Arc<Self>,
        state: Arc<State>,
        opened: Result<(SealedShipment, Evaluation), ReplicationError>,
    ) -> pb::ShipmentResponse {
        let result = match opened {
            Ok((shipment, evaluation)) => Arc::clone(&self).receipt_for(state, shipment, evaluation).await,
            Err(error) => Err(error),
        };
        result.unwrap_or_else(|error| {
            tracing::debug!(peer = %self.peer.name, %error, "failed to process a shipment");
            PeerMetrics::of(&self.peer.name).received("unanswered");
            pb::ShipmentResponse {
                outcome: Some(Outcome::Failure(error.to_string())),
                possession: None,
            }
        })
    }

    /// Proposes a shipment's command, if it has one. Returns the outcome, and a state that includes it.
    async fn commit(
        self: &Arc<Self>,
        mut state: Arc<State>,
        shipment: &SealedShipment,
        mut evaluation: Evaluation,
    ) -> Result<(Arc<State>, AnyOutcome), ReplicationError> {
        let mut openings = 1;
        let (state, outcome) = loop {
            let command = match evaluation {
                Ok(command) => command,
                Err(outcome) => break (state, outcome),
            };

            let applied = self.region.propose(self.proposal(command), self.deadline).await?;
            state = self.region.state_at(applied.log_index, self.deadline).await?;
            match applied.reply {
                Ok(reply) => break (state, any_outcome(reply).ok_or(UNEXPECTED_REPLY)?),
                Err(KmsError::StaleGuard) if openings < OPENINGS_MAX => openings += 1,
                Err(refusal) => return Err(ReplicationError::Region(refusal.to_string())),
            }

            // The command's guard was stale, so evaluate the shipment again against the newer state.
            let opening = {
                let call = Arc::clone(self);
                let state = state.clone();
                let shipment = shipment.clone();
                move || call.evaluate(&state, &shipment)
            };
            evaluation = tokio::task::spawn_blocking(opening).await.map_err(|_| {
                ReplicationError::Region("the task that decrypts a shipment failed".to_owned())
            })?;
        };
        PeerMetrics::of(&self.peer.name).received(outcome_name(&outcome));

        // The leader does not claim a key that seems unchanged. Its successor may have rotated it, though.
        if let AnyShipment::Key(Shipment { key, .. }) = shipment
            && outcome.is_refusal()
            && state.key(key).is_some_and(|held| {
                state.can_rejoin_unchanged(held) && state.claim_status(held) == ClaimStatus::NotStarted
            })
        {
            let claim = Command::SettleLoss(SettleLoss { keys: vec![*key] });
            drop(self.region.propose(self.proposal(claim), self.deadline).await);
        }
        Ok((state, outcome))
    }

    async fn receipt_for(
        self: Arc<Self>,
        state: Arc<State>,
        shipment: SealedShipment,
        evaluation: Evaluation,
    ) -> Result<pb::ShipmentResponse, ReplicationError> {
        let (state, outcome) = self.commit(state, &shipment, evaluation).await?;

        let receipt = any_receipt(&state, &shipment, outcome).ok_or(UNEXPECTED_REPLY)?;
        let reseal = HpkeReseal::new(&state, self.key_ring.as_ref());
        let signed = receipt.with_yield_signed(&state, &self.peer.name, |key, from, to| {
            reseal.sign_handover(key, from, to)
        });
        let receipt = signed.map_err(|error| ReplicationError::KeyRing(error.0))?;

        let possession = receipt.prove_possession(&state, &self.peer, &reseal);
        Ok(pb::ShipmentResponse {
            outcome: Some(Outcome::Receipt(encode_receipt(&receipt))),
            possession: possession.map(|proof| pb::PossessionProof {
                material_id: proof.material_id.0.to_vec(),
                tag: proof.tag.to_vec(),
            }),
        })
    }

    fn proposal(&self, command: Command) -> Proposal {
        Proposal::internal((self.clock)(), command)
    }
}

/// Verifies the sender's signature on a shipment, and decodes it.
fn open_shipment(
    route: &Route,
    sender: &PeerRegion,
    signed: &SignedShipment<'_>,
) -> Result<SealedShipment, ReplicationError> {
    route.verify(signed, &RegionVerifyingKey::from_bytes(sender.signing_public))?;
    decode(signed.shipment)
}

fn decode(shipment: &[u8]) -> Result<SealedShipment, ReplicationError> {
    decode_sealed_shipment(shipment).map_err(|error| ReplicationError::Shipment(error.to_string()))
}

/// Applies the shipments from a partner's parcels. They get no receipts: the partner ships the records again later.
///
/// # Errors
/// If a proposal fails, after all the others have been tried. A refusal by the rules is no error.
pub(crate) async fn apply_shipments(
    shared: &Shared,
    peer: &Arc<PeerRegion>,
    batch: Vec<u8>,
) -> Result<(), ReplicationError> {
    let failed = |_| ReplicationError::Region("the task that applies a shipment failed".to_owned());
    let route = Route::between(&*shared.own_region()?, peer).reversed();
    let opening = {
        let (route, peer) = (route.clone(), Arc::clone(peer));
        move || {
            let signed = split_batch(&batch, usize::MAX)?;
            signed
                .iter()
                .map(|signed| open_shipment(&route, &peer, signed))
                .collect()
        }
    };
    let opened: Result<Vec<SealedShipment>, _> =
        tokio::task::spawn_blocking(opening).await.map_err(failed)?;
    let (mut pending, mut outcome) = (opened?, Ok(()));

    let new_call = || {
        Arc::new(Call {
            region: Arc::clone(&shared.region),
            key_ring: Arc::clone(&shared.key_ring),
            clock: Arc::clone(&shared.clock),
            peer: Arc::clone(peer),
            route: route.clone(),
            deadline: Instant::now() + shared.limits.region_timeout,
            is_partner: shared.partners.contains(&peer.name),
        })
    };

    // The shipments are proposed concurrently, so one may be refused only because it has overtaken its account or key.
    for _ in 0..PARCEL_ROUNDS_MAX {
        let tried = std::mem::take(&mut pending);
        for chunk in tried.chunks(REQUEST_SHIPMENTS_MAX) {
            let call = new_call();
            let state = call.region.read(call.deadline).await?;

            let evaluating = {
                let (call, state, chunk) = (Arc::clone(&call), Arc::clone(&state), chunk.to_vec());
                move || {
                    Vec::from_iter(
                        chunk
                            .into_iter()
                            .map(|shipment| (call.evaluate(&state, &shipment), shipment)),
                    )
                }
            };
            let evaluated = tokio::task::spawn_blocking(evaluating).await.map_err(failed)?;

            // Decryption must not use up the time for the commits.
            let call = new_call();
            let mut commits = JoinSet::new();
            for (evaluation, shipment) in evaluated {
                let (call, state, is_new) = (Arc::clone(&call), Arc::clone(&state), evaluation.is_ok());
                commits.spawn(
                    async move { (call.commit(state, &shipment, evaluation).await, shipment, is_new) },
                );
            }

            while let Some(committed) = commits.join_next().await {
                match committed.map_err(failed)? {
                    (Ok((_, answer)), shipment, _) if answer.is_refusal() => pending.push(shipment),
                    (Ok(_), _, is_new) => {
                        shared
                            .applied_shipments
                            .fetch_add(is_new.into(), Ordering::Relaxed);
                    }
                    (Err(error), ..) => outcome = Err(error),
                }
            }
        }

        if pending.len() == tried.len() {
            break;
        }
    }
    outcome
}

/// Replaces the receipts that do not fit into one response, so that the peer ships their records again.
/// Receipts are large when they return key policies after a failover.
fn defer_large_receipts(responses: &mut [pb::ShipmentResponse]) {
    let mut free_bytes = RESPONSE_BYTES_MAX / 4 * 3;
    for response in responses {
        let Some(Outcome::Receipt(receipt)) = &response.outcome else {
            continue;
        };
        match free_bytes.checked_sub(receipt.len()) {
            Some(rest) => free_bytes = rest,
            None => response.outcome = Some(Outcome::Failure("the response is full".to_owned())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn receipts_beyond_the_size_of_a_response_are_deferred() {
        let mut responses =
            [RESPONSE_BYTES_MAX / 2, RESPONSE_BYTES_MAX / 2, 100].map(|bytes| pb::ShipmentResponse {
                outcome: Some(Outcome::Receipt(vec![0; bytes])),
                possession: None,
            });
        defer_large_receipts(&mut responses);

        let are_kept = responses.map(|response| matches!(response.outcome, Some(Outcome::Receipt(_))));
        assert_eq!(are_kept, [true, false, true]);
    }
}
