//! The receiving side of replication. It authenticates the caller, verifies each shipment, has `kms-domain`
//! evaluate it, proposes the resulting command, and returns a receipt. Any node can receive a call, and
//! proposes through the leader.

mod accept;
mod admission;
pub(crate) mod answers;
mod block_copies;
mod council;
mod heartbeat;
mod hpke_key;
mod key_uses;
mod kmip_search;
mod parcels;

use std::sync::Arc;

use kms_domain::State;
use kms_domain::model::command::ReserveKmipChange;
use kms_domain::model::rows::Region;
use kms_proto::internal::replication::v1 as pb;
use kms_proto::internal::replication::v1::replication_internal_server::{
    ReplicationInternal, ReplicationInternalServer,
};
use pb::council_request::Question;
use prost::Message;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use crate::access::{Condition, Topic};
use crate::audit_search::AuditSearcher;
use crate::driver::{Clock, Handle, kmip_reservations};
use crate::forwarding::ForwardedRequestHandler;
use crate::key_ring::KeyRing;
use crate::key_uses::UnflushedUseSource;
use crate::kmip_messages::decode_region;
use crate::limits::{FORWARDED_PLAINTEXTS_MAX, FORWARDED_RESPONSE_BYTES_MAX, Limits, REQUEST_BYTES_MAX};
use crate::local_region::LocalRegion;
use crate::statuses::StatusSource;
use crate::witness::Witness;
use accept::Call;
pub(crate) use accept::apply_shipments;
pub(crate) use admission::Caller;
pub(crate) use council::{consent, has_own_signature, is_signed_by, sign_vote, verify};

/// The receiver's dependencies and settings.
pub struct ReceiverOptions {
    /// This node.
    pub region: Arc<dyn LocalRegion>,
    /// This region's keys.
    pub key_ring: Arc<dyn KeyRing>,
    /// The wall clock, for timestamps in proposals and heartbeat responses.
    pub clock: Clock,
    /// Limits and timeouts.
    pub limits: Limits,
    /// Handles AWS requests that other regions forward. If `None`, they are rejected.
    pub forwarded_requests: Option<Arc<dyn ForwardedRequestHandler>>,
    /// Supplies the key uses that are not in the log yet. If `None`, partners learn only of those that are.
    pub unflushed_uses: Option<Arc<dyn UnflushedUseSource>>,
    /// Handles KMIP changes that other regions forward. If `None`, they are rejected.
    pub forwarded_kmip: Option<Arc<dyn ForwardedRequestHandler>>,
    /// Supplies this region's signed audit trail heads for heartbeat responses, if set.
    pub witness: Option<Arc<dyn Witness>>,
    /// Searches this site's audit records. If `None`, searches are rejected.
    pub audit: Option<Arc<dyn AuditSearcher>>,
    /// Supplies this node's status. If `None`, requests for it are rejected.
    pub status: Option<Arc<dyn StatusSource>>,
    /// This node's driver. It is used to reject calls from regions that were rolled back or are too old.
    pub driver: Option<Handle>,
}

/// The service on the replication listener.
pub struct Receiver {
    region: Arc<dyn LocalRegion>,
    key_ring: Arc<dyn KeyRing>,
    clock: Clock,
    limits: Limits,
    forwarded_requests: Option<Arc<dyn ForwardedRequestHandler>>,
    unflushed_uses: Option<Arc<dyn UnflushedUseSource>>,
    forwarded_kmip: Option<Arc<dyn ForwardedRequestHandler>>,
    witness: Option<Arc<dyn Witness>>,
    audit: Option<Arc<dyn AuditSearcher>>,
    status: Option<Arc<dyn StatusSource>>,
    driver: Option<Handle>,
    permits: Semaphore,
    /// A separate limit for forwarded AWS requests, which can be slow and must not crowd out replication.
    forwarded_permits: Semaphore,
    /// Another for forwarded cryptographic operations, KMIP searches and questions about uses, which can be numerous.
    frequent_permits: Semaphore,
}

