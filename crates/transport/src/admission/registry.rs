//! Tracks the connections of one listener, and chooses which to evict. It takes the time as an argument.

use super::Capacity;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// One slot in this many serves HTTP callers in turn, so that a listener that is full of pooled connections
/// still answers everyone. Each turn costs a handshake, so a larger share would lower the rate of a full node.
const ROTATING_ONE_IN: usize = 100;

/// A listener that can hold no more connections divides the grace by this. Otherwise, clients that send one byte
/// and stall could fill it, and have every new connection refused.
const GRACE_DIVISOR_WHEN_FULL: u32 = 8;

/// The socket of a connection.
pub(super) trait Evictable {
    /// Returns whether the client has sent bytes that the node has not read yet.
    fn has_unread_bytes(&self) -> bool;

    /// Closes the socket, and tells the connection's task.
    fn evict(&self);
}

/// How far a connection has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The client has sent nothing, apart from a balancer's header.
    Silent,
    /// The connection waits for a slot.
    Queued,
    /// It has a slot, and the node needs more of its handshake or first request.
    Opening,
    /// The node is handling a request, and is not waiting for its body.
    Working,
    /// A request has been answered without authentication. Nothing that the client sends now protects it, or it
    /// could hold its slot with a stream of invalid requests.
    Anonymous,
    /// The connection is authenticated, and keeps its slot until it closes.
    Kept,
}

struct Entry<S> {
    socket: S,
    stage: Stage,
    /// What was left of the grace when the node last stopped waiting for the client.
    grace: Duration,
    /// When the connection may be evicted. It is set only while the node waits for the client.
    evictable_at: Option<Instant>,
}

/// The open connections of one listener, by number.
pub(super) struct Registry<S> {
    capacity: Capacity,
    next_number: u64,
    entries: BTreeMap<u64, Entry<S>>,
    /// The silent connections that have an `evictable_at`, in its order.
    silent: BTreeSet<(Instant, u64)>,
    /// The same for the connections with a slot.
    slow: BTreeSet<(Instant, u64)>,
    queued: usize,
    kept: usize,
}

impl<S: Evictable> Registry<S> {
    pub(super) fn new(capacity: Capacity) -> Self {
        Self {
            capacity,
            next_number: 0,
            entries: BTreeMap::new(),
            silent: BTreeSet::new(),
            slow: BTreeSet::new(),
            queued: 0,
            kept: 0,
        }
    }

    /// Returns whether there are more connections than slots.
    pub(super) fn is_crowded(&self) -> bool {
        self.entries.len() > self.capacity.slots
    }

    /// Returns whether the listener uses all of its file descriptors.
    pub(super) fn is_full(&self) -> bool {
        self.entries.len() >= self.capacity.slots + self.capacity.waiting
    }

    /// Returns the number of connections that wait for a slot.
    pub(super) fn queued(&self) -> usize {
        self.queued
    }

    /// Adds a new connection and returns its number. Returns `None` if the listener is full and no connection can
    /// be evicted.
    pub(super) fn register(&mut self, socket: S, now: Instant) -> Option<u64> {
        while self.is_full() {
            match self.longest_stalled(now) {
                Some(number) => {
                    self.try_evict(number, now);
                }
                None if self.capacity.grace.is_zero() => self.evict_oldest()?,
                None => return None,
            }
        }

        let number = self.next_number;
        self.next_number += 1;
        let entry = Entry {
            socket,
            stage: Stage::Silent,
            grace: Duration::ZERO,
            evictable_at: Some(now),
        };
        self.insert(number, entry);
        Some(number)
    }

    /// Returns the connection that a full listener should evict first, if any has been stalled for long enough.
    fn longest_stalled(&self, now: Instant) -> Option<u64> {
        let withdrawn = self.capacity.grace - self.capacity.grace / GRACE_DIVISOR_WHEN_FULL;
        let &(at, number) = self.silent.first().into_iter().chain(self.slow.first()).min()?;
        (at <= now + withdrawn).then_some(number)
    }

    /// Evicts the oldest unauthenticated connection, even if the node is working on its request.
    fn evict_oldest(&mut self) -> Option<()> {
        let (&number, entry) = self
            .entries
            .iter()
            .find(|(_, entry)| entry.stage != Stage::Kept)?;
        entry.socket.evict();
        self.remove(number);
        Some(())
    }

    /// Evicts a connection that has used up its grace for each queued one, and returns how many it evicted.
    pub(super) fn evict_for_queue(&mut self, now: Instant) -> usize {
        let mut evicted = 0;
        while evicted < self.queued
            && let Some(&(at, number)) = self.slow.first()
            && at <= now
        {
            if self.try_evict(number, now) {
                evicted += 1;
            }
        }
        evicted
    }

