//! Tracks each peer region's log position, to detect rollbacks. The position is saved on this node's disk,
//! because the outage that rolls a region back often restarts its peers too.

use kms_domain::model::rows::PeerRegion;
use kms_domain::vocabulary::RegionName;
use kms_proto::internal::replication::v1 as pb;
use prost::Message;

use crate::local_region::LocalRegion;
use crate::recovery::rollback_detection::LogPosition;

/// The last log position that a peer region reported and this node accepted.
pub(crate) struct PeerLogPosition(pb::SavedLogPosition);

impl PeerLogPosition {
    /// Loads the saved position. If it is unreadable, starts without one: the region's other nodes have their
    /// own.
    pub(crate) fn load(local: &dyn LocalRegion, region: &RegionName) -> Self {
        let saved = local
            .load_peer_position(region)
            .map_err(|error| error.to_string());
        let seen = saved.and_then(|saved| {
            pb::SavedLogPosition::decode(saved.unwrap_or_default().as_slice())
                .map_err(|error| error.to_string())
        });
        Self(seen.unwrap_or_else(|error| {
            tracing::warn!(peer = %region, error, "cannot read the peer region's saved log position");
            pb::SavedLogPosition::default()
        }))
    }

    /// Returns the position as the peer reported it, if it belongs to the currently pinned incarnation.
    pub(crate) fn of(&self, peer: &PeerRegion) -> Option<&pb::LogPosition> {
        if self.0.incarnation != peer.incarnation.0 {
            return None;
        }
        self.0.position.as_ref()
    }

    /// Checks the log position in a heartbeat response from the pinned incarnation, and saves it.
    ///
    /// Returns a message for operators if the peer was rolled back. That position is not saved, because the
    /// next response would then look valid.
    pub(crate) async fn validate_and_update(
        &mut self,
        local: &dyn LocalRegion,
        peer: &PeerRegion,
        response: &pb::GreetResponse,
    ) -> Result<(), String> {
        let reported = pb::LogPosition {
            log_index: response.log_index,
            ..response.position.clone().unwrap_or_default()
        };
        let before = self.of(peer).map(LogPosition::from);
        let evidence = match before.filter(|before| LogPosition::from(&reported).is_rolled_back_from(before))
        {
            Some(before) if reported.log_index < before.log_index => {
                format!(
                    "reports log index {}, but reported {} before",
                    reported.log_index, before.log_index
                )
            }
            Some(_) => "reports a log that conflicts with its earlier log".to_owned(),
            None if response.is_rolled_back => {
                // Forget the saved position. It may come from the old copy, and would make the newest disks
                // look rolled back.
                self.save(local, peer, None).await;
                "has fenced itself".to_owned()
            }
            None => {
                self.save(local, peer, Some(reported)).await;
                return Ok(());
            }
        };
        Err(format!(
            "{} {evidence}: it was rolled back to old copies of its disks",
            peer.name
        ))
    }

    async fn save(&mut self, local: &dyn LocalRegion, peer: &PeerRegion, position: Option<pb::LogPosition>) {
        if self.of(peer) == position.as_ref() {
            return;
        }
        self.0.incarnation = peer.incarnation.0.to_vec();
        self.0.position = position;
        self.write(local, peer).await;
    }

    /// The saved digest of this region's resolution that the peer has superseded by break-glass.
    pub(crate) fn superseded(&self) -> Option<[u8; 32]> {
        self.0.superseded_digest.as_slice().try_into().ok()
    }

    pub(crate) async fn save_superseded(
        &mut self,
        local: &dyn LocalRegion,
        peer: &PeerRegion,
        digest: Option<[u8; 32]>,
    ) {
        if self.superseded() != digest {
            self.0.superseded_digest = digest.map(Vec::from).unwrap_or_default();
            self.write(local, peer).await;
        }
    }

    async fn write(&self, local: &dyn LocalRegion, peer: &PeerRegion) {
        if let Err(error) = local.save_peer_position(&peer.name, self.0.encode_to_vec()).await {
            tracing::warn!(peer = %peer.name, %error, "failed to save the peer region's log position");
        }
    }
}
