//! Decides which nodes may call this one. Before a call is handled, these are checked in order: the
//! certificate, the cluster and region, the membership and store id, the caller's boot count and nonce, and
//! its release.

use std::sync::Arc;

use kms_proto::internal::raft::v1 as pb;
use kms_proto::internal::raft::v1::caller_refused::Reason;
use kms_storage::StoreId;
use prost::Message;
use tokio::sync::watch;
use tonic::{Code, Request, Status};

use super::dial::Peers;
use super::local_node::{CallingNode, LocalNode};
use super::peer::CallError;
use super::unknown_callers::{CallerStatus, CallerVerifier};
use crate::type_config::{NodeId, StoredMembership, removed_as, removed_from};
use crate::wire::{store_id_from_pb, stored_membership_from_pb};

/// A request with a header that identifies the caller.
pub(crate) trait Call {
    fn header(&self) -> Option<&pb::CallHeader>;
}

macro_rules! calls {
    ($($message:ident),+ $(,)?) => {
        $(impl Call for pb::$message {
            fn header(&self) -> Option<&pb::CallHeader> {
                self.header.as_ref()
            }
        })+
    };
}

calls!(
    IdentifyRequest,
    AppendEntriesRequest,
    VoteRequest,
    OfferSnapshotRequest,
    SnapshotChunk,
    InstallSnapshotRequest,
    TransferLeaderRequest,
    ForwardProposalRequest,
    ReadIndexRequest,
    ReadClockRequest,
    ReadVoteRequest,
    ConfirmMemberRequest,
    IntroduceRequest,
    ReachRequest,
);

/// Which callers may use an RPC.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallerRequirement {
    /// A voter or learner. While this node has no membership yet, any node of the region.
    Member,
    /// Any node of the region.
    RegionNode,
}

/// Checks the callers on the raft listener.
pub(crate) struct Admission {
    local: Arc<LocalNode>,
    peers: Arc<Peers>,
    membership: watch::Receiver<Arc<StoredMembership>>,
    verifier: Arc<CallerVerifier>,
}

impl Admission {
    pub(crate) fn new(
        local: Arc<LocalNode>,
        peers: Arc<Peers>,
        membership: watch::Receiver<Arc<StoredMembership>>,
        verifier: CallerVerifier,
    ) -> Self {
        Self {
            local,
            peers,
            membership,
            verifier: Arc::new(verifier),
        }
    }

    /// Checks the caller, and returns its node id and the request's message.
    pub(crate) async fn admit<T: Call>(
        &self,
        request: Request<T>,
        caller: CallerRequirement,
    ) -> Result<(NodeId, T), Status> {
        let identity = identity_of(&request)?;
        let message = request.into_inner();
        self.admit_message(&identity, &message, caller).await?;
        Ok((identity.node_id, message))
    }

    /// Checks the caller of one message, which may be part of a stream.
    pub(crate) async fn admit_message(
        &self,
        identity: &CallingNode,
        message: &impl Call,
        caller: CallerRequirement,
    ) -> Result<(), Status> {
        if self.local.is_superseded() {
            return Err(Status::unavailable(
                "this node has stopped because its data folder is an old copy",
            ));
        }
        match message.header() {
            Some(header) => self.check(identity, header, caller).await,
            None => Err(self.refuse_without_header(identity, caller)),
        }
    }

    /// Returns the error for a call without a header. A non-member always gets PermissionDenied, even when
    /// its message is malformed.
    fn refuse_without_header(&self, identity: &CallingNode, caller: CallerRequirement) -> Status {
        let membership = Arc::clone(&self.membership.borrow());
        let knows_members = membership.nodes().next().is_some();
        let is_member = membership.get_node(&identity.node_id).is_some();
        if identity.region != self.local.region() {
            return denied(format!(
                "the caller is from a different region, {:?}",
                identity.region
            ));
        }
        if caller == CallerRequirement::Member && knows_members && !is_member {
            return denied(format!(
                "node {} is not a member of this region",
                identity.node_id
            ));
        }
        Status::invalid_argument("the call has no header")
    }

    async fn check(
        &self,
        identity: &CallingNode,
        header: &pb::CallHeader,
        caller: CallerRequirement,
    ) -> Result<(), Status> {
        if identity.region != self.local.region() {
            return Err(denied(format!(
                "the caller is from a different region, {:?}",
                identity.region
            )));
        }
        if identity.node_id != header.node_id {
            return Err(denied(format!(
                "the call is from node {}, but its certificate names node {}",
                header.node_id, identity.node_id
            )));
        }
        self.local
            .check_header_scope(header, self.local.node_id())
            .map_err(|error| denied(error.text))?;
        let expected = match caller {
            CallerRequirement::Member => self.expected_store(header).await?,
            CallerRequirement::RegionNode => None,
        };
        if caller == CallerRequirement::RegionNode {
            return Ok(());
        }
        let checked = self.local.check_boot(header, expected).await;
        checked.map_err(|error| {
            tracing::warn!(peer = header.node_id, %error, "rejected a call from a peer");
            match error.seen_boot_count {
                Some(seen) => {
                    let details = self.local.stale_boot_rejection(header, seen).encode_to_vec();
                    Status::with_details(Code::PermissionDenied, error.text, details.into())
                }
                None if error.other_disk => self.refuse(Reason::OtherDisk, error.text),
                None => denied(error.text),
            }
        })?;

        if self.local.old_members.are_excluded() {
            Box::pin(self.check_release(header)).await?;
        }
        Ok(())
    }

