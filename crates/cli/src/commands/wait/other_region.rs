//! What a change needs of another region, and saying so when that region is away.

use std::time::Duration;

use kms_proto::admin::v1::admin_client::AdminClient;
use kms_proto::admin::v1::{DescribeReplicationRequest, DescribeReplicationResponse, PeerReplication};
use tokio::time::sleep;

use crate::commands::region::status::leader_first;
use crate::connection::{Connection, Repeat};
use crate::failure::Failure;
use crate::json;
use crate::output::{self, Format};
use crate::session::Session;

/// How often to look.
const INTERVAL: Duration = Duration::from_millis(100);

/// Another region, without which a change of a key does not settle.
pub(crate) struct OtherRegion<'a> {
    /// Its name.
    pub(crate) name: &'a str,
    /// Key id or key ARN.
    pub(crate) key: &'a str,
    /// What is the case until that region answers, as a sentence.
    pub(crate) consequence: &'a str,
}

impl OtherRegion<'_> {
    /// Returns when the region has all that it must be told, or has been found not to answer, which is said on standard
    /// error. The leader here knows, but tells operators only; to others it is said when kmsctl itself does not reach
    /// the region.
    pub(super) async fn warn_if_unreachable(&self, session: &Session) {
        let outage = match leader_first(session).await {
            Ok(leader) => self.poll_leader(&leader).await,
            Err(_) => self.probe_directly(session).await,
        };
        if let Some(outage) = outage {
            let text = format!("{outage}. {}", self.consequence);
            output::tell(&match session.format() {
                Format::Table => format!("note: {text}"),
                Format::Json => serde_json::json!({ "Note": { "Message": text } }).to_string(),
            });
        }
    }

    /// Looks until the leader has reached the region, or has failed to.
    async fn poll_leader(&self, leader: &Connection) -> Option<String> {
        loop {
            let request = DescribeReplicationRequest {
                key_id: Some(self.key.to_owned()),
                ..Default::default()
            };
            let send = async |channel, request| AdminClient::new(channel).describe_replication(request).await;
            // Nothing is known then, and the change itself was accepted.
            let response = leader.call(Repeat::Reads, request, send).await.ok()?;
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
        match super::describe(&region, self.key).await {
            Err(failure @ Failure::Unreachable { .. }) => Some(failure.to_string()),
            _ => None,
        }
    }
}

fn peer<'a>(response: &'a DescribeReplicationResponse, region: &str) -> Option<&'a PeerReplication> {
    response.peers.iter().find(|peer| peer.region == region)
}

/// Why and since when a region is not reached, if it is not.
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

/// Whether nothing waits to be told to a region of this key.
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
            "eu-west-1 is unreachable from us-east-1 (refused); it has not responded to the current leader yet"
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
