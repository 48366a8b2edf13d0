//! Tracks each peer region's log position, to detect rollbacks. The position is saved on this node's disk,
//! because the outage that rolls a region back often restarts its peers too.

use kms_domain::model::rows::PeerRegion;
use kms_domain::vocabulary::RegionName;
use kms_proto::internal::replication::v1 as pb;
use prost::Message;

use crate::local_region::LocalRegion;
use crate::recovery::rollback_detection::LogPosition;

/// The last log position that a peer region reported and this node accepted.
pub(crate) struct PeerLogPosition(pb::SeenLog);

impl PeerLogPosition {
    /// Loads the saved position. If it is unreadable, starts without one: the region's other nodes have their
    /// own.
    pub(crate) fn load(local: &dyn LocalRegion, region: &RegionName) -> Self {
        let saved = local.seen_of(region).map_err(|error| error.to_string());
        let seen = saved.and_then(|saved| {
            pb::SeenLog::decode(saved.unwrap_or_default().as_slice()).map_err(|error| error.to_string())
        });
        Self(seen.unwrap_or_else(|error| {
            tracing::warn!(peer = %region, error, "cannot read the peer region's saved log position");
            pb::SeenLog::default()
        }))
    }

    /// Returns the position as the peer reported it, if it belongs to the currently pinned incarnation.
    pub(crate) fn of(&self, peer: &PeerRegion) -> Option<&pb::LogReach> {
        self.0
            .reach
            .as_ref()
            .filter(|_| self.0.life == peer.incarnation.0)
    }

    /// Checks the log position in a heartbeat response from the pinned incarnation, and saves it.
    ///
    /// Returns a message for operators if the peer was rolled back. That position is not saved, because the
    /// next response would then look valid.
    pub(crate) async fn validate_and_update(
        &mut self,
        local: &dyn LocalRegion,
        peer: &PeerRegion,
        answer: &pb::GreetResponse,
    ) -> Result<(), String> {
        let reported = pb::LogReach {
            log_index: answer.log_index,
            ..answer.reach.clone().unwrap_or_default()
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
            None if answer.is_old_copy => {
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

    async fn save(&mut self, local: &dyn LocalRegion, peer: &PeerRegion, reach: Option<pb::LogReach>) {
        if self.of(peer) == reach.as_ref() {
            return;
        }
        let life = peer.incarnation.0.to_vec();
        self.0 = pb::SeenLog { life, reach };
        if let Err(error) = local.note_seen(&peer.name, self.0.encode_to_vec()).await {
            tracing::warn!(peer = %peer.name, %error, "failed to save the peer region's log position");
        }
    }
}
