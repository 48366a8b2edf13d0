//! The attempts to commit one change. The steps have no type parameters, so all operations share their code.

use super::{AppliedChange, AuthorizedChange, ChangeRequest, Region};
use crate::{Call, CallAction, DECISION_AGE_MAX};
use kms_authz::Ruling;
use kms_domain::model::command::SettleLoss;
use kms_domain::model::key::KeyName;
use kms_domain::model::proposal::RequestKey;
use kms_domain::vocabulary::{Principal, Timestamp};
use kms_domain::{Command, Guard, KmsError, Proposal, Reply, State};
use kms_platform::errors::OperationError;
use kms_raft::{ProposeError, View};
use std::collections::BTreeSet;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use tokio::time::Instant;

/// The maximum number of proposals for one change. A retry follows a stale guard or an unknown outcome.
const ATTEMPTS_MAX: u32 = 8;

/// The pause before retrying a proposal whose outcome is unknown.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// How long a change waits for the other sites to yield a key that it names, and how often it looks.
const TAKEOVER_WAIT_MAX: Duration = Duration::from_secs(2);
const TAKEOVER_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// What a [`Call`] with any type of action records about its change.
trait CallRecord: Sync {
    fn rulings(&self) -> MutexGuard<'_, Vec<Arc<Ruling>>>;
    fn record_log_index(&self, index: u64);
}

impl<A: CallAction> CallRecord for Call<A> {
    fn rulings(&self) -> MutexGuard<'_, Vec<Arc<Ruling>>> {
        Self::rulings(self)
    }

    fn record_log_index(&self, index: u64) {
        Self::record_log_index(self, index);
    }
}

/// What an authorized attempt has to do.
pub(super) enum Plan {
    /// Return the reply that an earlier attempt has stored.
    Repeat(Reply),
    /// Propose the change.
    Propose(Box<Proposal>),
}

/// A change that has no definite result yet.
pub(super) struct Commit<'a> {
    region: &'a dyn Region,
    call: &'a dyn CallRecord,
    principal: &'a Principal,
    /// See [`Call::read_at`].
    read_at: Option<Instant>,
    request: &'a RequestKey,
    deadline: Instant,
    now: &'a (dyn Fn() -> Timestamp + Sync),
    attempts: u32,
    /// Why the outcome of an earlier proposal is unknown. That proposal may still take effect.
    unknown: Option<String>,
    /// Whether the latest proposal's outcome is unknown, so that the next attempt has to wait.
    needs_pause: bool,
    /// Whether an attempt has asked for the call's keys to fail over.
    has_taken_over: bool,
}

impl<'a> Commit<'a> {
    pub(super) fn new<A: CallAction>(region: &'a dyn Region, change: &'a ChangeRequest<'_, A>) -> Self {
        Self {
            region,
            call: change.call,
            principal: change.call.principal(),
            read_at: change.call.read_at,
            request: &change.request,
            deadline: change.deadline,
            now: change.now,
            attempts: 0,
            unknown: None,
            needs_pause: false,
            has_taken_over: false,
        }
    }

    /// Returns the view on which to authorize the next attempt, unless all attempts are used up.
    pub(super) async fn begin_attempt(&mut self) -> Result<Arc<View>, OperationError> {
        if self.needs_pause {
            self.needs_pause = false;
            tokio::time::sleep(RETRY_PAUSE).await;
        }

        if self.attempts == ATTEMPTS_MAX {
            return Err(self.failure(OperationError::Unavailable(
                "the change conflicted with concurrent changes to the same resource; try again".into(),
            )));
        }
        let is_first = self.attempts == 0;
        self.attempts += 1;

        let view = match self.read_at {
            // Authentication has just read a linearizable view, and the local view is at least as new.
            Some(read_at) if is_first && read_at.elapsed() <= DECISION_AGE_MAX => self.region.view(),
            _ => {
                let read = self.region.read(self.deadline).await;
                read.map_err(|error| self.failure(error.into()))?
            }
        };
        self.call.rulings().clear();
        Ok(view)
    }

    /// Finds the request's stored reply, or else builds a proposal with `decide`.
    pub(super) fn plan(
        &self,
        state: &State,
        decide: &dyn Fn() -> Result<AuthorizedChange, OperationError>,
    ) -> Result<Plan, OperationError> {
        if let Some(stored) = state.cached_reply(self.principal, self.request) {
            // A stored refusal is a definite result, even after an unknown outcome.
            return Ok(Plan::Repeat(stored?));
        }

        let proposal = self
            .build_proposal(state, decide)
            .map_err(|error| self.failure(error))?;
        Ok(Plan::Propose(Box::new(proposal)))
    }

