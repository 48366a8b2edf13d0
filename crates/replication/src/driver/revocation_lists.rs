//! Fetches the certificate revocation lists of peer regions.

use std::collections::BTreeSet;
use std::time::Duration;

use kms_domain::model::rows::PeerRegion;
use kms_proto::internal::replication::v1 as pb;
use sha2::{Digest, Sha256};

use super::Handle;
use super::questions::ask;

const TIMEOUT: Duration = Duration::from_secs(10);

impl Handle {
    /// Returns a peer's lists whose ids are not `known`, and adds their ids. The caller must verify them.
    pub async fn fetch_revocation_lists(
        &self,
        peer: &PeerRegion,
        known: &mut BTreeSet<[u8; 32]>,
    ) -> Option<Vec<Vec<u8>>> {
        if !self.may_reach(&peer.name) {
            return None;
        }

        let question = pb::FetchRevocationListsRequest {
            known_ids: known.iter().flatten().copied().collect(),
            ..Default::default()
        };
        let lists = ask(&self.shared, peer, question, TIMEOUT)
            .await
            .inspect_err(
                |error| tracing::debug!(peer = %peer.name, %error, "failed to fetch revocation lists"),
            )
            .ok()?
            .lists;
        known.extend(lists.iter().map(|der| <[u8; 32]>::from(Sha256::digest(der))));
        Some(lists)
    }
}
