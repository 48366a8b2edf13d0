//! The `[client]` section: the listener of the gRPC API.

use super::Listener;
use crate::proxy_protocol::Balancers;
use crate::tls::TlsFiles;
use serde::Deserialize;
use std::net::SocketAddr;
use std::path::PathBuf;

/// A mutual TLS listener that callers may reach through a load balancer.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClientListener {
    /// Address and port to listen on.
    pub listen: SocketAddr,
    /// The certificate chain in PEM, with the server's certificate first.
    pub certificate: PathBuf,
    /// Private key in PEM, PKCS#8 or SEC1, mode 0600.
    pub key: PathBuf,
    /// A PEM file of the CAs that issue the clients' certificates.
    pub ca: PathBuf,
    /// A PEM file of these CAs' revocation lists.
    pub crl: Option<PathBuf>,
    /// The load balancers that must send a PROXY protocol header.
    #[serde(default)]
    pub proxy_protocol_from: Balancers,
}

impl From<&ClientListener> for TlsFiles {
    fn from(client: &ClientListener) -> Self {
        Self::from(&Listener {
            listen: client.listen,
            certificate: client.certificate.clone(),
            key: client.key.clone(),
            ca: client.ca.clone(),
            crl: client.crl.clone(),
        })
    }
}
