//! The optional `[kmip]` section.

use crate::proxy_protocol::Balancers;
use crate::tls::{Clients, TlsFiles};
use serde::Deserialize;
use std::net::SocketAddr;
use std::path::PathBuf;

/// The listener for KMIP clients. It always uses mutual TLS.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KmipListener {
    /// Address and port to listen on.
    pub listen: SocketAddr,
    /// The certificate chain in PEM, with the server's certificate first.
    pub certificate: PathBuf,
    /// The private key in PEM, mode 0600.
    pub key: PathBuf,
    /// A PEM file of the CAs that issue the clients' certificates.
    pub ca: PathBuf,
    /// A PEM file of these CAs' revocation lists.
    pub crl: Option<PathBuf>,
    /// The load balancers that must send a PROXY protocol header.
    #[serde(default)]
    pub proxy_protocol_from: Balancers,
}

impl KmipListener {
    /// Returns the listener's TLS files.
    pub fn tls_files(&self) -> TlsFiles {
        TlsFiles {
            certificate: self.certificate.clone(),
            key: self.key.clone(),
            ca: Some(self.ca.clone()),
            crl: self.crl.clone(),
            uri: None,
            clients: Clients::Kmip,
        }
    }

    pub(super) fn paths_mut(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        [&mut self.certificate, &mut self.key, &mut self.ca]
            .into_iter()
            .chain(&mut self.crl)
    }
}
