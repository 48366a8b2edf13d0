//! The certificates of all of a node's listeners.

use super::ReloadingTls;
use std::sync::Arc;

/// The TLS certificates of each listener.
#[derive(Clone)]
pub struct ListenerTls {
    /// For the gRPC API that applications call.
    pub client: Arc<ReloadingTls>,
    /// For the AWS-compatible API. `None` if that listener is disabled or uses plain HTTP.
    pub http: Option<Arc<ReloadingTls>>,
    /// For the XKS proxy API. `None` if that listener is disabled.
    pub xks: Option<Arc<ReloadingTls>>,
    /// For the admin API.
    pub admin: Arc<ReloadingTls>,
    /// For connections between the nodes of this region.
    pub raft: Arc<ReloadingTls>,
    /// For connections to and from other regions.
    pub replication: Arc<ReloadingTls>,
}

impl ListenerTls {
    /// Returns the certificates of every listener that uses TLS.
    pub fn all(&self) -> impl Iterator<Item = &Arc<ReloadingTls>> {
        let always = [&self.client, &self.admin, &self.raft, &self.replication];
        always.into_iter().chain(&self.http).chain(&self.xks)
    }
}
