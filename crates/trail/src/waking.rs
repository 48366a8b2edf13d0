//! Telling calls that their records are written. On a busy node syncs and wake-ups cost more than the records do, so that there are to be few.

use crate::Unwritten;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::sync::oneshot::Sender;

/// Below this it was no lack of processors that kept a group waiting.
const BUSY_US: u32 = 300;

/// The longest that records are left to gather.
const GATHER_US_MAX: u32 = 2_000;

/// Who waits for a record.
pub(crate) type Waiting = Sender<Result<(), Unwritten>>;

/// Knows how long a group usually waits for a processor once it is written.
pub(crate) struct Waking {
    runtime: Handle,
    waited_us: Arc<AtomicU32>,
}

impl Waking {
    pub(crate) fn new(runtime: Handle) -> Self {
        let waited_us = Arc::default();
        Self { runtime, waited_us }
    }

    /// Lets more records come for as long as those before them were kept waiting by other work; so not at all where processors are free.
    pub(crate) fn let_gather(&self) {
        let waited_us = self.waited_us.load(Ordering::Relaxed);
        if waited_us >= BUSY_US {
            std::thread::sleep(Duration::from_micros(waited_us.into()));
        }
    }

    /// One task wakes all: from there it costs no call of the operating system. None of the calls can do that, since it may never run again.
    pub(crate) fn tell_all(&self, group: Vec<Waiting>, outcome: Result<(), Unwritten>) {
        let (since, usual_us) = (Instant::now(), Arc::clone(&self.waited_us));
        self.runtime.spawn(async move {
            for call in group {
                drop(call.send(outcome.clone()));
            }
            // Runs after them.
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
    async fn each_of_a_group_is_told_although_the_others_have_left_or_never_run() {
        for runs in 0..4 {
            let (group, mut waiting): (Vec<_>, Vec<_>) =
                (0..4).map(|_| tokio::sync::oneshot::channel()).unzip();
            let one = waiting.remove(runs);
            waiting.remove(0);
            Waking::new(Handle::current()).tell_all(group, Err(Unwritten::Overloaded));
            let told = tokio::time::timeout(Duration::from_secs(30), one).await;
            assert_eq!(told, Ok(Ok(Err(Unwritten::Overloaded))));
        }
    }
}
