//! `kmsctl region status`: queries every node of one region, and shows what each reports about itself.

use kms_proto::admin::v1::{Member, RegionStatusRequest, RegionStatusResponse};
use serde_json::{Value, json};
use tokio::task::LocalSet;

use super::narrow;
use crate::commands::status::in_parallel;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::Column;
use crate::session::{Session, TIMEOUT};
use crate::{json as message, output, pages};

/// The number of hex digits of the state hash that a table shows.
const HASH_DIGITS: usize = 12;

const REGION: &[Column] = &[
    ("cluster", "/Cluster"),
    ("region", "/Region"),
    ("leader", "/LeaderId"),
    ("keys", "/KeyCount"),
    ("feature level", "/FeatureLevel"),
    ("newest level", "/NewestFeatureLevel"),
    ("FENCED", "/FencedReason"),
];

/// The region's internal identifiers and counters, for `--verbose`.
const REGION_DETAILS: &[Column] = &[
    ("incarnation", "/Incarnation"),
    ("term", "/Term"),
    ("log time", "/LogTime"),
];

/// The role and endpoint of each node. BEHIND counts the log entries that it has yet to apply.
const NODES: &[Column] = &[
    ("NODE", "/NodeId"),
    ("ROLE", "/Role"),
    ("VERSION", "/SoftwareVersion"),
    ("BEHIND", "/Behind"),
    ("UP (s)", "/UptimeS"),
    ("CLOCK (ms)", "/ClockOffsetMs"),
    ("ENDPOINT", "/Endpoint"),
];

/// The nodes that have a problem.
const NOTES: &[Column] = &[("NODE", "/NodeId"), ("NOTE", "/Note")];

/// The Raft log positions of each node, for `--verbose`.
const LOGS: &[Column] = &[
    ("NODE", "/NodeId"),
    ("TERM", "/Term"),
    ("LAST LOG", "/LastLogIndex"),
    ("COMMITTED", "/CommittedIndex"),
    ("APPLIED", "/AppliedIndex"),
    ("SNAPSHOT", "/SnapshotIndex"),
    ("PURGED", "/PurgedIndex"),
];

/// The disk usage and state hash of each node, for `--verbose`.
const STATES: &[Column] = &[
    ("NODE", "/NodeId"),
    ("BOOTS", "/BootCount"),
    ("LOG (B)", "/Storage/LogBytes"),
    ("IMAGE (B)", "/Storage/ImageBytes"),
    ("SNAPSHOTS (B)", "/Storage/SnapshotBytes"),
    ("STATE HASH", "/ShortStateHash"),
];

/// The membership, as one node sees it.
const MEMBERS: &[Column] = &[
    ("MEMBER", "/NodeId"),
    ("VOTER", "/Voter"),
    ("LEADER", "/Leader"),
    ("MATCHED", "/MatchedIndex"),
    ("HEARD (ms)", "/LastHeardMs"),
    ("STORE", "/StoreId"),
];

/// The Raft addresses of the members.
const ADDRESSES: &[Column] = &[("MEMBER", "/NodeId"), ("RAFT ADDRESS", "/RaftAddress")];

/// A node's endpoint, and its response.
type QueriedNode = (String, Result<RegionStatusResponse, Failure>);

/// Formats the tables for the `Members` of a response.
pub(super) fn members(value: &Value) -> String {
    let members = pages::rows(value, "Members");
    format!(
        "{}\n\n{}",
        narrow::list(members, MEMBERS),
        narrow::list(members, ADDRESSES)
    )
}

/// Prints the status. Fails, with the first node's error, only if no node responds.
pub(super) async fn run(session: &Session, verbose: bool) -> Result<(), Failure> {
    let nodes = query_all_nodes(session.admin(TIMEOUT)?).await;
    let Some((_, best)) = best_informed(&nodes) else {
        let first_failure = nodes.into_iter().find_map(|(_, response)| response.err());
        return Err(first_failure.unwrap_or_else(|| {
            Failure::Usage("the context has no admin_endpoints in kmsctl.toml".to_owned())
        }));
    };

    let value = json!({ "Nodes": Vec::from_iter(nodes.iter().map(to_json)) });
    output::print(session.format(), &value, || tables(best, &nodes, verbose))
}

