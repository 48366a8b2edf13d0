//! The `[admin]` section.

use crate::tls::TlsFiles;
use serde::Deserialize;
use std::net::SocketAddr;
use std::path::PathBuf;

/// The listener for the admin API.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AdminListener {
    /// Address and port to listen on.
    pub listen: SocketAddr,
    /// The certificate chain in PEM, with the server's certificate first.
    pub certificate: PathBuf,
    /// Private key in PEM, PKCS#8 or SEC1, mode 0600.
    pub key: PathBuf,
    /// A PEM file of the CAs that issue the certificates of operators, auditors and viewers.
    pub ca: PathBuf,
    /// A PEM file of these CAs' revocation lists.
    pub crl: Option<PathBuf>,
    /// Whether calls that reveal a root key, grant access or destroy need a second operator's approval.
    #[serde(default)]
    pub approvals: bool,
}

impl From<&AdminListener> for TlsFiles {
    fn from(admin: &AdminListener) -> Self {
        Self::mutual(&admin.certificate, &admin.key, &admin.ca, admin.crl.as_deref())
    }
}
