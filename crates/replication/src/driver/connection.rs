//! Connections to one peer region: endpoint rotation and call timeouts.

use std::future::Future;
use std::time::Duration;

use kms_domain::model::rows::PeerRegion;
use kms_proto::internal::replication::v1::replication_internal_client::ReplicationInternalClient;
use tonic::transport::Channel;
use tonic::{Response, Status};

use super::Shared;
use super::peer_levels::check_served;
use crate::ReplicationError;
use crate::dial::DialRegion;
use crate::limits::{REQUEST_BYTES_MAX, RESPONSE_BYTES_MAX};

/// A connection to one endpoint. `number` distinguishes it from earlier connections, whose failures may
/// arrive late.
pub(super) struct Connection {
    pub(super) number: u64,
    pub(super) endpoint: String,
    pub(super) client: ReplicationInternalClient<Channel>,
}

/// The current connection to one region. After it is discarded, another endpoint is used.
#[derive(Default)]
pub(super) struct Connections {
    current: Option<Connection>,
    dialed: u64,
    /// The endpoints that have failed since the last success, or since all of them had failed.
    failed: Vec<String>,
}

impl Connections {
    pub(super) const fn current(&self) -> Option<&Connection> {
        self.current.as_ref()
    }

    /// Returns the current connection if its endpoint is still one of the peer's. Otherwise connects to the
    /// first endpoint that has not failed.
    pub(super) fn connect(
        &mut self,
        peer: &PeerRegion,
        shared: &Shared,
    ) -> Result<&Connection, ReplicationError> {
        let endpoints = shared.endpoints_of(peer);
        let is_listed = |connection: &Connection| endpoints.contains(&connection.endpoint);
        let connection = match self.current.take().filter(is_listed) {
            Some(connection) => connection,
            None => self.dial_next(peer, &endpoints, shared.dial.as_ref())?,
        };
        Ok(self.current.insert(connection))
    }

    /// Discards a failed connection, so that another endpoint is tried.
    pub(super) fn discard(&mut self) {
        self.failed
            .extend(self.current.take().map(|connection| connection.endpoint));
    }

    /// Records a successful call, so that the next failure starts again with the preferred endpoints.
    pub(super) fn succeeded(&mut self) {
        self.failed.clear();
    }

    fn dial_next(
        &mut self,
        peer: &PeerRegion,
        endpoints: &[String],
        dial: &dyn DialRegion,
    ) -> Result<Connection, ReplicationError> {
        self.failed.retain(|failed| endpoints.contains(failed));
        if self.failed.len() >= endpoints.len() {
            self.failed.clear();
        }
        let endpoint = endpoints.iter().find(|endpoint| !self.failed.contains(endpoint));
        let endpoint = endpoint.ok_or_else(no_endpoints)?;
        let client = client(peer, endpoint, dial).inspect_err(|_| self.failed.push(endpoint.clone()))?;
        self.dialed += 1;
        Ok(Connection {
            number: self.dialed,
            endpoint: endpoint.clone(),
            client,
        })
    }
}

fn no_endpoints() -> ReplicationError {
    ReplicationError::Dial("the paired region has no endpoints".to_owned())
}

/// Makes a repeatable call at each of the peer's endpoints in turn, until it succeeds. If none does, returns
/// the first error, because the later endpoints may belong to nodes that were replaced. Makes no call to a
/// peer that is too old.
pub(crate) async fn call_any<T, Calling>(
    shared: &Shared,
    peer: &PeerRegion,
    call: impl Fn(ReplicationInternalClient<Channel>) -> Calling,
) -> Result<T, ReplicationError>
where
    Calling: Future<Output = Result<T, ReplicationError>>,
{
    let mut first_error = None;
    for endpoint in shared.endpoints_of(peer) {
        let attempt = async {
            let client = client(peer, &endpoint, shared.dial.as_ref())?;
            check_served(shared, peer, &client, shared.limits.heartbeat_timeout).await?;
            call(client).await
        };
        match attempt.await {
            Ok(response) => return Ok(response),
            Err(error) => first_error.get_or_insert(error),
        };
    }
    Err(first_error.unwrap_or_else(no_endpoints))
}

/// Like [`call_any`], but tries the open connection of the heartbeats first. `timeout` applies to all attempts together.
pub(crate) async fn call_promptly<T, Calling>(
    shared: &Shared,
    peer: &PeerRegion,
    timeout: Duration,
    call: impl Fn(ReplicationInternalClient<Channel>) -> Calling,
) -> Result<T, ReplicationError>
where
    Calling: Future<Output = Result<Response<T>, Status>>,
{
    let send = |client| call_with_timeout(timeout, call(client));
    let attempts = async {
        // Pairing again may have removed the endpoint of that connection.
        if shared.heartbeats.endpoint_of(&peer.name).as_ref() == shared.endpoints_of(peer).first()
            && let Some(client) = shared.heartbeats.client_of(&peer.name)
            && let Ok(response) = send(client).await
        {
            return Ok(response);
        }
        call_any(shared, peer, send).await
    };
    tokio::time::timeout(timeout, attempts)
        .await
        .map_err(|_| timed_out(timeout))?
}

fn timed_out(timeout: Duration) -> ReplicationError {
    ReplicationError::Call(format!("timed out after {} ms", timeout.as_millis()))
}

/// Creates a client for one endpoint. It connects on first use.
pub(crate) fn client(
    peer: &PeerRegion,
    endpoint: &str,
    dial: &dyn DialRegion,
) -> Result<ReplicationInternalClient<Channel>, ReplicationError> {
    let channel = dial.channel(peer, endpoint);
    let channel = channel.map_err(|error| ReplicationError::Dial(error.to_string()))?;
    Ok(ReplicationInternalClient::new(channel)
        .max_decoding_message_size(RESPONSE_BYTES_MAX)
        .max_encoding_message_size(REQUEST_BYTES_MAX))
}

/// Awaits a call, and converts a timeout or an error status to a [`ReplicationError`].
pub(crate) async fn call_with_timeout<T>(
    timeout: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, ReplicationError> {
    tokio::time::timeout(timeout, call)
        .await
        .map_err(|_| timed_out(timeout))?
        .map(Response::into_inner)
        .map_err(|status| ReplicationError::Call(format!("{:?}: {}", status.code(), status.message())))
}