fn to_json((endpoint, response): &QueriedNode) -> Value {
    let mut value = match response {
        Ok(status) => message::of(status),
        Err(failure) => json!({ "Error": failure.to_string() }),
    };
    value["Endpoint"] = json!(endpoint);
    value
}

/// Formats the text output. The values of the region as a whole come from `best`.
fn tables(best: &RegionStatusResponse, nodes: &[QueriedNode], verbose: bool) -> String {
    let mut rows = Vec::new();
    let mut responding = Vec::new();
    let mut noted = Vec::new();
    for (endpoint, response) in nodes {
        let (mut row, has_note) = match response {
            Ok(status) => (with_summary(status, Some(best)), note(status).is_some()),
            Err(failure) => (unreachable_row(failure), true),
        };
        row["Endpoint"] = json!(endpoint);

        if response.is_ok() {
            responding.push(row.clone());
        }
        if has_note {
            noted.push(row.clone());
        }
        rows.push(row);
    }

    let best = message::of(best);
    let region = [REGION, if verbose { REGION_DETAILS } else { &[] }].concat();
    let mut tables = vec![narrow::record(&best, &region), narrow::list(&rows, NODES)];
    if !noted.is_empty() {
        tables.push(narrow::list(&noted, NOTES));
    }
    if verbose {
        tables.push(narrow::list(&responding, LOGS));
        tables.push(narrow::list(&responding, STATES));
        tables.push(members(&best));
    } else {
        tables.push(narrow::list(pages::rows(&best, "Members"), ADDRESSES));
    }
    tables.join("\n\n")
}

/// Returns one line for each responding node with the reason why it is not serving. Returns `None` if a node
/// is serving, or if none responds, which the caller's next request reports anyway.
pub(super) async fn not_serving_reasons(session: &Session) -> Result<Option<Vec<String>>, Failure> {
    let responses = query_all_nodes(session.admin(TIMEOUT)?).await;
    let statuses = responses.into_iter().filter_map(|(_, response)| response.ok());
    let mut reasons = Vec::new();
    for status in statuses {
        match status.not_serving_reason {
            Some(reason) => reasons.push(format!("node {}: {reason}", status.node_id)),
            None => return Ok(None),
        }
    }
    Ok(Some(reasons).filter(|reasons| !reasons.is_empty()))
}

/// Queries all nodes concurrently, so that one that hangs does not delay the others. The results keep the
/// order of the configuration.
pub(super) async fn query_all_nodes(connection: Connection) -> Vec<QueriedNode> {
    let queries = connection
        .split()
        .into_iter()
        .map(|(url, connection)| async move { (url, query_node(&connection).await) });
    LocalSet::new().run_until(in_parallel(queries)).await
}

/// Calls RegionStatus.
pub(in crate::commands) async fn query_node(
    connection: &Connection,
) -> Result<RegionStatusResponse, Failure> {
    connection.call(RegionStatusRequest {}).await
}

/// Returns a connection to the leader's admin listener, for queries that only the leader can answer in full.
/// If no leader responds, it returns a connection to all nodes of the context, or to the node of
/// `--endpoint`.
pub(in crate::commands) async fn connect_to_leader(session: &Session) -> Result<Connection, Failure> {
    let responses = query_all_nodes(session.admin(TIMEOUT)?).await;
    let of_leader = best_informed(&responses)
        .filter(|(_, status)| is_leader(status))
        .map(|(endpoint, _)| endpoint);
    for (url, connection) in session.admin(TIMEOUT)?.split() {
        if of_leader == Some(url.as_str()) {
            return Ok(connection);
        }
    }
    session.admin(TIMEOUT)
}

