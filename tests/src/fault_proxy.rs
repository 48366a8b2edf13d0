//! A link that can be hurt: a TCP proxy on loopback that holds, delays, slows or breaks what passes through it.
//!
//! A cut link is silent, like a network that loses every packet: nobody hears that the other end is gone, what was on its
//! way arrives once the link is mended, and a connection that was begun meanwhile comes to nothing. The one thing that a
//! proxy cannot do is leave a caller's first packet without an answer: to a caller, connecting over a cut link succeeds,
//! and what follows is not answered.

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

/// The most that is read at once, in bytes.
const CHUNK_BYTES: usize = 16 << 10;

/// Chunks of one connection that are on their way in one direction. With [`CHUNK_BYTES`] the most that a link holds.
const CHUNKS_IN_FLIGHT_MAX: usize = 64;

/// How long accepting rests when the operating system has no socket to give.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// A direction of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Way {
    /// From who calls to who is called.
    There = 0,
    /// The answers.
    Back = 1,
}

impl Way {
    const fn opposite(self) -> Self {
        match self {
            Self::There => Self::Back,
            Self::Back => Self::There,
        }
    }
}

/// What happens to all that passes in one direction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Impairment {
    cut: bool,
    delay: Duration,
    bytes_per_second: Option<u64>,
}

/// What both directions are like.
#[derive(Debug, Clone, Copy, Default)]
struct LinkState {
    ways: [Impairment; 2],
    /// Counts the times that all connections were broken.
    breaks: u64,
}

impl LinkState {
    fn is_cut(&self) -> bool {
        self.ways.iter().any(|impairment| impairment.cut)
    }
}

/// What all connections of a link have in common.
#[derive(Debug)]
struct Shared {
    target: SocketAddr,
    condition: watch::Sender<LinkState>,
    open: AtomicUsize,
    passed_bytes: [AtomicU64; 2],
    /// When the next byte may pass over a slow link.
    free_at: Mutex<[Option<Instant>; 2]>,
    /// After how many bytes more the connection that carries them breaks.
    breaks_after: Mutex<[Option<usize>; 2]>,
}

/// A link to one address. Ends, with its connections, when it is dropped.
#[derive(Debug)]
pub struct FaultProxy {
    address: SocketAddr,
    shared: Arc<Shared>,
    accepting: JoinHandle<()>,
}

impl FaultProxy {
    /// Opens a link on a free loopback port to `target`, which need not listen yet.
    ///
    /// # Errors
    /// When there is no port to be had.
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

    /// Where to call instead of the target.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Nothing passes any more, in either direction.
    pub fn cut(&self) {
        self.cut_one_way(Way::There);
        self.cut_one_way(Way::Back);
    }

    /// Nothing passes any more in this direction.
    pub fn cut_one_way(&self, way: Way) {
        self.change(way, |impairment| impairment.cut = true);
    }

    /// Everything takes this much longer in each direction.
    pub fn delay(&self, delay: Duration) {
        self.change(Way::There, |impairment| impairment.delay = delay);
        self.change(Way::Back, |impairment| impairment.delay = delay);
    }

    /// No more than this passes in each direction, all connections together.
    pub fn limit(&self, bytes_per_second: u64) {
        let limit = Some(bytes_per_second.max(1));
        self.change(Way::There, |impairment| impairment.bytes_per_second = limit);
        self.change(Way::Back, |impairment| impairment.bytes_per_second = limit);
    }

    /// Resets every connection, and lets new ones come.
    pub fn break_connections(&self) {
        self.shared
            .condition
            .send_modify(|condition| condition.breaks += 1);
    }

    /// Lets `bytes` more pass in this direction, and then resets the connection that carries them, in the middle of a
    /// message if there are more to come. Happens once.
    pub fn break_after(&self, way: Way, bytes: usize) {
        lock(&self.shared.breaks_after)[way as usize] = Some(bytes);
    }

    /// Ends every fault. What was held is let go.
    pub fn mend(&self) {
        *lock(&self.shared.breaks_after) = [None; 2];
        *lock(&self.shared.free_at) = [None; 2];
        self.shared
            .condition
            .send_modify(|condition| condition.ways = [Impairment::default(); 2]);
    }

    /// Connections that are open at the side of who calls.
    pub fn connections(&self) -> usize {
        self.shared.open.load(Ordering::Relaxed)
    }

    /// Bytes that have passed in this direction since the link was opened.
    pub fn passed_bytes(&self, way: Way) -> u64 {
        self.shared.passed_bytes[way as usize].load(Ordering::Relaxed)
    }

    fn change(&self, way: Way, change: impl FnOnce(&mut Impairment)) {
        let condition = &self.shared.condition;
        condition.send_modify(|condition| change(&mut condition.ways[way as usize]));
    }
}

