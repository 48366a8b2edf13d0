//! A TCP proxy on loopback that injects network faults: it can cut, delay, throttle or reset its connections.
//!
//! A cut link behaves like a network that drops every packet. Neither side learns that the other has closed,
//! data in flight arrives after the link is repaired, and a connection opened during the cut never reaches
//! the target. Unlike a real network, the proxy cannot drop the SYN: connecting over a cut link succeeds, but
//! nothing sent on that connection gets a response.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep, sleep_until};

/// The maximum size of one read, in bytes.
const CHUNK_BYTES: usize = 16 << 10;

/// The maximum number of chunks buffered per connection and direction. Each is at most [`CHUNK_BYTES`] long.
const CHUNKS_IN_FLIGHT_MAX: usize = 64;

/// The pause after a failed `accept`, for example when the process has run out of sockets.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// A direction of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// From the client to the target.
    Outbound = 0,
    /// From the target to the client.
    Inbound = 1,
}

impl Direction {
    const fn opposite(self) -> Self {
        match self {
            Self::Outbound => Self::Inbound,
            Self::Inbound => Self::Outbound,
        }
    }
}

/// The faults that apply to one direction of a link.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Impairment {
    cut: bool,
    delay: Duration,
    bytes_per_second: Option<u64>,
}

/// The faults that currently apply to a link.
#[derive(Debug, Clone, Copy, Default)]
struct LinkState {
    ways: [Impairment; 2],
    /// How many times all connections have been reset.
    breaks: u64,
}

impl LinkState {
    fn is_cut(&self) -> bool {
        self.ways.iter().any(|impairment| impairment.cut)
    }
}

/// State shared by all connections of a link.
#[derive(Debug)]
struct Shared {
    target: SocketAddr,
    condition: watch::Sender<LinkState>,
    open: AtomicUsize,
    passed_bytes: [AtomicU64; 2],
    /// Per direction, when a throttled link can send its next byte.
    free_at: Mutex<[Option<Instant>; 2]>,
    /// Per direction, how many more bytes may pass before the connection that carries them is reset.
    breaks_after: Mutex<[Option<usize>; 2]>,
}

/// A proxied link to one address. Dropping it closes the listener and all connections.
#[derive(Debug)]
pub struct FaultProxy {
    address: SocketAddr,
    shared: Arc<Shared>,
    accepting: JoinHandle<()>,
}

impl FaultProxy {
    /// Opens a link from a free loopback port to `target`, which need not be listening yet.
    ///
    /// # Errors
    /// Fails if no port is available.
    pub async fn open(target: SocketAddr) -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let shared = Arc::new(Shared {
            target,
            condition: watch::Sender::new(LinkState::default()),
            open: AtomicUsize::new(0),
            passed_bytes: Default::default(),
            free_at: Mutex::default(),
            breaks_after: Mutex::default(),
        });
        let accepting = tokio::spawn(accept_all(listener, Arc::clone(&shared)));
        Ok(Self {
            address,
            shared,
            accepting,
        })
    }

    /// The address that clients connect to instead of the target.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Blocks all traffic in both directions.
    pub fn cut(&self) {
        self.cut_one_way(Direction::Outbound);
        self.cut_one_way(Direction::Inbound);
    }

    /// Blocks all traffic in one direction.
    pub fn cut_one_way(&self, way: Direction) {
        self.change(way, |impairment| impairment.cut = true);
    }

    /// Adds `delay` to all traffic in each direction.
    pub fn delay(&self, delay: Duration) {
        self.change(Direction::Outbound, |impairment| impairment.delay = delay);
        self.change(Direction::Inbound, |impairment| impairment.delay = delay);
    }

    /// Limits the bandwidth in each direction. All connections share the limit.
    pub fn limit(&self, bytes_per_second: u64) {
        let limit = Some(bytes_per_second.max(1));
        self.change(Direction::Outbound, |impairment| {
            impairment.bytes_per_second = limit
        });
        self.change(Direction::Inbound, |impairment| {
            impairment.bytes_per_second = limit
        });
    }

    /// Resets all open connections. New connections are still accepted.
    pub fn break_connections(&self) {
        self.shared
            .condition
            .send_modify(|condition| condition.breaks += 1);
    }

    /// Forwards `bytes` more bytes in this direction, then resets the connection that carries them, possibly
    /// in the middle of a message. Triggers once.
    pub fn break_after(&self, way: Direction, bytes: usize) {
        lock(&self.shared.breaks_after)[way as usize] = Some(bytes);
    }

    /// Removes all faults and delivers any data that a cut held back.
    pub fn repair(&self) {
        *lock(&self.shared.breaks_after) = [None; 2];
        *lock(&self.shared.free_at) = [None; 2];
        self.shared
            .condition
            .send_modify(|condition| condition.ways = [Impairment::default(); 2]);
    }

    /// The number of open client connections.
    pub fn connections(&self) -> usize {
        self.shared.open.load(Ordering::Relaxed)
    }

    /// The number of bytes forwarded in this direction since the link was opened.
    pub fn passed_bytes(&self, way: Direction) -> u64 {
        self.shared.passed_bytes[way as usize].load(Ordering::Relaxed)
    }

    fn change(&self, way: Direction, change: impl FnOnce(&mut Impairment)) {
        let condition = &self.shared.condition;
        condition.send_modify(|condition| change(&mut condition.ways[way as usize]));
    }
}

