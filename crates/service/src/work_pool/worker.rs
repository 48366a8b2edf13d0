//! The loop of one thread of a pool.
//!
//! While brief jobs are queued, a thread holds their results back and returns them together. The calls then
//! share a wake-up of the runtime, a sync of the audit trail and often a write to the network, which would
//! together cost more than the signature that each call waited for. An idle thread holds nothing back.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::Receiver;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// A thread starts no further job while it holds a result of this age.
pub(super) const HOLD_MAX: Duration = Duration::from_millis(3);

/// Returns the result of a job to its caller.
type Reply = Box<dyn FnOnce()>;

/// One entry of a pool's queue.
pub(super) struct Job {
    pub(super) length: Length,
    /// Returns `None` if no caller is waiting for a result.
    pub(super) work: Box<dyn FnOnce() -> Option<Reply> + Send>,
}

/// How long a job may take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Length {
    /// A few milliseconds at most.
    Brief,
    /// Too long for the results of other jobs to wait for it.
    Long,
}

/// Runs jobs until the pool is dropped.
pub(super) fn run_worker(pool: &str, waiting: &Mutex<Receiver<Job>>, hold_max: Duration) {
    let mut held = Vec::<Reply>::new();
    let mut held_since = Instant::now();
    loop {
        // An idle thread keeps the lock while it waits, so a failure to lock suggests an empty queue.
        let next = waiting.try_lock().ok().and_then(|queue| queue.try_recv().ok());
        let is_brief = next.as_ref().is_some_and(|job| job.length == Length::Brief);
        if !is_brief || held_since.elapsed() >= hold_max {
            for reply in held.drain(..) {
                contain_panic(pool, reply);
            }
        }

        let wait = || waiting.lock().unwrap_or_else(PoisonError::into_inner).recv().ok();
        let Some(job) = next.or_else(wait) else {
            return;
        };

        let reply = contain_panic(pool, job.work).flatten();
        if held.is_empty() {
            held_since = Instant::now();
        }
        held.extend(reply);
    }
}

/// A panic fails only its own call, and the thread continues with the next job.
fn contain_panic<T>(pool: &str, step: impl FnOnce() -> T) -> Option<T> {
    catch_unwind(AssertUnwindSafe(step))
        .inspect_err(|_| tracing::error!(pool, "work panicked"))
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::channel;

    /// Runs queued jobs. Returns the order of events, with a letter for each job: `a` when the first job
    /// runs, and `A` when its result is returned.
    fn events(lengths: &[Length], hold_max: Duration) -> String {
        let ((queue, waiting), (log, logged)) = (channel(), channel());
        for (name, &length) in ('a'..).zip(lengths) {
            let log = log.clone();
            let work = Box::new(move || -> Option<Reply> {
                log.send(name).unwrap();
                Some(Box::new(move || log.send(name.to_ascii_uppercase()).unwrap()))
            });
            queue.send(Job { length, work }).unwrap();
        }
        drop(queue);
        run_worker("test", &Mutex::new(waiting), hold_max);
        logged.try_iter().collect()
    }

    #[test]
    fn results_are_held_only_while_brief_jobs_wait() {
        use Length::{Brief, Long};
        assert_eq!(events(&[Brief, Brief, Brief], Duration::MAX), "abcABC");
        assert_eq!(events(&[Brief, Brief, Long, Long], Duration::MAX), "abABcCdD");
    }

    #[test]
    fn old_result_is_returned_before_the_next_job() {
        assert_eq!(events(&[Length::Brief; 3], Duration::ZERO), "aAbBcC");
    }
}
