//! Remembers the certificates with which people have connected, so that the status can warn before they expire.

use super::credentials::expires_at;
use super::{ReloadingTls, renewal};
use crate::identity;
use rustls_pki_types::CertificateDer;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::SystemTime;

const PEERS_MAX: usize = 256;

/// Certificates with a shorter lifetime, such as those of jobs, are meant to expire.
const LIFETIME_MIN_S: i64 = 31 * 86_400;

/// The chain that each URI presented last.
pub(super) type Peers = Mutex<BTreeMap<String, Vec<CertificateDer<'static>>>>;

impl ReloadingTls {
    /// Remembers a verified chain until the node stops.
    pub(super) fn remember_peer(&self, chain: &[CertificateDer<'static>]) {
        let is_lasting = chain
            .first()
            .and_then(|leaf| renewal::parse(leaf).ok())
            .is_some_and(|leaf| {
                let validity = leaf.validity();
                validity.not_after.timestamp() - validity.not_before.timestamp() >= LIFETIME_MIN_S
            });
        if is_lasting && let Ok(uri) = identity::uri_of(chain) {
            let mut peers = self.peers.lock().unwrap_or_else(PoisonError::into_inner);
            if peers.len() < PEERS_MAX || peers.contains_key(&uri) {
                peers.insert(uri, chain.to_vec());
            }
        }
    }

    /// Returns the URI and the expiry of each remembered certificate that the listener still accepts.
    pub fn peer_expiries(&self) -> Vec<(String, SystemTime)> {
        let mut peers = self.peers.lock().unwrap_or_else(PoisonError::into_inner);
        peers.retain(|_, chain| self.issuer_spki_sha256(chain).is_some());
        peers
            .iter()
            .filter_map(|(uri, chain)| Some((uri.clone(), expires_at(chain)?)))
            .collect()
    }
}
