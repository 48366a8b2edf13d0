//! Tests of the listener's limits, timeouts and shutdown.

use super::super::connection::HandledRequest;
use super::super::request_body::RequestBody;
use super::*;
use crate::admission::Capacity;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use kms_platform::config::Mode;
use kms_platform::testing::{Authority, HOUR_MS, LONG_WAIT, listener_files};
use kms_platform::tls::TlsFiles;
use rustls::crypto::aws_lc_rs;
use rustls::{ClientConfig, RootCertStore};
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicU8, Ordering};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

const POST: &[u8] = b"POST / HTTP/1.1\r\nhost: a\r\ncontent-length: 2\r\n\r\nhi";

/// Reads and echoes the request body, after `may_answer` is notified if it is set.
struct Echo {
    arrived: Arc<Notify>,
    may_answer: Option<Arc<Notify>>,
}

impl RequestHandler for Echo {
    async fn handle(&self, request: Request<RequestBody>, _: SocketAddr) -> HandledRequest {
        self.arrived.notify_one();
        if let Some(may_answer) = &self.may_answer {
            may_answer.notified().await;
        }
        let body = request.into_body().collect().await.unwrap().to_bytes();
        HandledRequest {
            response: Response::new(Full::new(body)),
            is_authenticated: true,
        }
    }
}

/// A running listener, which stops when `stop` is cancelled.
struct Serving {
    address: SocketAddr,
    stop: CancellationToken,
    ended: JoinHandle<()>,
    arrived: Arc<Notify>,
}

async fn serve(limits: &Limits, tls: Option<Arc<ReloadingTls>>, may_answer: Option<Arc<Notify>>) -> Serving {
    serve_with(Capacity::new(limits.connections_max, 0), limits, tls, may_answer).await
}

async fn serve_with(
    capacity: Capacity,
    limits: &Limits,
    tls: Option<Arc<ReloadingTls>>,
    may_answer: Option<Arc<Notify>>,
) -> Serving {
    // With an address for each listener, no other test can take the port after a shutdown.
    static LISTENERS: AtomicU8 = AtomicU8::new(1);
    let host = Ipv4Addr::new(127, 1, 0, LISTENERS.fetch_add(1, Ordering::Relaxed));
    let listener = Listener::bind("http", (host, 0).into(), capacity, limits).unwrap();
    let address = listener.local_addr().unwrap();
    let (stop, arrived) = (CancellationToken::new(), Arc::new(Notify::new()));
    let echo = Echo {
        arrived: Arc::clone(&arrived),
        may_answer,
    };
    let listening = HttpServer::new("http", echo, tls, limits);
    let ended = tokio::spawn(listening.serve(listener, stop.clone()));
    Serving {
        address,
        stop,
        ended,
        arrived,
    }
}

fn long_timeouts() -> Limits {
    Limits {
        handshake_ms_max: HOUR_MS,
        http_header_ms_max: HOUR_MS,
        http_idle_ms_max: HOUR_MS,
        ..Limits::default()
    }
}

/// Reads one complete response and returns it as text.
async fn read_response(stream: &mut (impl AsyncRead + Unpin)) -> String {
    let mut read = Vec::new();
    while !read.ends_with(b"\r\n\r\nhi") {
        let mut chunk = [0; 1_024];
        let bytes = timeout(LONG_WAIT, stream.read(&mut chunk))
            .await
            .unwrap()
            .unwrap();
        assert_ne!(
            bytes,
            0,
            "the connection ended after {}",
            String::from_utf8_lossy(&read)
        );
        read.extend_from_slice(&chunk[..bytes]);
    }
    String::from_utf8(read).unwrap()
}

async fn post(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) {
    stream.write_all(POST).await.unwrap();
    let text = read_response(stream).await;
    assert!(text.starts_with("HTTP/1.1 200 OK\r\n"), "{text}");
}

/// Whether the server closes the connection within [`LONG_WAIT`], whatever it sends first.
async fn is_ended(stream: &mut (impl AsyncRead + Unpin)) -> bool {
    let mut received = Vec::new();
    // A reset also counts as closed.
    timeout(LONG_WAIT, stream.read_to_end(&mut received))
        .await
        .is_ok()
}

