//! The certificates of all of a node's listeners.

use super::{ReloadingTls, RenewalError, SignedList};
use rustls_pki_types::CertificateDer;
use std::sync::Arc;
use std::time::Instant;
use std::time::SystemTime;
use tokio::sync::watch;

/// Marks a call that has arrived before the node had the revocation lists that it missed.
#[derive(Debug, Clone, Copy)]
pub struct MissedLists {
    revoked_before: usize,
}

/// How far a starting node is with fetching the revocation lists that it has missed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum FirstFetch {
    /// The node is asking its region and the peer regions.
    #[default]
    Running,
    /// Its region has no quorum, and cannot answer until it has one.
    AwaitsQuorum,
    /// The node has the lists of every region that responded.
    Finished,
}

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
    /// The progress of the fetch of revocation lists at start-up.
    pub first_fetch: watch::Sender<FirstFetch>,
    /// The latest time at which the region's state had all revocation lists of the listeners.
    pub lists_shared_at: watch::Sender<Option<Instant>>,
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
        tls.install(der, &self.authorities())
    }

    fn authorities(&self) -> Vec<CertificateDer<'static>> {
        self.all().flat_map(|tls| tls.authorities()).collect()
    }

    /// Enforces a revocation list on every listener that trusts its CA, and returns the list if any does. The
    /// next reload saves the list.
    pub fn keep_list(&self, der: &[u8]) -> Option<SignedList> {
        let mut kept = None;
        for tls in self.all() {
            kept = tls.keep_list(der).or(kept);
        }
        kept
    }

    /// Notes that a call has arrived before the lists that a starting node has missed. `None` if the node has them.
    pub fn missed_lists(&self) -> Option<MissedLists> {
        let is_finished = *self.first_fetch.borrow() == FirstFetch::Finished;
        (!is_finished).then(|| MissedLists {
            revoked_before: self.revoked_count(),
        })
    }

    /// Waits while a starting node fetches the revocation lists that it missed. Returns `false` if revocations have
    /// arrived since the wait began, because the caller's certificate was checked against the earlier ones.
    ///
    /// An operator must be able to repair a quorum, so only a step that `needs_quorum` waits for that too.
    pub async fn await_lists(&self, missed: MissedLists, needs_quorum: bool) -> bool {
        let may_run = |fetch: &FirstFetch| match fetch {
            FirstFetch::Running => false,
            FirstFetch::AwaitsQuorum => !needs_quorum,
            FirstFetch::Finished => true,
        };
        let has_ended = self.first_fetch.subscribe().wait_for(may_run).await.is_ok();
        has_ended && self.revoked_count() == missed.revoked_before
    }

    /// Counts the revoked certificates of all listeners.
    pub fn revoked_count(&self) -> usize {
        let revoked = self.all().flat_map(|tls| tls.revoked());
        revoked.map(|revoked| revoked.count).sum()
    }

    /// Records, for the node's status, which lists could not be stored in the region's state.
    pub fn set_unshared_lists(&self, lists: &[SignedList]) {
        for tls in self.all() {
            tls.set_unshared_lists(lists);
        }
    }

    /// Blocks until the kept lists are durable.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn save_lists(&self) -> Result<(), RenewalError> {
        self.all().try_for_each(|tls| tls.save_lists())
    }

    /// Returns the kept lists of all listeners.
    pub fn kept_lists(&self) -> Vec<SignedList> {
        self.all().flat_map(|tls| tls.kept_lists()).collect()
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
