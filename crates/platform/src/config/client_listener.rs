//! The `[client]` and `[kmip]` sections: the listeners of the gRPC API and of KMIP.

use crate::proxy_protocol::Balancers;
use crate::tls::{Clients, TlsFiles};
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

impl ClientListener {
    /// Returns the TLS files with which the listener serves these clients.
    pub fn tls_files(&self, clients: Clients) -> TlsFiles {
        TlsFiles {
            clients,
            ..TlsFiles::mutual(&self.certificate, &self.key, &self.ca, self.crl.as_deref())
        }
    }

    pub(super) fn paths_mut(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        [&mut self.certificate, &mut self.key, &mut self.ca]
            .into_iter()
            .chain(&mut self.crl)
    }
}
