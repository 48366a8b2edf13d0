//! The receiving side of replication. It authenticates the caller, verifies each shipment, has `kms-domain`
//! evaluate it, proposes the resulting command, and returns a receipt. Any node can receive a call, and
//! proposes through the leader.

mod accept;
mod block_copies;
mod council;
mod heartbeat;
mod hpke_key;
mod kmip_search;

use std::sync::Arc;

use kms_domain::State;
use kms_domain::model::command::ReserveKmipChange;
use kms_domain::model::rows::Region;
use kms_proto::internal::replication::v1 as pb;
use kms_proto::internal::replication::v1::replication_internal_server::{
    ReplicationInternal, ReplicationInternalServer,
};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use crate::calling_region::{CallingRegion, pinned_region};
use crate::driver::{Clock, Handle, kmip_reservations};
use crate::forwarding::ForwardedRequestHandler;
use crate::frame::Route;
use crate::key_ring::KeyRing;
use crate::kmip_messages::decode_region;
use crate::limits::{FORWARDED_PLAINTEXTS_MAX, FORWARDED_RESPONSE_BYTES_MAX, Limits, REQUEST_BYTES_MAX};
use crate::local_region::LocalRegion;
use crate::reseal::{incarnation_of_peer, incarnation_of_region};
use crate::witness::Witness;
use accept::Call;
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
    /// Handles KMIP changes that other regions forward. If `None`, they are rejected.
    pub forwarded_kmip: Option<Arc<dyn ForwardedRequestHandler>>,
    /// Supplies this region's signed audit trail heads for heartbeat responses, if set.
    pub witness: Option<Arc<dyn Witness>>,
    /// This node's driver. It is used to reject calls from regions that were rolled back.
    pub driver: Option<Handle>,
}

/// The service on the replication listener.
pub struct Receiver {
    region: Arc<dyn LocalRegion>,
    key_ring: Arc<dyn KeyRing>,
    clock: Clock,
    limits: Limits,
    forwarded_requests: Option<Arc<dyn ForwardedRequestHandler>>,
    forwarded_kmip: Option<Arc<dyn ForwardedRequestHandler>>,
    witness: Option<Arc<dyn Witness>>,
    driver: Option<Handle>,
    permits: Semaphore,
    /// A separate limit for forwarded AWS requests, which can be slow and must not crowd out replication.
    forwarded_permits: Semaphore,
    /// Another for forwarded cryptographic operations and KMIP searches, which can be numerous.
    frequent_permits: Semaphore,
}

/// Creates the service for the replication listener. The server's TLS layer must add a [`CallingRegion`] to
/// every request. A request that declares more than [`REQUEST_BYTES_MAX`] is rejected before it is read.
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
            forwarded_kmip,
            witness,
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
            forwarded_kmip,
            witness,
            driver,
            permits,
            forwarded_permits,
            frequent_permits: Semaphore::new(FORWARDED_PLAINTEXTS_MAX),
        }
    }

    /// Checks, against a linearizable read, that the caller is a paired region that was not rolled back, and
    /// that the request is between both regions' current incarnations. `named` extracts the request's
    /// cluster, sender and recipient.
    async fn admit<T>(
        &self,
        request: &Request<T>,
        deadline: Instant,
        named: impl Fn(
            &T,
        ) -> (
            &str,
            Option<&pb::RegionIncarnation>,
            Option<&pb::RegionIncarnation>,
        ),
    ) -> Result<Admitted, Status> {
        let identity = Self::identity(request)?;
        let state = self.confirmed_state(deadline).await?;
        let peer = pinned_region(&state, identity)?;
        let region = Self::bootstrapped(&state)?;
        let route = Route {
            cluster: region.cluster.clone(),
            from: incarnation_of_peer(&peer),
            to: incarnation_of_region(region),
        };
        let (cluster, from, to) = named(request.get_ref());
        if !route.matches(cluster, from, to) {
            return Err(Status::failed_precondition(
                "the request does not match the current incarnations of the two regions; pair them again",
            ));
        }
        if self
            .driver
            .as_ref()
            .is_some_and(|driver| driver.is_rolled_back(&peer))
        {
            let text = format!(
                "{} was rolled back to old copies of its disks and must be restored",
                peer.name
            );
            return Err(Status::failed_precondition(text));
        }
        Ok(Admitted { state, peer, route })
    }

    fn identity<T>(request: &Request<T>) -> Result<&CallingRegion, Status> {
        let identity = request.extensions().get::<CallingRegion>();
        identity.ok_or_else(|| Status::unauthenticated("the caller presented no region certificate"))
    }

    async fn confirmed_state(&self, deadline: Instant) -> Result<Arc<State>, Status> {
        let read = self.region.read(deadline).await;
        read.map_err(|error| Status::unavailable(error.to_string()))
    }

    fn bootstrapped(state: &State) -> Result<&Arc<Region>, Status> {
        let region = state.region();
        region.ok_or_else(|| Status::failed_precondition("this region has not been bootstrapped"))
    }

    fn permit(&self) -> Result<SemaphorePermit<'_>, Status> {
        acquire_permit(&self.permits)
    }
}

fn acquire_permit(permits: &Semaphore) -> Result<SemaphorePermit<'_>, Status> {
    let permit = permits.try_acquire();
    permit.map_err(|_| Status::resource_exhausted("too many concurrent replication requests"))
}

/// The context of a request that passed [`Receiver::admit`].
struct Admitted {
    state: Arc<State>,
    peer: Arc<kms_domain::model::rows::PeerRegion>,
    route: Route,
}

impl Admitted {
    /// Refuses a request that concerns keys or identities if either region is a witness.
    fn between_sites(self) -> Result<Self, Status> {
        if !self.state.shares_with(&self.peer) {
            return Err(Status::permission_denied("a witness only votes"));
        }
        Ok(self)
    }
}