    /// Rejects a member whose binary cannot reach the floor.
    async fn check_release(&self, header: &pb::CallHeader) -> Result<(), Status> {
        let membership = Arc::clone(&self.membership.borrow());

        // A member that is newer than this node's log has no address yet. Its entries will bring one.
        let Some(member) = membership.get_node(&header.node_id) else {
            return Ok(());
        };
        let peer = self.peers.shared(header.node_id, member);

        // The address may be outdated, and only this caller's entries can correct it. Serving a member that cannot be
        // asked is safe, because this node does not count its votes or acknowledgements.
        match self.local.old_members.check(&peer, header).await {
            Err(error @ CallError::TooOld(_)) => Err(denied(error.to_string())),
            _ => Ok(()),
        }
    }

    /// Returns the store that the caller must have.
    ///
    /// Returns `None` while this node has no membership, that is, before bootstrap or before it is added. The
    /// certificate and the first store seen for the node id then decide.
    async fn expected_store(&self, header: &pb::CallHeader) -> Result<Option<StoreId>, Status> {
        let membership = Arc::clone(&self.membership.borrow());
        if membership.nodes().next().is_none() {
            // The first caller may have been an old disk of the node that is now adding this one.
            return (header.generation > 0).then(|| store_id_of(header)).transpose();
        }

        // A later generation has joined since this node's log ends, like a node with a new id.
        let known = membership.get_node(&header.node_id);
        if let Some(member) = known.filter(|member| member.generation >= header.generation) {
            return Ok(Some(member.store_id));
        }
        let caller = (header.node_id, header.generation);
        let caller_status = self.verifier.classify(&membership, caller, store_id_of(header)?);
        self.admit_by_status(header, caller_status.await).map(Some)
    }

    fn admit_by_status(
        &self,
        header: &pb::CallHeader,
        caller_status: CallerStatus,
    ) -> Result<StoreId, Status> {
        let node_id = header.node_id;
        match caller_status {
            CallerStatus::Member(store_id) => Ok(store_id),
            CallerStatus::Removed => {
                let text = format!("node {node_id} is not a member any more: it was permanently removed");
                Err(self.refuse(Reason::Removed, text))
            }
            CallerStatus::Unknown => {
                Err(self.refuse(Reason::Unknown, format!("node {node_id} is not a member")))
            }
        }
    }

    /// Builds a rejection whose details carry a machine-readable reason.
    fn refuse(&self, reason: Reason, text: String) -> Status {
        let details = self.local.rejection_details(reason).encode_to_vec();
        Status::with_details(Code::PermissionDenied, text, details.into())
    }

    /// Handles an Introduce call, in which an unknown caller presents its membership. Returns whether the
    /// caller is accepted.
    pub(crate) async fn introduce(&self, request: Request<pb::IntroduceRequest>) -> Result<bool, Status> {
        let (node_id, message) = self.admit(request, CallerRequirement::RegionNode).await?;
        let (Some(header), Some(presented)) = (&message.header, &message.membership) else {
            return Err(Status::invalid_argument(
                "the introduction contains no membership",
            ));
        };
        let presented = stored_membership_from_pb(presented);
        let presented = presented.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let caller_status = self.verifier.introduce(node_id, store_id_of(header)?, presented);
        match caller_status.await {
            CallerStatus::Unknown => Ok(false),
            caller_status => self.admit_by_status(header, caller_status).map(|_| true),
        }
    }

    /// Responds to a member that queries this node about an unknown caller.
    pub(crate) async fn confirm(&self, question: &pb::ConfirmMemberRequest) -> pb::ConfirmMemberResponse {
        let header = Some(self.local.header(0));
        self.verifier.confirm(question, header).await
    }

    /// Rejects a call that is addressed to a different store, and records the mismatch. It means that this
    /// node's disk is not the one in the region's membership.
    pub(crate) fn check_target_store(&self, store_id: &[u8]) -> Result<(), Status> {
        if store_id == self.local.store_id().0 {
            return Ok(());
        }
        let target =
            store_id_from_pb(store_id).map_err(|error| Status::invalid_argument(error.to_string()))?;

        // A member that lags may still call the disk that this node had before.
        let membership = Arc::clone(&self.membership.borrow());
        if removed_as(&removed_from(membership.membership()), target).is_none() {
            self.local.record_disk_mismatch(Some(target));
        }
        Err(denied(format!(
            "the call is for store {target}, but this node has store {}",
            self.local.store_id()
        )))
    }
}

fn store_id_of(header: &pb::CallHeader) -> Result<StoreId, Status> {
    store_id_from_pb(&header.store_id).map_err(|error| Status::invalid_argument(error.to_string()))
}

/// Returns the caller's identity from its certificate.
pub(crate) fn identity_of<T>(request: &Request<T>) -> Result<CallingNode, Status> {
    let identity = request.extensions().get::<CallingNode>().cloned();
    identity.ok_or_else(|| Status::unauthenticated("the caller presented no node certificate"))
}

fn denied(text: String) -> Status {
    Status::permission_denied(text)
}
