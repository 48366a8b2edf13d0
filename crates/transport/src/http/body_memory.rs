//! Limits the total memory of request bodies.
//!
//! An HTTP sender is not authenticated until its body is complete, so an incomplete body must never block
//! another request. When memory is full, the oldest incomplete body is evicted.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio_util::sync::CancellationToken;

/// A memory pool of `bytes_max` bytes for request bodies.
pub(crate) struct BodyMemory {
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
pub(crate) struct Reservation {
    bytes: usize,
    /// The body's key in [`Usage::arriving`], unless the body is protected from eviction.
    arrival: Option<u64>,
    memory: Arc<BodyMemory>,
}

impl BodyMemory {
    pub(crate) fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self {
            bytes_max,
            usage: Mutex::default(),
        })
    }

    /// Reserves `bytes` for a new body, evicting incomplete bodies if needed. Returns `None` if complete
    /// bodies leave too little memory.
    pub(crate) fn reserve(self: &Arc<Self>, bytes: usize) -> Option<Reservation> {
        let mut usage = self.usage();
        while usage.bytes.saturating_add(bytes) > self.bytes_max {
            let (_, oldest) = usage.arriving.pop_first()?;
            usage.bytes -= oldest.bytes;
            oldest.evicted.cancel();
        }
        usage.bytes += bytes;
        Some(Reservation {
            bytes,
            arrival: None,
            memory: Arc::clone(self),
        })
    }

    fn usage(&self) -> MutexGuard<'_, Usage> {
        self.usage.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Reservation {
    /// Lets newer bodies evict this one. Call it before waiting for the rest of the body. The returned token
    /// is cancelled on eviction.
    pub(crate) fn allow_eviction(&mut self) -> CancellationToken {
        let evicted = CancellationToken::new();
        let arriving = Arriving {
            bytes: self.bytes,
            evicted: evicted.clone(),
        };
        let mut usage = self.memory.usage();
        let number = usage.next;
        usage.next += 1;
        usage.arriving.insert(number, arriving);
        self.arrival = Some(number);
        evicted
    }

    /// Marks the body as complete, which protects it from eviction. Returns false if it was already evicted.
    pub(super) fn complete(&mut self) -> bool {
        self.arrival
            .take_if(|number| self.memory.usage().arriving.remove(number).is_some());
        self.arrival.is_none()
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        // The memory of an evicted body was freed at eviction.
        if self.complete() {
            self.memory.usage().bytes -= self.bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn incomplete(memory: &Arc<BodyMemory>, bytes: usize) -> (Reservation, CancellationToken) {
        let mut reservation = memory.reserve(bytes).unwrap();
        let evicted = reservation.allow_eviction();
        (reservation, evicted)
    }

    #[test]
    fn oldest_incomplete_body_is_evicted_when_memory_is_full() {
        let memory = BodyMemory::new(10);
        let (mut first, first_evicted) = incomplete(&memory, 4);
        let (mut second, second_evicted) = incomplete(&memory, 4);
        let (third, third_evicted) = incomplete(&memory, 4);
        assert!(first_evicted.is_cancelled() && !second_evicted.is_cancelled());
        assert!(!first.complete() && second.complete());
        drop(first);
        assert_eq!(memory.usage().bytes, 8);
        // The second body is older than the third, but it is complete and cannot be evicted.
        let fourth = incomplete(&memory, 4);
        assert!(third_evicted.is_cancelled() && !second_evicted.is_cancelled());
        drop((second, third, fourth));
        assert_eq!(memory.usage().bytes, 0);
        assert!(memory.usage().arriving.is_empty());
    }

    #[test]
    fn reservation_fails_while_complete_bodies_fill_the_memory() {
        let memory = BodyMemory::new(10);
        let whole = memory.reserve(10).unwrap();
        assert!(memory.reserve(1).is_none());
        drop(whole);
        assert!(memory.reserve(10).is_some());
        assert!(memory.reserve(11).is_none());
    }
}
