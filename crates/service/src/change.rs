//! Commits one change: authorizes it, builds the command and proposes it, retrying if the guard goes stale.
//!
//! A caller must never be told that nothing happened if the change may have been applied. Once a proposal has
//! been applied or has an unknown outcome, every later failure is reported as [`OperationError::Unknown`].

mod commit;

use crate::CallAction;
use crate::authorization::{AuthorizedKey, Authorizer};
use crate::call::{Call, RequestId};
use commit::Commit;
use futures_util::future::BoxFuture;
use kms_authz::{Action, Authorized};
use kms_domain::model::key::{Key, KeyName};
use kms_domain::model::proposal::RequestKey;
use kms_domain::vocabulary::{Timestamp, WrappingKeyId};
use kms_domain::{Command, Guard, Proposal, Reply, State};
use kms_platform::errors::OperationError;
use kms_raft::{Applied, Node, ProposeError, ReadError, View};
use prost::Message;
use sha2::{Digest, Sha256};
use std::sync::Arc;
use tokio::time::Instant;

/// An authorized command, with the guard that must still hold when it is applied.
#[derive(Debug)]
pub struct AuthorizedChange {
    guard: Guard,
    pub(crate) command: Command,
}

impl AuthorizedChange {
    /// Combines a command with the guard of its authorization.
    pub fn new(allowed: &Authorized, command: Command) -> Self {
        Self {
            guard: allowed.guard(),
            command,
        }
    }

    /// Requires that `wrapping_key`, which wraps the command's material, is still the region's current one.
    #[must_use]
    pub fn wrapped_under(mut self, wrapping_key: WrappingKeyId) -> Self {
        self.guard.wrapping_key = Some(wrapping_key);
        self
    }

    /// Requires that `key` does not exist when the command is applied.
    #[must_use]
    pub fn while_absent(mut self, key: KeyName) -> Self {
        self.guard.keys.push((key, None));
        self
    }

    /// Adds the keys and aliases of another authorization of the same call. For example, updating an alias
    /// also depends on the key that it currently points to. Absent keys are skipped, because ReplicateKey
    /// authorizes the new replica under the name that the existing primary has in this region.
    fn extend_guard(&mut self, other: &Guard) {
        for key in other.keys.iter().filter(|(_, revision)| revision.is_some()) {
            if !self.guard.keys.contains(key) {
                self.guard.keys.push(*key);
            }
        }
        for alias in &other.aliases {
            if !self.guard.aliases.contains(alias) {
                self.guard.aliases.push(alias.clone());
            }
        }
    }
}

/// A change that was applied, by this request or by an earlier attempt with the same request id.
#[derive(Debug)]
pub struct AppliedChange<T> {
    /// The state machine's reply.
    pub reply: Reply,
    /// The result of the authorization step.
    pub allowed: T,
    /// Whether the reply was stored by an earlier attempt.
    pub is_repeated: bool,
    /// The index of the change's log entry. Zero for a stored reply, whose entry is unknown.
    pub log_index: u64,
    view: Arc<View>,
}

impl<T> AppliedChange<T> {
    /// A state that includes the change.
    pub fn state(&self) -> &State {
        &self.view.state
    }
}

impl AppliedChange<AuthorizedKey> {
    /// The changed key's current row, or its row before the change if it has since been deleted.
    pub fn key(&self) -> &Key {
        let now = self.state().key(&self.allowed.name());
        now.map_or(self.allowed.row(), |key| key)
    }
}

/// Builds the idempotency key that identifies retries of this request.
pub fn request_key<A: CallAction>(call: &Call<A>, parameters: &impl Message) -> RequestKey {
    request_key_with(call, call.request_id.as_ref(), parameters)
}

/// Builds a random idempotency key, for a request that must never be treated as a retry.
pub fn unique_request_key<A: CallAction>(call: &Call<A>, parameters: &impl Message) -> RequestKey {
    request_key_with(call, None, parameters)
}

fn request_key_with<A: CallAction>(
    call: &Call<A>,
    id: Option<&RequestId>,
    parameters: &impl Message,
) -> RequestKey {
    let action: Action = call.action.into();
    RequestKey {
        operation: action.name().to_owned(),
        id: id.cloned().unwrap_or_else(RequestId::random).as_str().to_owned(),
        parameters_hash: Sha256::digest(parameters.encode_to_vec()).into(),
    }
}

/// The Raft operations that a change needs. This is a trait so that tests can inject a failure at each step.
pub trait Region: Sync {
    /// Performs a linearizable read.
    fn read(&self, deadline: Instant) -> BoxFuture<'_, Result<Arc<View>, ReadError>>;

    /// Returns the latest local view, which may be stale.
    fn view(&self) -> Arc<View>;

    /// Proposes through the leader and waits until the proposal is applied.
    fn propose<'a>(
        &'a self,
        proposal: &'a Proposal,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Applied, ProposeError>>;
}

impl Region for Node {
    fn read(&self, deadline: Instant) -> BoxFuture<'_, Result<Arc<View>, ReadError>> {
        Box::pin(Self::read(self, deadline))
    }

    fn view(&self) -> Arc<View> {
        Self::view(self)
    }

    fn propose<'a>(
        &'a self,
        proposal: &'a Proposal,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Applied, ProposeError>> {
        Box::pin(Self::propose(self, proposal, deadline))
    }
}

/// The call that requests a change, with its idempotency key and deadline.
pub struct ChangeRequest<'a, A> {
    /// The call that requests the change.
    pub call: &'a Call<A>,
    /// The idempotency key.
    pub request: RequestKey,
    /// When to stop retrying.
    pub deadline: Instant,
    /// Returns the time for each proposal.
    pub now: &'a (dyn Fn() -> Timestamp + Sync),
}

/// Authorizes, builds and proposes a change until it has a definite result, and returns that result with a
/// view that includes the change.
///
/// `authorize` is a separate step so that a repeated request is authorized again before it receives the
/// stored reply.
pub async fn commit_change<A: CallAction, T>(
    region: &dyn Region,
    change: &ChangeRequest<'_, A>,
    authorize: impl Fn(&Authorizer<'_, A>) -> Result<T, OperationError>,
    decide: impl Fn(&T) -> Result<AuthorizedChange, OperationError>,
) -> Result<AppliedChange<T>, OperationError> {
    // This loop is compiled for every operation, so it only calls the closures. `Commit` cannot keep them as
    // trait objects across an `await`, because they need not be `Sync`.
    let mut commit = Commit::new(region, change);
    loop {
        let view = commit.begin_attempt().await?;
        let allowed =
            authorize(&Authorizer::new(change.call, &view.state)).map_err(|error| commit.failure(error))?;
        let plan = commit.plan(&view.state, &|| decide(&allowed));

        let applied = commit.attempt(view, plan).await?;
        if let Some(applied) = applied {
            return Ok(AppliedChange {
                reply: applied.reply,
                allowed,
                is_repeated: applied.is_repeated,
                log_index: applied.log_index,
                view: applied.view,
            });
        }
    }
}

#[cfg(test)]
mod race_tests;
#[cfg(test)]
mod tests;
