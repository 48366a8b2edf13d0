//! Calls the nodes of one region over mutual TLS, and moves on to the next node when one is unavailable. All
//! attempts of a call share one deadline and one request id, so that a change is applied at most once. If all
//! nodes are unavailable, a call may fall back to the region's stand-ins.

mod aws_json;
mod encoded;
mod errors;
mod fallback;
mod homes;
mod responder;
mod retry;
mod rpc;
mod signed;

pub(crate) use errors::expiry_in_error;
pub(crate) use fallback::ONLY_KEY_COMMANDS;
pub(crate) use responder::Responder;
pub(crate) use rpc::Rpc;

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::time::Duration;

use kms_client::Credentials;
use kms_proto::admin::v1::CreateBackupRequest;
use kms_proto::admin_access::CAUSE_IN_PROGRESS;
use kms_setup::signer::TemporaryOperator;
use prost::Message;
use tokio::sync::OnceCell;
use tonic::Status;
use tonic::body::Body;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};
use tower::util::BoxCloneSyncService;
use zeroize::Zeroizing;

use self::encoded::{BackupStream, EncodedCall, Reply, decode};
use self::errors::chain;
use self::fallback::Fallback;
use self::homes::Homes;
use self::rpc::{CREATE_BACKUP, Method};
use crate::config::Context;
use crate::failure::Failure;

/// The gRPC metadata key of the request id.
const INVOCATION_ID: &str = "amz-sdk-invocation-id";

/// The transport of the gRPC calls: a connection with mutual TLS, or signed requests to the AWS API.
type Channel = BoxCloneSyncService<hyper::Request<Body>, hyper::Response<Body>, Status>;

/// Whether a call may be retried after a node may have received it but did not respond.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Repeat {
    /// Retry on the next node, because the call changes nothing.
    Reads,
    /// Retry on the next node, because the request id deduplicates the change.
    Safe,
    /// Do not retry, because the call makes a change that the request id does not deduplicate.
    Unsafe,
}

/// The files of a TLS client.
pub(crate) struct TlsFiles<'a> {
    /// The CA that signed the servers' certificates.
    pub(crate) server_ca: &'a Path,
    /// The client's certificate and chain.
    pub(crate) certificate: &'a Path,
    /// The client's private key.
    pub(crate) key: &'a Path,
}

/// A connection to the client or admin listeners of one region's nodes.
pub(crate) struct Connection {
    context: String,
    nodes: Vec<Node>,
    timeout: Duration,
    invocation_id: Option<String>,
    fallback: Fallback,
    homes: Option<Box<Homes>>,
}

/// One listener, connected when first needed.
#[derive(Clone)]
struct Node {
    url: String,
    endpoint: Endpoint,
    channel: OnceCell<Channel>,
    /// The paths of the trusted CA and of the client's certificate, for error messages.
    server_ca: PathBuf,
    certificate: PathBuf,
    /// Whether the node has rejected the client's certificate. The rejection arrives after the handshake, and
    /// a later attempt may see only a closed connection, so it is remembered across attempts.
    certificate_refused: Cell<bool>,
    /// The approvals that every call carries.
    approvals: Vec<AsciiMetadataValue>,
    /// Whether calls go to the AWS API. Their signature then names the addressed region.
    is_signed: bool,
}

