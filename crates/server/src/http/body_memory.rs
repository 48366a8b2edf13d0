//! Limits the total memory of request bodies.
//!
//! A sender is not authenticated until its body is complete, so an incomplete body must never block another
//! request. When memory is full, the oldest incomplete body is evicted.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio_util::sync::CancellationToken;

/// A memory pool of `bytes_max` bytes for request bodies.
pub(super) struct BodyMemory {
    bytes_max: usize,
    usage: Mutex<Usage>,
}

#[derive(Default)]
struct Usage {
    bytes: usize,
    next: u64,
    arriving: BTreeMap<u64, Arriving>,
}

struct Arriving {
    bytes: usize,
    evicted: CancellationToken,
}

/// The memory reserved for one body. Dropping it frees the memory.
pub(super) struct Reservation {
    number: u64,
    bytes: usize,
    is_complete: bool,
    evicted: CancellationToken,
    memory: Arc<BodyMemory>,
}

impl BodyMemory {
    pub(super) fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self {
            bytes_max,
            usage: Mutex::default(),
        })
    }

    /// Reserves `bytes` for a new body, evicting incomplete bodies if needed. Returns `None` if complete
    /// bodies leave too little memory.
    pub(super) fn reserve(self: &Arc<Self>, bytes: usize) -> Option<Reservation> {
        let mut usage = self.usage();
        while usage.bytes.saturating_add(bytes) > self.bytes_max {
            let (_, oldest) = usage.arriving.pop_first()?;
            usage.bytes -= oldest.bytes;
            oldest.evicted.cancel();
        }
        let (number, evicted) = (usage.next, CancellationToken::new());
        usage.next += 1;
        usage.bytes += bytes;
        let arriving = Arriving {
            bytes,
            evicted: evicted.clone(),
        };
        usage.arriving.insert(number, arriving);
        drop(usage);
        Some(Reservation {
            number,
            bytes,
            is_complete: false,
            evicted,
            memory: Arc::clone(self),
        })
    }

    fn usage(&self) -> MutexGuard<'_, Usage> {
        self.usage.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Reservation {
    /// Resolves when this body is evicted.
    pub(super) async fn evicted(&self) {
        self.evicted.cancelled().await;
    }

    /// Marks the body as complete, which protects it from eviction. Returns false if it was already evicted.
    pub(super) fn complete(&mut self) -> bool {
        if self.memory.usage().arriving.remove(&self.number).is_some() {
            self.is_complete = true;
        }
        self.is_complete
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut usage = self.memory.usage();
        // The memory of an evicted body was freed at eviction.
        if usage.arriving.remove(&self.number).is_some() || self.is_complete {
            usage.bytes -= self.bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oldest_incomplete_body_is_evicted_when_memory_is_full() {
        let memory = BodyMemory::new(10);
        let mut first = memory.reserve(4).unwrap();
        let mut second = memory.reserve(4).unwrap();
        let third = memory.reserve(4).unwrap();
        assert!(first.evicted.is_cancelled() && !second.evicted.is_cancelled());
        assert!(!first.complete() && second.complete());
        drop(first);
        assert_eq!(memory.usage().bytes, 8);
        // The second body is older than the third, but it is complete and cannot be evicted.
        let fourth = memory.reserve(4).unwrap();
        assert!(third.evicted.is_cancelled() && !second.evicted.is_cancelled());
        drop((second, third, fourth));
        assert_eq!(memory.usage().bytes, 0);
        assert!(memory.usage().arriving.is_empty());
    }

    #[test]
    fn reservation_fails_while_complete_bodies_fill_the_memory() {
        let memory = BodyMemory::new(10);
        let mut whole = memory.reserve(10).unwrap();
        assert!(whole.complete());
        assert!(memory.reserve(1).is_none());
        drop(whole);
        assert!(memory.reserve(10).is_some());
        assert!(memory.reserve(11).is_none());
    }
}
