//! Calls the nodes of one region over mutual TLS, and moves on to the next node when one is unavailable. All
//! attempts of a call share one deadline and one request id, so that a change is applied at most once.

mod aws_json;
mod encoded;
mod errors;
mod rpc;
mod signed;

pub(crate) use errors::expiry_in_error;
pub(crate) use rpc::Rpc;

use std::cell::Cell;
use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use kms_client::HttpError;
use kms_proto::admin::v1::CreateBackupRequest;
use kms_proto::admin_access::APPROVAL_HEADER;
use kms_setup::signer::TemporaryOperator;
use prost::Message;
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep, timeout};
use tonic::body::Body;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};
use tonic::{Code, Status, TimeoutExpired};
use tower::ServiceExt;
use tower::util::BoxCloneSyncService;
use zeroize::Zeroizing;

use self::encoded::{BackupStream, EncodedCall, Reply, decode};
use self::errors::{chain, explain_tls_error, in_chain, is_certificate_error};
use self::rpc::{CREATE_BACKUP, Method};
use crate::config::Context;
use crate::failure::Failure;

/// The gRPC metadata key of the request id.
const INVOCATION_ID: &str = "amz-sdk-invocation-id";
/// How long the first round waits for a node's connection and handshake. It doubles with each round.
const FIRST_CONNECT_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The pause after a round over all nodes. It doubles with each round, up to `LONGEST_PAUSE`.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);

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
}

/// One listener, connected when first needed.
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
}

/// The reason why one attempt of a call failed.
enum Attempt {
    /// The connection or handshake failed, so the node has not received the call.
    NotSent {
        reason: String,
        certificate_refused: bool,
    },
    /// The connection or handshake timed out. The node has not received the call, and may only be slow.
    NotConnected,
    /// The connection broke during the call.
    Broken {
        reason: String,
        certificate_refused: bool,
    },
    /// The node did not respond within the time limit of this attempt.
    TimedOut,
    /// The node returned an error.
    ErrorResponse(Status),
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

    /// Like [`Self::new`], for one node and credentials that have no files.
    pub(crate) fn temporary(
        context: &str,
        url: String,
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
        Self::with_tls(context, &[url], &tls, &files, timeout, None)
    }

