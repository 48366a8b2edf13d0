//! The memory that bodies of all callers may take together. Until a body is whole, nothing proves who sends it; so one that
//! is still arriving never keeps another out: where there is no room, the one that began first has to go.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio_util::sync::CancellationToken;

/// Memory for so many bytes.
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

/// The place of one body, until it is dropped.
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

    /// A place for a body of so many bytes that begins to arrive. `None` when whole bodies have taken all the room.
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
    /// Returns when this body has to make room for another.
    pub(super) async fn evicted(&self) {
        self.evicted.cancelled().await;
    }

    /// The body has arrived: it stays, unless it had to go already. Whether it stays.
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
        // What had to go has given its room back.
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
        // A whole body stays, although it began before the third.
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