#[tokio::test]
async fn http_1_and_2_are_served_at_one_address() {
    let serving = serve(&long_timeouts(), None, None).await;
    let mut http1 = TcpStream::connect(serving.address).await.unwrap();
    post(&mut http1).await;
    post(&mut http1).await;
    let mut http2 = TcpStream::connect(serving.address).await.unwrap();
    let empty_settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    http2
        .write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        .await
        .unwrap();
    http2.write_all(&empty_settings).await.unwrap();
    let mut frame = [0; 9];
    timeout(LONG_WAIT, http2.read_exact(&mut frame))
        .await
        .unwrap()
        .unwrap();
    assert_eq!(frame[3], 4, "the first frame is SETTINGS: {frame:?}");
}

#[tokio::test]
async fn connection_is_closed_when_headers_arrive_too_slowly() {
    let limits = Limits {
        http_header_ms_max: 100,
        ..long_timeouts()
    };
    let serving = serve(&limits, None, None).await;
    let mut streams = Vec::new();
    for begun in [
        &b""[..],
        b"P",
        b"POST / HTTP/1.1\r\nhost: a\r\nx-slow: ",
        b"PRI * HTTP/2.0\r\n",
    ] {
        let mut stream = TcpStream::connect(serving.address).await.unwrap();
        stream.write_all(begun).await.unwrap();
        streams.push((begun, stream));
    }
    for (begun, mut stream) in streams {
        assert!(is_ended(&mut stream).await, "{}", String::from_utf8_lossy(begun));
    }
}

#[tokio::test]
async fn idle_connection_is_closed_after_a_response() {
    let limits = Limits {
        http_header_ms_max: 100,
        http_idle_ms_max: 200,
        ..long_timeouts()
    };
    let serving = serve(&limits, None, None).await;
    let served_and_closed = async {
        let mut received = Vec::new();
        // After a stall, the header timeout closes the connection before the request is read.
        while !received.starts_with(b"HTTP/1.1 200 OK\r\n") {
            received.clear();
            let mut stream = TcpStream::connect(serving.address).await.unwrap();
            stream.write_all(POST).await.unwrap();
            let _ = stream.read_to_end(&mut received).await;
        }
    };
    timeout(LONG_WAIT, served_and_closed).await.unwrap();
}

#[tokio::test]
async fn headers_beyond_the_limit_are_refused() {
    let serving = serve(&long_timeouts(), None, None).await;
    let mut stream = TcpStream::connect(serving.address).await.unwrap();
    let head = format!(
        "POST / HTTP/1.1\r\nhost: a\r\nx-long: {}\r\n\r\n",
        "x".repeat(64 << 10)
    );
    // The server may close the connection before everything is written.
    let _ = stream.write_all(head.as_bytes()).await;
    let mut received = Vec::new();
    let _ = timeout(LONG_WAIT, stream.read_to_end(&mut received))
        .await
        .unwrap();
    let received = String::from_utf8_lossy(&received);
    assert!(
        received.is_empty() || received.starts_with("HTTP/1.1 431"),
        "{received}"
    );
    let mut other = TcpStream::connect(serving.address).await.unwrap();
    post(&mut other).await;
}

#[tokio::test]
async fn connection_limit_evicts_only_unauthenticated_clients() {
    let limits = Limits {
        connections_max: 3,
        ..long_timeouts()
    };
    let serving = serve(&limits, None, None).await;
    let mut authenticated = TcpStream::connect(serving.address).await.unwrap();
    post(&mut authenticated).await;
    // Fill the other two slots.
    let mut oldest = TcpStream::connect(serving.address).await.unwrap();
    let mut old = TcpStream::connect(serving.address).await.unwrap();
    let mut newest = TcpStream::connect(serving.address).await.unwrap();
    assert!(is_ended(&mut oldest).await);
    let mut last = TcpStream::connect(serving.address).await.unwrap();
    assert!(is_ended(&mut old).await);
    for served in [&mut newest, &mut last, &mut authenticated] {
        post(served).await;
    }
}

