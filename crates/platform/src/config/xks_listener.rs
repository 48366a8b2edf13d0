//! The optional `[xks]` section: the listener of the XKS proxy.

use crate::proxy_protocol::Balancers;
use crate::tls::{Clients, TlsFiles};
use serde::Deserialize;
use std::net::SocketAddr;
use std::path::PathBuf;

/// The listener through which AWS KMS or another cluster uses the keys of proxy stores. It always uses TLS.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct XksListener {
    /// Address and port to listen on.
    pub listen: SocketAddr,
    /// The certificate chain in PEM, with the server's certificate first.
    pub certificate: PathBuf,
    /// The private key in PEM, PKCS#8 or SEC1, mode 0600.
    pub key: PathBuf,
    /// A PEM file of the CAs that issue the clients' certificates. Without it, no certificate is requested.
    pub ca: Option<PathBuf>,
    /// A PEM file of these CAs' revocation lists.
    pub crl: Option<PathBuf>,
    /// The subject common names that a client certificate may have. Set it if and only if `ca` is set.
    #[serde(default)]
    pub client_names: Vec<String>,
    /// How long a request waits for a quorum, in milliseconds.
    #[serde(default = "XksListener::quorum_ms_max")]
    pub quorum_ms_max: u64,
    /// The load balancers that must send a PROXY protocol header.
    #[serde(default)]
    pub proxy_protocol_from: Balancers,
}

impl XksListener {
    /// AWS KMS abandons a request after 250 ms, including the network.
    const fn quorum_ms_max() -> u64 {
        150
    }

    /// Returns the listener's TLS files.
    pub fn tls_files(&self) -> TlsFiles {
        TlsFiles {
            certificate: self.certificate.clone(),
            key: self.key.clone(),
            ca: self.ca.clone(),
            crl: self.crl.clone(),
            uri: None,
            clients: Clients::Xks {
                common_names: self.client_names.clone(),
            },
        }
    }

    pub(super) fn paths_mut(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        [&mut self.certificate, &mut self.key]
            .into_iter()
            .chain(&mut self.ca)
            .chain(&mut self.crl)
    }

    /// Returns the first invalid setting and a description of the problem.
    pub(super) fn problem(&self) -> Option<(&'static str, String)> {
        let (setting, problem) = match (&self.ca, self.client_names.is_empty()) {
            (Some(_), true) => (
                "xks.client_names",
                "is required when xks.ca is set, because a public CA issues certificates to anyone",
            ),
            (None, false) => ("xks.ca", "is required when xks.client_names is set"),
            (None, true) if self.crl.is_some() => ("xks.ca", "is required when xks.crl is set"),
            _ if !(10..=5_000).contains(&self.quorum_ms_max) => {
                ("xks.quorum_ms_max", "must be between 10 and 5000")
            }
            _ => return None,
        };
        Some((setting, problem.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::XksListener;

    #[test]
    fn client_certificates_need_both_a_ca_and_a_name() {
        for (settings, wrong) in [
            ("", None),
            (
                "ca = 'ca.pem'\nclient_names = ['cks.kms.eu-west-1.amazonaws.com']\ncrl = 'crl.pem'",
                None,
            ),
            ("ca = 'ca.pem'", Some("xks.client_names")),
            ("client_names = ['a']", Some("xks.ca")),
            ("crl = 'crl.pem'", Some("xks.ca")),
            ("quorum_ms_max = 0", Some("xks.quorum_ms_max")),
        ] {
            let text = format!("listen = '127.0.0.1:1'\ncertificate = 'c'\nkey = 'k'\n{settings}");
            let listener: XksListener = toml::from_str(&text).unwrap();
            assert_eq!(
                listener.problem().map(|(setting, _)| setting),
                wrong,
                "{settings}"
            );
        }
    }
}
