//! `kmsctl replication`: shows and repairs the replication of multi-Region keys.

use clap::Subcommand;
use kms_proto::admin::v1::{
    AbandonReplicasRequest, DescribeReplicationRequest, Epoch, ExcludeReplicasRequest, KeyReplication,
    PeerKeyReplication, RemakeReplicasRequest,
};
use kms_text::count;
use serde_json::{Value, json};

use crate::confirm::confirm;
use crate::failure::Failure;
use crate::output::Column;
use crate::output::keys::with_refusals;
use crate::pages::{self, Page};
use crate::session::{Session, TIMEOUT};
use crate::sites::nodes::connect_to_leader;
use crate::{json as message, output};

/// Commands on replication.
#[derive(Debug, Subcommand)]
pub(crate) enum ReplicationCommand {
    /// Show the replication state of each peer region and each multi-Region key
    Status {
        /// Show only this key (key ID or key ARN)
        key: Option<String>,
        #[command(flatten)]
        page: Page,
        /// Also show internal counters: epochs, revisions and the newest resolution
        #[arg(long, short)]
        verbose: bool,
    },
    /// Make a key's replicas follow the primary's aliases, policy, tags and enabled state
    ///
    /// Run this in the primary's region. Each replica's region needs a context with the region's name. Repeat
    /// the command after you add a replica.
    Link {
        /// Key ID or key ARN
        key: String,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Unlink this region's copy of a key; in the primary's region, this unlinks all copies
    Unlink {
        /// Key ID or key ARN
        key: String,
    },
    /// Let rotations proceed without the replicas in an unreachable region, until it catches up
    Exclude {
        /// Region of the replicas
        region: String,
        /// Exclude only this key's replica (ACCOUNT/KEY-ID) [default: all keys whose rotation waits for the
        /// region]
        key: Option<String>,
    },
    /// Permanently abandon the replicas in a region, so that their keys can be rotated, moved and deleted
    Abandon {
        /// Region of the replicas
        region: String,
        /// Abandon only this key's replica (ACCOUNT/KEY-ID) [default: all keys whose primary is in this
        /// region]
        key: Option<String>,
        /// Proceed even though the region is reachable
        #[arg(long)]
        although_it_answers: bool,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Re-create the replicas in a region that was lost and rebuilt; they start disabled
    Remake {
        /// Region in which the replicas were lost
        region: String,
        /// Enable each replica whose primary is enabled
        #[arg(long)]
        as_primary: bool,
    },
}

const PEERS: &[Column] = &[
    ("PEER", "/Region"),
    ("OUTBOX", "/OutboxDepth"),
    ("OLDEST", "/OldestDirtySince"),
    ("LAST CONTACT", "/LastContactAt"),
    ("LAST FAILURE", "/LastFailure"),
];

const KEYS: &[Column] = &[
    ("KEY", "/Key/KeyId"),
    ("ROLE", "/Key/Role"),
    ("STATE", "/Key/KeyState"),
    ("PROTECTED", "/Key/Protected"),
    ("ROTATION", "/Rotation"),
    ("PEER", "/Peer/Region"),
    ("PEER ROLE", "/Peer/Role"),
    ("PHASE", "/Phase"),
    ("LAG (ms)", "/Peer/LagMs"),
    ("LAST FAILURE", "/Peer/LastFailure"),
    ("LINK", "/Key/Link"),
];

/// The columns that `--verbose` adds to [`KEYS`].
const KEY_COUNTERS: &[Column] = &[
    ("EPOCH", "/Epoch"),
    ("REV", "/Key/SharedRevision"),
    ("ACK EPOCH", "/AcknowledgedEpoch"),
    ("ACK REV", "/Peer/AcknowledgedSharedRevision"),
    ("DIRTY SINCE", "/Peer/DirtySince"),
];

/// The note above a response from a follower, which lacks what only the leader knows.
const NOT_THE_LEADER: &str = "no leader responded, so LAST CONTACT and connection failures are unknown\n\n";

impl ReplicationCommand {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Status { key, page, verbose } => Self::status(session, key.as_ref(), page, *verbose).await,
            Self::Link { key, yes } => super::link::link(session, key, *yes).await,
            Self::Unlink { key } => super::link::unlink(session, key).await,
            Self::Exclude { region, key } => Self::exclude(session, region, key.as_ref()).await,
            Self::Abandon {
                region,
                key,
                although_it_answers,
                yes,
            } => {
                confirm(
                    &format!(
                        "This permanently abandons the replicas in {region}. If they still exist, they are \
                         deleted after 30 days."
                    ),
                    *yes,
                )?;
                let request = AbandonReplicasRequest {
                    region: region.clone(),
                    key: key.clone(),
                    although_it_answers: *although_it_answers,
                };
                Self::abandon(session, request).await
            }
            Self::Remake { region, as_primary } => Self::remake(session, region, *as_primary).await,
        }
    }

    async fn exclude(session: &Session, region: &str, key: Option<&String>) -> Result<(), Failure> {
        let request = ExcludeReplicasRequest {
            region: region.to_owned(),
            key: key.cloned(),
        };
        let response = session.admin(TIMEOUT)?.call(request).await?;
        let value = message::of(&response);
        output::print(session.format(), &value, || {
            let done = match response.excluded {
                0 => format!(
                    "no replica in {region} was excluded; run this command in the keys' primary region"
                ),
                excluded => format!(
                    "excluded {} in {region} from pending rotations",
                    count(excluded, "replica")
                ),
            };
            with_refusals(done, &value)
        })
    }

