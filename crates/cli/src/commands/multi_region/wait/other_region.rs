//! Warns the user when a change is waiting for an unreachable region.

use std::time::Duration;

use kms_proto::admin::v1::{DescribeReplicationRequest, DescribeReplicationResponse, PeerReplication};
use tokio::time::sleep;

use crate::actions::keys::describe;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::json;
use crate::output::{self, Format};
use crate::session::Session;
use crate::sites::nodes::connect_to_leader;

/// The polling interval.
const INTERVAL: Duration = Duration::from_millis(100);

/// A region that must respond before a change to a key can complete.
pub(crate) struct OtherRegion<'a> {
    /// The region's name.
    pub(crate) name: &'a str,
    /// The key ID or key ARN.
    pub(crate) key: &'a str,
    /// A sentence that explains the key's state while the region is unreachable.
    pub(crate) consequence: &'a str,
}

impl OtherRegion<'_> {
    /// Returns when the region has acknowledged the key's changes, or after printing to standard error that
    /// it is unreachable.
    ///
    /// This region's leader knows the peer's state, but reports it only to operators. For other callers,
    /// `kmsctl` contacts the region itself.
    pub(super) async fn warn_if_unreachable(&self, session: &Session) {
        let outage = match connect_to_leader(session).await {
            Ok(leader) => self.poll_leader(&leader).await,
            Err(_) => self.probe_directly(session).await,
        };
        if let Some(outage) = outage {
            let text = format!("{outage}. {}", self.consequence);
            output::print_stderr(&match session.format() {
                Format::Table => format!("note: {text}"),
                Format::Json => serde_json::json!({ "Note": { "Message": text } }).to_string(),
            });
        }
    }

    /// Polls the leader until the region has caught up (`None`) or a request to it has failed.
    async fn poll_leader(&self, leader: &Connection) -> Option<String> {
        loop {
            let request = DescribeReplicationRequest {
                key_id: Some(self.key.to_owned()),
                ..Default::default()
            };
            // Ignore errors: the change itself was accepted, and the region's state is just unknown.
            let response = leader.call(request).await.ok()?;
            if let Some(outage) = outage(&response, self.name) {
                return Some(outage);
            }
            if is_caught_up(&response, self.name) {
                return None;
            }
            sleep(INTERVAL).await;
        }
    }

    async fn probe_directly(&self, session: &Session) -> Option<String> {
        let region = session.kms_of(self.name).ok()?;
        match describe(&region, self.key).await {
            Err(failure @ Failure::Unreachable { .. }) => Some(failure.to_string()),
            _ => None,
        }
    }
}

fn peer<'a>(response: &'a DescribeReplicationResponse, region: &str) -> Option<&'a PeerReplication> {
    response.peers.iter().find(|peer| peer.region == region)
}

/// Describes the last failure and the last contact, if the leader's latest request to `region` failed.
fn outage(response: &DescribeReplicationResponse, region: &str) -> Option<String> {
    let peer = peer(response, region)?;
    let reason = peer.last_failure.as_ref()?;
    let last_contact = match &peer.last_contact_at {
        Some(time) => format!("it last responded at {}", json::time(time.seconds, time.nanos)),
        None => "it has not responded to the current leader yet".to_owned(),
    };
    let here = &response.region;
    Some(format!(
        "{region} is unreachable from {here} ({reason}); {last_contact}"
    ))
}

/// Returns whether `region` has acknowledged every change to the key.
fn is_caught_up(response: &DescribeReplicationResponse, region: &str) -> bool {
    let mut peers = response.keys.iter().flat_map(|key| &key.peers);
    peers.all(|peer| peer.region != region || peer.dirty_since.is_none())
}

#[cfg(test)]
mod tests {
    use kms_proto::admin::v1::{
        DescribeReplicationResponse, KeyReplication, PeerKeyReplication, PeerReplication,
    };
    use prost_types::Timestamp;

    use super::{is_caught_up, outage};

    fn response() -> DescribeReplicationResponse {
        DescribeReplicationResponse {
            region: "us-east-1".to_owned(),
            peers: vec![PeerReplication {
                region: "eu-west-1".to_owned(),
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    #[test]
    fn outage_reports_last_failure_and_last_contact() {
        let mut response = response();
        assert_eq!(outage(&response, "eu-west-1"), None);
        response.peers[0].last_failure = Some("refused".to_owned());
        assert_eq!(outage(&response, "ap-southeast-1"), None);
        let text = outage(&response, "eu-west-1").unwrap();
        assert_eq!(
            text,
            "eu-west-1 is unreachable from us-east-1 (refused); it has not responded to \
             the current leader yet"
        );
        response.peers[0].last_contact_at = Some(Timestamp {
            seconds: 1_764_000_000,
            nanos: 0,
        });
        let text = outage(&response, "eu-west-1").unwrap();
        assert!(
            text.ends_with("it last responded at 2025-11-24T16:00:00.000Z"),
            "{text}"
        );
    }

    #[test]
    fn region_is_caught_up_when_no_change_is_pending() {
        let mut response = response();
        let current = PeerKeyReplication {
            region: "eu-west-1".to_owned(),
            ..Default::default()
        };
        let lagging = PeerKeyReplication {
            region: "ap-southeast-1".to_owned(),
            dirty_since: Some(Timestamp::default()),
            ..Default::default()
        };
        response.keys = vec![KeyReplication {
            peers: vec![current, lagging],
            ..Default::default()
        }];
        assert!(is_caught_up(&response, "eu-west-1"));
        assert!(!is_caught_up(&response, "ap-southeast-1"));
    }
}