/// Creates the service for the replication listener. The server's TLS layer must add a
/// [`crate::CallingRegion`] to every request. A request that declares more than [`REQUEST_BYTES_MAX`] is
/// rejected before it is read.
pub fn receiver(options: ReceiverOptions) -> ReplicationInternalServer<Receiver> {
    ReplicationInternalServer::new(Receiver::new(options))
        .max_decoding_message_size(REQUEST_BYTES_MAX)
        .max_encoding_message_size(FORWARDED_RESPONSE_BYTES_MAX)
}

impl Receiver {
    pub(crate) fn new(options: ReceiverOptions) -> Self {
        let ReceiverOptions {
            region,
            key_ring,
            clock,
            limits,
            forwarded_requests,
            unflushed_uses,
            forwarded_kmip,
            witness,
            audit,
            status,
            driver,
        } = options;
        let permits = Semaphore::new(limits.requests_at_once_max);
        let forwarded_permits = Semaphore::new(limits.requests_at_once_max);
        Self {
            region,
            key_ring,
            clock,
            limits,
            forwarded_requests,
            unflushed_uses,
            forwarded_kmip,
            witness,
            audit,
            status,
            driver,
            permits,
            forwarded_permits,
            frequent_permits: Semaphore::new(FORWARDED_PLAINTEXTS_MAX),
        }
    }

    async fn confirmed_state(&self, deadline: Instant) -> Result<Arc<State>, Status> {
        let read = self.region.read(deadline).await;
        read.map_err(|error| Status::unavailable(error.to_string()))
    }

    fn bootstrapped(state: &State) -> Result<&Arc<Region>, Status> {
        let region = state.region();
        region.ok_or_else(|| Status::failed_precondition("this region has not been bootstrapped"))
    }

    fn permit_for(&self, topic: Topic) -> Result<SemaphorePermit<'_>, Status> {
        acquire_permit(match topic {
            Topic::ForwardedRequest | Topic::AuditSearch => &self.forwarded_permits,
            Topic::KmipSearch | Topic::KmipReservation => &self.frequent_permits,
            _ => &self.permits,
        })
    }
}

fn acquire_permit(permits: &Semaphore) -> Result<SemaphorePermit<'_>, Status> {
    let permit = permits.try_acquire();
    permit.map_err(|_| Status::resource_exhausted("too many concurrent replication requests"))
}

#[tonic::async_trait]
impl ReplicationInternal for Receiver {
    async fn greet(&self, request: Request<pb::GreetRequest>) -> Result<Response<pb::GreetResponse>, Status> {
        self.handle_heartbeat(&request).await.map(Response::new)
    }

    async fn ship(&self, request: Request<pb::ShipRequest>) -> Result<Response<pb::ShipResponse>, Status> {
        let admitted = self.admit(&request, Topic::Shipments).await?;
        let caller = &admitted.caller;
        let call = Call {
            region: Arc::clone(&self.region),
            key_ring: Arc::clone(&self.key_ring),
            clock: Arc::clone(&self.clock),
            is_partner: !self.applies(Condition::NotPartner, caller),
            peer: Arc::clone(&caller.peer),
            route: caller.route.clone(),
            deadline: admitted.deadline,
        };
        let responses = call
            .respond(Arc::clone(&caller.state), request.into_inner())
            .await?;
        Ok(Response::new(pb::ShipResponse { responses }))
    }

    async fn sealing_key(
        &self,
        request: Request<pb::SealingKeyRequest>,
    ) -> Result<Response<pb::SealingKeyResponse>, Status> {
        let admitted = self.admit(&request, Topic::HpkeKey).await?;
        let signed = hpke_key::signed_hpke_key(&admitted.caller.state)?;
        Ok(Response::new(pb::SealingKeyResponse {
            signed_hpke_key: signed.to_bytes(),
        }))
    }