impl Drop for FaultProxy {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

/// Locks `mutex`, ignoring poisoning. Critical sections only assign, so they cannot leave a partial update.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Accepts connections and owns their tasks, so that aborting this task closes them all.
async fn accept_all(listener: TcpListener, shared: Arc<Shared>) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((caller, _)) => {
                    connections.spawn(serve(caller, Arc::clone(&shared)));
                }
                Err(_) => sleep(ACCEPT_RETRY_DELAY).await,
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

/// Keeps a connection counted in `Shared::open` until it is dropped.
struct ConnectionGuard(Arc<Shared>);

impl ConnectionGuard {
    fn new(shared: &Arc<Shared>) -> Self {
        shared.open.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(shared))
    }
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Proxies one connection until it closes or is reset.
async fn serve(mut caller: TcpStream, shared: Arc<Shared>) {
    let _open = ConnectionGuard::new(&shared);
    let mut condition = shared.condition.subscribe();
    let breaks = condition.borrow_and_update().breaks;
    if condition.borrow().is_cut() {
        // Simulate a SYN that is lost and never retransmitted.
        let _ = condition.wait_for(|c| c.breaks != breaks || !c.is_cut()).await;
        return reset(&caller);
    }
    let Ok(mut upstream) = TcpStream::connect(shared.target).await else {
        return reset(&caller);
    };
    let _ = (caller.set_nodelay(true), upstream.set_nodelay(true));
    let ended = {
        let (from_caller, to_caller) = caller.split();
        let (from_upstream, to_upstream) = upstream.split();
        let both = async {
            tokio::try_join!(
                forward(Direction::Outbound, from_caller, to_upstream, &shared),
                forward(Direction::Inbound, from_upstream, to_caller, &shared),
            )
        };
        tokio::select! {
            ended = both => ended.map(drop),
            _ = condition.wait_for(|condition| condition.breaks != breaks) => Err(Broken),
        }
    };
    if ended.is_err() {
        reset(&caller);
        reset(&upstream);
    }
}

/// Sets a zero linger time, so that closing the socket sends a TCP reset.
fn reset(socket: &TcpStream) {
    let _ = socket.set_zero_linger();
}

/// One direction of a connection failed, so the other direction must end too.
struct Broken;

/// Buffered bytes and the time at which to deliver them. An empty chunk marks the end of the stream.
struct Chunk {
    arrives: Instant,
    bytes: Vec<u8>,
}

async fn forward(
    way: Direction,
    from: ReadHalf<'_>,
    to: WriteHalf<'_>,
    shared: &Shared,
) -> Result<(), Broken> {
    let (sender, receiver) = mpsc::channel(CHUNKS_IN_FLIGHT_MAX);
    tokio::try_join!(
        read_chunks(way, from, sender, shared),
        deliver(way, receiver, to, shared)
    )?;
    Ok(())
}

async fn read_chunks(
    way: Direction,
    mut from: ReadHalf<'_>,
    to: mpsc::Sender<Chunk>,
    shared: &Shared,
) -> Result<(), Broken> {
    loop {
        wait_while_cut(way, shared).await;
        let mut bytes = vec![0; CHUNK_BYTES];
        let Ok(length) = from.read(&mut bytes).await else {
            wait_while_cut(way, shared).await;
            return Err(Broken);
        };
        bytes.truncate(length);
        let arrives = Instant::now() + impairment(way, shared).delay;
        to.send(Chunk { arrives, bytes }).await.map_err(|_| Broken)?;
        if length == 0 {
            return Ok(());
        }
    }
}

async fn deliver(
    way: Direction,
    mut from: mpsc::Receiver<Chunk>,
    mut to: WriteHalf<'_>,
    shared: &Shared,
) -> Result<(), Broken> {
    while let Some(chunk) = from.recv().await {
        sleep_precisely_until(chunk.arrives).await;
        wait_while_cut(way, shared).await;
        if chunk.bytes.is_empty() {
            // An error only means that the receiver has already closed.
            let _ = to.shutdown().await;
            return Ok(());
        }
        pace(way, chunk.bytes.len(), shared).await;
        let passing = breaking_point(way, chunk.bytes.len(), shared);
        let bytes = &chunk.bytes[..passing.unwrap_or(chunk.bytes.len())];
        if to.write_all(bytes).await.is_err() {
            // The sender learns of the failure through the opposite direction, so wait while that is cut.
            wait_while_cut(way.opposite(), shared).await;
            return Err(Broken);
        }
        shared.passed_bytes[way as usize].fetch_add(bytes.len() as u64, Ordering::Relaxed);
        if passing.is_some() {
            return Err(Broken);
        }
    }
    Ok(())
}

/// Tokio's timers tick once per millisecond, so a thread sleeps for a delay that is shorter than that.
async fn sleep_precisely_until(end: Instant) {
    let left = move || end.saturating_duration_since(Instant::now());
    if left() >= Duration::from_millis(1) {
        sleep_until(end).await;
    } else if !left().is_zero() {
        let _ = tokio::task::spawn_blocking(move || std::thread::sleep(left())).await;
    }
}

fn impairment(way: Direction, shared: &Shared) -> Impairment {
    shared.condition.borrow().ways[way as usize]
}

/// Waits while this direction is cut.
async fn wait_while_cut(way: Direction, shared: &Shared) {
    let mut condition = shared.condition.subscribe();
    // The sender lives as long as `shared`.
    let _ = condition
        .wait_for(|condition| !condition.ways[way as usize].cut)
        .await;
}

/// Waits until the bandwidth limit, if any, allows `length` more bytes.
async fn pace(way: Direction, length: usize, shared: &Shared) {
    let Some(bytes_per_second) = impairment(way, shared).bytes_per_second else {
        return;
    };
    let takes = Duration::from_secs(length as u64) / u32::try_from(bytes_per_second).unwrap_or(u32::MAX);
    let through = {
        let free_at = &mut lock(&shared.free_at)[way as usize];
        let begins = free_at.unwrap_or_else(Instant::now).max(Instant::now());
        *free_at.insert(begins + takes)
    };
    sleep_until(through).await;
}

/// Returns how many bytes of a chunk to forward before the reset, or `None` if no reset is due in this chunk.
fn breaking_point(way: Direction, length: usize, shared: &Shared) -> Option<usize> {
    let left = &mut lock(&shared.breaks_after)[way as usize];
    let bytes = (*left)?;
    if bytes > length {
        *left = Some(bytes - length);
        return None;
    }
    *left = None;
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::{Direction, FaultProxy};
    use crate::wait::until_true;
    use std::time::Duration;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};
    use tokio::time::{Instant, timeout};

