//! The certificates of all of a node's listeners.

use super::{ReloadingTls, RenewalError};
use std::sync::Arc;
use std::time::SystemTime;

/// The TLS certificates of each listener.
#[derive(Clone)]
pub struct ListenerTls {
    /// For the gRPC API that applications call.
    pub client: Arc<ReloadingTls>,
    /// For the AWS-compatible API. `None` if that listener is disabled or uses plain HTTP.
    pub http: Option<Arc<ReloadingTls>>,
    /// For the XKS proxy API. `None` if that listener is disabled.
    pub xks: Option<Arc<ReloadingTls>>,
    /// For KMIP. `None` if that listener is disabled.
    pub kmip: Option<Arc<ReloadingTls>>,
    /// For the admin API.
    pub admin: Arc<ReloadingTls>,
    /// For connections between the nodes of this region.
    pub raft: Arc<ReloadingTls>,
    /// For connections to and from other regions.
    pub replication: Arc<ReloadingTls>,
}

impl ListenerTls {
    /// Installs a renewal of a listener's certificate. It blocks until the certificate is durable and in use.
    ///
    /// # Errors
    /// If the certificate is not a valid renewal, or cannot be stored.
    pub fn install(&self, listener: &str, der: &[u8]) -> Result<(), RenewalError> {
        let tls = self
            .all()
            .find(|tls| tls.name() == listener)
            .ok_or(RenewalError::Rejected("this node has no such listener with TLS"))?;
        // The HTTP listener has no CAs of its own.
        let authorities: Vec<_> = self.all().flat_map(|tls| tls.authorities()).collect();
        tls.install(der, &authorities)
    }

    /// Returns the name of the client or HTTP listener if its certificate has expired.
    pub fn expired_for_callers(&self) -> Option<&'static str> {
        std::iter::once(&self.client)
            .chain(&self.http)
            .find(|tls| tls.expires_at() < SystemTime::now())
            .map(|tls| tls.name())
    }

    /// Returns the certificates of every listener that uses TLS.
    pub fn all(&self) -> impl Iterator<Item = &Arc<ReloadingTls>> {
        let always = [&self.client, &self.admin, &self.raft, &self.replication];
        always
            .into_iter()
            .chain(&self.http)
            .chain(&self.xks)
            .chain(&self.kmip)
    }
}