#[tonic::async_trait]
impl ReplicationInternal for Receiver {
    async fn ship(&self, request: Request<pb::ShipRequest>) -> Result<Response<pb::ShipResponse>, Status> {
        let _permit = self.permit()?;
        let deadline = Instant::now() + self.limits.region_timeout;
        let admitted = self.admit(&request, deadline, |r| {
            (&r.cluster, r.from.as_ref(), r.to.as_ref())
        });
        let Admitted { state, peer, route } = admitted.await?;
        let call = Call {
            region: Arc::clone(&self.region),
            key_ring: Arc::clone(&self.key_ring),
            clock: Arc::clone(&self.clock),
            is_partner: self
                .driver
                .as_ref()
                .is_some_and(|driver| driver.is_partner(&peer.name)),
            peer,
            route,
            deadline,
        };
        let responses = call.respond(state, request.into_inner().shipments).await?;
        Ok(Response::new(pb::ShipResponse { responses }))
    }

    async fn sealing_key(
        &self,
        request: Request<pb::SealingKeyRequest>,
    ) -> Result<Response<pb::SealingKeyResponse>, Status> {
        let _permit = self.permit()?;
        let deadline = Instant::now() + self.limits.region_timeout;
        let admitted = self.admit(&request, deadline, |r| {
            (&r.cluster, r.from.as_ref(), r.to.as_ref())
        });
        let signed = hpke_key::signed_hpke_key(&admitted.await?.state)?;
        Ok(Response::new(pb::SealingKeyResponse {
            signed_hpke_key: signed.to_bytes(),
        }))
    }

    async fn council(
        &self,
        request: Request<pb::CouncilRequest>,
    ) -> Result<Response<pb::CouncilResponse>, Status> {
        let _permit = self.permit()?;
        let deadline = Instant::now() + self.limits.region_timeout;
        let admitted = self.admit(&request, deadline, |r| {
            (&r.cluster, r.from.as_ref(), r.to.as_ref())
        });
        let admitted = admitted.await?;
        let question = request.into_inner().question;
        let answered = self.handle_council(admitted, question, deadline).await;
        answered.map(Response::new)
    }

    async fn copy_blocks(
        &self,
        request: Request<pb::CopyBlocksRequest>,
    ) -> Result<Response<pb::CopyBlocksResponse>, Status> {
        let _permit = self.permit()?;
        let deadline = Instant::now() + self.limits.region_timeout;
        let admitted = self.admit(&request, deadline, |r| {
            (&r.cluster, r.from.as_ref(), r.to.as_ref())
        });
        let admitted = admitted.await?.between_sites()?;
        let updated = self.update_block_copies(admitted, request.get_ref(), deadline);
        updated.await.map(Response::new)
    }

    async fn hand_on(
        &self,
        request: Request<pb::HandOnRequest>,
    ) -> Result<Response<pb::HandOnResponse>, Status> {
        let permits = if request.get_ref().has_plaintext {
            &self.frequent_permits
        } else {
            &self.forwarded_permits
        };
        let _permit = acquire_permit(permits)?;

        let deadline = Instant::now() + self.limits.region_timeout;
        let admitted = self.admit(&request, deadline, |r| {
            (&r.cluster, r.from.as_ref(), r.to.as_ref())
        });
        admitted.await?.between_sites()?;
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

    async fn reserve_kmip_change(
        &self,
        request: Request<pb::ReserveKmipChangeRequest>,
    ) -> Result<Response<pb::ReserveKmipChangeResponse>, Status> {
        let _permit = acquire_permit(&self.frequent_permits)?;
        let deadline = Instant::now() + self.limits.region_timeout;
        let admitted = self.admit(&request, deadline, |r| {
            (&r.cluster, r.from.as_ref(), r.to.as_ref())
        });
        let peer = admitted.await?.between_sites()?.peer;
        let mut reservation = decode_region(&request.get_ref().row)
            .and_then(|mut row| row.reservations.pop())
            .ok_or_else(|| Status::invalid_argument("the reservation is malformed"))?;
        reservation.at = (self.clock)();
        let command = ReserveKmipChange {
            region: peer.name.clone(),
            incarnation: peer.incarnation,
            reservation,
        };
        let stored = kmip_reservations::store(self.region.as_ref(), command, deadline).await;
        stored
            .map(Response::new)
            .map_err(|error| Status::unavailable(error.to_string()))
    }

    async fn report_last_uses(
        &self,
        request: Request<pb::ReportLastUsesRequest>,
    ) -> Result<Response<pb::ReportLastUsesResponse>, Status> {
        let _permit = self.permit()?;
        let deadline = Instant::now() + self.limits.region_timeout;
        let admitted = self.admit(&request, deadline, |r| {
            (&r.cluster, r.from.as_ref(), r.to.as_ref())
        });
        let peer = admitted.await?.between_sites()?.peer;
        let proposal = crate::last_uses::proposal(&peer.name, request.into_inner().uses, (self.clock)())?;
        let outcome = self.region.propose(proposal, deadline).await;
        let reply = outcome
            .map_err(|error| Status::unavailable(error.to_string()))?
            .reply;
        reply.map_err(|refusal| Status::invalid_argument(refusal.to_string()))?;
        Ok(Response::new(pb::ReportLastUsesResponse {}))
    }

    async fn greet(&self, request: Request<pb::GreetRequest>) -> Result<Response<pb::GreetResponse>, Status> {
        let _permit = acquire_permit(match request.get_ref().kmip_search {
            Some(_) => &self.frequent_permits,
            None => &self.permits,
        })?;
        self.handle_heartbeat(&request).await.map(Response::new)
    }
}
