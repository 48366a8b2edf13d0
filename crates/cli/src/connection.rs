//! Calls to the nodes of one region: mutual TLS, one deadline for the whole call, and the next node when one is
//! not available. Every try of a call carries the same request id, so that a change happens at most once.

use std::cell::Cell;
use std::error::Error;
use std::path::Path;
use std::time::Duration;

use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Code, Request, Response, Status, TimeoutExpired};

use crate::failure::Failure;

/// The metadata entry with the request id.
const INVOCATION_ID: &str = "amz-sdk-invocation-id";
/// How long the first round waits for a node's connection and handshake. It doubles with each round.
const FIRST_CONNECT_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The pause after all nodes were tried; doubled each round up to the longest.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);

/// What may be done when a node did not answer a call that it may have received.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Repeat {
    /// Ask the next node: the call changes nothing.
    Reads,
    /// Ask the next node: the call's request id makes a change happen once.
    Safe,
    /// Report it: the call changes something and is not covered by a request id.
    Unsafe,
}

/// The files of a TLS client.
pub(crate) struct TlsFiles<'a> {
    /// The CA that signed the servers' certificates.
    pub(crate) server_ca: &'a Path,
    /// Our certificate and chain.
    pub(crate) certificate: &'a Path,
    /// Our private key.
    pub(crate) key: &'a Path,
}

/// The nodes of one region's client or admin listeners.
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
    /// Whether it was seen to refuse our certificate. It says so after the handshake, and a call may learn only
    /// that the connection was closed, so this is remembered from one try to the next.
    certificate_refused: Cell<bool>,
}

/// How one try of a call ended, when it did not succeed.
enum Attempt {
    /// Connection or handshake failed: the node has not seen the call.
    NotSent {
        reason: String,
        certificate_refused: bool,
    },
    /// Connection or handshake timed out: the node has not seen the call, and may only be slow.
    NotConnected,
    /// The connection broke during the call.
    Broken {
        reason: String,
        certificate_refused: bool,
    },
    /// The node did not answer in the time of this try.
    TimedOut,
    /// The node answered with an error.
    ErrorResponse(Status),
}

impl Connection {
    /// Prepares connections to `urls`; nothing is sent yet. Each call may take `timeout` in all. With
    /// `invocation_id` every call carries that request id, otherwise a fresh one.
    pub(crate) fn new(
        context: &str,
        urls: &[String],
        files: &TlsFiles<'_>,
        timeout: Duration,
        invocation_id: Option<String>,
    ) -> Result<Self, Failure> {
        let read = |path: &Path| {
            let cannot_read = |reason| Failure::Usage(format!("cannot read {}: {reason}", path.display()));
            match kms_text::read_pem(path) {
                Ok(pem) if pem.is_empty() => Err(cannot_read("it contains no PEM section".to_owned())),
                Ok(pem) => Ok(pem),
                Err(error) => Err(cannot_read(error.to_string())),
            }
        };
        let tls = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(read(files.server_ca)?))
            .identity(Identity::from_pem(read(files.certificate)?, read(files.key)?));
        let mut nodes = Vec::with_capacity(urls.len());
        for url in urls {
            let invalid_endpoint =
                |error: tonic::transport::Error| Failure::Usage(format!("{url}: {}", chain(&error)));
            let endpoint = Endpoint::from_shared(url.clone())
                .and_then(|endpoint| endpoint.tls_config(tls.clone()))
                .map_err(invalid_endpoint)?;
            nodes.push(Node {
                url: url.clone(),
                endpoint,
                channel: OnceCell::new(),
                certificate_refused: Cell::new(false),
            });
        }
        Ok(Self {
            context: context.to_owned(),
            nodes,
            timeout,
            invocation_id,
        })
    }

    /// The same with each node alone, for questions that are put to every node.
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

    /// The same for one step of a command that has several. Where the command has a request id, each step has one that follows from it, so that
    /// the whole can be repeated.
    pub(crate) fn step(self, name: &str) -> Self {
        Self {
            invocation_id: self.invocation_id.map(|id| format!("{id}/{name}")),
            ..self
        }
    }

    /// Sends `request` with `send` to the first node that can serve it. Goes round the nodes until the deadline
    /// while they are slow or unavailable, but stops after a round in which all of them reject the connection.
    pub(crate) async fn call<Q, R>(
        &self,
        repeat: Repeat,
        request: Q,
        send: impl AsyncFn(Channel, Request<Q>) -> Result<Response<R>, Status>,
    ) -> Result<R, Failure>
    where
        Q: Clone,
    {
        let id = self
            .invocation_id
            .clone()
            .unwrap_or_else(|| uuid::Uuid::new_v4().to_string());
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
                // Half of what is left for each node but the last, so that one that hangs does not use it all.
                let more = index + 1 < self.nodes.len() && repeat != Repeat::Unsafe;
                let share = if more { left / 2 } else { left };
                match node
                    .attempt(share, connect_timeout, &id, request.clone(), &send)
                    .await
                {
                    Ok(response) => return Ok(response),
                    Err(Attempt::ErrorResponse(status)) => {
                        let failure = Failure::from_status(&status, &node.url, &id, repeat);
                        let settled = repeat == Repeat::Unsafe && status.code() != Code::Unavailable;
                        if settled || !is_retryable(&failure) {
                            return Err(failure);
                        }
                        round.worth_retrying = true;
                        last_error = Some(failure);
                    }
                    Err(attempt) => {
                        may_be_applied |= attempt.may_have_happened();
                        round.record(&node.url, attempt);
                        if may_be_applied && repeat == Repeat::Unsafe {
                            return Err(self.timed_out(id, repeat));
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
                    _ if may_be_applied || round.attempts.is_empty() => self.timed_out(id, repeat),
                    _ => self.unreachable(round),
                });
            }
            sleep(pause).await;
            connect_timeout = (connect_timeout * 2).min(self.timeout);
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
    }

    fn timed_out(&self, invocation_id: String, repeat: Repeat) -> Failure {
        Failure::NoAnswer {
            timeout_ms: self.timeout.as_millis(),
            invocation_id,
            repeat,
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

/// What one round over the nodes has shown.
#[derive(Default)]
struct Round {
    /// One line for each node that could not be reached.
    attempts: Vec<String>,
    certificate_refused: bool,
    /// Whether a node was reached or was only slow, so that another round may succeed.
    worth_retrying: bool,
}

impl Round {
    fn record(&mut self, url: &str, attempt: Attempt) {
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
                self.attempts.push(format!("  {url}: {reason}"));
                self.certificate_refused |= certificate_refused;
            }
            Attempt::TimedOut | Attempt::ErrorResponse(_) => {}
        }
    }
}

