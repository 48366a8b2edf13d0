//! Tries the nodes of a connection in turn, and decides after each failure whether to continue.

use std::error::Error;
use std::time::Duration;

use kms_client::HttpError;
use kms_proto::admin_access::APPROVAL_HEADER;
use tokio::time::{Instant, sleep, timeout};
use tonic::metadata::AsciiMetadataValue;
use tonic::{Code, Status, TimeoutExpired};
use tower::ServiceExt;

use super::encoded::{EncodedCall, Reply};
use super::errors::{chain, explain_tls_error, in_chain, is_certificate_error};
use super::{Channel, Connection, Node, Repeat};
use crate::failure::Failure;
use crate::floor::unknown_call;

/// How long the first round waits for a node's connection and handshake. It doubles with each round.
const FIRST_CONNECT_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The pause after a round over all nodes. It doubles with each round, up to `LONGEST_PAUSE`.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);

/// The reason why one attempt of a call failed.
enum Attempt {
    /// The connection or handshake failed. The node has not received the call.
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
    /// Cycles through the nodes until the deadline while they are slow or unavailable, but stops after a round
    /// in which all of them reject the connection. Sets `may_be_applied` if a node may have run the call.
    pub(super) async fn try_nodes(
        &self,
        call: &EncodedCall,
        may_be_applied: &mut bool,
    ) -> Result<(&Node, Reply), Failure> {
        let repeat = call.method.repeat;
        let deadline = Instant::now() + self.timeout;
        let mut pause = FIRST_PAUSE;
        let mut connect_timeout = FIRST_CONNECT_TIMEOUT;
        let mut last_error = None;
        let addressed = self.fallback.addressed.as_ref();

        // A last round without time for a response would leave the outcome unknown, and so prevent the fallback.
        let round_time_min = if self.may_fall_back(call) {
            self.timeout / 10
        } else {
            Duration::ZERO
        };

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
                match node.attempt(share, connect_timeout, call, addressed).await {
                    Ok(reply) => return Ok((node, reply)),
                    Err(Attempt::ErrorResponse(status)) => {
                        let failure = call.failure(&status, &node.url);

                        // A message names another cause, such as the port of another listener.
                        if failure.is_unimplemented() && status.message().is_empty() {
                            return Err(unknown_call(&self.context, &node.url));
                        }
                        *may_be_applied |= status.code() != Code::Unavailable && !failure.is_not_served();

                        // All nodes of a stand-in would refuse the call.
                        if self.is_stand_in() && failure.is_not_served() {
                            return Err(self.last_response(call, failure, *may_be_applied));
                        }

                        let settled = repeat == Repeat::Unsafe && status.code() != Code::Unavailable;
                        if settled || !is_retryable(&failure) {
                            return Err(failure);
                        }
                        round.worth_retrying = true;
                        last_error = Some(failure);
                    }
                    Err(attempt) => {
                        *may_be_applied |= attempt.may_have_happened();
                        round.record(node, attempt);
                        if *may_be_applied && repeat == Repeat::Unsafe {
                            return Err(self.timed_out(call));
                        }
                    }
                }
            }

            let all_rejected = !round.worth_retrying && !round.attempts.is_empty();
            if all_rejected || Instant::now() + pause + round_time_min >= deadline {
                return Err(match last_error {
                    Some(response) if !all_rejected => self.last_response(call, response, *may_be_applied),
                    _ if all_rejected && (round.certificate_refused || repeat == Repeat::Reads) => {
                        self.unreachable(round)
                    }
                    // The caller needs the request id to repeat a change that a node may have applied.
                    _ if *may_be_applied || round.attempts.is_empty() => self.timed_out(call),
                    _ => self.unreachable(round),
                });
            }

            sleep(pause).await;
            connect_timeout = (connect_timeout * 2).min(self.timeout);
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
    }

    /// Returns the failure of a call that ends with `response`. A stand-in's refusal says that nothing has changed, but
    /// an earlier attempt may have made the change.
    fn last_response(&self, call: &EncodedCall, response: Failure, may_be_applied: bool) -> Failure {
        if response.is_not_served() && may_be_applied && call.method.repeat != Repeat::Reads {
            return self.timed_out(call);
        }
        response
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
        addressed: Option<&AsciiMetadataValue>,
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

        let addressed = if self.is_signed { None } else { addressed };
        match timeout(left, call.send(channel, request, addressed)).await {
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