    fn build_proposal(
        &self,
        state: &State,
        decide: &dyn Fn() -> Result<AuthorizedChange, OperationError>,
    ) -> Result<Proposal, OperationError> {
        let mut decided = decide()?;
        state.check_may_hold(&decided.command)?;
        for ruling in self.call.rulings().iter() {
            decided.extend_guard(&ruling.guard(state));
        }

        Ok(Proposal {
            time: (self.now)(),
            principal: Some(self.principal.clone()),
            request: Some(self.request.clone()),
            guard: Guard {
                decided_at: (self.now)(),
                ..decided.guard
            },
            command: decided.command,
        })
    }

    /// Carries out a plan that was made on `view`. Returns `None` if the change needs another attempt.
    pub(super) async fn attempt(
        &mut self,
        view: Arc<View>,
        plan: Result<Plan, OperationError>,
    ) -> Result<Option<AppliedChange<()>>, OperationError> {
        // Keeping a state costs memory while others change it, so this one is kept only during a failover.
        let with_orphans = (view.state.orphan_count() > 0).then(|| Arc::clone(&view.state));
        let outcome = match plan {
            Ok(plan) => self.carry_out(view, plan).await,
            Err(error) => Err(error),
        };

        if let (Err(OperationError::Kms(_)), Some(state)) = (&outcome, with_orphans)
            && Box::pin(self.take_over_keys(&state)).await
        {
            return Ok(None);
        }
        outcome
    }

    async fn carry_out(
        &mut self,
        view: Arc<View>,
        plan: Plan,
    ) -> Result<Option<AppliedChange<()>>, OperationError> {
        let proposed = match plan {
            Plan::Propose(proposal) => self.region.propose(&proposal, self.deadline).await,
            Plan::Repeat(reply) => {
                self.call.record_log_index(view.applied_index().unwrap_or(0));
                return Ok(Some(AppliedChange {
                    reply,
                    allowed: (),
                    is_repeated: true,
                    log_index: 0,
                    view,
                }));
            }
        };
        drop(view);

        let applied = match proposed {
            Ok(applied) => applied,
            // The idempotency key makes it safe to propose the same request again.
            Err(ProposeError::Unknown(reason)) if Instant::now() + RETRY_PAUSE < self.deadline => {
                self.unknown = Some(reason);
                self.needs_pause = true;
                return Ok(None);
            }
            Err(ProposeError::Unknown(reason)) => return Err(OperationError::Unknown(reason)),
            Err(failed) => return Err(self.failure(failed.into())),
        };
        let reply = match applied.reply {
            Ok(reply) => reply,
            Err(KmsError::StaleGuard) => return Ok(None),
            Err(refused) => return Err(refused.into()),
        };

        self.call.record_log_index(applied.log_index);
        let view = view_at(self.region, applied.log_index, self.deadline).await?;
        Ok(Some(AppliedChange {
            reply,
            allowed: (),
            is_repeated: false,
            log_index: applied.log_index,
            view,
        }))
    }

    /// After a refusal, takes over those of the call's keys that a failover had not reached in `state`. Returns whether
    /// another attempt may succeed. A large failover would otherwise keep callers waiting for their key's turn.
    async fn take_over_keys(&mut self, state: &State) -> bool {
        if self.has_taken_over {
            return false;
        }
        self.has_taken_over = true;

        let is_awaited =
            |state: &State, name: &KeyName| state.key(name).is_some_and(|key| state.is_taking_over(key));
        let keys: BTreeSet<KeyName> = (self.call.rulings().iter())
            .flat_map(|ruling| ruling.guard(state).keys)
            .map(|(name, _)| name)
            .filter(|name| is_awaited(state, name))
            .collect();

        for &key in &keys {
            let command = Command::SettleLoss(SettleLoss { keys: vec![key] });
            let proposal = Proposal::internal((self.now)(), command);
            if self.region.propose(&proposal, self.deadline).await.is_err() {
                return false;
            }
        }

        let deadline = self.deadline.min(Instant::now() + TAKEOVER_WAIT_MAX);
        while keys
            .iter()
            .any(|name| is_awaited(&self.region.view().state, name))
        {
            if Instant::now() >= deadline {
                return false;
            }
            tokio::time::sleep(TAKEOVER_POLL_INTERVAL).await;
        }
        !keys.is_empty()
    }

    /// Returns the caller's error for a failed attempt: `error`, unless an earlier proposal may still take effect.
    pub(super) fn failure(&self, error: OperationError) -> OperationError {
        self.unknown.clone().map_or(error, OperationError::Unknown)
    }
}

/// Returns a view that has applied `log_index`. The change is already committed, so a failure here is
/// reported as an unknown outcome.
async fn view_at(
    region: &dyn Region,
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
