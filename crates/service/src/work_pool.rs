//! Thread pools with bounded queues for RSA work, which is too slow for the async runtime. Generating a key
//! can take seconds of processor time, and a private-key operation milliseconds.

mod worker;

use crate::call::Call;
use crate::fairness::{PROCESSORS_PER_ACCOUNT, Turns, processors};
use kms_domain::KmsError;
use kms_platform::errors::OperationError;
use std::sync::mpsc::{SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Mutex, OnceLock};
use tokio::sync::oneshot;
use worker::{Job, Length, run_worker};

/// The size of a pool and of its queue.
#[derive(Debug, Clone, Copy)]
pub struct Bounds {
    /// The name of the threads, which also appears in errors.
    name: &'static str,
    threads: Threads,
    /// The most calls that may wait for a thread. Further calls are throttled.
    waiting_max: usize,
    /// The nice(2) increment of the threads.
    nice: i32,
}

/// The number of threads in a pool.
#[derive(Debug, Clone, Copy)]
enum Threads {
    /// One for each processor.
    Processors,
    /// One for every two processors, so that other calls still get processor time.
    HalfOfProcessors,
    /// A single thread.
    One,
}

impl Threads {
    fn count(self) -> usize {
        match self {
            Self::Processors => processors(),
            Self::HalfOfProcessors => processors().div_ceil(2),
            Self::One => 1,
        }
    }
}

/// Generating RSA keys for waiting callers. At a lower priority, these threads would get too little processor
/// time on a busy machine to meet a deadline.
pub(crate) const GENERATION: Bounds = Bounds {
    name: "rsa-generation",
    threads: Threads::HalfOfProcessors,
    waiting_max: 16,
    nice: 0,
};

/// Generating RSA keys that no caller is waiting for.
pub(crate) const SPARE_GENERATION: Bounds = Bounds {
    name: "rsa-spares",
    threads: Threads::One,
    waiting_max: 4,
    nice: 15,
};

/// RSA private-key operations, including those that unwrap imported material.
pub(crate) const PRIVATE_OPERATIONS: Bounds = Bounds {
    name: "rsa-private",
    threads: Threads::Processors,
    waiting_max: 1_024,
    nice: 0,
};

/// The pools that generate RSA keys for waiting callers. A 2048-bit key takes a fraction of a second, so it
/// has its own pool and never waits behind a larger key, which can exceed a call's deadline.
pub struct GenerationPools {
    small: WorkPool,
    large: WorkPool,
}

impl Default for GenerationPools {
    fn default() -> Self {
        Self {
            small: WorkPool::new(GENERATION),
            large: WorkPool::new(GENERATION),
        }
    }
}

impl GenerationPools {
    /// Returns the pool for keys of one size.
    pub const fn select(&self, is_2048_bits: bool) -> &WorkPool {
        if is_2048_bits { &self.small } else { &self.large }
    }
}

/// Threads that do one kind of work. They start when the first job arrives.
pub struct WorkPool {
    bounds: Bounds,
    turns: Turns,
    queue: OnceLock<SyncSender<Job>>,
}

impl WorkPool {
    /// Creates a pool without starting its threads.
    pub fn new(bounds: Bounds) -> Self {
        let per_account = bounds.threads.count().min(*PROCESSORS_PER_ACCOUNT);
        Self {
            bounds,
            turns: Turns::new(bounds.name, per_account, bounds.waiting_max),
            queue: OnceLock::new(),
        }
    }

    /// Runs `work` on one of the threads, unless the call is cancelled while it is queued.
    ///
    /// # Errors
    /// [`OperationError::Throttled`] if the queue is full, [`OperationError::Timeout`] after the call's
    /// deadline, or an internal error if the work panics.
    pub async fn run<T: Send + 'static>(
        &self,
        call: &Call,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, OperationError> {
        self.run_or_keep(call, work, drop).await
    }

    /// Like [`WorkPool::run`], for work that takes a few milliseconds at most. While more such work is
    /// waiting, results are returned in groups.
    pub(crate) async fn run_brief<T: Send + 'static>(
        &self,
        call: &Call,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, OperationError> {
        self.submit(call, Length::Brief, work, drop).await
    }

