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
    pub(crate) until_then: &'a str,
}

impl OtherRegion<'_> {
    /// Returns when the region has all that it must be told, or has been found not to answer, which is said on standard
    /// error. The leader here knows, but tells operators only; to others it is said when kmsctl itself does not reach
    /// the region.
    pub(super) async fn tell_if_away(&self, session: &Session) {
        let away = match leader_first(session).await {
            Ok(leader) => self.known_by(&leader).await,
            Err(_) => self.seen_from_here(session).await,
        };
        if let Some(away) = away {
            let text = format!("{away}. {}", self.until_then);
            output::tell(&match session.format() {
                Format::Table => format!("note: {text}"),
                Format::Json => serde_json::json!({ "Note": { "Message": text } }).to_string(),
            });
        }
    }

    /// Looks until the leader has reached the region, or has failed to.
    async fn known_by(&self, leader: &Connection) -> Option<String> {
        loop {
            let request = DescribeReplicationRequest {
                key_id: Some(self.key.to_owned()),
                ..Default::default()
            };
            let send = async |channel, request| AdminClient::new(channel).describe_replication(request).await;
            // Nothing is known then, and the change itself was accepted.
            let answer = leader.call(Repeat::Reads, request, send).await.ok()?;
            if let Some(away) = away(&answer, self.name) {
                return Some(away);
            }
            if knows_all(&answer, self.name) {
                return None;
            }
            sleep(INTERVAL).await;
        }
    }

    async fn seen_from_here(&self, session: &Session) -> Option<String> {
        let region = session.kms_of(self.name).ok()?;
        match super::describe(&region, self.key).await {
            Err(failure @ Failure::Unreachable { .. }) => Some(failure.to_string()),
            _ => None,
        }
    }
}

fn peer<'a>(answer: &'a DescribeReplicationResponse, region: &str) -> Option<&'a PeerReplication> {
    answer.peers.iter().find(|peer| peer.region == region)
}

/// Why and since when a region is not reached, if it is not.
fn away(answer: &DescribeReplicationResponse, region: &str) -> Option<String> {
    let peer = peer(answer, region)?;
    let reason = peer.last_failure.as_ref()?;
    let last_answer = match &peer.last_contact_at {
        Some(time) => format!("it last responded at {}", json::time(time.seconds, time.nanos)),
        None => "it has not responded to the current leader yet".to_owned(),
    };
    let here = &answer.region;
    Some(format!(
        "{region} is unreachable from {here} ({reason}); {last_answer}"
    ))
}

/// Whether nothing waits to be told to a region of this key.
fn knows_all(answer: &DescribeReplicationResponse, region: &str) -> bool {
    let mut peers = answer.keys.iter().flat_map(|key| &key.peers);
    peers.all(|peer| peer.region != region || peer.dirty_since.is_none())
}

#[cfg(test)]
mod tests {
    use kms_proto::admin::v1::{
        DescribeReplicationResponse, KeyReplication, PeerKeyReplication, PeerReplication,
    };
    use prost_types::Timestamp;

    use super::{away, knows_all};

    fn answer() -> DescribeReplicationResponse {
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
    fn a_region_is_away_when_the_last_call_to_it_failed_and_it_is_said_since_when() {
        let mut answer = answer();
        assert_eq!(away(&answer, "eu-west-1"), None);
        answer.peers[0].last_failure = Some("refused".to_owned());
        assert_eq!(away(&answer, "ap-southeast-1"), None);
        let said = away(&answer, "eu-west-1").unwrap();
        assert_eq!(
            said,
            "eu-west-1 is unreachable from us-east-1 (refused); it has not responded to the current leader yet"
        );
        answer.peers[0].last_contact_at = Some(Timestamp {
            seconds: 1_764_000_000,
            nanos: 0,
        });
        let said = away(&answer, "eu-west-1").unwrap();
        assert!(
            said.ends_with("it last responded at 2025-11-24T16:00:00.000Z"),
            "{said}"
        );
    }

    #[test]
    fn a_region_knows_all_when_nothing_of_the_key_waits_for_it() {
        let mut answer = answer();
        let told = PeerKeyReplication {
            region: "eu-west-1".to_owned(),
            ..Default::default()
        };
        let waits = PeerKeyReplication {
            region: "ap-southeast-1".to_owned(),
            dirty_since: Some(Timestamp::default()),
            ..Default::default()
        };
        answer.keys = vec![KeyReplication {
            peers: vec![told, waits],
            ..Default::default()
        }];
        assert!(knows_all(&answer, "eu-west-1"));
        assert!(!knows_all(&answer, "ap-southeast-1"));
    }
}
