//! A proxy in front of a real S3 server, which counts requests and refuses some on demand.

use crate::continuous_backup::in_bucket;
use crate::s3::S3Server;
use bytes::Bytes;
use http::{Method, Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use std::sync::{Arc, Mutex};
use std::time::Instant;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

/// The requests that the proxy refuses.
#[derive(Debug, Clone, Default)]
pub enum Refusal {
    #[default]
    None,
    /// SlowDown, for all requests until this time.
    SlowDownUntil(Instant),
    /// AccessDenied, for reads of the objects whose name contains this text.
    ReadsOf(String),
    /// InternalError for such reads, as from a server that has lost the objects' data.
    LostData(String),
}

/// The requests that have reached the server, and the bytes of their bodies in both directions.
#[derive(Debug, Clone, Copy, Default)]
pub struct Traffic {
    pub reads: u64,
    pub listings: u64,
    pub writes: u64,
    pub bytes: u64,
}

#[derive(Default)]
struct Shared {
    server: String,
    refusal: Mutex<Refusal>,
    traffic: Mutex<Traffic>,
}

pub struct S3Proxy {
    /// The configuration for backups through this proxy, under the prefix `backups`.
    pub sections: String,
    shared: Arc<Shared>,
    task: JoinHandle<()>,
}

impl S3Proxy {
    pub async fn start(server: &S3Server) -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let shared = Arc::new(Shared {
            server: server.endpoint().replace("http://", ""),
            ..Shared::default()
        });
        Ok(Self {
            sections: in_bucket(server, "backups")
                .replace(&shared.server, &listener.local_addr()?.to_string()),
            task: tokio::spawn(serve(listener, Arc::clone(&shared))),
            shared,
        })
    }

    pub fn refuse(&self, refusal: Refusal) {
        *self.shared.refusal.lock().unwrap() = refusal;
    }

    /// Returns the traffic since the last call.
    pub fn take_traffic(&self) -> Traffic {
        std::mem::take(&mut self.shared.traffic.lock().unwrap())
    }
}

impl Drop for S3Proxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn serve(listener: TcpListener, shared: Arc<Shared>) {
    while let Ok((socket, _)) = listener.accept().await {
        let shared = Arc::clone(&shared);
        let service = hyper::service::service_fn(move |request| forward(Arc::clone(&shared), request));
        tokio::spawn(
            hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(socket), service),
        );
    }
}

async fn forward(shared: Arc<Shared>, request: Request<Incoming>) -> anyhow::Result<Response<Full<Bytes>>> {
    let (head, body) = request.into_parts();
    let sent = body.collect().await?.to_bytes();
    let is_listing = head.uri.query().is_some_and(|query| query.contains("list-type="));
    let is_read = head.method == Method::GET && !is_listing;
    let error = match &*shared.refusal.lock().unwrap() {
        Refusal::SlowDownUntil(end) if Instant::now() < *end => Some((503, "SlowDown")),
        Refusal::ReadsOf(name) if is_read && head.uri.path().contains(name) => Some((403, "AccessDenied")),
        Refusal::LostData(name) if is_read && head.uri.path().contains(name) => Some((500, "InternalError")),
        _ => None,
    };
    if let Some((status, code)) = error {
        return Ok(Response::builder()
            .status(status)
            .body(format!("<Error><Code>{code}</Code></Error>").into())?);
    }

    let socket = TokioIo::new(TcpStream::connect(&shared.server).await?);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(socket).await?;
    tokio::spawn(connection);
    let (head, body) = sender
        .send_request(Request::from_parts(head, Full::new(sent.clone())))
        .await?
        .into_parts();
    let received = body.collect().await?.to_bytes();

    let mut traffic = shared.traffic.lock().unwrap();
    traffic.reads += u64::from(is_read);
    traffic.listings += u64::from(is_listing);
    traffic.writes += u64::from(!is_read && !is_listing);
    traffic.bytes += (sent.len() + received.len()) as u64;
    Ok(Response::from_parts(head, received.into()))
}
