//! A proxy in front of a real S3 server, which counts requests, refuses some on demand, and imitates the
//! rules of other buckets.

use crate::continuous_backup::in_bucket;
use crate::s3::{BUCKET, S3Server};
use bytes::Bytes;
use http::request::Parts;
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use kms_object_store::{Settings, Store};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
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
    /// AccessDenied, for writes of the objects whose name contains this text.
    WritesOf(String),
}

/// The ways in which the bucket differs from a plain one.
#[derive(Debug, Clone, Copy, Default)]
pub struct Rules {
    /// Denies every write to an existing object, and every write without `If-None-Match`.
    pub is_write_once: bool,
    /// Replaces an object despite `If-None-Match`, as Garage does.
    pub ignores_conditions: bool,
    /// Denies uploads without `x-amz-server-side-encryption`.
    pub requires_encryption: bool,
    /// Applies the rules for writes to the parts of a multipart upload too, which cannot have their headers.
    pub checks_parts: bool,
    /// The objects that were written before this time are in cold storage.
    pub cold_before: Option<Instant>,
    /// Limits that to the names with this end, as a lifecycle rule for large objects does.
    pub cold_suffix: &'static str,
    /// How long listings omit a new object.
    pub listing_lag: Duration,
}

/// The requests that have reached the server, and the bytes of their bodies in both directions.
#[derive(Debug, Clone, Copy, Default)]
pub struct Traffic {
    pub reads: u64,
    pub listings: u64,
    pub writes: u64,
    pub bytes: u64,
}

struct Shared {
    server: String,
    bucket: Store,
    refusal: Mutex<Refusal>,
    traffic: Mutex<Traffic>,
    rules: Mutex<Rules>,
    /// When each object was last written, by its path.
    written: Mutex<BTreeMap<String, Instant>>,
}

impl Shared {
    /// Returns the status and the code with which the rules refuse a request.
    fn broken_rule(&self, request: &Parts) -> Option<(u16, &'static str)> {
        let rules = *self.rules.lock().unwrap();
        let written_at = self.written.lock().unwrap().get(request.uri.path()).copied();

        if request.method == Method::PUT && (rules.checks_parts || !is_part(request.uri.query())) {
            let may_replace = written_at.is_some() || !request.headers.contains_key("if-none-match");
            let is_plain = !request.headers.contains_key("x-amz-server-side-encryption");
            let is_denied = (rules.is_write_once && may_replace) || (rules.requires_encryption && is_plain);
            return is_denied.then_some((403, "AccessDenied"));
        }

        let is_cold = written_at? < rules.cold_before? && request.uri.path().ends_with(rules.cold_suffix);
        (request.method == Method::GET && is_cold).then_some((403, "InvalidObjectState"))
    }

    /// Whether a request is the conditional write of an object that the bucket is to replace anyway.
    fn ignores_condition_of(&self, request: &Parts) -> bool {
        self.rules.lock().unwrap().ignores_conditions && request.headers.contains_key("if-none-match")
    }

    /// Records the time of an upload, and returns whether its object is new.
    fn record_upload(&self, path: &str) -> bool {
        let mut written = self.written.lock().unwrap();
        written.insert(path.to_owned(), Instant::now()).is_none()
    }