    const SOON: Duration = Duration::from_secs(10);
    /// How long to wait before concluding that nothing will arrive. Ample for loopback, yet short for a test.
    const SILENCE: Duration = Duration::from_millis(200);

    /// Opens a link to an echo server.
    async fn echo() -> FaultProxy {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((mut socket, _)) = listener.accept().await {
                tokio::spawn(async move {
                    let (mut from, mut to) = socket.split();
                    tokio::io::copy(&mut from, &mut to).await
                });
            }
        });
        FaultProxy::open(address).await.unwrap()
    }

    async fn call(link: &FaultProxy) -> TcpStream {
        TcpStream::connect(link.address()).await.unwrap()
    }

    async fn expect_bytes(socket: &mut TcpStream, expected: &[u8]) {
        let mut received = vec![0; expected.len()];
        let read = timeout(SOON, socket.read_exact(&mut received)).await;
        read.expect("the data should arrive in time").unwrap();
        assert_eq!(received, expected);
    }

    async fn expect_silence(socket: &mut TcpStream) {
        let mut byte = [0];
        let read = timeout(SILENCE, socket.read(&mut byte)).await;
        assert!(read.is_err(), "unexpected data arrived: {read:?}");
    }

    #[tokio::test]
    async fn cut_link_holds_data_until_it_is_repaired() {
        for way in [Direction::Outbound, Direction::Inbound] {
            let link = echo().await;
            let mut socket = call(&link).await;
            socket.write_all(b"before").await.unwrap();
            expect_bytes(&mut socket, b"before").await;
            link.cut_one_way(way);
            socket.write_all(b"meanwhile").await.unwrap();
            expect_silence(&mut socket).await;
            let forwarded = link.passed_bytes(Direction::Outbound);
            assert_eq!(forwarded, if way == Direction::Outbound { 6 } else { 15 });
            link.repair();
            expect_bytes(&mut socket, b"meanwhile").await;
        }
    }

    #[tokio::test]
    async fn cut_link_hides_a_closed_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let link = FaultProxy::open(listener.local_addr().unwrap()).await.unwrap();
        let socket = call(&link).await;
        let (mut upstream, _) = listener.accept().await.unwrap();
        link.cut();
        drop(socket);
        expect_silence(&mut upstream).await;
        link.repair();
        let ended = timeout(SOON, upstream.read(&mut [0]))
            .await
            .expect("the close should arrive in time");
        assert!(matches!(ended, Ok(0) | Err(_)), "{ended:?}");
    }

    #[tokio::test]
    async fn connection_opened_on_cut_link_is_reset_after_repair() {
        let link = echo().await;
        link.cut();
        let mut lost = call(&link).await;
        lost.write_all(b"lost").await.unwrap();
        expect_silence(&mut lost).await;
        link.repair();
        let ended = timeout(SOON, lost.read(&mut [0]))
            .await
            .expect("the connection should close in time");
        assert!(matches!(ended, Ok(0) | Err(_)), "{ended:?}");
        let mut socket = call(&link).await;
        socket.write_all(b"again").await.unwrap();
        expect_bytes(&mut socket, b"again").await;
        drop(socket);
        let closed = until_true("the connections to close", SOON, || async {
            link.connections() == 0
        });
        closed.await.unwrap();
    }

    #[tokio::test]
    async fn delay_and_bandwidth_limit_slow_the_link_down() {
        let link = echo().await;
        let mut socket = call(&link).await;
        link.delay(Duration::from_millis(150));
        let began = Instant::now();
        socket.write_all(b"slowly").await.unwrap();
        expect_bytes(&mut socket, b"slowly").await;
        assert!(
            began.elapsed() >= Duration::from_millis(300),
            "{:?}",
            began.elapsed()
        );
        link.repair();
        link.limit(100_000);
        let began = Instant::now();
        socket.write_all(&[7; 50_000]).await.unwrap();
        expect_bytes(&mut socket, &[7; 50_000]).await;
        assert!(
            began.elapsed() >= Duration::from_millis(500),
            "{:?}",
            began.elapsed()
        );
    }

    #[tokio::test]
    async fn break_after_resets_one_connection_mid_message() {
        let link = echo().await;
        let (mut first, mut second) = (call(&link).await, call(&link).await);
        link.break_after(Direction::Outbound, 4);
        first.write_all(b"whole message").await.unwrap();
        let mut received = Vec::new();
        // The reset can overtake the echoed bytes, so any number of them may arrive.
        let ended = timeout(SOON, first.read_to_end(&mut received)).await;
        assert!(
            ended.expect("the connection should be reset in time").is_err(),
            "the connection was closed, not reset"
        );
        assert!(received.len() <= 4, "{received:?}");
        assert_eq!(link.passed_bytes(Direction::Outbound), 4);
        second.write_all(b"still connected").await.unwrap();
        expect_bytes(&mut second, b"still connected").await;
        link.break_connections();
        let ended = timeout(SOON, second.read(&mut [0])).await;
        assert!(
            ended.expect("the connection should be reset in time").is_err(),
            "the connection was closed, not reset"
        );
    }
}
