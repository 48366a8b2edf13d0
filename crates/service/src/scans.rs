//! Runs listings and searches so that they do not delay other calls.
//!
//! A page takes far longer than an Encrypt. While a thread of the async runtime computes one, its other tasks wait,
//! and the runtime may not even poll the network. A scan therefore first hands those tasks to another thread. Scans take
//! turns on half of the processors, and an account queues behind its own calls before it queues with other accounts.
//!
//! Encoding and sending a large page takes about as long again, on the runtime. A turn therefore stays unused for a
//! moment after a scan.

use crate::fairness::{Turn, Turns, processors};
use crate::{Call, CallAction, Service};
use kms_platform::errors::OperationError;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, timeout_at};

/// The most scans of one account that may wait for a turn while other accounts use the node.
const WAITING_SCANS_MAX: usize = 4_096;

/// A turn stays unused for as long as its scan took, up to the end of this range. A shorter scan needs no pause.
const PAUSES: RangeInclusive<Duration> = Duration::from_micros(500)..=Duration::from_millis(5);

pub(crate) struct Scans {
    accounts: Turns,
    running: Arc<Semaphore>,
}

impl Default for Scans {
    fn default() -> Self {
        let at_once = processors().div_ceil(2);
        Self {
            accounts: Turns::new("listings", at_once, WAITING_SCANS_MAX),
            running: Arc::new(Semaphore::new(at_once)),
        }
    }
}

impl Scans {
    pub(crate) async fn turn<A: CallAction>(&self, call: &Call<A>) -> Result<ScanTurn, OperationError> {
        let account = self.accounts.take(call).await?;
        match timeout_at(call.deadline, Arc::clone(&self.running).acquire_owned()).await {
            Ok(Ok(running)) => Ok(ScanTurn {
                _account: account,
                running: Arc::new(running),
            }),
            // The semaphore is never closed.
            _ => Err(OperationError::deadline_exceeded()),
        }
    }
}

/// The right to scan. Dropping it passes it on.
pub(crate) struct ScanTurn {
    _account: Option<Turn>,
    /// The task that pauses after a scan shares it.
    running: Arc<OwnedSemaphorePermit>,
}

impl ScanTurn {
    pub(crate) fn run<T>(&self, work: impl FnOnce() -> T) -> T {
        let (result, took) = tokio::task::block_in_place(|| {
            let began = Instant::now();
            (work(), began.elapsed())
        });
        self.pause_after(took);
        result
    }

    /// Keeps the turn unused for a moment after a long scan.
    fn pause_after(&self, took: Duration) {
        if took >= *PAUSES.start() {
            let running = Arc::clone(&self.running);
            tokio::spawn(async move {
                sleep(took.min(*PAUSES.end())).await;
                drop(running);
            });
        }
    }
}

impl Service {
    /// Waits for a turn, and runs `work`, which examines many rows. Other scans wait until it returns, so a long
    /// one should consist of several calls. [`Service::read`] does this itself for a [listing](CallAction::is_listing).
    ///
    /// # Errors
    /// [`OperationError::Throttled`] if too many of the account's scans are waiting, or a timeout at the call's deadline.
    pub async fn scan<A: CallAction, T>(
        &self,
        call: &Call<A>,
        work: impl FnOnce() -> T,
    ) -> Result<T, OperationError> {
        Ok(self.scans.turn(call).await?.run(work))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{LONG_WAIT, call, shared_call};
    use futures_util::FutureExt;
    use kms_domain::Operation;
    use std::pin::pin;

    async fn take_every_turn(scans: &Scans, call: &Call) -> Vec<ScanTurn> {
        let mut turns = Vec::new();
        while scans.running.available_permits() > 0 {
            turns.push(scans.turn(call).await.unwrap());
        }
        turns
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_while_a_scan_blocks_the_only_worker() {
        let scan = tokio::spawn(async {
            let (sender, receiver) = std::sync::mpsc::channel();
            let scans = Scans::default();
            let turn = scans.turn(&call(Operation::ListKeys, LONG_WAIT)).await.unwrap();
            tokio::spawn(async move { sender.send(()) });
            turn.run(|| receiver.recv_timeout(LONG_WAIT))
        });
        assert_eq!(scan.await.unwrap(), Ok(()));
    }

    #[tokio::test]
    async fn scan_of_another_account_passes_a_backlog() {
        let (scans, busy, other) = (
            Scans::default(),
            shared_call("111122223333"),
            shared_call("444455556666"),
        );
        let mut held = take_every_turn(&scans, &busy).await;
        let (mut backlog, mut later) = (pin!(scans.turn(&busy)), pin!(scans.turn(&other)));
        assert!((&mut backlog).now_or_never().is_none());
        assert!((&mut later).now_or_never().is_none());
        held.pop();
        assert!((&mut backlog).now_or_never().is_none());
        assert!(later.await.is_ok());
    }

    #[tokio::test]
    async fn waiting_scan_ends_at_its_deadline() {
        let scans = Scans::default();
        let _held = take_every_turn(&scans, &call(Operation::ListKeys, LONG_WAIT)).await;
        let late = call(Operation::ListKeys, Duration::from_millis(1));
        assert_eq!(
            scans.turn(&late).await.err(),
            Some(OperationError::deadline_exceeded())
        );
    }
}
