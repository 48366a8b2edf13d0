//! Fair scheduling between accounts.
//!
//! The async runtime and the thread pools serve their queues in order, so a call would wait behind everything
//! that another account has sent before it. While several accounts use a node, each therefore has only a few
//! *turns* at each kind of work, and its further calls wait in a queue of its own. A call holds no turn while
//! it waits for the disk or a key store. An account that has the node to itself takes no turns.

use crate::{Call, CallAction};
use kms_authz::Caller;
use kms_domain::vocabulary::AccountId;
use kms_platform::errors::OperationError;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock, Mutex, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

/// How long an account counts as a user of the node after its last call.
const ACTIVE_FOR: Duration = Duration::from_secs(10);

/// The most calls of one account that may wait for a turn on the async runtime. Further calls are throttled.
const WAITING_CALLS_MAX: usize = 65_536;

/// The number of processors that one account may occupy while it shares the node: all but one.
pub(crate) static PROCESSORS_PER_ACCOUNT: LazyLock<usize> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(1, |count| (count.get() - 1).max(1)));

/// Schedules the work that runs on the async runtime.
pub(crate) struct Scheduler {
    activity: Mutex<Activity>,
    starts: Turns,
    batches: Turns,
}

/// The two accounts that called last.
#[derive(Default)]
struct Activity {
    latest: Option<(AccountId, Instant)>,
    /// When an account other than the latest one last called.
    other_at: Option<Instant>,
}

impl Default for Scheduler {
    fn default() -> Self {
        Self {
            activity: Mutex::default(),
            starts: Turns::new("calls", *PROCESSORS_PER_ACCOUNT, WAITING_CALLS_MAX),
            batches: Turns::new("batches", *PROCESSORS_PER_ACCOUNT, WAITING_CALLS_MAX),
        }
    }
}

impl Scheduler {
    /// Records the arrival of a call, and returns whether another account also uses the node. Operators
    /// neither count as an account nor take turns.
    pub(crate) fn record_arrival<A: CallAction>(&self, call: &Call<A>) -> bool {
        if matches!(call.context.caller, Caller::Operator(_)) {
            return false;
        }
        let mut activity = self.activity.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((previous, at)) = activity.latest.replace((call.account(), call.began))
            && previous != call.account()
        {
            activity.other_at = Some(at);
        }
        activity.other_at.is_some_and(|at| call.began < at + ACTIVE_FOR)
    }