    fn without_new_objects(&self, listing: &str) -> String {
        let lag = self.rules.lock().unwrap().listing_lag;
        let written = self.written.lock().unwrap();
        let is_new = |entry: &str| {
            let (_, rest) = entry.split_once("<Key>").unwrap_or_default();
            let (key, _) = rest.split_once('<').unwrap_or_default();
            written
                .get(&format!("/{BUCKET}/{key}"))
                .is_some_and(|at| at.elapsed() < lag)
        };

        let mut parts = listing.split("<Contents>");
        let mut kept = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            match part.split_once("</Contents>") {
                Some((entry, rest)) if is_new(entry) => kept += rest,
                _ => kept.extend(["<Contents>", part]),
            }
        }
        kept
    }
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
            bucket: server.store("")?,
            refusal: Mutex::default(),
            traffic: Mutex::default(),
            rules: Mutex::default(),
            written: Mutex::default(),
        });
        Ok(Self {
            sections: in_bucket(server, "backups")
                .replace(&shared.server, &listener.local_addr()?.to_string()),
            task: tokio::spawn(serve(listener, Arc::clone(&shared))),
            shared,
        })
    }

    /// Opens the prefix `backups` through this proxy, with further `[object_store]` settings in a file in `folder`.
    pub fn store(&self, folder: &Path, settings: &str) -> anyhow::Result<Store> {
        let file = folder.join("proxy.toml");
        std::fs::write(
            &file,
            self.sections
                .replace("[backup]", &format!("{settings}\n[backup]")),
        )?;
        let location = format!("s3://{BUCKET}/backups").parse()?;
        Ok(Store::open(&location, Some(&Settings::load(&file)?))?)
    }

    pub fn refuse(&self, refusal: Refusal) {
        *self.shared.refusal.lock().unwrap() = refusal;
    }

    pub fn change_rules(&self, change: impl FnOnce(&mut Rules)) {
        change(&mut self.shared.rules.lock().unwrap());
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

fn is_part(query: Option<&str>) -> bool {
    query.is_some_and(|query| query.contains("partNumber="))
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
        Refusal::WritesOf(name) if head.method == Method::PUT && head.uri.path().contains(name) => {
            Some((403, "AccessDenied"))
        }
        _ => shared.broken_rule(&head),
    };
    if let Some((status, code)) = error {
        return Ok(Response::builder()
            .status(status)
            .body(format!("<Error><Code>{code}</Code></Error>").into())?);
    }

    // The signature covers the condition, so the object makes way instead.
    if shared.ignores_condition_of(&head) {
        let path = head.uri.path().replace("%3D", "=").replace("%2B", "+");
        shared
            .bucket
            .delete(path.trim_start_matches(&format!("/{BUCKET}/")))
            .await?;
    }

    // A separate task forgets a failed upload even if the client has disconnected.
    let request = Request::from_parts(head, Full::new(sent.clone()));
    let response = tokio::spawn(send_and_record(Arc::clone(&shared), request)).await??;

    let (mut head, body) = response.into_parts();
    let mut received = body.collect().await?.to_bytes();
    if is_listing {
        received = shared.without_new_objects(str::from_utf8(&received)?).into();
        head.headers.remove("content-length");
    }

    let mut traffic = shared.traffic.lock().unwrap();
    traffic.reads += u64::from(is_read);
    traffic.listings += u64::from(is_listing);
    traffic.writes += u64::from(!is_read && !is_listing);
    traffic.bytes += (sent.len() + received.len()) as u64;
    Ok(Response::from_parts(head, received.into()))
}

async fn send_and_record(
    shared: Arc<Shared>,
    request: Request<Full<Bytes>>,
) -> anyhow::Result<Response<Incoming>> {
    // An upload is recorded in advance, so that no listing shows its object too early.
    let path = request.uri().path().to_owned();
    let is_new_object =
        request.method() == Method::PUT && !is_part(request.uri().query()) && shared.record_upload(&path);
    let response = send(&shared.server, request).await;

    // The server fails an upload now and then. Forget that upload, because a write-once bucket accepts its retry.
    let status = response.as_ref().map(Response::status);
    let exists = status.is_ok_and(|status| status.is_success() || status == StatusCode::PRECONDITION_FAILED);
    if is_new_object && !exists {
        shared.written.lock().unwrap().remove(&path);
    }
    response
}

async fn send(server: &str, request: Request<Full<Bytes>>) -> anyhow::Result<Response<Incoming>> {
    let socket = TokioIo::new(TcpStream::connect(server).await?);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(socket).await?;
    tokio::spawn(connection);
    Ok(sender.send_request(request).await?)
}