    /// Like [`WorkPool::run`], but passes a result that is ready after the deadline to `keep`.
    pub(crate) async fn run_or_keep<T: Send + 'static>(
        &self,
        call: &Call,
        work: impl FnOnce() -> T + Send + 'static,
        keep: impl FnOnce(T) + Send + 'static,
    ) -> Result<T, OperationError> {
        self.submit(call, Length::Long, work, keep).await
    }

    async fn submit<T: Send + 'static>(
        &self,
        call: &Call,
        length: Length,
        work: impl FnOnce() -> T + Send + 'static,
        keep: impl FnOnce(T) + Send + 'static,
    ) -> Result<T, OperationError> {
        let (answer, done) = oneshot::channel();
        let turn = self.turns.take(call).await?;
        self.enqueue(Job {
            length,
            work: Box::new(move || {
                // The job has the turn, because it keeps running if its call is cancelled.
                let _turn = turn;
                let result = (!answer.is_closed()).then(work)?;
                Some(Box::new(move || answer.send(result).unwrap_or_else(keep)))
            }),
        })?;
        match tokio::time::timeout_at(call.deadline, done).await {
            Ok(Ok(done)) => Ok(done),
            // The worker thread has logged the panic.
            Ok(Err(_)) => Err(KmsError::Internal(format!("{}: the work failed", self.bounds.name)).into()),
            Err(_) => Err(OperationError::Timeout(format!(
                "{}: the work did not finish before the call's deadline; try again",
                self.bounds.name
            ))),
        }
    }

    /// Queues `work` without waiting for its result.
    ///
    /// # Errors
    /// [`OperationError::Throttled`] if the queue is full.
    pub(crate) fn try_enqueue(&self, work: Box<dyn FnOnce() + Send>) -> Result<(), OperationError> {
        self.enqueue(Job {
            length: Length::Long,
            work: Box::new(move || {
                work();
                None
            }),
        })
    }

    fn enqueue(&self, job: Job) -> Result<(), OperationError> {
        let name = self.bounds.name;
        let queue = self.queue.get_or_init(|| start_threads(self.bounds));
        queue.try_send(job).map_err(|refused| match refused {
            TrySendError::Full(_) => {
                OperationError::Throttled(format!("{name}: too many calls are waiting; try again"))
            }
            TrySendError::Disconnected(_) => {
                OperationError::Unavailable(format!("{name}: the worker threads have stopped"))
            }
        })
    }
}

fn start_threads(bounds: Bounds) -> SyncSender<Job> {
    let (queue, waiting) = sync_channel::<Job>(bounds.waiting_max);
    let waiting = Arc::new(Mutex::new(waiting));
    for _ in 0..bounds.threads.count() {
        let waiting = Arc::clone(&waiting);
        let started = std::thread::Builder::new()
            .name(bounds.name.into())
            .spawn(move || {
                lower_priority(bounds);
                run_worker(bounds.name, &waiting, worker::HOLD_MAX);
            });
        if let Err(error) = started {
            tracing::error!(%error, pool = bounds.name, "cannot start a worker thread");
        }
    }
    queue
}

