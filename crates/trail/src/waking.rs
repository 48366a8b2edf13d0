//! Wakes the calls whose records are durable. On a busy node, syncs and wake-ups cost more than the records
//! themselves, so both are batched.

use crate::WriteError;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::sync::oneshot::Sender;

/// A shorter delay than this, in microseconds, does not indicate busy processors.
const BUSY_US: u32 = 300;

/// The longest time that the writer waits for more records, in microseconds.
const GATHER_US_MAX: u32 = 2_000;

/// The channel of a call that waits for its record.
pub(crate) type Completion = Sender<Result<(), WriteError>>;

/// Wakes groups of calls, and measures how long they wait for a processor afterwards.
pub(crate) struct Waker {
    runtime: Handle,
    waited_us: Arc<AtomicU32>,
}

impl Waker {
    pub(crate) fn new(runtime: Handle) -> Self {
        let waited_us = Arc::default();
        Self { runtime, waited_us }
    }

    /// Waits for more records for as long as recent groups waited for a processor. Does not wait on an idle
    /// machine.
    pub(crate) fn wait_for_more(&self) {
        let waited_us = self.waited_us.load(Ordering::Relaxed);
        if waited_us >= BUSY_US {
            std::thread::sleep(Duration::from_micros(waited_us.into()));
        }
    }

    /// Wakes all calls from one task, where a wake-up needs no system call. That task cannot be one of the
    /// calls, because a call may be cancelled.
    pub(crate) fn wake_all(&self, group: Vec<Completion>, outcome: Result<(), WriteError>) {
        let (since, usual_us) = (Instant::now(), Arc::clone(&self.waited_us));
        self.runtime.spawn(async move {
            for call in group {
                drop(call.send(outcome.clone()));
            }
            // This task runs after the woken calls, so it measures their delay.
            tokio::spawn(async move {
                let waited_us = u32::try_from(since.elapsed().as_micros()).unwrap_or(u32::MAX);
                let sum = 7 * usual_us.load(Ordering::Relaxed) + waited_us.min(GATHER_US_MAX);
                usual_us.store(sum / 8, Ordering::Relaxed);
            });
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn call_is_woken_even_if_others_were_cancelled() {
        for runs in 0..4 {
            let (group, mut waiting): (Vec<_>, Vec<_>) =
                (0..4).map(|_| tokio::sync::oneshot::channel()).unzip();
            let one = waiting.remove(runs);
            waiting.remove(0);
            Waker::new(Handle::current()).wake_all(group, Err(WriteError::Overloaded));
            let told = tokio::time::timeout(Duration::from_secs(30), one).await;
            assert_eq!(told, Ok(Ok(Err(WriteError::Overloaded))));
        }
    }
}