    /// Like [`Self::new`], for the AWS API at `url` and the access key in the environment.
    pub(crate) fn signed(
        name: &str,
        context: &Context,
        url: &str,
        timeout: Duration,
        invocation_id: Option<String>,
    ) -> Result<Self, Failure> {
        let node = Node {
            url: url.to_owned(),
            channel: signed::SignedClient::channel(name, context, url, timeout)?.into(),
            endpoint: Endpoint::from_shared(url.to_owned())
                .map_err(|error| Failure::Usage(format!("{url}: {error}")))?,
            server_ca: context.http_server_ca.clone().unwrap_or_default(),
            certificate: PathBuf::new(),
            certificate_refused: Cell::new(false),
            approvals: Vec::new(),
        };
        Ok(Self {
            context: name.to_owned(),
            nodes: vec![node],
            timeout,
            invocation_id,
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
            });
        }
        Ok(Self {
            context: context.to_owned(),
            nodes,
            timeout,
            invocation_id,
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
    /// queried.
    pub(crate) fn split(self) -> Vec<(String, Self)> {
        let Self {
            context,
            nodes,
            timeout,
            invocation_id,
        } = self;
        nodes
            .into_iter()
            .map(|node| {
                let url = node.url.clone();
                let invocation_id = invocation_id.clone();
                (
                    url,
                    Self {
                        context: context.clone(),
                        nodes: vec![node],
                        timeout,
                        invocation_id,
                    },
                )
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

    /// Like [`Self::call`], for a response that may exceed gRPC's usual limit of 4 MiB.
    pub(crate) fn call_large<Q: Rpc>(
        &self,
        request: Q,
        response_bytes_max: usize,
    ) -> impl Future<Output = Result<Q::Response, Failure>> {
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
    async fn call_method<Q: Rpc>(&self, method: Method, request: Q) -> Result<Q::Response, Failure> {
        let call = EncodedCall::new(method, request.encode_to_vec(), self.request_id());
        drop(request);

        let (node, Reply::Message(response)) = self.send(&call).await? else {
            unreachable!("no request of a streaming method implements Rpc");
        };
        decode(response).map_err(|status| call.failure(&status, &node.url))
    }

    fn request_id(&self) -> String {
        self.invocation_id
            .clone()
            .unwrap_or_else(|| uuid::Uuid::new_v4().to_string())
    }

    /// Returns the reply to `call`, and the node that sent it. The box keeps the callers' futures small.
    fn send<'a>(&'a self, call: &'a EncodedCall) -> LocalBoxFuture<'a, Result<(&'a Node, Reply), Failure>> {
        Box::pin(self.try_nodes(call))
    }

    /// Cycles through the nodes until the deadline while they are slow or unavailable, but stops after a round
    /// in which all of them reject the connection.
    async fn try_nodes(&self, call: &EncodedCall) -> Result<(&Node, Reply), Failure> {
        let repeat = call.method.repeat;
        let deadline = Instant::now() + self.timeout;
        let mut pause = FIRST_PAUSE;
        let mut connect_timeout = FIRST_CONNECT_TIMEOUT;
        let mut last_error = None;
        let mut may_be_applied = false;
        loop {
            let mut round = Round::default();
            for (index, node) in self.nodes.iter().enumerate() {
                let left = deadline.saturating_duration_since(Instant::now());
                if left.is_zero() {
                    break;
                }
                // Each node except the last gets half of the remaining time, so that one hanging node cannot
                // use it all.
                let more = index + 1 < self.nodes.len() && repeat != Repeat::Unsafe;
                let share = if more { left / 2 } else { left };
                match node.attempt(share, connect_timeout, call).await {
                    Ok(reply) => return Ok((node, reply)),
                    Err(Attempt::ErrorResponse(status)) => {
                        let failure = call.failure(&status, &node.url);
                        let settled = repeat == Repeat::Unsafe && status.code() != Code::Unavailable;
                        if settled || !is_retryable(&failure) {
                            return Err(failure);
                        }
                        round.worth_retrying = true;
                        last_error = Some(failure);
                    }
                    Err(attempt) => {
                        may_be_applied |= attempt.may_have_happened();
                        round.record(node, attempt);
                        if may_be_applied && repeat == Repeat::Unsafe {
                            return Err(self.timed_out(call));
                        }
                    }
                }
            }
            let all_rejected = !round.worth_retrying && !round.attempts.is_empty();
            if all_rejected || Instant::now() + pause >= deadline {
                return Err(match last_error {
                    Some(response) if !all_rejected => response,
                    _ if all_rejected && (round.certificate_refused || repeat == Repeat::Reads) => {
                        self.unreachable(round)
                    }
                    // The caller needs the request id to repeat a change that a node may have applied.
                    _ if may_be_applied || round.attempts.is_empty() => self.timed_out(call),
                    _ => self.unreachable(round),
                });
            }
            sleep(pause).await;
            connect_timeout = (connect_timeout * 2).min(self.timeout);
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
    }

    fn timed_out(&self, call: &EncodedCall) -> Failure {
        Failure::NoResponse {
            timeout_ms: self.timeout.as_millis(),
            invocation_id: call.id.clone(),
            repeat: call.method.repeat,
        }
    }

    fn unreachable(&self, round: Round) -> Failure {
        Failure::Unreachable {
            context: self.context.clone(),
            attempts: round.attempts,
            certificate_refused: round.certificate_refused,
        }
    }
}

/// The results of trying every node once.
#[derive(Default)]
struct Round {
    /// One line for each node that could not be reached.
    attempts: Vec<String>,
    certificate_refused: bool,
    /// Whether a node was reached or was only slow, so that another round may succeed.
    worth_retrying: bool,
}

impl Round {
    fn record(&mut self, node: &Node, attempt: Attempt) {
        let url = &node.url;
        self.worth_retrying |= attempt.may_have_happened();
        match attempt {
            Attempt::NotConnected => {
                self.attempts.push(format!("  {url}: no connection in time"));
                self.worth_retrying = true;
            }
            Attempt::NotSent {
                reason,
                certificate_refused,
            }
            | Attempt::Broken {
                reason,
                certificate_refused,
            } => {
                let reason = explain_tls_error(&reason, &node.server_ca, &node.certificate);
                self.attempts.push(format!("  {url}: {reason}"));
                self.certificate_refused |= certificate_refused;
            }
            Attempt::TimedOut | Attempt::ErrorResponse(_) => {}
        }
    }
}

impl Node {
    /// Makes one attempt that takes at most `share`, including the connection.
    async fn attempt(
        &self,
        share: Duration,
        connect_timeout: Duration,
        call: &EncodedCall,
    ) -> Result<Reply, Attempt> {
        let started = Instant::now();
        let connecting = self.channel.get_or_try_init(|| async {
            let channel = self.endpoint.connect().await?;
            Ok::<_, tonic::transport::Error>(Channel::new(
                channel.map_err(|error| Status::from_error(error.into())),
            ))
        });
        let limit = share.min(connect_timeout);
        let channel = match timeout(limit, connecting).await {
            Ok(Ok(channel)) => channel.clone(),
            Ok(Err(error)) if started.elapsed() < limit => {
                return Err(Attempt::NotSent {
                    reason: chain(&error),
                    certificate_refused: is_certificate_error(&error),
                });
            }
            // If this process was stalled, it sees the node abandon the handshake before its own timer fires.
            Ok(Err(_)) | Err(_) => return Err(Attempt::NotConnected),
        };
        let left = share.saturating_sub(started.elapsed());
        let mut request = call.request(left);
        for approval in &self.approvals {
            request.metadata_mut().append(APPROVAL_HEADER, approval.clone());
        }
        match timeout(left, call.send(channel, request)).await {
            Ok(Ok(reply)) => Ok(reply),
            Ok(Err(status)) => Err(self.with_earlier_rejection(Attempt::from_status(status))),
            Err(_) => Err(Attempt::TimedOut),
        }
    }

    /// Marks a broken connection as a certificate rejection if this or an earlier attempt saw one.
    fn with_earlier_rejection(&self, attempt: Attempt) -> Attempt {
        match attempt {
            Attempt::Broken {
                reason,
                certificate_refused,
            } => {
                let certificate_refused = self.certificate_refused.get() || certificate_refused;
                self.certificate_refused.set(certificate_refused);
                Attempt::Broken {
                    reason,
                    certificate_refused,
                }
            }
            other => other,
        }
    }
}

impl Attempt {
    /// Whether the node may have received and applied the call. It has not if it rejected the certificate.
    fn may_have_happened(&self) -> bool {
        match self {
            Self::NotSent { .. } | Self::NotConnected => false,
            Self::Broken {
                certificate_refused, ..
            } => !certificate_refused,
            Self::TimedOut | Self::ErrorResponse(_) => true,
        }
    }

    /// Distinguishes an error that the node returned from one that the local transport generated.
    fn from_status(status: Status) -> Self {
        let Some(source) = status.source() else {
            return Self::ErrorResponse(status);
        };
        let is_unsent = |error: &(dyn Error + 'static)| {
            matches!(
                error.downcast_ref(),
                Some(HttpError::Unreachable(_) | HttpError::ConnectTimeout | HttpError::Tls(_))
            )
        };
        if in_chain(source, is_unsent) {
            let reason = chain(source);
            return Self::NotSent {
                certificate_refused: reason.contains("invalid peer certificate"),
                reason,
            };
        }
        if in_chain(source, |error| error.is::<TimeoutExpired>()) {
            return Self::TimedOut;
        }
        Self::Broken {
            reason: chain(source),
            certificate_refused: is_certificate_error(source),
        }
    }
}

/// Whether a retry, on any node, may succeed. That is so if the node could not serve the call, or does not
/// know its outcome, which a retry with the same request id determines. An unavailable key is unavailable on
/// all nodes.
fn is_retryable(failure: &Failure) -> bool {
    match failure {
        Failure::Service { exception, .. } if exception == "KeyUnavailableException" => false,
        Failure::Service { exception, code, .. } => {
            matches!(code, Code::Unavailable | Code::DeadlineExceeded)
                || exception == "DependencyTimeoutException"
        }
        _ => false,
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
