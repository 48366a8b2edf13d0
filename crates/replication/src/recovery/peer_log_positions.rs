//! How far this node has seen another region's log. It is kept on the node's disk: when a region comes back on old copies, its peers have
//! often been down, too.

use kms_domain::rows::PeerRegion;
use kms_domain::vocabulary::RegionName;
use kms_proto::internal::replication::v1 as pb;
use prost::Message;

use crate::local_region::LocalRegion;
use crate::recovery::rollback_detection::LogPosition;

/// The last that a region has shown and was believed.
pub(crate) struct PeerLogPosition(pb::SeenLog);

impl PeerLogPosition {
    /// What this node had seen when it last ran. One that cannot tell learns it anew: other nodes remember, too.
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

    /// As the region has told it, if that was in the life in which it is pinned now.
    pub(crate) fn of(&self, peer: &PeerRegion) -> Option<&pb::LogReach> {
        self.0
            .reach
            .as_ref()
            .filter(|_| self.0.life == peer.incarnation.0)
    }

    /// Takes over how far the log goes by an answer of the pinned life, unless the region runs on old copies of its disks: then it says
    /// why. What has fallen would look right the next time.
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
                // What this node has seen may be of the copy, too: the newest disks would look old beside that.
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