impl Node {
    /// Tries a call once, for `share` at most.
    async fn attempt<Q, R>(
        &self,
        share: Duration,
        connect_timeout: Duration,
        id: &str,
        message: Q,
        send: &impl AsyncFn(Channel, Request<Q>) -> Result<Response<R>, Status>,
    ) -> Result<R, Attempt> {
        let started = Instant::now();
        let connecting = self.channel.get_or_try_init(|| self.endpoint.connect());
        let channel = match timeout(share.min(connect_timeout), connecting).await {
            Ok(Ok(channel)) => channel.clone(),
            Ok(Err(error)) => {
                return Err(Attempt::NotSent {
                    reason: chain(&error),
                    certificate_refused: is_certificate_error(&error),
                });
            }
            Err(_) => return Err(Attempt::NotConnected),
        };
        let left = share.saturating_sub(started.elapsed());
        let mut request = Request::new(message);
        request.set_timeout(left);
        let id = id
            .parse()
            .expect("request ids are checked to be visible ASCII when they are parsed");
        request.metadata_mut().insert(INVOCATION_ID, id);
        match timeout(left, send(channel, request)).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(self.with_earlier_rejection(Attempt::from_status(status))),
            Err(_) => Err(Attempt::TimedOut),
        }
    }

    /// Adds to a broken try what earlier ones have shown.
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
    /// Whether the node may have received the call, and done it. A refused certificate means that it has not.
    fn may_have_happened(&self) -> bool {
        match self {
            Self::NotSent { .. } | Self::NotConnected => false,
            Self::Broken {
                certificate_refused, ..
            } => !certificate_refused,
            Self::TimedOut | Self::ErrorResponse(_) => true,
        }
    }

    /// Tells what the other side answered from what the transport made up.
    fn from_status(status: Status) -> Self {
        let Some(source) = status.source() else {
            return Self::ErrorResponse(status);
        };
        if in_chain(source, |error| error.is::<TimeoutExpired>()) {
            return Self::TimedOut;
        }
        Self::Broken {
            reason: chain(source),
            certificate_refused: is_certificate_error(source),
        }
    }
}

/// Whether another node, or the same one a little later, may be able to do what this one could not: it could not
/// serve, or does not know how the call ended, which repeating it with its request id finds out. A key that is
/// unavailable is so on all nodes.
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

/// Whether TLS failed because one side does not accept the other's certificate. By rustls's own words: on their
/// way through hyper its errors become texts.
fn is_certificate_error(error: &(dyn Error + 'static)) -> bool {
    in_chain(error, |error| {
        let text = error.to_string();
        text.contains("received fatal alert") || text.contains("invalid peer certificate")
    })
}

/// Whether `predicate` holds for an error or one of its sources.
fn in_chain(error: &(dyn Error + 'static), predicate: impl Fn(&(dyn Error + 'static)) -> bool) -> bool {
    let mut next = Some(error);
    while let Some(error) = next {
        if predicate(error) {
            return true;
        }
        next = error.source();
    }
    false
}

/// An error and its sources on one line, each said once.
fn chain(error: &(dyn Error + 'static)) -> String {
    let mut parts: Vec<String> = Vec::new();
    let mut next = Some(error);
    while let Some(error) = next {
        let part = error.to_string();
        if parts.last().is_none_or(|last| !last.contains(&part)) {
            parts.push(part);
        }
        next = error.source();
    }
    parts.join(": ")
}