/// Returns the endpoint and status of the leader of the highest term, or else those of the node that has applied
/// the most. Returns `None` if no node responded.
fn best_informed(nodes: &[QueriedNode]) -> Option<(&str, &RegionStatusResponse)> {
    nodes
        .iter()
        .filter_map(|(endpoint, response)| Some((endpoint.as_str(), response.as_ref().ok()?)))
        .max_by_key(|(_, node)| (node.term, is_leader(node), node.applied_index))
}

fn is_leader(node: &RegionStatusResponse) -> bool {
    node.leader_id == Some(node.node_id)
}

/// Converts a node's status to JSON, with the derived members that the tables show.
pub(in crate::commands) fn with_summary(
    node: &RegionStatusResponse,
    best: Option<&RegionStatusResponse>,
) -> Value {
    let mut row = message::of(node);
    row["Role"] = json!(role(node, best.map_or(&[], |best| &best.members)));
    if let Some(best) = best {
        row["Behind"] = json!(best.applied_index.saturating_sub(node.applied_index));
    }
    if !node.state_hash.is_empty() {
        row["ShortStateHash"] = json!(format!(
            "{:.HASH_DIGITS$}@{}",
            node.state_hash, node.state_hash_index
        ));
    }
    row["Note"] = json!(note(node));
    row
}

/// Returns the row of a node that has not responded. The last line of a failure has its cause.
fn unreachable_row(failure: &Failure) -> Value {
    let text = failure.to_string();
    json!({ "Role": "unreachable", "Note": text.lines().last().unwrap_or_default().trim() })
}

/// Describes the node's problem, if it has one.
fn note(node: &RegionStatusResponse) -> Option<String> {
    node.not_serving_reason.clone().or_else(|| clock_warning(node))
}

/// Returns a warning if the node's clock is a second or more off, so that it uses the region's time instead.
fn clock_warning(node: &RegionStatusResponse) -> Option<String> {
    let offset_ms = node.clock_offset_ms?;
    let side = if offset_ms < 0 { "behind" } else { "ahead of" };
    let seconds = offset_ms.unsigned_abs() / 1_000;
    (seconds > 0).then(|| format!("its clock is {seconds} s {side} the region's time: check NTP"))
}

/// Returns the node's role according to the `members` of the best-informed node. The node's own view would be
/// wrong if it was removed or has lost its disk.
fn role(node: &RegionStatusResponse, members: &[Member]) -> &'static str {
    let own = members
        .iter()
        .find(|member| member.node_id == node.node_id && member.store_id == node.store_id);
    if node.seals.as_ref().is_some_and(|seals| seals.sealed) {
        "sealed"
    } else if is_leader(node) {
        "leader"
    } else {
        match own {
            Some(member) if member.voter => "follower",
            Some(_) => "learner",
            None => "not a member",
        }
    }
}

#[cfg(test)]
mod tests {
    use kms_proto::admin::v1::{Member, NodeSeals, RegionStatusResponse, StorageSizes};

    use super::{best_informed, role, tables, unreachable_row};
    use crate::failure::Failure;

    fn node(node_id: u64, store_id: &str, leader_id: Option<u64>) -> RegionStatusResponse {
        RegionStatusResponse {
            node_id,
            store_id: store_id.to_owned(),
            leader_id,
            ..Default::default()
        }
    }

    fn member(node_id: u64, store_id: &str, voter: bool) -> Member {
        Member {
            node_id,
            store_id: store_id.to_owned(),
            voter,
            ..Default::default()
        }
    }

    fn failure(cause: &str) -> Failure {
        Failure::Usage(format!("no node could be reached\n  {cause}"))
    }

