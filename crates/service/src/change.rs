//! Commits one change: authorizes it, builds the command and proposes it, retrying if the guard goes stale.
//!
//! A caller must never be told that nothing happened if the change may have been applied. Once a proposal has
//! been applied or has an unknown outcome, every later failure is reported as [`OperationError::Unknown`].

use crate::authorization::{AuthorizedKey, Authorizer};
use crate::call::{Call, RequestId};
use crate::{CallAction, DECISION_AGE_MAX};
use kms_authz::{Action, Authorized};
use kms_domain::model::key::{Key, KeyName};
use kms_domain::model::proposal::RequestKey;
use kms_domain::vocabulary::{Timestamp, WrappingKeyId};
use kms_domain::{Command, Guard, KmsError, Proposal, Reply, State};
use kms_platform::errors::OperationError;
use kms_raft::{Applied, Node, ProposeError, ReadError, View};
use prost::Message;
use sha2::{Digest, Sha256};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The maximum number of proposals for one change. A retry follows a stale guard or an unknown outcome.
const ATTEMPTS_MAX: u32 = 8;

/// The pause before retrying a proposal whose outcome is unknown.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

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
pub trait Region {
    /// Performs a linearizable read.
    fn read(&self, deadline: Instant) -> impl Future<Output = Result<Arc<View>, ReadError>> + Send;

    /// Returns the latest local view, which may be stale.
    fn view(&self) -> Arc<View>;

    /// Proposes through the leader and waits until the proposal is applied.
    fn propose(
        &self,
        proposal: &Proposal,
        deadline: Instant,
    ) -> impl Future<Output = Result<Applied, ProposeError>> + Send;
}

impl Region for Node {
    fn read(&self, deadline: Instant) -> impl Future<Output = Result<Arc<View>, ReadError>> + Send {
        Self::read(self, deadline)
    }

    fn view(&self) -> Arc<View> {
        Self::view(self)
    }

    async fn propose(&self, proposal: &Proposal, deadline: Instant) -> Result<Applied, ProposeError> {
        Self::propose(self, proposal, deadline).await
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

/// The outcome of one attempt.
enum Attempt<T> {
    /// The request was applied or rejected, by this attempt or by an earlier one.
    Completed(Result<Reply, KmsError>, T, ResultLocation),
    /// The guard was stale, so nothing was changed.
    Stale,
    /// The proposal may still take effect.
    Unknown(String),
}

/// Where the result is visible: in the view that held the stored reply, or from a log index onward.
enum ResultLocation {
    In(Arc<View>),
    At(u64),
}

/// Authorizes, builds and proposes a change until it has a definite result, and returns that result with a
/// view that includes the change.
///
/// `authorize` is a separate step so that a repeated request is authorized again before it receives the
/// stored reply.
pub async fn commit_change<A: CallAction, T>(
    region: &impl Region,
    change: &ChangeRequest<'_, A>,
    authorize: impl Fn(&Authorizer<'_, A>) -> Result<T, OperationError>,
    decide: impl Fn(&T) -> Result<AuthorizedChange, OperationError>,
) -> Result<AppliedChange<T>, OperationError> {
    let deadline = change.deadline;
    let mut unknown = None;
    for number in 0..ATTEMPTS_MAX {
        match attempt(region, change, number == 0, &authorize, &decide).await {
            Ok(Attempt::Completed(Err(refused), ..)) => return Err(refused.into()),
            Ok(Attempt::Completed(Ok(reply), allowed, location)) => {
                let is_repeated = matches!(location, ResultLocation::In(_));
                change.call.record_log_index(match &location {
                    ResultLocation::In(view) => view.applied_index().unwrap_or(0),
                    ResultLocation::At(log_index) => *log_index,
                });
                let view = match location {
                    ResultLocation::In(view) => view,
                    ResultLocation::At(log_index) => view_at(region, log_index, deadline).await?,
                };
                return Ok(AppliedChange {
                    reply,
                    allowed,
                    is_repeated,
                    view,
                });
            }
            Ok(Attempt::Stale) => {}
            // The idempotency key makes it safe to propose the same request again.
            Ok(Attempt::Unknown(reason)) if Instant::now() + RETRY_PAUSE < deadline => {
                unknown = Some(reason);
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            Ok(Attempt::Unknown(reason)) => return Err(OperationError::Unknown(reason)),
            Err(failed) => return Err(unknown.map_or(failed, OperationError::Unknown)),
        }
    }
    let busy = || {
        OperationError::Unavailable(
            "the change conflicted with concurrent changes to the same resource; try again".into(),
        )
    };
    Err(unknown.map_or_else(busy, OperationError::Unknown))
}

async fn attempt<A: CallAction, T>(
    region: &impl Region,
    change: &ChangeRequest<'_, A>,
    is_first: bool,
    authorize: impl Fn(&Authorizer<'_, A>) -> Result<T, OperationError>,
    decide: impl Fn(&T) -> Result<AuthorizedChange, OperationError>,
) -> Result<Attempt<T>, OperationError> {
    let call = change.call;
    let view = match call.read_at {
        // Authentication has just read a linearizable view, and the local view is at least as new.
        Some(read_at) if is_first && read_at.elapsed() <= DECISION_AGE_MAX => region.view(),
        _ => region.read(change.deadline).await?,
    };
    call.clear_rulings();
    let allowed = authorize(&Authorizer::new(call, &view.state))?;
    if let Some(remembered) = view.state.cached_reply(call.principal(), &change.request) {
        return Ok(Attempt::Completed(remembered, allowed, ResultLocation::In(view)));
    }
    let mut decided = decide(&allowed)?;
    view.state.check_may_hold(&decided.command)?;
    for ruling in call.rulings().iter() {
        decided.extend_guard(&ruling.guard(&view.state));
    }
    let proposal = Proposal {
        time: (change.now)(),
        principal: Some(call.principal().clone()),
        request: Some(change.request.clone()),
        guard: Guard {
            decided_at: (change.now)(),
            ..decided.guard
        },
        command: decided.command,
    };
    match region.propose(&proposal, change.deadline).await {
        Ok(applied) => Ok(match applied.reply {
            Err(KmsError::StaleGuard) => Attempt::Stale,
            reply => Attempt::Completed(reply, allowed, ResultLocation::At(applied.log_index)),
        }),
        Err(ProposeError::Unknown(reason)) => Ok(Attempt::Unknown(reason)),
        Err(failed) => Err(failed.into()),
    }
}

/// Returns a view that has applied `log_index`. The change is already committed, so a failure here is
/// reported as an unknown outcome.
async fn view_at(
    region: &impl Region,
    log_index: u64,
    deadline: Instant,
) -> Result<Arc<View>, OperationError> {
    let view = region.view();
    if view.applied_index() >= Some(log_index) {
        return Ok(view);
    }
    region.read(deadline).await.map_err(|error| {
        OperationError::Unknown(format!(
            "the change was committed, but this node cannot read the result: {error}"
        ))
    })
}

#[cfg(test)]
mod race_tests;
#[cfg(test)]
mod tests;