impl Drop for FaultProxy {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

/// Every critical section only assigns, so a poisoned lock holds nothing half done.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Owns the connections, so that they end with it.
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

/// Counts a connection for as long as it is open.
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

/// One connection, from its first byte to its last.
async fn serve(mut caller: TcpStream, shared: Arc<Shared>) {
    let _open = ConnectionGuard::new(&shared);
    let mut condition = shared.condition.subscribe();
    let breaks = condition.borrow_and_update().breaks;
    if condition.borrow().is_cut() {
        // Its first packet is lost, and nobody sends it again.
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
                forward(Way::There, from_caller, to_upstream, &shared),
                forward(Way::Back, from_upstream, to_caller, &shared),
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

/// Makes closing a socket a reset, which is what a broken connection looks like.
fn reset(socket: &TcpStream) {
    let _ = socket.set_zero_linger();
}

/// The connection broke: the other direction ends with this one.
struct Broken;

/// Bytes on their way, and when they arrive. None at all are the end of the stream.
struct Chunk {
    arrives: Instant,
    bytes: Vec<u8>,
}

async fn forward(way: Way, from: ReadHalf<'_>, to: WriteHalf<'_>, shared: &Shared) -> Result<(), Broken> {
    let (sender, receiver) = mpsc::channel(CHUNKS_IN_FLIGHT_MAX);
    tokio::try_join!(
        read_chunks(way, from, sender, shared),
        deliver(way, receiver, to, shared)
    )?;
    Ok(())
}

async fn read_chunks(
    way: Way,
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
    way: Way,
    mut from: mpsc::Receiver<Chunk>,
    mut to: WriteHalf<'_>,
    shared: &Shared,
) -> Result<(), Broken> {
    while let Some(chunk) = from.recv().await {
        sleep_until(chunk.arrives).await;
        wait_while_cut(way, shared).await;
        if chunk.bytes.is_empty() {
            // Who is gone already needs not be told.
            let _ = to.shutdown().await;
            return Ok(());
        }
        pace(way, chunk.bytes.len(), shared).await;
        let passing = breaking_point(way, chunk.bytes.len(), shared);
        let bytes = &chunk.bytes[..passing.unwrap_or(chunk.bytes.len())];
        if to.write_all(bytes).await.is_err() {
            // That the receiver is gone is heard the other way.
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

fn impairment(way: Way, shared: &Shared) -> Impairment {
    shared.condition.borrow().ways[way as usize]
}

/// Waits while this direction is cut.
async fn wait_while_cut(way: Way, shared: &Shared) {
    let mut condition = shared.condition.subscribe();
    // The sender lives as long as `shared`.
    let _ = condition
        .wait_for(|condition| !condition.ways[way as usize].cut)
        .await;
}

/// Waits for this chunk's turn on a slow link.
async fn pace(way: Way, length: usize, shared: &Shared) {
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

/// How much of a chunk may pass before its connection breaks, if it breaks within it.
fn breaking_point(way: Way, length: usize, shared: &Shared) -> Option<usize> {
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
    use super::{FaultProxy, Way};
    use crate::wait::until_true;
    use std::time::Duration;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};
    use tokio::time::{Instant, timeout};

    const SOON: Duration = Duration::from_secs(10);
    /// Long enough for a byte on loopback, and not for a test.
    const SILENCE: Duration = Duration::from_millis(200);

    /// A link to a server that sends back what it gets.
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
        for way in [Way::There, Way::Back] {
            let link = echo().await;
            let mut socket = call(&link).await;
            socket.write_all(b"before").await.unwrap();
            expect_bytes(&mut socket, b"before").await;
            link.cut_one_way(way);
            socket.write_all(b"meanwhile").await.unwrap();
            expect_silence(&mut socket).await;
            let forwarded = link.passed_bytes(Way::There);
            assert_eq!(forwarded, if way == Way::There { 6 } else { 15 });
            link.mend();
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
        link.mend();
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
        link.mend();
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
        link.mend();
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
        link.break_after(Way::There, 4);
        first.write_all(b"whole message").await.unwrap();
        let mut received = Vec::new();
        // How much of the answer still comes is not certain: a reset overtakes it.
        let ended = timeout(SOON, first.read_to_end(&mut received)).await;
        assert!(
            ended.expect("the connection should be reset in time").is_err(),
            "the connection was closed, not reset"
        );
        assert!(received.len() <= 4, "{received:?}");
        assert_eq!(link.passed_bytes(Way::There), 4);
        second.write_all(b"the others go on").await.unwrap();
        expect_bytes(&mut second, b"the others go on").await;
        link.break_connections();
        let ended = timeout(SOON, second.read(&mut [0])).await;
        assert!(
            ended.expect("the connection should be reset in time").is_err(),
            "the connection was closed, not reset"
        );
    }
}
