//! Limits the number of open connections.
//!
//! Anyone can connect, so a connection without an authenticated request must never block another client. When
//! there are too many such connections, the oldest is evicted. Authenticated connections are not evicted.

use super::listener::count_rejected_connection;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio_util::sync::CancellationToken;

/// One slot in this many is reserved for unauthenticated connections.
const UNAUTHENTICATED_ONE_IN: usize = 4;

/// The open connections of one listener.
pub(super) struct OpenConnections {
    listener: &'static str,
    unauthenticated_max: usize,
    authenticated_max: usize,
    registry: Mutex<Registry>,
}

#[derive(Default)]
struct Registry {
    next: u64,
    unauthenticated: BTreeMap<u64, CancellationToken>,
    authenticated: usize,
}

/// One connection's slot. Dropping it frees the slot.
pub(super) struct OpenConnection {
    number: u64,
    is_protected: AtomicBool,
    evicted: CancellationToken,
    all: Arc<OpenConnections>,
}

impl OpenConnections {
    /// Allows at most `max` connections to the listener with this name.
    pub(super) fn new(listener: &'static str, max: usize) -> Arc<Self> {
        let unauthenticated_max = (max / UNAUTHENTICATED_ONE_IN).max(1);
        Arc::new(Self {
            listener,
            unauthenticated_max,
            authenticated_max: max.saturating_sub(unauthenticated_max),
            registry: Mutex::default(),
        })
    }

    /// Registers a new, unauthenticated connection, and evicts the oldest such connection if there are too
    /// many.
    pub(super) fn register(self: &Arc<Self>) -> OpenConnection {
        let evicted = CancellationToken::new();
        let mut registry = self.registry();
        while registry.unauthenticated.len() >= self.unauthenticated_max {
            if let Some((_, oldest)) = registry.unauthenticated.pop_first() {
                oldest.cancel();
                count_rejected_connection(self.listener, "limit");
            }
        }
        let number = registry.next;
        registry.next += 1;
        registry.unauthenticated.insert(number, evicted.clone());
        drop(registry);
        OpenConnection {
            number,
            is_protected: AtomicBool::new(false),
            evicted,
            all: Arc::clone(self),
        }
    }

    fn registry(&self) -> MutexGuard<'_, Registry> {
        self.registry.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl OpenConnection {
    /// Resolves when this connection is evicted.
    pub(super) async fn evicted(&self) {
        self.evicted.cancelled().await;
    }

    /// Protects the connection from eviction, if a slot for authenticated connections is free. Idempotent.
    pub(super) fn mark_authenticated(&self) {
        // This runs for every response, so avoid the lock once the connection is protected.
        if self.is_protected.load(Ordering::Relaxed) {
            return;
        }
        let mut registry = self.all.registry();
        if registry.authenticated >= self.all.authenticated_max {
            return;
        }

        let removed = registry.unauthenticated.remove(&self.number);
        if removed.is_some() {
            registry.authenticated += 1;
            self.is_protected.store(true, Ordering::Relaxed);
        }
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        let mut registry = self.all.registry();
        if *self.is_protected.get_mut() {
            registry.authenticated -= 1;
        } else {
            registry.unauthenticated.remove(&self.number);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oldest_unauthenticated_connection_is_evicted_first() {
        let all = OpenConnections::new("http", 8);
        let (authenticated, old) = (all.register(), all.register());
        authenticated.mark_authenticated();
        authenticated.mark_authenticated();
        let middle = all.register();
        assert!(!old.evicted.is_cancelled());
        let newest = all.register();
        assert!(old.evicted.is_cancelled());
        for is_protected in [&authenticated, &middle, &newest] {
            assert!(!is_protected.evicted.is_cancelled());
        }
    }

    #[test]
    fn closed_connections_free_their_slots() {
        let all = OpenConnections::new("http", 4);
        for _ in 0..3 {
            let newcomer = all.register();
            drop(newcomer);
            let authenticated = all.register();
            authenticated.mark_authenticated();
        }
        let gone = all.register();
        let last = all.register();
        assert!(gone.evicted.is_cancelled() && !last.evicted.is_cancelled());
        // A request on an evicted connection may still finish authenticating.
        gone.mark_authenticated();
        drop((gone, last));
        let registry = all.registry();
        assert_eq!((registry.unauthenticated.len(), registry.authenticated), (0, 0));
    }

    #[test]
    fn connection_stays_evictable_when_authenticated_slots_are_full() {
        let all = OpenConnections::new("http", 2);
        let first = all.register();
        first.mark_authenticated();
        let second = all.register();
        second.mark_authenticated();
        assert_eq!(all.registry().authenticated, 1);
        let _third = all.register();
        assert!(second.evicted.is_cancelled() && !first.evicted.is_cancelled());
    }
}