    async fn council(
        &self,
        request: Request<pb::CouncilRequest>,
    ) -> Result<Response<pb::CouncilResponse>, Status> {
        let topic = match request.get_ref().question {
            Some(Question::Survey(_) | Question::Inventory(_)) => Topic::Survey,
            _ => Topic::Council,
        };
        let admitted = self.admit(&request, topic).await?;
        self.handle_council(&admitted, request.into_inner().question)
            .await
            .map(Response::new)
    }

    async fn copy_blocks(
        &self,
        request: Request<pb::CopyBlocksRequest>,
    ) -> Result<Response<pb::CopyBlocksResponse>, Status> {
        let admitted = self.admit(&request, Topic::BlockCopies).await?;
        self.update_block_copies(&admitted, request.get_ref())
            .await
            .map(Response::new)
    }

    async fn deliver_parcel(
        &self,
        request: Request<pb::ParcelRequest>,
    ) -> Result<Response<pb::ParcelResponse>, Status> {
        let admitted = self.admit(&request, Topic::ParcelDelivery).await?;
        self.apply_parcel(&admitted, request.get_ref())
            .await
            .map(Response::new)
    }

    async fn hold_parcel(
        &self,
        request: Request<pb::ParcelRequest>,
    ) -> Result<Response<pb::ParcelResponse>, Status> {
        let admitted = self.admit(&request, Topic::ParcelHolding).await?;
        self.store_parcel(&admitted, request.get_ref())
            .await
            .map(Response::new)
    }

