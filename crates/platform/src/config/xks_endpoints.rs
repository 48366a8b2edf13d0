//! The external key store proxies that a node may contact.
//!
//! An account's administrator chooses a key store's URI. To prevent server-side request forgery, that URI
//! only selects one of these entries, and the entry determines where the node connects.

use crate::tls::{
    Credentials, TlsFiles, {self},
};
use rustls::ClientConfig;
use rustls::pki_types::DnsName;
use serde::Deserialize;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

/// The longest `XksProxyUriEndpoint` that the API accepts.
const URI_CHARS_MAX: usize = 128;
const SCHEME: &str = "https://";

/// One proxy that external key stores may use.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct XksEndpoint {
    /// The `XksProxyUriEndpoint` of its key stores: `https://` and the host that its certificate names.
    pub uri: String,
    /// Where the node connects, as `host:port`. The default is the URI's host and port 443.
    pub address: Option<String>,
    /// A PEM file of the CAs that issue the proxy's certificate. The default is the system's trust store.
    pub ca: Option<PathBuf>,
    /// The certificate chain in PEM that the node presents if the proxy requests one.
    pub certificate: Option<PathBuf>,
    /// Its private key in PEM, mode 0600. Set it if and only if `certificate` is set.
    pub key: Option<PathBuf>,
}

impl XksEndpoint {
    /// The host in the URI.
    pub fn host(&self) -> &str {
        self.uri.strip_prefix(SCHEME).unwrap_or_default()
    }

    /// The `host:port` to connect to.
    pub fn address(&self) -> String {
        self.address
            .clone()
            .unwrap_or_else(|| format!("{}:443", self.host()))
    }

    /// Whether a key store with this `XksProxyUriEndpoint` uses this entry.
    pub fn matches(&self, uri: &str) -> bool {
        self.uri.eq_ignore_ascii_case(uri)
    }

    /// Reads the CAs and the client certificate.
    ///
    /// # Errors
    /// A message that names the entry and the file.
    pub fn load_tls(&self) -> Result<ClientConfig, String> {
        self.read_tls()
            .map_err(|error| format!("xks_endpoints: {}: {error}", self.uri))
    }

    fn read_tls(&self) -> anyhow::Result<ClientConfig> {
        let builder = tls::authorities(self.ca.as_deref())?.tls("`ca`")?;
        let mut config = match self.certificate.clone().zip(self.key.clone()) {
            None => builder.with_no_client_auth(),
            Some((certificate, key)) => {
                let files = TlsFiles::without_ca(certificate, key);
                let (chain, key) = Credentials::load(&files)?.into_chain_and_key();
                builder.with_client_auth_cert(chain, key).map_err(|error| {
                    anyhow::anyhow!(
                        "cannot use {} with {}: {error}",
                        files.key.display(),
                        files.certificate.display()
                    )
                })?
            }
        };
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        // Resumption skips the verifier, so an expired certificate would stay usable.
        config.resumption = rustls::client::Resumption::disabled();
        Ok(config)
    }

    /// Returns a value that changes whenever one of the entry's files does.
    pub fn file_versions(&self) -> Vec<(u64, i64, i64)> {
        let paths = [&self.ca, &self.certificate, &self.key].into_iter().flatten();
        let files = paths.filter_map(|path| path.metadata().ok());
        files
            .map(|file| (file.ino(), file.ctime(), file.ctime_nsec()))
            .collect()
    }

    pub(super) fn paths_mut(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        [&mut self.ca, &mut self.certificate, &mut self.key]
            .into_iter()
            .flatten()
    }

    fn problem(&self) -> Option<(&'static str, String)> {
        let uri = &self.uri;
        let is_host = !self.host().contains('_') && DnsName::try_from(self.host()).is_ok();
        if !is_host || uri.len() > URI_CHARS_MAX {
            let text = format!(
                "{uri:?} must be https:// and a DNS name, without a port or path, in at most {URI_CHARS_MAX} \
                 characters; put an IP address or a port in `address`"
            );
            return Some(("xks_endpoints.uri", text));
        }
        if let Some(address) = self.address.as_ref().filter(|address| !is_host_and_port(address)) {
            return Some((
                "xks_endpoints.address",
                format!("{address:?} is not of the form host:port"),
            ));
        }
        match (&self.certificate, &self.key) {
            (Some(_), None) => Some((
                "xks_endpoints.key",
                format!("is required, because {uri} has a certificate"),
            )),
            (None, Some(_)) => Some((
                "xks_endpoints.certificate",
                format!("is required, because {uri} has a key"),
            )),
            _ => None,
        }
    }
}

/// Returns the first invalid setting and a description of the problem.
pub(super) fn first_problem(endpoints: &[XksEndpoint]) -> Option<(&'static str, String)> {
    endpoints.iter().enumerate().find_map(|(position, endpoint)| {
        let is_repeated = endpoints[..position]
            .iter()
            .any(|earlier| earlier.matches(&endpoint.uri));
        let repeated =
            is_repeated.then(|| ("xks_endpoints.uri", format!("{} is listed twice", endpoint.uri)));
        endpoint.problem().or(repeated)
    })
}

fn is_host_and_port(text: &str) -> bool {
    let is_host = |host: &str| {
        !host.is_empty()
            && host
                .bytes()
                .all(|b| b.is_ascii_alphanumeric() || b"-._".contains(&b))
    };
    text.rsplit_once(':').is_some_and(|(host, port)| {
        port.parse::<u16>().is_ok_and(|port| port > 0)
            && (is_host(host) || text.parse::<SocketAddr>().is_ok())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(text: &str) -> XksEndpoint {
        toml::from_str(text).unwrap()
    }

    #[test]
    fn address_defaults_to_the_host_and_the_https_port() {
        let endpoint = entry("uri = 'https://xks.test'");
        assert_eq!(endpoint.address(), "xks.test:443");
        assert_eq!(first_problem(&[endpoint]), None);
        assert_eq!(
            first_problem(&[entry("uri = 'https://xks.test'\naddress = '[::1]:8443'")]),
            None
        );
    }

    #[test]
    fn invalid_entry_is_reported_with_its_setting() {
        for (text, setting) in [
            ("uri = 'http://xks.test'", "uri"),
            ("uri = 'https://xks.test:8443'", "uri"),
            ("uri = 'https://xks.test/kms/xks/v1'", "uri"),
            ("uri = 'https://127.0.0.1'", "uri"),
            ("uri = 'https://FIRST.test'", "uri"),
            ("uri = 'https://xks.test'\naddress = 'xks.test'", "address"),
            (
                "uri = 'https://xks.test'\naddress = 'https://xks.test:443'",
                "address",
            ),
            ("uri = 'https://xks.test'\naddress = 'xks.test:0'", "address"),
            ("uri = 'https://xks.test'\ncertificate = 'a.pem'", "key"),
            ("uri = 'https://xks.test'\nkey = 'a.pem'", "certificate"),
        ] {
            let problem = first_problem(&[entry("uri = 'https://first.test'"), entry(text)]);
            assert_eq!(problem.unwrap().0, format!("xks_endpoints.{setting}"), "{text}");
        }
    }
}
