//! Reads the messages of a connection one at a time, within limits on size, memory and time.

use crate::calls::Session;
use kms_kmip::ttlv::{HEADER_BYTES, Item};
use kms_kmip::{Batch, Failure, Reason, rejection, request_length};
use kms_platform::config::Limits;
use kms_platform::identity::{IdentityError, KmipClient, Peer};
use kms_platform::tls::Connection;
use kms_service::Service;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use zeroize::Zeroizing;

/// How long a connection may be idle. Many clients keep theirs, and fail a request when it was closed.
const IDLE_MAX: Duration = Duration::from_secs(3_600);

/// A larger request waits for one of [`LARGE_REQUESTS_MAX`] places, which bounds the memory of such requests.
/// Ordinary requests are smaller, and never wait.
const SMALL_REQUEST_BYTES_MAX: usize = 4 << 10;
const LARGE_REQUESTS_MAX: usize = 64;

/// How long the rest of a refused message is discarded. Closing with unread data would reset the connection, and
/// the client could lose the response.
const LINGER_MAX: Duration = Duration::from_secs(1);

/// A peer with a trusted certificate. One that is not a KMIP client receives the reason in its first response.
type Client = Peer<Result<KmipClient, IdentityError>>;

/// Serves KMIP for one node.
pub struct KmipServer {
    service: Arc<Service>,
    /// The time limit for the rest of a request after its first byte, and for sending a response.
    transfer_time: Duration,
    large_requests: Semaphore,
    stop: CancellationToken,
}

impl KmipServer {
    /// Creates a server that runs until `stop` is cancelled.
    pub fn new(service: Arc<Service>, limits: &Limits, stop: CancellationToken) -> Self {
        Self {
            service,
            transfer_time: limits.http_body(),
            large_requests: Semaphore::new(LARGE_REQUESTS_MAX),
            stop,
        }
    }

    /// Serves connections until the server is stopped, and then finishes the messages in flight.
    pub async fn serve<S>(self, mut connections: mpsc::Receiver<Connection<Client, S>>)
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let server = Arc::new(self);
        let mut tasks = JoinSet::new();
        while let Some(Some(connection)) = server.stop.run_until_cancelled(connections.recv()).await {
            while tasks.try_join_next().is_some() {}
            let server = Arc::clone(&server);
            tasks.spawn(async move {
                let (mut stream, client) = connection.into_parts();
                if let Err(error) = server.converse(&mut stream, &client).await {
                    tracing::debug!(peer = %client.address, %error, "KMIP connection ended");
                }
                drop(timeout(LINGER_MAX, stream.shutdown()).await);
            });
        }
        drop(connections);
        while tasks.join_next().await.is_some() {}
    }

    async fn converse(
        &self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
        client: &Client,
    ) -> io::Result<()> {
        let idle_max = if client.identity.is_ok() {
            IDLE_MAX
        } else {
            self.transfer_time
        };
        let mut has_warned = false;

        while let Some(first) = self
            .stop
            .run_until_cancelled(timeout(idle_max, stream.read_u8()))
            .await
        {
            let mut header = [first??; HEADER_BYTES];
            let deadline = Instant::now() + self.transfer_time;
            timeout_at(deadline, stream.read_exact(&mut header[1..])).await??;
            let length = match request_length(header) {
                Ok(length) => length,
                Err(failure) => {
                    report_rejection(&failure, client, &mut has_warned);
                    self.send(stream, rejection(&failure, self.service.clock.now()))
                        .await?;
                    return timeout(LINGER_MAX, tokio::io::copy(stream, &mut tokio::io::sink()))
                        .await?
                        .map(drop);
                }
            };

            let _place = if length > SMALL_REQUEST_BYTES_MAX {
                timeout_at(deadline, self.large_requests.acquire()).await?.ok()
            } else {
                None
            };
            let mut message = Zeroizing::new(vec![0; length]);
            message[..HEADER_BYTES].copy_from_slice(&header);
            timeout_at(deadline, stream.read_exact(&mut message[HEADER_BYTES..])).await??;

            let response = Box::pin(self.respond(Batch::decode(&message), client, &mut has_warned)).await;
            self.send(stream, response).await?;
            if client.identity.is_err() {
                break;
            }
        }
        Ok(())
    }

    async fn respond(&self, mut batch: Batch, client: &Client, has_warned: &mut bool) -> Item {
        let session = client.identity.as_ref().map(|identity| Session {
            service: &self.service,
            client: identity,
            address: client.address,
            forwarded_by: None,
        });
        while let Some(request) = batch.next_request() {
            let result = match (&session, request) {
                (Ok(session), Ok(request)) => session.handle(&request).await,
                (Ok(session), Err(failure)) => {
                    report_rejection(&failure, client, has_warned);
                    Err(session.reject(failure).await)
                }
                (Err(error), _) => {
                    let failure = Reason::AuthenticationNotSuccessful.because(error.to_string());
                    report_rejection(&failure, client, has_warned);
                    Err(failure)
                }
            };
            batch.record(result);
        }
        batch.finish(self.service.clock.now())
    }

    async fn send(&self, stream: &mut (impl AsyncWrite + Unpin), response: Item) -> io::Result<()> {
        let bytes = response.encode();
        drop(response);
        timeout(self.transfer_time, async {
            stream.write_all(&bytes).await?;
            stream.flush().await
        })
        .await?
    }
}

/// Counts a failure whose operation or caller is unknown, and logs the first one of each connection.
fn report_rejection(failure: &Failure, client: &Client, has_warned: &mut bool) {
    metrics::counter!("kms_kmip_rejections_total", "reason" => failure.reason.name()).increment(1);
    if !std::mem::replace(has_warned, true) {
        tracing::warn!(peer = %client.address, reason = ?failure.message, "KMIP request rejected");
    }
}
