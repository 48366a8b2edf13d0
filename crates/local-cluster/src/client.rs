//! gRPC clients for a cluster's nodes, using the cluster's own certificates.

use crate::cluster::{Cluster, Endpoint};
use crate::names::NodeName;
use anyhow::Context;
use kms_proto::admin::v1::admin_client::AdminClient;
use kms_proto::kms::v1::kms_client::KmsClient;
use std::path::Path;
use std::time::Duration;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Identity};
use tonic::{Code, Status};
use tonic_types::StatusExt;

/// A client of the public API.
pub type Kms = KmsClient<Channel>;
/// A client of the operators' API.
pub type Admin = AdminClient<Channel>;

const CONNECT_WITHIN: Duration = Duration::from_secs(10);

/// The TLS settings of a client.
#[derive(Debug, Clone)]
pub struct Credentials<'a> {
    /// The client's certificate and key, or `None` to connect without a certificate.
    pub identity: Option<(&'a Path, &'a Path)>,
    /// The CA that issued the server's certificate.
    pub server_ca: &'a Path,
    /// The DNS name that the server's certificate must have.
    pub server_name: &'a str,
}

impl Credentials<'_> {
    fn tls(&self) -> anyhow::Result<ClientTlsConfig> {
        let mut tls = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(std::fs::read(self.server_ca)?))
            .domain_name(self.server_name);
        if let Some((certificate, key)) = self.identity {
            tls = tls.identity(Identity::from_pem(
                std::fs::read(certificate)?,
                std::fs::read(key)?,
            ));
        }
        Ok(tls)
    }

    /// Returns a channel that connects on first use and reconnects after a failure.
    ///
    /// # Errors
    /// If a certificate file is unreadable or malformed.
    pub fn lazy_channel(&self, address: &str) -> anyhow::Result<Channel> {
        let endpoint = Channel::from_shared(address.to_owned())?
            .connect_timeout(CONNECT_WITHIN)
            .tcp_nodelay(true)
            .tls_config(self.tls()?)
            .with_context(|| format!("the TLS settings for {address}"))?;
        Ok(endpoint.connect_lazy())
    }
}

/// Wraps a message in a request with a timeout.
pub fn within<T>(message: T, deadline: Duration) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.set_timeout(deadline);
    request
}

impl Cluster {
    /// Returns a client of a node's public API, authenticated as the account's administrator.
    ///
    /// # Errors
    /// If the certificates cannot be read.
    pub fn kms(&self, node: &NodeName) -> anyhow::Result<Kms> {
        self.caller_channel(node).map(KmsClient::new)
    }

    /// Returns the channel that [`Cluster::kms`] uses.
    ///
    /// # Errors
    /// As [`Cluster::kms`].
    pub fn caller_channel(&self, node: &NodeName) -> anyhow::Result<Channel> {
        let files = self.caller_files();
        let credentials = Credentials {
            identity: Some((&files.certificate, &files.key)),
            server_ca: &self.client_ca(),
            server_name: "localhost",
        };
        credentials.lazy_channel(&self.address(node, Endpoint::Client))
    }

    /// Returns a client of a node's admin API.
    ///
    /// # Errors
    /// If the certificates cannot be read.
    pub fn admin(&self, node: &NodeName) -> anyhow::Result<Admin> {
        let files = self.operator_files();
        let credentials = Credentials {
            identity: Some((&files.certificate, &files.key)),
            server_ca: &self.admin_ca(),
            server_name: "localhost",
        };
        Ok(AdminClient::new(
            credentials.lazy_channel(&self.address(node, Endpoint::Admin))?,
        ))
    }
}

/// Returns the name of the AWS exception in a status, or an empty string.
pub fn exception(status: &Status) -> String {
    status
        .get_details_error_info()
        .map(|info| info.reason)
        .unwrap_or_default()
}

/// Formats a status as its AWS exception and message, without the gRPC metadata.
pub(crate) fn rejection(status: &Status) -> anyhow::Error {
    anyhow::anyhow!("{} {}", exception(status), status.message())
}

/// Returns whether a call that failed with this status may still have taken effect.
pub fn is_unknown(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::Unknown | Code::DeadlineExceeded | Code::Cancelled | Code::Internal
    ) || (status.code() == Code::Unavailable && exception(status).is_empty())
}
