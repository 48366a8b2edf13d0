//! Fair scheduling between accounts.
//!
//! The async runtime and the thread pools serve their queues in order, so a call would wait behind everything
//! that another account has sent before it. Two rules apply while several accounts use a node:
//!
//! - Each account has only a few *turns* at long computations, and its further calls wait in a queue of its
//!   own. A call holds no turn while it waits for the disk or a key store.
//! - The calls of a *busy* account pause briefly while a call of an account that is not busy is in progress.

use crate::{Call, CallAction};
use kms_authz::Caller;
use kms_domain::vocabulary::AccountId;
use kms_platform::errors::OperationError;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

/// How long an account counts as a user of the node after its last call.
const ACTIVE_FOR: Duration = Duration::from_secs(10);

/// The most batches of one account that may wait for a turn. Further ones are throttled.
const WAITING_BATCHES_MAX: usize = 65_536;

/// How long after its arrival a call makes busy accounts pause. A call that takes longer probably waits for a
/// key store or another region, and would not gain from a pause.
const PRECEDENCE_FOR: Duration = Duration::from_millis(4);

/// An account is busy while it has more calls in progress than this.
static QUIET_CALLS_MAX: LazyLock<usize> = LazyLock::new(|| 8 * processors());

/// The number of processors that one account may occupy while it shares the node: all but one.
pub(crate) static PROCESSORS_PER_ACCOUNT: LazyLock<usize> = LazyLock::new(|| (processors() - 1).max(1));

pub(crate) fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Schedules the work that runs on the async runtime.
pub(crate) struct Scheduler {
    activity: Mutex<Activity>,
    /// Has no entry for an account without calls in progress.
    loads: Mutex<HashMap<AccountId, Load>>,
    quiet_call_ended: Notify,
    batches: Turns,
}

/// The calls of one account that are in progress.
struct Load {
    calls: usize,
    last_began: Instant,
}

impl Load {
    fn is_busy(&self) -> bool {
        self.calls > *QUIET_CALLS_MAX
    }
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
            loads: Mutex::default(),
            quiet_call_ended: Notify::new(),
            batches: Turns::new("batches", *PROCESSORS_PER_ACCOUNT, WAITING_BATCHES_MAX),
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

    /// Counts the call as in progress until the result is dropped. Returns `None` if the call does not share
    /// the node.
    pub(crate) fn begin<A: CallAction>(&self, call: &Call<A>) -> Option<InProgress<'_>> {
        if !call.shares_node {
            return None;
        }
        let mut loads = self.loads();
        let calls = loads.get(&call.account()).map_or(0, |load| load.calls) + 1;
        let last_began = call.began;
        loads.insert(call.account(), Load { calls, last_began });
        Some(InProgress {
            scheduler: self,
            account: call.account(),
        })
    }

    /// Waits for a turn to compute the items of a batch.
    pub(crate) async fn batch_turn(&self, call: &Call) -> Result<Option<Turn>, OperationError> {
        self.batches.take(call).await
    }

    fn loads(&self) -> MutexGuard<'_, HashMap<AccountId, Load>> {
        self.loads.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A call that is in progress on a node that several accounts use.
pub(crate) struct InProgress<'a> {
    scheduler: &'a Scheduler,
    account: AccountId,
}

impl InProgress<'_> {
    /// If the account is busy and another account's call has precedence, pauses until such a call ends or the
    /// precedence expires.
    pub(crate) async fn give_way(&self) {
        // Created first, so that it notices a call that ends after the check.
        let ended = self.scheduler.quiet_call_ended.notified();
        if let Some(until) = self.pause_until() {
            // Both outcomes end the pause.
            let _ = timeout_at(until, ended).await;
        }
    }

    fn pause_until(&self) -> Option<Instant> {
        let loads = self.scheduler.loads();
        loads.get(&self.account).filter(|own| own.is_busy())?;
        let quiet = loads.values().filter(|load| !load.is_busy());
        let until = quiet.map(|load| load.last_began).max()? + PRECEDENCE_FOR;
        (Instant::now() < until).then_some(until)
    }
}

impl Drop for InProgress<'_> {
    fn drop(&mut self) {
        let mut loads = self.scheduler.loads();
        let Some(load) = loads.get_mut(&self.account) else {
            return;
        };
        let was_quiet = !load.is_busy();
        load.calls -= 1;
        if load.calls == 0 {
            loads.remove(&self.account);
        }
        drop(loads);
        if was_quiet {
            self.scheduler.quiet_call_ended.notify_waiters();
        }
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
    use crate::testing::{LONG_WAIT, shared_call};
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

    /// The calls begin in the future, so that their precedence outlasts the test.
    fn begin_calls<'a>(scheduler: &'a Scheduler, account: &str, count: usize) -> Vec<InProgress<'a>> {
        let mut call = shared_call(account);
        call.began += LONG_WAIT;
        (0..count).map(|_| scheduler.begin(&call).unwrap()).collect()
    }

    fn pauses(call: &InProgress<'_>) -> bool {
        call.give_way().now_or_never().is_none()
    }

    #[tokio::test]
    async fn busy_account_pauses_until_the_call_of_a_quiet_one_ends() {
        let scheduler = Scheduler::default();
        let busy = begin_calls(&scheduler, BUSY, *QUIET_CALLS_MAX + 2);
        assert!(!pauses(&busy[0]));
        let quiet = begin_calls(&scheduler, QUIET, 1);
        assert!(!pauses(&quiet[0]));
        let mut pause = pin!(busy[0].give_way());
        assert!(pause.as_mut().now_or_never().is_none());
        drop(begin_calls(&scheduler, BUSY, 1));
        assert!(pause.as_mut().now_or_never().is_none());
        drop(quiet);
        assert!(pause.now_or_never().is_some());
    }

    #[tokio::test]
    async fn slow_call_delays_a_busy_account_only_at_first() {
        let scheduler = Scheduler::default();
        let busy = begin_calls(&scheduler, BUSY, *QUIET_CALLS_MAX + 1);
        let slow = shared_call(QUIET);
        let _in_progress = scheduler.begin(&slow);
        busy[0].give_way().await;
        assert!(slow.began.elapsed() >= PRECEDENCE_FOR);
        assert!(!pauses(&busy[0]));
    }

    #[tokio::test]
    async fn accounts_that_are_both_quiet_or_both_busy_never_pause() {
        for count in [*QUIET_CALLS_MAX, *QUIET_CALLS_MAX + 1] {
            let scheduler = Scheduler::default();
            let calls = [BUSY, QUIET].map(|account| begin_calls(&scheduler, account, count));
            assert!(!calls.iter().flatten().any(pauses), "{count}");
            drop(calls);
            assert!(scheduler.loads().is_empty());
        }
    }
}
