//! Connections to one peer region: endpoint rotation and call timeouts.

use std::future::Future;
use std::time::Duration;

use kms_domain::model::rows::PeerRegion;
use kms_proto::internal::replication::v1::replication_internal_client::ReplicationInternalClient;
use tonic::transport::Channel;
use tonic::{Response, Status};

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

/// The current connection to one region. After it is discarded, the next endpoint is used.
#[derive(Default)]
pub(super) struct Connections {
    current: Option<Connection>,
    dialed: u64,
}

impl Connections {
    pub(super) const fn current(&self) -> Option<&Connection> {
        self.current.as_ref()
    }

    /// Returns the current connection if its endpoint is still configured, and otherwise creates one.
    pub(super) fn connect(
        &mut self,
        peer: &PeerRegion,
        dial: &dyn DialRegion,
    ) -> Result<&Connection, ReplicationError> {
        let still_pinned = |connection: &Connection| peer.endpoints.contains(&connection.endpoint);
        let connection = match self.current.take().filter(still_pinned) {
            Some(connection) => connection,
            None => self.dial_next(peer, dial)?,
        };
        Ok(self.current.insert(connection))
    }

    /// Discards a failed connection, so that the next endpoint is tried.
    pub(super) fn discard(&mut self) {
        self.current = None;
    }

    fn dial_next(
        &mut self,
        peer: &PeerRegion,
        dial: &dyn DialRegion,
    ) -> Result<Connection, ReplicationError> {
        let turns = peer.endpoints.len().max(1) as u64;
        let turn = (self.dialed % turns) as usize;
        self.dialed += 1;
        let endpoint = peer
            .endpoints
            .get(turn)
            .ok_or_else(|| ReplicationError::Dial("the paired region has no endpoints".to_owned()))?;
        Ok(Connection {
            number: self.dialed,
            endpoint: endpoint.clone(),
            client: client(peer, endpoint, dial)?,
        })
    }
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
        .map_err(|_| ReplicationError::Call(format!("timed out after {} ms", timeout.as_millis())))?
        .map(Response::into_inner)
        .map_err(|status| ReplicationError::Call(format!("{:?}: {}", status.code(), status.message())))
}