fn lower_priority(bounds: Bounds) {
    // On Linux, nice(2) affects only the calling thread.
    if let Err(error) = rustix::process::nice(bounds.nice) {
        tracing::warn!(%error, pool = bounds.name, "cannot lower the priority of a worker thread");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{
        LONG_WAIT, {self},
    };
    use kms_domain::Operation;
    use std::sync::mpsc;
    use std::time::Duration;

    fn call(allowed: Duration) -> Call {
        testing::call(Operation::CreateKey, allowed)
    }

    #[tokio::test]
    async fn result_is_returned_to_the_caller() {
        let made = WorkPool::new(GENERATION).run(&call(LONG_WAIT), || 7).await;
        assert_eq!(made, Ok(7));
    }

    #[tokio::test]
    async fn work_for_a_waiting_caller_runs_at_normal_priority() {
        let priority = || rustix::process::getpriority_process(None).expect("a thread has a priority");
        for bounds in [GENERATION, PRIVATE_OPERATIONS] {
            let found = WorkPool::new(bounds).run(&call(LONG_WAIT), priority).await;
            assert_eq!(found, Ok(priority()), "{}", bounds.name);
        }
    }

    #[tokio::test]
    async fn small_key_does_not_wait_behind_large_ones() {
        let pools = GenerationPools::default();
        let mut gates = Vec::new();
        for _ in 0..=GENERATION.threads.count() {
            let (gate, closed) = mpsc::channel::<()>();
            gates.push(gate);
            pools
                .select(false)
                .try_enqueue(Box::new(move || {
                    let _ = closed.recv();
                }))
                .expect("the queue has space");
        }
        assert_eq!(pools.select(true).run(&call(LONG_WAIT), || 7).await, Ok(7));
    }

    /// Calls that occupy a pool until they are released.
    struct BlockedCalls {
        gates: Vec<mpsc::Sender<()>>,
        calls: Vec<tokio::task::JoinHandle<Result<(), OperationError>>>,
    }

    impl BlockedCalls {
        /// Occupies every thread.
        async fn threads(pool: &Arc<WorkPool>) -> Self {
            let mut held = Self {
                gates: Vec::new(),
                calls: Vec::new(),
            };
            for _ in 0..GENERATION.threads.count() {
                held.add(pool).await.expect("a thread takes it");
            }
            held
        }

        /// Adds a call. The returned channel signals when its work starts.
        fn add(&mut self, pool: &Arc<WorkPool>) -> oneshot::Receiver<()> {
            let (open, gate) = mpsc::channel::<()>();
            let (begun, has_begun) = oneshot::channel();
            self.gates.push(open);
            let pool = Arc::clone(pool);
            self.calls.push(tokio::spawn(async move {
                let hold = move || {
                    let _ = begun.send(());
                    let _ = gate.recv();
                };
                pool.run(&call(LONG_WAIT), hold).await
            }));
            has_begun
        }

        async fn release(self) {
            drop(self.gates);
            for waiting in self.calls {
                assert_eq!(waiting.await.expect("no panic"), Ok(()));
            }
        }
    }

    #[tokio::test]
    async fn full_queue_throttles_until_it_drains() {
        let pool = Arc::new(WorkPool::new(GENERATION));
        let mut held = BlockedCalls::threads(&pool).await;
        for _ in 0..GENERATION.waiting_max {
            held.add(&pool);
            tokio::task::yield_now().await;
        }
        let refused = pool.run(&call(LONG_WAIT), || ()).await;
        assert!(
            matches!(refused, Err(OperationError::Throttled(_))),
            "{refused:?}"
        );
        held.release().await;
        assert_eq!(pool.run(&call(LONG_WAIT), || 1).await, Ok(1));
    }

    #[tokio::test]
    async fn backlog_of_one_account_does_not_fill_the_queue() {
        let pool = Arc::new(WorkPool::new(GENERATION));
        let held = BlockedCalls::threads(&pool).await;
        let mut calls = tokio::task::JoinSet::new();
        let backlog = GENERATION.waiting_max;
        for account in std::iter::repeat_n("111122223333", backlog).chain(["444455556666"]) {
            let pool = Arc::clone(&pool);
            calls.spawn(async move { pool.run(&testing::shared_call(account), || ()).await });
            tokio::task::yield_now().await;
        }
        held.release().await;
        assert_eq!(calls.join_all().await, vec![Ok(()); backlog + 1]);
    }

    #[tokio::test]
    async fn panic_fails_only_its_own_call() {
        let pool = WorkPool::new(GENERATION);
        for _ in 0..=GENERATION.threads.count() {
            let failed = pool.run(&call(LONG_WAIT), || panic!("a test of panics")).await;
            let failed: Result<(), OperationError> = failed;
            assert!(
                matches!(failed, Err(OperationError::Kms(KmsError::Internal(_)))),
                "{failed:?}"
            );
        }
        assert_eq!(pool.run(&call(LONG_WAIT), || 1).await, Ok(1));
    }

    #[tokio::test]
    async fn cancelled_work_is_not_started() {
        let pool = Arc::new(WorkPool::new(GENERATION));
        let held = BlockedCalls::threads(&pool).await;
        let (begun, has_begun) = mpsc::channel();
        let late = pool
            .run(&call(Duration::from_millis(1)), move || begun.send(()).is_ok())
            .await;
        assert!(matches!(late, Err(OperationError::Timeout(_))), "{late:?}");
        held.release().await;
        assert_eq!(pool.run(&call(LONG_WAIT), || ()).await, Ok(()));
        assert!(has_begun.try_recv().is_err());
    }
}
