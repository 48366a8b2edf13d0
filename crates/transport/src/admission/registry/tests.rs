//! Tests of the eviction rule, on a clock that only the test advances.

use super::*;
use std::cell::Cell;
use std::rc::Rc;

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);

#[derive(Default)]
struct Client {
    number: Cell<u64>,
    has_unread_bytes: Cell<bool>,
    is_evicted: Cell<bool>,
}

impl Evictable for Rc<Client> {
    fn has_unread_bytes(&self) -> bool {
        self.has_unread_bytes.get()
    }

    fn evict(&self) {
        self.is_evicted.set(true);
    }
}

/// A listener whose grace is two seconds.
struct Node {
    registry: Registry<Rc<Client>>,
    now: Instant,
}

impl Node {
    fn new(slots: usize, waiting: usize) -> Self {
        let capacity = Capacity {
            slots,
            waiting,
            grace: 2 * SECOND,
        };
        Self {
            registry: Registry::new(capacity),
            now: Instant::now(),
        }
    }

    /// Returns a new, silent client, unless it is refused.
    fn connect(&mut self) -> Option<Rc<Client>> {
        let client = Rc::new(Client::default());
        client
            .number
            .set(self.registry.register(Rc::clone(&client), self.now)?);
        Some(client)
    }

    /// Returns a client with a slot, for whose next bytes the node is waiting.
    fn opening(&mut self) -> Rc<Client> {
        let client = self.connect().unwrap();
        self.registry.open(client.number.get());
        self.registry.start_waiting(client.number.get(), self.now);
        client
    }

    /// Returns an authenticated client, and whether it may keep its connection.
    fn caller(&mut self) -> (Rc<Client>, bool) {
        let client = self.opening();
        self.registry.request_received(client.number.get(), self.now);
        let may_stay = self.registry.answered_caller(client.number.get());
        (client, may_stay)
    }

    fn enqueue(&mut self) {
        let client = self.connect().unwrap();
        self.registry.enqueue(client.number.get());
    }

    /// Advances the clock, and returns how many connections are then evicted for the queue.
    fn sweep_after(&mut self, time: Duration) -> usize {
        self.now += time;
        self.registry.evict_for_queue(self.now)
    }
}

#[test]
fn callers_below_the_limit_are_never_evicted_however_slow() {
    let mut node = Node::new(3_000, 0);
    let mut clients = Vec::new();
    for _ in 0..2_700 {
        clients.push(node.opening());
        assert_eq!(node.sweep_after(SECOND), 0);
    }

    for client in &clients {
        assert!(!client.is_evicted.get());
        assert!(node.registry.answered_caller(client.number.get()));
    }
}

#[test]
fn oldest_unauthenticated_connection_is_evicted_first() {
    let mut node = Node::new(3, 0);
    let (authenticated, _) = node.caller();
    assert!(node.registry.answered_caller(authenticated.number.get()));
    let old = node.connect().unwrap();
    let middle = node.connect().unwrap();
    assert!(!old.is_evicted.get());

    let newest = node.connect().unwrap();
    assert!(old.is_evicted.get());
    for client in [authenticated, middle, newest] {
        assert!(!client.is_evicted.get());
    }
}

#[test]
fn flood_of_silent_connections_evicts_no_handshake() {
    let mut node = Node::new(4, 4);
    let caller = node.opening();
    node.now += SECOND;

    for _ in 0..100 {
        assert!(node.connect().is_some());
    }
    assert!(!caller.is_evicted.get());
    assert_eq!(node.registry.entries.len(), 8);
}

#[test]
fn full_listener_shortens_the_grace_for_a_new_connection() {
    let mut node = Node::new(1, 0);
    let stalled = node.opening();
    node.now += SECOND / 5;
    assert!(node.connect().is_none());

    node.now += SECOND / 5;
    assert!(node.connect().is_some());
    assert!(stalled.is_evicted.get());
}

#[test]
fn listener_without_grace_never_refuses_a_new_connection() {
    let mut node = Node::new(2, 0);
    node.registry.capacity.grace = Duration::ZERO;
    let busy = [node.opening(), node.opening()];
    for client in &busy {
        node.registry.request_received(client.number.get(), node.now);
    }

    assert!(node.connect().is_some());
    assert_eq!(busy.map(|client| client.is_evicted.get()), [true, false]);
}