    async fn abandon(session: &Session, request: AbandonReplicasRequest) -> Result<(), Failure> {
        let region = request.region.clone();
        let response = session.admin(TIMEOUT)?.call(request).await?;
        let value = message::of(&response);
        output::print(session.format(), &value, || {
            let done = match response.abandoned {
                0 if response.refused.is_empty() => {
                    format!("no primary key in this region has a replica in {region}")
                }
                abandoned => format!("abandoned {} in {region}", count(abandoned, "replica")),
            };
            with_refusals(done, &value)
        })
    }

    async fn remake(session: &Session, region: &str, as_primary: bool) -> Result<(), Failure> {
        let request = RemakeReplicasRequest {
            region: region.to_owned(),
            as_primary,
        };
        let response = session.admin(TIMEOUT)?.call(request).await?;
        let value = message::of(&response);
        output::print(session.format(), &value, || {
            let done = match response.asked_for {
                0 if response.refused.is_empty() => {
                    format!("no primary key in this region has lost a replica in {region}")
                }
                requested => format!("re-creating {} in {region}", count(requested, "replica")),
            };
            with_refusals(done, &value)
        })
    }

    async fn status(
        session: &Session,
        key: Option<&String>,
        page: &Page,
        verbose: bool,
    ) -> Result<(), Failure> {
        let connection = connect_to_leader(session).await?;
        let response = page
            .fetch_listing(async |limit, marker| {
                let request = DescribeReplicationRequest {
                    key_id: key.cloned(),
                    limit,
                    marker,
                };
                connection.call(request).await
            })
            .await?;

        let value = message::of(&response);
        output::print(session.format(), &value, || {
            let peers = output::list(pages::rows(&value, "Peers"), PEERS);
            let keys = key_table(&response.keys, verbose);
            let note = if response.from_leader { "" } else { NOT_THE_LEADER };
            let resolution = match response.newest_resolution {
                newest @ 1.. if verbose => format!("\n\nnewest resolution: {newest}"),
                _ => String::new(),
            };
            format!("{note}{peers}\n\n{keys}{resolution}")
        })
    }
}

fn key_table(keys: &[KeyReplication], verbose: bool) -> String {
    let columns = [KEYS, if verbose { KEY_COUNTERS } else { &[] }].concat();
    output::list(&key_rows(keys), &columns)
}

/// Returns one row for each key and peer, and one row for each key without peers.
fn key_rows(keys: &[KeyReplication]) -> Vec<Value> {
    let mut rows = Vec::new();
    for key in keys {
        if key.peers.is_empty() {
            rows.push(key_row(key, None));
        }
        rows.extend(key.peers.iter().map(|peer| key_row(key, Some(peer))));
    }
    rows
}

fn key_row(key: &KeyReplication, peer: Option<&PeerKeyReplication>) -> Value {
    json!({
        "Key": message::of(key),
        "Peer": peer.map(message::of),
        "Epoch": key.epoch.as_ref().map(epoch),
        "AcknowledgedEpoch": peer.and_then(|peer| peer.acknowledged_epoch.as_ref()).map(epoch),
        "Rotation": rotation(key),
        "Phase": peer.map(phase),
    })
}

/// Formats an epoch as `counter@region`.
fn epoch(epoch: &Epoch) -> String {
    format!("{}@{}", epoch.counter, epoch.region)
}

/// Formats the key's replication phase for a peer, and whether the replica is excluded from rotations.
fn phase(peer: &PeerKeyReplication) -> String {
    if peer.excluded {
        format!("{}, excluded", peer.phase)
    } else {
        peer.phase.clone()
    }
}

/// Names the regions that a pending rotation waits for. Returns `None` if no rotation is pending.
fn rotation(key: &KeyReplication) -> Option<String> {
    key.rotation_pending
        .then(|| format!("pending {}", key.rotation_blocked_by.join(",")))
}

#[cfg(test)]
mod tests {
    use super::{Epoch, KeyReplication, PeerKeyReplication, key_table};

    #[test]
    fn a_key_has_a_row_for_each_peer_and_one_if_it_has_none() {
        let excluded = PeerKeyReplication {
            region: "ap-southeast-1".to_owned(),
            phase: "Updating".to_owned(),
            excluded: true,
            ..Default::default()
        };
        let lagging = PeerKeyReplication {
            region: "eu-west-1".to_owned(),
            lag_ms: 1500,
            ..Default::default()
        };
        let primary = KeyReplication {
            key_id: "mrk-1".to_owned(),
            rotation_pending: true,
            rotation_blocked_by: vec!["eu-west-1".to_owned()],
            epoch: Some(Epoch {
                counter: 2,
                region: "us-east-1".to_owned(),
                ..Default::default()
            }),
            peers: vec![excluded, lagging],
            ..Default::default()
        };
        let replica = KeyReplication {
            key_id: "mrk-2".to_owned(),
            ..Default::default()
        };
        let keys = [primary, replica];

        assert!(!key_table(&keys, false).contains("EPOCH"));
        let table = key_table(&keys, true);
        let lines: Vec<&str> = table.lines().collect();
        assert_eq!(lines.len(), 4, "{table}");
        assert!(
            lines[2].contains("2@us-east-1") && lines[2].contains("pending eu-west-1"),
            "{table}"
        );
        assert!(lines[1].contains("Updating, excluded"), "{table}");
        assert!(lines[2].contains("1500") && lines[3].contains("mrk-2"), "{table}");
    }
}
