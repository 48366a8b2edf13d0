//! An operator's call under way: what it may do, and how it changes the region.

use super::AdminParts;
use crate::errors::OperationError;
use crate::service::Call;
use crate::service::authorization::Asked;
use crate::service::change::{Changed, Decided, Wanted, carry_out, request_key, unique_request_key};
use kms_authz::{Action, Authorized};
use kms_domain::Command;
use kms_raft::View;
use prost::Message;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Longest wait for what needs a quorum.
pub(super) const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);

/// A call of the operators' API, by its name.
#[derive(Debug, Clone, Copy)]
pub(super) struct OperatorCall(pub(super) &'static str);

impl From<OperatorCall> for Action {
    fn from(call: OperatorCall) -> Self {
        Self::Operate(call.0)
    }
}

/// The node, in the hands of an operator who may run its region. All calls of operators are done with one.
pub(super) struct Operating {
    parts: Arc<AdminParts>,
    call: Arc<Call<OperatorCall>>,
}

impl Operating {
    /// The node, if the caller may operate it. Operators' rights rest on no row, so that they have them before there is a
    /// region, and where no quorum can be had.
    pub(super) fn begin(
        parts: Arc<AdminParts>,
        call: Arc<Call<OperatorCall>>,
    ) -> Result<Self, OperationError> {
        Asked::new(&call, &parts.raft.view().state).region()?;
        Ok(Self { parts, call })
    }

    /// The operator's name, as the certificate says it.
    pub(super) fn operator(&self) -> &str {
        let arn = self.call.principal().arn();
        arn.split_once('/').map_or(arn, |(_, name)| name)
    }

    /// A linearizable view of the region.
    pub(super) async fn view(&self) -> Result<Arc<View>, OperationError> {
        Ok(self.raft.read(Instant::now() + QUORUM_TIMEOUT).await?)
    }

    /// Proposes what `decide` makes of the state, once for one request id, and again while the state changes underneath.
    pub(super) async fn change(
        &self,
        parameters: &impl Message,
        decide: impl Fn(&Authorized) -> Result<Decided, OperationError>,
    ) -> Result<Changed<Authorized>, OperationError> {
        let change = Wanted {
            call: &*self.call,
            request: request_key(&self.call, parameters),
            deadline: Instant::now() + QUORUM_TIMEOUT,
            now: &|| self.clock.now(),
        };
        carry_out(&self.raft, &change, |authorizer| authorizer.region(), decide).await
    }

    /// One of many steps of a call, which is never the repetition of another, and may be taken again.
    pub(super) async fn step(
        &self,
        decide: impl Fn(&Authorized) -> Result<Decided, OperationError>,
    ) -> Result<Changed<Authorized>, OperationError> {
        let change = Wanted {
            call: &*self.call,
            request: unique_request_key(&self.call, &()),
            deadline: Instant::now() + QUORUM_TIMEOUT,
            now: &|| self.clock.now(),
        };
        carry_out(&self.raft, &change, |authorizer| authorizer.region(), decide).await
    }

    /// [`Operating::change`] by a command that rests on nothing in the state.
    pub(super) async fn command(
        &self,
        parameters: &impl Message,
        command: Command,
    ) -> Result<Changed<Authorized>, OperationError> {
        self.change(parameters, |allowed| Ok(Decided::new(allowed, command.clone())))
            .await
    }
}

impl Deref for Operating {
    type Target = AdminParts;

    fn deref(&self) -> &AdminParts {
        &self.parts
    }
}
