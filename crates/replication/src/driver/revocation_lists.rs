//! Fetches the certificate revocation lists of peer regions.

use std::collections::BTreeSet;
use std::time::Duration;

use kms_domain::feature_level::REVOCATION_LISTS_LEVEL;
use kms_domain::model::rows::PeerRegion;
use kms_proto::internal::replication::v1 as pb;
use sha2::{Digest, Sha256};

use super::Handle;
use super::connection::call_promptly;
use crate::limits::FORWARDED_RESPONSE_BYTES_MAX;

const TIMEOUT: Duration = Duration::from_secs(10);

impl Handle {
    /// Returns a peer's lists whose ids are not `known`, and adds their ids. The caller must verify them.
    pub async fn fetch_revocation_lists(
        &self,
        peer: &PeerRegion,
        known: &mut BTreeSet<[u8; 32]>,
    ) -> Option<Vec<Vec<u8>>> {
        // The level is unknown before the first heartbeat. An older peer then responds without lists.
        let level = self.feature_level(&peer.name);
        if !self.may_reach(&peer.name) || level.is_some_and(|level| level < REVOCATION_LISTS_LEVEL) {
            return None;
        }
        let request = &pb::GreetRequest {
            incarnation: self.shared.region.state().region()?.incarnation.0.to_vec(),
            known_revocation_lists: Some(known.iter().flatten().copied().collect()),
            ..Default::default()
        };
        let response = call_promptly(&self.shared, peer, TIMEOUT, |client| async move {
            client
                .max_decoding_message_size(FORWARDED_RESPONSE_BYTES_MAX)
                .greet(request.clone())
                .await
        });
        let lists = response.await?.revocation_lists;
        known.extend(lists.iter().map(|der| <[u8; 32]>::from(Sha256::digest(der))));
        Some(lists)
    }
}
