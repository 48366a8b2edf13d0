//! The HTTP/2 settings shared by all gRPC listeners.

use crate::config::Limits;
use std::time::Duration;
use tonic::transport::Server;

/// The interval between keepalive pings.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// The connection is closed if a ping is not acknowledged within this time.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// After this time the server sends GOAWAY, so that the client reconnects with its renewed certificate. If
/// the client stays, the connection closes when its certificate expires ([`super::lifetime`]).
const CONNECTION_AGE_MAX: Duration = Duration::from_secs(3_600);

/// Creates a tonic server with the configured limits.
pub fn http2_server(limits: &Limits) -> Server {
    Server::builder()
        .max_concurrent_streams(limits.streams_per_connection_max)
        .http2_max_header_list_size(limits.header_bytes_max)
        .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
        .max_connection_age(CONNECTION_AGE_MAX)
}
