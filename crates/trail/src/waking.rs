//! Telling calls that their records are written. On a busy node syncs and wake-ups cost more than the records do, so that there are to be few.

use crate::Unwritten;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::oneshot::Sender;

/// Below this it was no lack of processors that kept a group waiting.
const BUSY_US: u32 = 300;

/// The longest that records are left to gather.
const GATHER_US_MAX: u32 = 2_000;

/// Knows how long the last call of a group usually waits for a processor once it is written.
#[derive(Default)]
pub(crate) struct Waking {
    waited_us: Arc<AtomicU32>,
}

/// What became of a record. Dropping it wakes the rest of its group: from one task to another that costs no call of the operating system.
pub(crate) struct Written {
    pub(crate) outcome: Result<(), Unwritten>,
    others: Vec<Sender<Self>>,
    /// Goes to the last of the group.
    watch: Option<(Instant, Arc<AtomicU32>)>,
}

impl Waking {
    /// Lets more records come for as long as those before them were kept waiting by other work; so not at all where processors are free.
    pub(crate) fn let_gather(&self) {
        let waited_us = self.waited_us.load(Ordering::Relaxed);
        if waited_us >= BUSY_US {
            std::thread::sleep(Duration::from_micros(waited_us.into()));
        }
    }

    pub(crate) fn tell_all(&self, mut others: Vec<Sender<Written>>, outcome: Result<(), Unwritten>) {
        if let Some(first) = others.pop() {
            let watch = Some((Instant::now(), Arc::clone(&self.waited_us)));
            // If that one is gone, it is dropped here.
            drop(first.send(Written {
                outcome,
                others,
                watch,
            }));
        }
    }
}

impl Written {
    fn alone(outcome: &Result<(), Unwritten>) -> Self {
        Self {
            outcome: outcome.clone(),
            others: Vec::new(),
            watch: None,
        }
    }

    pub(crate) fn tell(to: Sender<Self>, outcome: &Result<(), Unwritten>) {
        drop(to.send(Self::alone(outcome)));
    }
}

impl Drop for Written {
    fn drop(&mut self) {
        if let Some(last) = self.others.pop() {
            for other in self.others.drain(..) {
                Self::tell(other, &self.outcome);
            }
            let mut written = Self::alone(&self.outcome);
            written.watch = self.watch.take();
            drop(last.send(written));
        } else if let Some((since, usual_us)) = &self.watch {
            let waited_us = u32::try_from(since.elapsed().as_micros()).unwrap_or(u32::MAX);
            let sum = 7 * usual_us.load(Ordering::Relaxed) + waited_us.min(GATHER_US_MAX);
            usual_us.store(sum / 8, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_of_a_group_are_told_whichever_of_them_has_left() {
        for gone in 0..4 {
            let (senders, mut waiting): (Vec<_>, Vec<_>) =
                (0..4).map(|_| tokio::sync::oneshot::channel()).unzip();
            waiting.remove(gone);
            Waking::default().tell_all(senders, Err(Unwritten::Closed));
            for one in waiting.iter_mut().rev() {
                assert_eq!(one.try_recv().unwrap().outcome, Err(Unwritten::Closed));
            }
        }
    }
}