impl Connection {
    /// Prepares connections to `urls` without connecting. `timeout` limits each call, including its retries.
    /// Every call carries `invocation_id` as its request id, or a new random id if that is `None`.
    pub(crate) fn new(
        context: &str,
        urls: &[String],
        files: &TlsFiles<'_>,
        timeout: Duration,
        invocation_id: Option<String>,
    ) -> Result<Self, Failure> {
        let tls = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(read(files.server_ca)?))
            .identity(Identity::from_pem(read(files.certificate)?, read(files.key)?));
        Self::with_tls(context, urls, &tls, files, timeout, invocation_id)
    }

    /// Like [`Self::new`], for credentials that have no files.
    pub(crate) fn temporary(
        context: &str,
        urls: &[String],
        operator: &TemporaryOperator,
        timeout: Duration,
    ) -> Result<Self, Failure> {
        let tls = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(read(&operator.server_ca)?))
            .identity(Identity::from_pem(&operator.certificate, operator.key.as_bytes()));
        let label = Path::new("(temporary)");
        let files = TlsFiles {
            server_ca: &operator.server_ca,
            certificate: label,
            key: label,
        };
        Self::with_tls(context, urls, &tls, &files, timeout, None)
    }

    /// Like [`Self::new`], for the AWS API at `url`. Without `credentials`, it uses those of the environment.
    pub(crate) fn signed(
        name: &str,
        context: &Context,
        url: &str,
        credentials: Option<Credentials>,
        timeout: Duration,
        invocation_id: Option<String>,
    ) -> Result<Self, Failure> {
        let node = Node {
            url: url.to_owned(),
            channel: signed::SignedClient::channel(name, context, url, credentials, timeout)?.into(),
            endpoint: Endpoint::from_shared(url.to_owned())
                .map_err(|error| Failure::Usage(format!("{url}: {error}")))?,
            server_ca: context.http_server_ca.clone().unwrap_or_default(),
            certificate: PathBuf::new(),
            certificate_refused: Cell::new(false),
            approvals: Vec::new(),
            is_signed: true,
        };
        Ok(Self {
            context: name.to_owned(),
            nodes: vec![node],
            timeout,
            invocation_id,
            fallback: Fallback::default(),
            homes: None,
        })
    }

    /// Uses `files` only in error messages.
    fn with_tls(
        context: &str,
        urls: &[String],
        tls: &ClientTlsConfig,
        files: &TlsFiles<'_>,
        timeout: Duration,
        invocation_id: Option<String>,
    ) -> Result<Self, Failure> {
        let mut nodes = Vec::with_capacity(urls.len());
        for url in urls {
            let invalid_endpoint =
                |error: tonic::transport::Error| Failure::Usage(format!("{url}: {}", chain(&error)));
            let invalid_tls = |error: tonic::transport::Error| {
                if !chain(&error).contains("KeyMismatch") {
                    return invalid_endpoint(error);
                }
                Failure::Usage(format!(
                    "the private key {} does not belong to the certificate {}",
                    files.key.display(),
                    files.certificate.display()
                ))
            };
            let endpoint = Endpoint::from_shared(url.clone()).map_err(invalid_endpoint)?;
            let endpoint = endpoint.tls_config(tls.clone()).map_err(invalid_tls)?;
            nodes.push(Node {
                url: url.clone(),
                endpoint,
                channel: OnceCell::new(),
                server_ca: files.server_ca.to_owned(),
                certificate: files.certificate.to_owned(),
                certificate_refused: Cell::new(false),
                approvals: Vec::new(),
                is_signed: false,
            });
        }
        Ok(Self {
            context: context.to_owned(),
            nodes,
            timeout,
            invocation_id,
            fallback: Fallback::default(),
            homes: None,
        })
    }

    /// Sends `approvals` with every call. A node ignores those that a call does not need.
    pub(crate) fn with_approvals(mut self, approvals: &[AsciiMetadataValue]) -> Self {
        for node in &mut self.nodes {
            node.approvals = approvals.to_vec();
        }
        self
    }

    /// Splits the connection into one for each node, paired with the node's URL, so that every node can be
    /// queried. The nodes of its stand-ins come last.
    pub(crate) fn split(self) -> Vec<(String, Self)> {
        let urls = self.nodes.iter().map(|node| node.url.clone());
        let mut connections: Vec<_> = urls.zip(self.each_node()).collect();

        connections.extend(self.fallback.stand_ins.into_iter().flat_map(Self::split));
        connections
    }

    /// Returns one connection for each of the region's own nodes.
    pub(crate) fn each_node(&self) -> Vec<Self> {
        self.nodes
            .iter()
            .map(|node| Self {
                context: self.context.clone(),
                nodes: vec![node.clone()],
                timeout: self.timeout,
                invocation_id: self.invocation_id.clone(),
                fallback: self.fallback.without_stand_ins(),
                homes: None,
            })
            .collect()
    }

    /// Derives the request id for the step `name` from `--invocation-id`, if that was given. A command with
    /// several steps can then be repeated safely as a whole.
    pub(crate) fn step(self, name: &str) -> Self {
        Self {
            invocation_id: self.invocation_id.map(|id| format!("{id}/{name}")),
            ..self
        }
    }

    /// Sends `request` to the first node that can serve it, with the retry rule that its declaration implies.
    pub(crate) fn call<Q: Rpc>(&self, request: Q) -> impl Future<Output = Result<Q::Response, Failure>> {
        self.call_method(Q::METHOD, request)
    }

    /// Like [`Self::call`], with another retry rule.
    pub(crate) fn call_with<Q: Rpc>(
        &self,
        repeat: Repeat,
        request: Q,
    ) -> impl Future<Output = Result<Q::Response, Failure>> {
        self.call_method(Method { repeat, ..Q::METHOD }, request)
    }

    /// Sends a change whose duration grows with the region, as with [`Repeat::Unsafe`]. Each time that the node reports
    /// progress instead of a result, it passes the report to `on_progress`, and repeats the call with a new
    /// time limit.
    pub(crate) async fn call_with_progress<Q: Rpc>(
        &self,
        request: Q,
        mut on_progress: impl FnMut(&str),
    ) -> Result<Q::Response, Failure> {
        let method = Method {
            repeat: Repeat::Unsafe,
            ..Q::METHOD
        };
        let mut call = EncodedCall::new(method, request.encode_to_vec(), self.request_id());
        call.progress_token = uuid::Uuid::new_v4().to_string().parse().ok();

        loop {
            match self.send_unary(&call).await {
                Err(Failure::Service { details, message, .. }) if details.has_cause(CAUSE_IN_PROGRESS) => {
                    on_progress(&message);
                }
                result => return result,
            }
        }
    }

    /// Like [`Self::call`], for a response that may exceed gRPC's usual limit of 4 MiB.
    pub(crate) fn call_large<Q: Rpc>(
        &self,
        request: Q,
        response_bytes_max: usize,
    ) -> impl Future<Output = Result<Q::Response, Failure>> {
        self.call_large_as(request, response_bytes_max)
    }

    /// Like [`Self::call_large`], but decodes the response as `R`, which must have the same field numbers.
    pub(crate) fn call_large_as<Q: Rpc, R: Message + Default>(
        &self,
        request: Q,
        response_bytes_max: usize,
    ) -> impl Future<Output = Result<R, Failure>> {
        let method = Method {
            response_bytes_max,
            ..Q::METHOD
        };
        self.call_method(method, request)
    }

    /// Starts the download of a backup. The time limit and the retries end when the stream starts.
    pub(crate) async fn stream_backup(&self, piece_bytes_max: usize) -> Result<BackupStream, Failure> {
        let method = Method {
            response_bytes_max: piece_bytes_max,
            ..CREATE_BACKUP
        };
        let call = EncodedCall::new(method, CreateBackupRequest {}.encode_to_vec(), self.request_id());
        let (_, Reply::Stream(pieces)) = self.send(&call).await? else {
            unreachable!("CreateBackup is a streaming method");
        };
        Ok(BackupStream(*pieces))
    }

    /// This is compiled for every request type, so it only encodes and decodes.
    async fn call_method<Q: Rpc, R: Message + Default>(
        &self,
        method: Method,
        request: Q,
    ) -> Result<R, Failure> {
        let call = EncodedCall::new(method, request.encode_to_vec(), self.request_id());
        drop(request);
        self.send_unary(&call).await
    }

    async fn send_unary<R: Message + Default>(&self, call: &EncodedCall) -> Result<R, Failure> {
        let (node, Reply::Message(response)) = self.send(call).await? else {
            unreachable!("no request of a streaming method implements Rpc");
        };
        decode(response).map_err(|status| call.failure(&status, &node.url))
    }

    fn request_id(&self) -> String {
        self.invocation_id
            .clone()
            .unwrap_or_else(|| uuid::Uuid::new_v4().to_string())
    }
}

fn read(path: &Path) -> Result<Zeroizing<String>, Failure> {
    let cannot_read = |reason| Failure::Usage(format!("cannot read {}: {reason}", path.display()));
    match kms_text::read_pem(path) {
        Ok(pem) if pem.is_empty() => Err(cannot_read("it contains no PEM section".to_owned())),
        Ok(pem) => Ok(pem),
        Err(error) => Err(cannot_read(error.to_string())),
    }
}
