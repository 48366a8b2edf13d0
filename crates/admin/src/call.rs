//! The context of one admin call: authorization, linearizable reads and proposals.

use crate::AdminParts;
use kms_authz::{Action, Authorized};
use kms_domain::{Command, State};
use kms_platform::errors::OperationError;
use kms_platform::identity::Role;
use kms_platform::tls::MissedLists;
use kms_raft::View;
use kms_service::authorization::Authorizer;
use kms_service::await_revocation_lists;
use kms_service::change::{
    AppliedChange, AuthorizedChange, ChangeRequest, commit_change, request_key, unique_request_key,
};
use kms_service::{Call, Service};
use prost::Message;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The timeout for a step that needs a quorum.
pub(crate) const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);

/// The time after which a long call reports its progress, if the client accepts that.
pub(crate) const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// The name of an admin call, used as the action to authorize.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OperatorCall(pub(crate) &'static str);

impl From<OperatorCall> for Action {
    fn from(call: OperatorCall) -> Self {
        Self::Operate(call.0)
    }
}

/// An authorized admin call in progress. Every admin handler is a method of this type, which dereferences to
/// `AdminParts`.
pub(crate) struct AdminCall {
    parts: Arc<AdminParts>,
    pub(crate) service: Arc<Service>,
    pub(crate) call: Arc<Call<OperatorCall>>,
    pub(crate) role: Role,
    /// Present if the client repeats the call after [`OperationError::in_progress`]. The repetitions share it.
    pub(crate) progress_token: Option<String>,
    /// The second operator, if the call needed one.
    pub(crate) approved_by: Option<String>,
    missed_lists: Option<MissedLists>,
}

impl AdminCall {
    /// Authorizes a call that has passed its rule. This does not depend on the replicated state, so it also
    /// works before bootstrap and without a quorum.
    pub(crate) fn begin(
        parts: Arc<AdminParts>,
        service: Arc<Service>,
        call: Arc<Call<OperatorCall>>,
        role: Role,
        progress_token: Option<String>,
        missed_lists: Option<MissedLists>,
    ) -> Result<Self, OperationError> {
        Authorizer::new(&call, &parts.raft.view().state).region()?;
        Ok(Self {
            parts,
            service,
            call,
            role,
            progress_token,
            approved_by: None,
            missed_lists,
        })
    }

    pub(crate) fn parts(&self) -> Arc<AdminParts> {
        Arc::clone(&self.parts)
    }

    /// Returns the operator's name from the client certificate.
    pub(crate) fn operator(&self) -> &str {
        let arn = self.call.principal().arn();
        arn.split_once('/').map_or(arn, |(_, name)| name)
    }

    /// Returns a linearizable view of the region's state.
    pub(crate) async fn view(&self) -> Result<Arc<View>, OperationError> {
        let view = self.raft.read(Instant::now() + QUORUM_TIMEOUT).await?;
        let lists = await_revocation_lists(&self.tls, self.missed_lists, true);
        timeout(QUORUM_TIMEOUT, lists)
            .await
            .map_err(|_| OperationError::deadline_exceeded())??;
        Ok(view)
    }

    /// A node without a quorum admits an operator whose certificate may be revoked. It finds out once it has one.
    pub(crate) async fn await_missed_revocations(&self) -> Result<(), OperationError> {
        if self.missed_lists.is_some() && self.raft.view().state.region().is_some() {
            Box::pin(self.view()).await?;
        }
        Ok(())
    }

    /// Runs `work`, which examines many rows, as a [scan](Service::scan) of a linearizable view.
    pub(crate) async fn scan<T>(
        &self,
        work: impl FnOnce(&State) -> Result<T, OperationError>,
    ) -> Result<T, OperationError> {
        let view = self.view().await?;
        self.service.scan(&self.call, || work(&view.state)).await?
    }

    /// Proposes the command that `decide` builds from the current state, and decides again if its guard is
    /// stale. Repeating a request with the same request id and parameters applies it only once.
    pub(crate) async fn change(
        &self,
        parameters: &impl Message,
        decide: impl Fn(&Authorized) -> Result<AuthorizedChange, OperationError>,
    ) -> Result<AppliedChange<Authorized>, OperationError> {
        self.await_missed_revocations().await?;
        let change = ChangeRequest {
            call: &*self.call,
            request: request_key(&self.call, parameters),
            deadline: Instant::now() + QUORUM_TIMEOUT,
            now: &|| self.clock.now(),
        };
        let changed = commit_change(&self.raft, &change, |authorizer| authorizer.region(), decide).await?;
        self.replication
            .await_majority(changed.log_index, change.deadline)
            .await;
        self.replication.await_partners(None, change.deadline).await;
        Ok(changed)
    }

    /// Like [`AdminCall::change`], for one of several proposals in a call. Steps are not deduplicated by the
    /// caller's request id, so each must be safe to repeat.
    pub(crate) async fn step(
        &self,
        decide: impl Fn(&Authorized) -> Result<AuthorizedChange, OperationError>,
    ) -> Result<AppliedChange<Authorized>, OperationError> {
        self.await_missed_revocations().await?;
        let change = ChangeRequest {
            call: &*self.call,
            request: unique_request_key(&self.call, &()),
            deadline: Instant::now() + QUORUM_TIMEOUT,
            now: &|| self.clock.now(),
        };
        commit_change(&self.raft, &change, |authorizer| authorizer.region(), decide).await
    }

    /// Like [`AdminCall::change`], for a command that does not depend on the state.
    pub(crate) async fn command(
        &self,
        parameters: &impl Message,
        command: Command,
    ) -> Result<AppliedChange<Authorized>, OperationError> {
        self.change(parameters, |allowed| {
            Ok(AuthorizedChange::new(allowed, command.clone()))
        })
        .await
    }
}

impl Deref for AdminCall {
    type Target = AdminParts;

    fn deref(&self) -> &AdminParts {
        &self.parts
    }
}