    /// Evicts a connection, unless the node has yet to read what its client has sent.
    fn try_evict(&mut self, number: u64, now: Instant) -> bool {
        let Some(entry) = self.entries.get(&number) else {
            return false;
        };
        if entry.stage != Stage::Anonymous && entry.socket.has_unread_bytes() {
            self.stop_waiting(number, now);
            return false;
        }

        entry.socket.evict();
        self.remove(number);
        true
    }

    /// Records that the node has read everything and needs more from the client.
    pub(super) fn start_waiting(&mut self, number: u64, now: Instant) {
        self.update(number, |entry| {
            if matches!(entry.stage, Stage::Silent | Stage::Opening) && entry.evictable_at.is_none() {
                entry.evictable_at = Some(now + entry.grace);
            }
        });
    }

    /// Records that it is the node's turn. The grace is not renewed, so a trickle of bytes uses it up too.
    pub(super) fn stop_waiting(&mut self, number: u64, now: Instant) {
        self.update(number, |entry| {
            if entry.stage != Stage::Anonymous
                && let Some(at) = entry.evictable_at.take()
            {
                entry.grace = at.saturating_duration_since(now);
            }
        });
    }

    /// Records that the client has spoken, but that no slot is free.
    pub(super) fn enqueue(&mut self, number: u64) {
        self.advance(number, Stage::Queued);
    }

    /// Records that the connection has a slot, with which its grace begins.
    pub(super) fn open(&mut self, number: u64) {
        let grace = self.capacity.grace;
        self.advance(number, Stage::Opening);
        self.update(number, |entry| entry.grace = grace);
    }

    /// Records that a request's headers, or a part of its body, have reached the handler.
    pub(super) fn request_received(&mut self, number: u64, now: Instant) {
        if self.stage(number) == Some(Stage::Opening) {
            self.stop_waiting(number, now);
            self.advance(number, Stage::Working);
        }
    }

    /// Records that the handler needs more of a request's body.
    pub(super) fn body_awaited(&mut self, number: u64, now: Instant) {
        if self.stage(number) == Some(Stage::Working) {
            self.advance(number, Stage::Opening);
            self.start_waiting(number, now);
        }
    }

    /// Records a response to a request that was not authenticated.
    pub(super) fn answered_anonymously(&mut self, number: u64, now: Instant) {
        self.update(number, |entry| {
            if matches!(entry.stage, Stage::Opening | Stage::Working) {
                entry.stage = Stage::Anonymous;
                entry.evictable_at = entry.evictable_at.or(Some(now + entry.grace));
            }
        });
    }

    /// Records a response to an authenticated request. Returns whether the connection may stay open. If not, it
    /// has one of the rotating slots, and the server must close it gracefully.
    pub(super) fn answered_caller(&mut self, number: u64) -> bool {
        let rotating = (self.capacity.slots / ROTATING_ONE_IN).max(1);
        let may_stay = self.stage(number) == Some(Stage::Kept) || self.kept + rotating < self.capacity.slots;
        self.advance(number, if may_stay { Stage::Kept } else { Stage::Working });
        may_stay
    }

    /// Records that a client certificate has authenticated the connection.
    pub(super) fn keep(&mut self, number: u64) {
        self.advance(number, Stage::Kept);
    }

    /// Forgets a connection that has closed. An evicted one is already forgotten.
    pub(super) fn close(&mut self, number: u64) {
        self.remove(number);
    }

    fn stage(&self, number: u64) -> Option<Stage> {
        self.entries.get(&number).map(|entry| entry.stage)
    }

    /// Moves a connection to a stage in which the node is not yet waiting for its client.
    fn advance(&mut self, number: u64, stage: Stage) {
        self.update(number, |entry| {
            entry.stage = stage;
            entry.evictable_at = None;
        });
    }

    /// Changes an entry, and keeps the indexes and counts in step.
    fn update(&mut self, number: u64, change: impl FnOnce(&mut Entry<S>)) {
        if let Some(mut entry) = self.remove(number) {
            change(&mut entry);
            self.insert(number, entry);
        }
    }

    fn insert(&mut self, number: u64, entry: Entry<S>) {
        if let Some(at) = entry.evictable_at {
            self.index_of(entry.stage).insert((at, number));
        }
        self.queued += usize::from(entry.stage == Stage::Queued);
        self.kept += usize::from(entry.stage == Stage::Kept);
        self.entries.insert(number, entry);
    }

    fn remove(&mut self, number: u64) -> Option<Entry<S>> {
        let entry = self.entries.remove(&number)?;
        if let Some(at) = entry.evictable_at {
            self.index_of(entry.stage).remove(&(at, number));
        }
        self.queued -= usize::from(entry.stage == Stage::Queued);
        self.kept -= usize::from(entry.stage == Stage::Kept);
        Some(entry)
    }

    fn index_of(&mut self, stage: Stage) -> &mut BTreeSet<(Instant, u64)> {
        if stage == Stage::Silent {
            &mut self.silent
        } else {
            &mut self.slow
        }
    }
}

#[cfg(test)]
mod tests;