#[test]
fn client_with_unread_bytes_is_not_evicted() {
    let mut node = Node::new(2, 0);
    let clients = [node.connect().unwrap(), node.opening()];
    for client in &clients {
        client.has_unread_bytes.set(true);
    }
    node.now += HOUR;

    assert!(node.connect().is_none());
    assert!(clients.iter().all(|client| !client.is_evicted.get()));
}

#[test]
fn only_waiting_for_the_client_uses_up_its_grace() {
    let mut node = Node::new(1, 1);
    let client = node.opening();
    node.enqueue();
    assert_eq!(node.sweep_after(SECOND), 0);

    node.registry.stop_waiting(client.number.get(), node.now);
    assert_eq!(node.sweep_after(HOUR), 0);

    // The client's bytes have not renewed its grace.
    node.registry.start_waiting(client.number.get(), node.now);
    assert_eq!(node.sweep_after(SECOND / 2), 0);
    assert_eq!(node.sweep_after(SECOND / 2), 1);
    assert!(client.is_evicted.get());
}

#[test]
fn sweep_evicts_no_more_connections_than_are_queued() {
    let mut node = Node::new(3, 3);
    let clients = [node.opening(), node.opening(), node.opening()];
    node.enqueue();
    node.enqueue();

    assert_eq!(node.sweep_after(HOUR), 2);
    assert_eq!(clients.map(|client| client.is_evicted.get()), [true, true, false]);
}

#[test]
fn request_is_protected_until_an_anonymous_response() {
    let mut node = Node::new(1, 1);
    let client = node.opening();
    let number = client.number.get();
    node.enqueue();

    // The server reads during a request, to notice a client that leaves.
    node.registry.request_received(number, node.now);
    node.registry.start_waiting(number, node.now);
    assert_eq!(node.sweep_after(HOUR), 0);

    // Further requests do not protect the connection.
    node.registry.answered_anonymously(number, node.now);
    client.has_unread_bytes.set(true);
    node.registry.stop_waiting(number, node.now);
    node.registry.request_received(number, node.now);
    assert_eq!(node.sweep_after(2 * SECOND), 1);
}

#[test]
fn slow_body_uses_up_the_grace_but_a_slow_handler_does_not() {
    let mut node = Node::new(1, 1);
    let number = node.opening().number.get();
    node.enqueue();

    node.registry.request_received(number, node.now);
    assert_eq!(node.sweep_after(HOUR), 0);

    node.registry.body_awaited(number, node.now);
    assert_eq!(node.sweep_after(SECOND), 0);
    node.registry.request_received(number, node.now);
    node.registry.body_awaited(number, node.now);
    assert_eq!(node.sweep_after(SECOND), 1);
}

#[test]
fn caller_must_leave_when_only_rotating_slots_are_free() {
    let mut node = Node::new(200, 1);
    let callers: Vec<_> = (0..200).map(|_| node.caller()).collect();
    assert_eq!(callers.iter().filter(|(_, may_stay)| *may_stay).count(), 198);

    // The last two close gracefully, so nobody is evicted.
    node.enqueue();
    assert_eq!(node.sweep_after(HOUR), 0);
    assert!(node.connect().is_none());

    node.registry.close(callers[0].0.number.get());
    assert!(node.caller().1);
}

#[test]
fn closed_connections_free_their_slots() {
    let mut node = Node::new(2, 0);
    for _ in 0..3 {
        let newcomer = node.connect().unwrap();
        node.registry.close(newcomer.number.get());
        let (authenticated, may_stay) = node.caller();
        assert!(may_stay);
        node.registry.close(authenticated.number.get());
    }

    let [gone, first, last] = [(); 3].map(|()| node.connect().unwrap());
    assert!(gone.is_evicted.get() && !last.is_evicted.get());

    // A request on an evicted connection may still finish authenticating.
    node.registry.answered_caller(gone.number.get());
    for client in [gone, first, last] {
        node.registry.close(client.number.get());
    }
    let registry = node.registry;
    assert!(registry.entries.is_empty() && registry.silent.is_empty() && registry.slow.is_empty());
    assert_eq!((registry.queued, registry.kept), (0, 0));
}
