//! Tests of admission with real sockets.

use super::*;
use crate::mutual_tls::incoming;
use kms_platform::config::Mode;
use kms_platform::proxy_protocol::Balancers;
use kms_platform::testing::{Authority, HOUR_MS, LONG_WAIT, listener_files};
use kms_platform::tls::{Connection, Identify, ReloadingTls};
use std::path::Path;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

/// The first byte of a TLS handshake.
const HANDSHAKE_RECORD: &[u8] = &[22];

fn bind(capacity: Capacity, limits: &Limits) -> (Listener, SocketAddr) {
    let listener = Listener::bind("test", ([127, 0, 0, 1], 0).into(), capacity, limits).unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

/// A listener with mutual TLS, whose certificate is also that of its clients.
struct Serving {
    address: SocketAddr,
    tls: Arc<ReloadingTls>,
    connections: mpsc::Receiver<Connection<(), Socket>>,
}

impl Serving {
    fn start(folder: &Path, capacity: Capacity, handshake_ms_max: u64) -> Self {
        let authority = Authority::new("test");
        let issued = authority.issue("localhost", &["spiffe://local/region/us-east-1/node/1"]);
        let files = listener_files(folder, "test", &issued, &authority.pem());
        let tls = Arc::new(ReloadingTls::load("test", &files, Mode::Development).unwrap());

        let limits = Limits {
            handshake_ms_max,
            handshakes_max: 1,
            ..Limits::default()
        };
        let (listener, address) = bind(capacity, &limits);
        let identify: Identify<()> = Arc::new(|_, _, _| Ok(()));
        let connections = incoming(
            listener,
            Arc::clone(&tls),
            identify,
            &limits,
            Balancers::default(),
        );
        Self {
            address,
            tls,
            connections,
        }
    }

    /// Opens a connection that sends `bytes` and nothing more.
    async fn stall_after(&self, bytes: &[u8]) -> TcpStream {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        stream.write_all(bytes).await.unwrap();
        stream
    }

    async fn expect_to_admit_a_caller(&mut self) {
        let connector = TlsConnector::from(Arc::new(self.tls.client_config(|_| true).unwrap()));
        let socket = TcpStream::connect(self.address).await.unwrap();
        let connecting = connector.connect("localhost".try_into().unwrap(), socket);
        let _stream = timeout(LONG_WAIT, connecting).await.unwrap().unwrap();
        assert!(
            timeout(LONG_WAIT, self.connections.recv())
                .await
                .unwrap()
                .is_some()
        );
    }
}

async fn expect_closed(stream: &mut TcpStream) {
    let mut buffer = [0; 64];
    let read = timeout(LONG_WAIT, stream.read(&mut buffer)).await.unwrap();
    assert!(matches!(read, Ok(0) | Err(_)), "{read:?}");
}

#[tokio::test]
async fn idle_connection_is_closed_at_handshake_timeout() {
    let folder = tempfile::tempdir().unwrap();
    let serving = Serving::start(folder.path(), Capacity::new(8, 0), 100);
    for sent in [&b""[..], HANDSHAKE_RECORD] {
        expect_closed(&mut serving.stall_after(sent).await).await;
    }
}

#[tokio::test]
async fn silent_and_stalled_clients_hold_no_handshake_turn() {
    let folder = tempfile::tempdir().unwrap();
    let mut serving = Serving::start(folder.path(), Capacity::new(4, 4), HOUR_MS);
    let mut stalled = vec![serving.stall_after(HANDSHAKE_RECORD).await];
    for _ in 0..20 {
        stalled.push(serving.stall_after(b"").await);
    }

    serving.expect_to_admit_a_caller().await;
    expect_closed(&mut stalled[1]).await;
}

#[tokio::test]
async fn stalled_handshake_loses_its_slot_to_a_queued_caller() {
    let folder = tempfile::tempdir().unwrap();
    let capacity = Capacity {
        grace: Duration::from_millis(50),
        ..Capacity::new(1, 1)
    };
    let mut serving = Serving::start(folder.path(), capacity, HOUR_MS);
    let mut stalled = serving.stall_after(HANDSHAKE_RECORD).await;

    serving.expect_to_admit_a_caller().await;
    expect_closed(&mut stalled).await;
}

/// No task ever reads from these connections, as on a node whose processors are saturated.
#[tokio::test]
async fn bytes_in_the_socket_buffer_prevent_eviction() {
    let (mut listener, address) = bind(Capacity::new(2, 0), &Limits::default());
    let mut clients = Vec::new();
    let mut arrivals = Vec::new();
    for sent in [&b"POST"[..], b"", b""] {
        let mut client = TcpStream::connect(address).await.unwrap();
        client.write_all(sent).await.unwrap();
        clients.push(client);
        arrivals.push(listener.accept().await);
    }

    expect_closed(&mut clients[1]).await;
}

#[tokio::test]
async fn backlog_holds_connections_that_are_not_accepted_yet() {
    let somaxconn = std::fs::read_to_string("/proc/sys/net/core/somaxconn").unwrap();
    let count = somaxconn.trim().parse::<usize>().unwrap().min(300);
    let (_listener, address) = bind(Capacity::new(1, 0), &Limits::default());

    let mut clients = Vec::new();
    for _ in 0..count {
        clients.push(
            timeout(LONG_WAIT, TcpStream::connect(address))
                .await
                .unwrap()
                .unwrap(),
        );
    }
}