    async fn collect_parcels(
        &self,
        request: Request<pb::CollectParcelsRequest>,
    ) -> Result<Response<pb::CollectParcelsResponse>, Status> {
        let admitted = self.admit(&request, Topic::ParcelCollection).await?;
        self.hand_over_parcels(&admitted, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn hand_on(
        &self,
        request: Request<pb::HandOnRequest>,
    ) -> Result<Response<pb::HandOnResponse>, Status> {
        let topic = Topic::ForwardedRequest;
        let permit = if request.get_ref().has_plaintext {
            acquire_permit(&self.frequent_permits)?
        } else {
            self.permit_for(topic)?
        };
        let _admitted = self.admit_with(permit, &request, topic).await?;

        let (handler, api) = match request.get_ref().kmip {
            Some(_) => (&self.forwarded_kmip, "KMIP"),
            None => (&self.forwarded_requests, "the AWS API"),
        };
        let handler = handler
            .as_ref()
            .ok_or_else(|| Status::unimplemented(format!("this node does not serve {api}")))?;
        Ok(Response::new(
            handler.respond_to_forwarded(request.into_inner()).await,
        ))
    }

    async fn search_audit(
        &self,
        request: Request<pb::SearchAuditRequest>,
    ) -> Result<Response<pb::SearchAuditResponse>, Status> {
        let admitted = self.admit(&request, Topic::AuditSearch).await?;
        let Some(audit) = &self.audit else {
            return Err(Status::unimplemented("this node searches no audit records"));
        };
        let query = request.into_inner().query.unwrap_or_default();
        let lines = audit.search_for(&admitted.caller.peer.name, query).await;
        Ok(Response::new(pb::SearchAuditResponse { lines: Some(lines) }))
    }

    async fn reserve_kmip_change(
        &self,
        request: Request<pb::ReserveKmipChangeRequest>,
    ) -> Result<Response<pb::ReserveKmipChangeResponse>, Status> {
        let admitted = self.admit(&request, Topic::KmipReservation).await?;
        let peer = &admitted.caller.peer;
        let mut reservation = decode_region(&request.get_ref().row)
            .and_then(|mut row| row.reservations.pop())
            .ok_or_else(|| Status::invalid_argument("the reservation is malformed"))?;
        reservation.at = (self.clock)();
        let command = ReserveKmipChange {
            region: peer.name.clone(),
            incarnation: peer.incarnation,
            reservation,
        };
        let stored = kmip_reservations::store(self.region.as_ref(), command, admitted.deadline).await;
        stored
            .map(Response::new)
            .map_err(|error| Status::unavailable(error.to_string()))
    }

    async fn report_last_uses(
        &self,
        request: Request<pb::ReportLastUsesRequest>,
    ) -> Result<Response<pb::ReportLastUsesResponse>, Status> {
        let admitted = self.admit(&request, Topic::LastUses).await?;
        let peer = &admitted.caller.peer;
        let proposal = crate::last_uses::proposal(&peer.name, request.into_inner().uses, (self.clock)())?;
        let outcome = self.region.propose(proposal, admitted.deadline).await;
        let reply = outcome
            .map_err(|error| Status::unavailable(error.to_string()))?
            .reply;
        reply.map_err(|refusal| Status::invalid_argument(refusal.to_string()))?;
        Ok(Response::new(pb::ReportLastUsesResponse {}))
    }

    async fn search_kmip(
        &self,
        request: Request<pb::SearchKmipRequest>,
    ) -> Result<Response<pb::SearchKmipResponse>, Status> {
        let admitted = self.admit(&request, Topic::KmipSearch).await?;
        self.answer_kmip_search(&admitted.caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn list_aliases(
        &self,
        request: Request<pb::ListAliasesRequest>,
    ) -> Result<Response<pb::ListAliasesResponse>, Status> {
        let admitted = self.admit(&request, Topic::Aliases).await?;
        Ok(Response::new(answers::aliases(
            &admitted.caller.state,
            request.get_ref(),
        )))
    }

    async fn list_key_records(
        &self,
        request: Request<pb::ListKeyRecordsRequest>,
    ) -> Result<Response<pb::ListKeyRecordsResponse>, Status> {
        let admitted = self.admit(&request, Topic::KeyRecords).await?;
        let caller = &admitted.caller;
        let page = answers::key_records(&caller.state, &caller.peer.name, request.get_ref());
        Ok(Response::new(page))
    }

    async fn fetch_revocation_lists(
        &self,
        request: Request<pb::FetchRevocationListsRequest>,
    ) -> Result<Response<pb::FetchRevocationListsResponse>, Status> {
        let admitted = self.admit(&request, Topic::RevocationLists).await?;
        Ok(Response::new(answers::revocation_lists(
            &admitted.caller.state,
            request.get_ref(),
        )))
    }

    async fn find_key_uses(
        &self,
        request: Request<pb::FindKeyUsesRequest>,
    ) -> Result<Response<pb::FindKeyUsesResponse>, Status> {
        let permit = acquire_permit(&self.frequent_permits)?;
        let admitted = self.admit_with(permit, &request, Topic::KeyRecords).await?;
        self.answer_key_uses(&admitted, request.get_ref())
            .await
            .map(Response::new)
    }

    async fn find_known_keys(
        &self,
        request: Request<pb::FindKnownKeysRequest>,
    ) -> Result<Response<pb::FindKnownKeysResponse>, Status> {
        let admitted = self.admit(&request, Topic::KnownKeys).await?;
        Ok(Response::new(answers::known_keys(
            &admitted.caller.state,
            request.get_ref(),
        )))
    }

    async fn report_status(
        &self,
        request: Request<pb::ReportStatusRequest>,
    ) -> Result<Response<pb::ReportStatusResponse>, Status> {
        let _admitted = self.admit(&request, Topic::Status).await?;
        let Some(source) = &self.status else {
            return Err(Status::unimplemented("this node reports no status"));
        };
        let status = source.status().await.map_err(Status::unavailable)?;
        Ok(Response::new(pb::ReportStatusResponse {
            status: status.encode_to_vec(),
        }))
    }

    async fn check_material(
        &self,
        request: Request<pb::CheckMaterialRequest>,
    ) -> Result<Response<pb::CheckMaterialResponse>, Status> {
        let admitted = self.admit(&request, Topic::Material).await?;
        answers::material(&admitted.caller.state, request.get_ref()).map(Response::new)
    }
}