#[tokio::test]
async fn callers_beyond_the_limit_are_answered_in_turn() {
    let serving = serve_with(Capacity::new(2, 1), &long_timeouts(), None, None).await;
    let mut kept = TcpStream::connect(serving.address).await.unwrap();
    post(&mut kept).await;

    let mut current = TcpStream::connect(serving.address).await.unwrap();
    current.write_all(POST).await.unwrap();
    let text = read_response(&mut current).await;
    assert!(text.contains("Connection: close\r\n"), "{text}");

    let mut next = TcpStream::connect(serving.address).await.unwrap();
    next.write_all(POST).await.unwrap();
    drop(current);
    read_response(&mut next).await;
    post(&mut kept).await;
}

#[tokio::test]
async fn caller_is_not_evicted_while_the_handler_is_slow() {
    let capacity = Capacity {
        grace: Duration::from_millis(1),
        ..Capacity::new(1, 1)
    };
    let may_answer = Arc::new(Notify::new());
    let serving = serve_with(capacity, &long_timeouts(), None, Some(Arc::clone(&may_answer))).await;
    let mut first = TcpStream::connect(serving.address).await.unwrap();
    first.write_all(POST).await.unwrap();
    timeout(LONG_WAIT, serving.arrived.notified()).await.unwrap();

    // The listener looks for a slot for this connection several times.
    let mut queued = TcpStream::connect(serving.address).await.unwrap();
    queued.write_all(POST).await.unwrap();
    tokio::time::sleep(Duration::from_millis(300)).await;

    may_answer.notify_one();
    read_response(&mut first).await;
}

#[tokio::test]
async fn request_in_flight_completes_during_shutdown() {
    let may_answer = Arc::new(Notify::new());
    let serving = serve(&long_timeouts(), None, Some(Arc::clone(&may_answer))).await;
    let mut busy = TcpStream::connect(serving.address).await.unwrap();
    let _idle = TcpStream::connect(serving.address).await.unwrap();
    busy.write_all(POST).await.unwrap();
    timeout(LONG_WAIT, serving.arrived.notified()).await.unwrap();
    serving.stop.cancel();
    may_answer.notify_one();
    read_response(&mut busy).await;
    timeout(LONG_WAIT, serving.ended).await.unwrap().unwrap();
    assert!(TcpStream::connect(serving.address).await.is_err());
}

#[tokio::test]
async fn idle_connection_gets_connection_close_during_shutdown() {
    let serving = serve(&long_timeouts(), None, None).await;
    let mut silent = TcpStream::connect(serving.address).await.unwrap();
    post(&mut silent).await;
    serving.stop.cancel();
    while TcpStream::connect(serving.address).await.is_ok() {}
    silent.write_all(POST).await.unwrap();
    let text = read_response(&mut silent).await;
    assert!(text.contains("Connection: close\r\n"), "{text}");
    assert!(is_ended(&mut silent).await);
    timeout(LONG_WAIT, serving.ended).await.unwrap().unwrap();
}

#[tokio::test]
async fn tls_needs_no_client_certificate_and_rejects_plain_http() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new("test");
    let issued = authority.issue("localhost", &[]);
    let files = listener_files(folder.path(), "http", &issued, &authority.pem());
    let files = TlsFiles::without_ca(files.certificate, files.key);
    let tls = Arc::new(ReloadingTls::load("test", files, Mode::Development).unwrap());
    let serving = serve(&long_timeouts(), Some(tls), None).await;

    let mut roots = RootCertStore::empty();
    roots.add(authority.der()).unwrap();
    let mut client = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    for protocol in [&b"http/1.1"[..], b"h2"] {
        client.alpn_protocols = vec![protocol.to_vec()];
        let socket = TcpStream::connect(serving.address).await.unwrap();
        let connector = TlsConnector::from(Arc::new(client.clone()));
        let mut stream = connector
            .connect("localhost".try_into().unwrap(), socket)
            .await
            .unwrap();
        assert_eq!(stream.get_ref().1.alpn_protocol(), Some(protocol));
        if protocol == b"http/1.1" {
            post(&mut stream).await;
        }
    }
    let mut plain = TcpStream::connect(serving.address).await.unwrap();
    plain.write_all(POST).await.unwrap();
    let mut received = Vec::new();
    let _ = timeout(LONG_WAIT, plain.read_to_end(&mut received))
        .await
        .unwrap();
    assert!(
        !received.starts_with(b"HTTP"),
        "{}",
        String::from_utf8_lossy(&received)
    );
}