    #[test]
    fn best_informed_node_is_leader_of_highest_term() {
        let responding = |id: u64, leader, term, applied_index| {
            let status = RegionStatusResponse {
                term,
                applied_index,
                ..node(id, "", Some(leader))
            };
            (id.to_string(), Ok(status))
        };
        let nodes = [
            ("a".to_owned(), Err(failure("a: connection refused"))),
            responding(1, 1, 3, 90),
            responding(2, 2, 4, 80),
            responding(3, 2, 4, 81),
        ];

        assert_eq!(best_informed(&nodes).unwrap().1.node_id, 2);
        assert!(best_informed(&nodes[..1]).is_none());
    }

    #[test]
    fn row_of_an_unreachable_node_has_the_cause() {
        let row = unreachable_row(&failure("a: connection refused"));
        assert_eq!(row["Role"], "unreachable");
        assert_eq!(row["Note"], "a: connection refused");
    }

    #[test]
    fn role_follows_the_membership_of_the_best_node() {
        let members = [member(1, "a", true), member(2, "b", false)];
        let removed = RegionStatusResponse {
            members: vec![member(9, "c", false)],
            ..node(9, "c", None)
        };
        let mut sealed = node(1, "", None);
        sealed.seals = Some(NodeSeals {
            sealed: true,
            ..Default::default()
        });

        for (node, expected) in [
            (node(1, "a", Some(1)), "leader"),
            (node(1, "a", Some(3)), "follower"),
            (node(1, "a", None), "follower"),
            (node(1, "emptied", None), "not a member"),
            (node(2, "b", Some(1)), "learner"),
            (removed, "not a member"),
            (sealed, "sealed"),
        ] {
            assert_eq!(role(&node, &members), expected, "{node:?}");
        }
    }

    #[test]
    fn large_region_with_long_addresses_fits_80_columns() {
        const INDEX: u64 = 9_999_999_999;
        const BYTES: u64 = 99_999_999_999;
        let long_id = "0123456789abcdef".repeat(2);
        let large_member = |id: u64| Member {
            matched_index: Some(INDEX),
            last_heard_ms: Some(99),
            raft_address: format!("kms-{id}.a-data-centre.{}.example.com:7103", "long".repeat(12)),
            ..member(id, &long_id, true)
        };
        let large_node = |id: u64| RegionStatusResponse {
            cluster: "concord-production".to_owned(),
            region: "ap-southeast-1".to_owned(),
            incarnation: long_id.clone(),
            term: 99_999,
            boot_count: 5_256_000,
            uptime_s: 315_360_000,
            last_log_index: INDEX,
            committed_index: INDEX,
            applied_index: INDEX,
            snapshot_index: INDEX,
            purged_index: INDEX,
            state_hash: "ab".repeat(32),
            state_hash_index: INDEX,
            storage: Some(StorageSizes {
                log_bytes: BYTES,
                image_bytes: BYTES,
                snapshot_bytes: BYTES,
            }),
            clock_offset_ms: Some(-3_600_000),
            software_version: "0.10.0".to_owned(),
            not_serving_reason: Some(
                "the leader is silent, and this reason has many more words than fit on a line".to_owned(),
            ),
            members: (1..=7).map(large_member).collect(),
            ..node(id, &long_id, Some(1))
        };
        let endpoint = |id| format!("https://kms-{id}.a-data-centre.example.com:7102");
        let mut nodes = Vec::from_iter((1..=7).map(|id| (endpoint(id), Ok(large_node(id)))));
        let gone = "https://gone.example.com:7102";
        nodes.push((
            gone.to_owned(),
            Err(failure(&format!("{gone}: {}", "because ".repeat(20)))),
        ));

        let brief = tables(&large_node(1), &nodes, false);
        assert!(
            brief.contains("many more") && !brief.contains("9999999999"),
            "{brief}"
        );
        let shown = tables(&large_node(1), &nodes, true);
        for line in shown.lines() {
            assert!(
                line.chars().count() <= 80,
                "{} columns: {line}",
                line.chars().count()
            );
        }
        for word in [
            "unreachable",
            "99999999999",
            "abababababab@9999999999",
            "many more",
        ] {
            assert!(shown.contains(word), "{word} is not in\n{shown}");
        }
    }
}
