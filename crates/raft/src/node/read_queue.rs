//! The queue of callers that wait for a read index. They are taken out and served in batches.

use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use crate::error::ReadError;

/// A caller that waits for a read index.
pub(super) struct Waiter {
    pub(super) deadline: Instant,
    pub(super) answer: oneshot::Sender<Result<u64, ReadError>>,
}

/// Why a caller could not join the queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum JoinError {
    /// The queue is at its limit.
    Full,
    /// The node is shutting down.
    Closed,
}

/// The waiting callers.
pub(super) struct ReadQueue {
    waiting: Mutex<Waiting>,
    /// Notified when the first caller of a batch arrives.
    arrived: Notify,
}

struct Waiting {
    waiting_max: usize,
    waiters: Vec<Waiter>,
    closed: bool,
}

impl ReadQueue {
    /// Creates a queue for at most `waiting_max` callers.
    pub(super) fn new(waiting_max: usize) -> Self {
        Self {
            waiting: Mutex::new(Waiting {
                waiting_max,
                waiters: Vec::new(),
                closed: false,
            }),
            arrived: Notify::new(),
        }
    }

    /// Adds a caller to the next batch.
    pub(super) fn join(&self, waiter: Waiter) -> Result<(), JoinError> {
        let mut waiting = self.lock();
        if waiting.closed {
            return Err(JoinError::Closed);
        }
        if waiting.waiters.len() >= waiting.waiting_max {
            return Err(JoinError::Full);
        }
        waiting.waiters.push(waiter);
        let is_first = waiting.waiters.len() == 1;
        drop(waiting);
        if is_first {
            self.arrived.notify_one();
        }
        Ok(())
    }

    /// Waits until the queue is not empty, then removes and returns all its callers.
    pub(super) async fn take(&self) -> Vec<Waiter> {
        loop {
            let waiters = std::mem::take(&mut self.lock().waiters);
            if !waiters.is_empty() {
                return waiters;
            }
            self.arrived.notified().await;
        }
    }

    /// Drops all waiting callers and rejects future ones.
    pub(super) fn close(&self) {
        let mut waiting = self.lock();
        waiting.closed = true;
        waiting.waiters.clear();
    }

    /// Changes the queue's limit.
    #[cfg(test)]
    pub(super) fn set_waiting_max_for_test(&self, waiting_max: usize) {
        self.lock().waiting_max = waiting_max;
    }

    fn lock(&self) -> MutexGuard<'_, Waiting> {
        // No code panics while holding the lock.
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use std::time::Duration;

    fn waiter() -> (Waiter, oneshot::Receiver<Result<u64, ReadError>>) {
        let (answer, receiver) = oneshot::channel();
        let deadline = Instant::now() + Duration::from_secs(5);
        (Waiter { deadline, answer }, receiver)
    }

    #[tokio::test]
    async fn take_returns_current_waiters_and_later_ones_go_next() {
        let queue = Arc::new(ReadQueue::new(100));
        for count in [1, 40, 2] {
            for _ in 0..count {
                queue.join(waiter().0).unwrap();
            }
            assert_eq!(queue.take().await.len(), count);
        }
        let taking = {
            let queue = Arc::clone(&queue);
            tokio::spawn(async move { queue.take().await.len() })
        };
        tokio::task::yield_now().await;
        queue.join(waiter().0).unwrap();
        let taken = tokio::time::timeout(Duration::from_secs(20), taking).await;
        assert_eq!(taken.unwrap().unwrap(), 1);
    }

    #[tokio::test]
    async fn full_or_closed_queue_rejects_immediately() {
        let queue = ReadQueue::new(1);
        let (first, receiver) = waiter();
        queue.join(first).unwrap();
        assert_eq!(queue.join(waiter().0), Err(JoinError::Full));
        queue.close();
        assert_eq!(queue.join(waiter().0), Err(JoinError::Closed));
        assert!(receiver.await.is_err(), "closing drops the waiters");
    }
}