    /// Waits until the call may start. The turn lasts until the runtime has run its other ready tasks, so an
    /// account's calls start as fast as the runtime can take them, but do not pile up in its queues.
    pub(crate) async fn await_start<A: CallAction>(&self, call: &Call<A>) -> Result<(), OperationError> {
        if let Some(_turn) = self.starts.take(call).await? {
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Waits for a turn to compute the items of a batch.
    pub(crate) async fn batch_turn(&self, call: &Call) -> Result<Option<Turn>, OperationError> {
        self.batches.take(call).await
    }
}

/// The right to do one piece of work. Dropping it passes it to the account's next call.
pub struct Turn {
    _permit: OwnedSemaphorePermit,
}

/// The turns of all accounts at one kind of work.
pub(crate) struct Turns {
    /// The kind of work, for errors.
    name: &'static str,
    per_account: usize,
    waiting_max: usize,
    /// Every call that holds or awaits a turn has one strong reference to its account's semaphore.
    accounts: Mutex<HashMap<AccountId, Weak<Semaphore>>>,
}

impl Turns {
    pub(crate) fn new(name: &'static str, per_account: usize, waiting_max: usize) -> Self {
        Self {
            name,
            per_account,
            waiting_max,
            accounts: Mutex::default(),
        }
    }

    /// Waits for one of the account's turns. Returns `None` at once if the call does not share the node.
    ///
    /// # Errors
    /// [`OperationError::Throttled`] if too many of the account's calls are waiting, or a timeout at the
    /// call's deadline.
    pub(crate) async fn take<A: CallAction>(&self, call: &Call<A>) -> Result<Option<Turn>, OperationError> {
        if !call.shares_node {
            return Ok(None);
        }
        let semaphore = self.semaphore_of(call.account());
        if Arc::strong_count(&semaphore) > self.per_account + self.waiting_max {
            return Err(OperationError::Throttled(format!(
                "{}: too many calls of this account are waiting; try again",
                self.name
            )));
        }
        match timeout_at(call.deadline, semaphore.acquire_owned()).await {
            Ok(Ok(permit)) => Ok(Some(Turn { _permit: permit })),
            // The semaphore is never closed.
            _ => Err(OperationError::deadline_exceeded()),
        }
    }

    fn semaphore_of(&self, account: AccountId) -> Arc<Semaphore> {
        let mut accounts = self.accounts.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(semaphore) = accounts.get(&account).and_then(Weak::upgrade) {
            return semaphore;
        }
        accounts.retain(|_, semaphore| semaphore.strong_count() > 0);
        let semaphore = Arc::new(Semaphore::new(self.per_account));
        accounts.insert(account, Arc::downgrade(&semaphore));
        semaphore
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::shared_call;
    use futures_util::FutureExt;
    use std::pin::pin;

    const BUSY: &str = "111122223333";
    const QUIET: &str = "444455556666";

    #[test]
    fn node_is_shared_for_ten_seconds_after_a_call_of_another_account() {
        let scheduler = Scheduler::default();
        let start = Instant::now();
        let arrive = |account, seconds| {
            let mut call = shared_call(account);
            call.began = start + Duration::from_secs(seconds);
            scheduler.record_arrival(&call)
        };
        assert!(!arrive(BUSY, 0));
        assert!(!arrive(BUSY, 1));
        assert!(arrive(QUIET, 2));
        assert!(arrive(BUSY, 11));
        assert!(!arrive(BUSY, 12));
        assert!(!arrive(QUIET, 22));
    }

    #[tokio::test]
    async fn call_waits_only_for_the_turns_of_its_own_account() {
        let turns = Turns::new("test", 1, 1);
        let (busy, quiet) = (shared_call(BUSY), shared_call(QUIET));
        let held = turns.take(&busy).now_or_never();
        let mut waiting = pin!(turns.take(&busy));
        assert!(waiting.as_mut().now_or_never().is_none());
        let beyond_the_queue = turns.take(&busy).now_or_never();
        assert!(matches!(
            beyond_the_queue,
            Some(Err(OperationError::Throttled(_)))
        ));
        assert!(matches!(turns.take(&quiet).now_or_never(), Some(Ok(Some(_)))));
        drop(held);
        assert!(matches!(waiting.now_or_never(), Some(Ok(Some(_)))));
    }

    #[test]
    fn account_that_has_the_node_to_itself_never_waits() {
        let mut call = shared_call(BUSY);
        call.shares_node = false;
        let taken = Turns::new("test", 0, 0).take(&call).now_or_never();
        assert!(matches!(taken, Some(Ok(None))));
    }

    #[tokio::test]
    async fn accounts_without_calls_are_forgotten() {
        let turns = Turns::new("test", 1, 1);
        for account in [BUSY, QUIET] {
            turns.take(&shared_call(account)).now_or_never();
        }
        assert_eq!(turns.accounts.lock().unwrap().len(), 1);
    }

    #[tokio::test]
    async fn call_starts_before_the_backlog_of_another_account() {
        let scheduler = Arc::new(Scheduler::default());
        let started = Arc::new(Mutex::new(Vec::new()));
        let mut calls = tokio::task::JoinSet::new();
        let backlog = 20 * *PROCESSORS_PER_ACCOUNT;
        for account in std::iter::repeat_n(BUSY, backlog).chain([QUIET]) {
            let (scheduler, started) = (Arc::clone(&scheduler), Arc::clone(&started));
            calls.spawn(async move {
                scheduler.await_start(&shared_call(account)).await.unwrap();
                started.lock().unwrap().push(account);
            });
        }
        calls.join_all().await;
        let position = started
            .lock()
            .unwrap()
            .iter()
            .position(|account| *account == QUIET);
        assert!(position.unwrap() < backlog / 2, "{position:?} of {backlog}");
    }
}
