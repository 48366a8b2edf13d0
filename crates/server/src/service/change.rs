//! Carrying out one change: authorize, decide, propose, and again while the state changes underneath.
//!
//! What must never happen here: that a caller is told that nothing was done once something may have been. As soon as
//! one proposal has no known outcome, or has been applied, every failure is [`OperationError::Unknown`].

use super::authorization::{Asked, AuthorizedKey};
use super::call::{Call, RequestId};
use crate::errors::OperationError;
use kms_authz::{Action, Authorized};
use kms_domain::key::{Key, KeyName};
use kms_domain::proposal::RequestKey;
use kms_domain::vocabulary::{Timestamp, WrappingKeyId};
use kms_domain::{Command, Guard, KmsError, Proposal, Reply, State};
use kms_raft::{Applied, Node, ProposeError, ReadError, View};
use prost::Message;
use sha2::{Digest, Sha256};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Attempts to propose one change. Each failed one found the state changed underneath.
const ATTEMPTS_MAX: u32 = 8;

/// Pause before proposing again after an outcome that is not known.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// A change that a caller may make, and what it rests on.
#[derive(Debug)]
pub struct Decided {
    guard: Guard,
    pub(super) command: Command,
}

impl Decided {
    /// A change under a right that was given on one copy of the state.
    pub fn new(allowed: &Authorized, command: Command) -> Self {
        Self {
            guard: allowed.guard().clone(),
            command,
        }
    }

    /// It carries material wrapped under this key, which must be the region's when it is made.
    #[must_use]
    pub fn wrapped_under(mut self, wrapping_key: WrappingKeyId) -> Self {
        self.guard.wrapping_key = Some(wrapping_key);
        self
    }

    /// It is made only while there is no such key.
    #[must_use]
    pub fn while_absent(mut self, key: KeyName) -> Self {
        self.guard.keys.push((key, None));
        self
    }

    /// It rests on the keys and aliases of another right, too: moving an alias needs the key from which it is taken. Absent keys are left out,
    /// since a replica that is to be made is asked for under the name that its primary has here.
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

/// A change that was made, now or when the same request came before.
#[derive(Debug)]
pub struct Changed<T> {
    /// What the region answered.
    pub reply: Reply,
    /// What the caller was allowed.
    pub allowed: T,
    /// The answer is from memory.
    pub is_repeated: bool,
    view: Arc<View>,
}

impl<T> Changed<T> {
    /// A state that contains the change.
    pub fn state(&self) -> &State {
        &self.view.state
    }
}

impl Changed<AuthorizedKey> {
    /// The key that was changed, as it is now, or as it was if it is gone since.
    pub fn key(&self) -> &Key {
        let now = self.state().key(&self.allowed.name());
        now.map_or(self.allowed.row(), |key| key)
    }
}

/// What tells a request from others, and recognizes its repetition.
pub(crate) fn request_key<A: Copy + Into<Action>>(call: &Call<A>, parameters: &impl Message) -> RequestKey {
    request_key_with(call, call.request_id.as_ref(), parameters)
}

/// The same for a request that is never the repetition of another.
pub(crate) fn unique_request_key<A: Copy + Into<Action>>(
    call: &Call<A>,
    parameters: &impl Message,
) -> RequestKey {
    request_key_with(call, None, parameters)
}

fn request_key_with<A: Copy + Into<Action>>(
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

/// What a change asks of the region: to read and to propose. A door, so that failures at every step can be tested.
pub(crate) trait Region {
    /// A view at least as new as this call.
    fn read(&self, deadline: Instant) -> impl Future<Output = Result<Arc<View>, ReadError>> + Send;

    /// The newest local view; it may be behind.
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

/// Who wants a change, and how it is told from its repetitions.
pub(crate) struct Wanted<'a, A> {
    pub(crate) call: &'a Call<A>,
    pub(crate) request: RequestKey,
    pub(crate) deadline: Instant,
    pub(crate) now: &'a (dyn Fn() -> Timestamp + Sync),
}

/// How one attempt ended.
enum Attempt<T> {
    /// The request has been carried out or refused, now or when it came the first time.
    Completed(Result<Reply, KmsError>, T, ResultLocation),
    /// The state changed between decision and effect; nothing was done.
    Stale,
    /// The proposal may still take effect.
    Unknown(String),
}

/// Where the answer is to be seen.
enum ResultLocation {
    In(Arc<View>),
    At(u64),
}

/// Authorizes, decides and proposes until there is an answer. `authorize` runs first and alone, so that a repeated
/// request is authorized anew before its remembered answer is given. The answer comes with a view that contains the
/// change.
pub(crate) async fn carry_out<A: Copy + Into<Action>, T>(
    region: &impl Region,
    change: &Wanted<'_, A>,
    authorize: impl Fn(&Asked<'_, A>) -> Result<T, OperationError>,
    decide: impl Fn(&T) -> Result<Decided, OperationError>,
) -> Result<Changed<T>, OperationError> {
    let deadline = change.deadline;
    let mut unknown = None;
    for _ in 0..ATTEMPTS_MAX {
        match attempt(region, change, &authorize, &decide).await {
            Ok(Attempt::Completed(Err(refused), ..)) => return Err(refused.into()),
            Ok(Attempt::Completed(Ok(reply), allowed, location)) => {
                let is_repeated = matches!(location, ResultLocation::In(_));
                let view = match location {
                    ResultLocation::In(view) => view,
                    ResultLocation::At(log_index) => view_at(region, log_index, deadline).await?,
                };
                return Ok(Changed {
                    reply,
                    allowed,
                    is_repeated,
                    view,
                });
            }
            Ok(Attempt::Stale) => {}
            // The request key makes a second proposal of the same request harmless.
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

async fn attempt<A: Copy + Into<Action>, T>(
    region: &impl Region,
    change: &Wanted<'_, A>,
    authorize: impl Fn(&Asked<'_, A>) -> Result<T, OperationError>,
    decide: impl Fn(&T) -> Result<Decided, OperationError>,
) -> Result<Attempt<T>, OperationError> {
    let call = change.call;
    let view = region.read(change.deadline).await?;
    call.clear_rulings();
    let allowed = authorize(&Asked::new(call, &view.state))?;
    if let Some(remembered) = view.state.remembered(call.principal(), &change.request) {
        return Ok(Attempt::Completed(remembered, allowed, ResultLocation::In(view)));
    }
    let mut decided = decide(&allowed)?;
    for ruling in call.decided().iter() {
        decided.extend_guard(&ruling.decision.depended_on);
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

/// A view that has applied `log_index`. The change is done by then, so that a failure to see it leaves the caller
/// without an answer, not without the change.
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
