//! Checks that the members of a region use the same backup store, by asking them to find one of its objects.

use super::findings::Cause;
use super::{Backups, StoreError};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kms_object_store::ErrorKind;
use kms_proto::internal::backup::v1::backup_internal_client::BackupInternalClient;
use kms_proto::internal::backup::v1::backup_internal_server::{BackupInternal, BackupInternalServer};
use kms_proto::internal::backup::v1::{FindObjectRequest, FindObjectResponse};
use kms_raft::{CallingNode, MemberStatus};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tonic::{Code, Request, Response, Status};

/// How long a member waits for its store. The caller waits a little longer.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// The length of the start of an object that is compared.
const START_BYTES: u64 = 64;

const REQUEST_BYTES_MAX: usize = 4_096;

/// The responses of the members. One that is down gives none.
#[derive(Default)]
struct Responses {
    is_found: bool,
    is_missed: bool,
    problems: Vec<String>,
}

/// How long the leader waits for responses.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wait {
    /// Until one member has found the object, because new keys may be waiting.
    ForOne,
    ForAll,
}

impl Backups {
    /// Asks the members for an object, and records what they found.
    pub(super) async fn check_sharing(&self, name: &str, wait: Wait) -> Result<(), StoreError> {
        let responses = self.ask_members(name, wait).await?;
        let is_inconclusive = !responses.is_missed && !responses.is_found;
        if is_inconclusive && self.findings.has(Cause::NotShared) && self.creator.raft.member_ids().len() > 1
        {
            // Silence does not show that the store has become shared.
            return Ok(());
        }
        let is_unshared = responses.is_missed && !responses.is_found;
        self.findings
            .set(Cause::NotShared, is_unshared.then(|| self.describe(&responses)));
        if wait == Wait::ForAll {
            let is_unseen = !is_unshared && !responses.problems.is_empty();
            self.findings
                .set(Cause::UnseenByNodes, is_unseen.then(|| self.describe(&responses)));
        }
        Ok(())
    }

    /// Fails if a member responds that its store lacks the object.
    pub(super) async fn require_on_all_nodes(&self, name: &str) -> Result<(), StoreError> {
        let responses = self.ask_members(name, Wait::ForAll).await?;
        if responses.is_missed {
            return Err(StoreError::Other(format!(
                "{}. Give all nodes the same store",
                self.describe(&responses)
            )));
        }
        Ok(())
    }

    fn describe(&self, responses: &Responses) -> String {
        format!(
            "node {} writes to {}, but {}",
            self.config.node_id,
            self.store.location(),
            responses.problems.join(", and ")
        )
    }

    async fn ask_members(&self, name: &str, wait: Wait) -> Result<Responses, StoreError> {
        let mut responses = Responses::default();
        let mut members = self.creator.raft.status().members;
        members.retain(|member| member.node_id != self.config.node_id);
        if members.is_empty() {
            return Ok(responses);
        }

        let start = self.store.read_start(name, START_BYTES).await?;
        let request = FindObjectRequest {
            name: name.to_owned(),
            start: start.into(),
        };
        let mut calls: FuturesUnordered<_> = members
            .into_iter()
            .map(|member| self.ask(member, request.clone()))
            .collect();

        while let Some(response) = calls.next().await {
            match response {
                Some((_, Ok(true))) => responses.is_found = true,
                Some((id, Ok(false))) => {
                    responses.is_missed = true;
                    responses
                        .problems
                        .push(format!("node {id} does not find those files"));
                }
                Some((id, Err(status))) if status.code() == Code::FailedPrecondition => {
                    responses
                        .problems
                        .push(format!("node {id} cannot read them ({})", status.message()));
                }
                _ => {}
            }
            if responses.is_found && wait == Wait::ForOne {
                break;
            }
        }

        responses.problems.sort();
        Ok(responses)
    }

    async fn ask(
        &self,
        member: MemberStatus,
        request: FindObjectRequest,
    ) -> Option<(u64, Result<bool, Status>)> {
        let mut client =
            BackupInternalClient::new(self.dialler.channel_to(member.node_id, &member.address).ok()?);
        let response = timeout(CALL_TIMEOUT, client.find_object(request)).await.ok()?;
        Some((
            member.node_id,
            response.map(|response| response.into_inner().found),
        ))
    }

    async fn find_object(&self, request: &FindObjectRequest) -> Result<bool, StoreError> {
        if self.store.store.is_missing_folder().await? {
            return Ok(false);
        }
        let (start, marker) = tokio::join!(
            self.store.store.get_range(&request.name, 0..START_BYTES),
            self.store.marker()
        );
        if let Some(region) = self.creator.raft.view().state.region() {
            // This lets the node take the store back if it becomes the leader.
            self.is_own(region, marker.unwrap_or_default());
        }
        match start {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            // A mount point without its mount often belongs to root.
            Err(error) if error.kind() == ErrorKind::Denied && !self.store.location().is_bucket() => {
                Ok(false)
            }
            start => Ok(start? == request.start),
        }
    }
}

/// Answers the other members' questions about this node's store.
pub struct SharingService(Option<Arc<Backups>>);

impl SharingService {
    /// Creates the gRPC service, for the Raft listener.
    pub fn server(backups: Option<Arc<Backups>>) -> BackupInternalServer<Self> {
        BackupInternalServer::new(Self(backups)).max_decoding_message_size(REQUEST_BYTES_MAX)
    }
}

#[tonic::async_trait]
impl BackupInternal for SharingService {
    async fn find_object(
        &self,
        request: Request<FindObjectRequest>,
    ) -> Result<Response<FindObjectResponse>, Status> {
        let backups = self
            .0
            .as_ref()
            .ok_or_else(|| Status::unimplemented("this node has no backup store"))?;
        let caller = request.extensions().get::<CallingNode>();
        if !caller.is_some_and(|caller| backups.creator.raft.member_ids().contains(&caller.node_id)) {
            return Err(Status::permission_denied(
                "the caller is not a member of the region",
            ));
        }
        match timeout(READ_TIMEOUT, Box::pin(backups.find_object(request.get_ref()))).await {
            Ok(Ok(found)) => Ok(Response::new(FindObjectResponse { found })),
            Ok(Err(error)) => Err(Status::failed_precondition(error.to_string())),
            Err(_) => Err(Status::failed_precondition("its store did not respond in time")),
        }
    }
}
