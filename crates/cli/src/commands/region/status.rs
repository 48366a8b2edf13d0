//! `kmsctl region status`: queries every node of one region, and shows what each reports about itself.

use kms_proto::admin::v1::{RegionStatusRequest, RegionStatusResponse};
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
    let mut nodes = Vec::new();
    let mut first_failure = None;
    for (url, response) in query_all_nodes(session.admin(TIMEOUT)?).await {
        match response {
            Ok(mut status) => {
                status["Endpoint"] = json!(url);
                nodes.push(status);
            }
            Err(failure) => {
                nodes.push(json!({ "Endpoint": url, "Error": failure.to_string() }));
                first_failure.get_or_insert(failure);
            }
        }
    }
    let Some(best) = best_informed(&nodes) else {
        return Err(first_failure.unwrap_or_else(|| {
            Failure::Usage("the context has no admin_endpoints in kmsctl.toml".to_owned())
        }));
    };
    output::print(session.format(), &json!({ "Nodes": nodes }), || {
        tables(best, &nodes, verbose)
    })
}

/// Formats the text output. The values of the region as a whole come from `best`.
fn tables(best: &Value, nodes: &[Value], verbose: bool) -> String {
    let rows: Vec<Value> = nodes.iter().map(|node| with_summary(node, best)).collect();
    let pick = |keep: fn(&Value) -> bool| rows.iter().filter(|row| keep(row)).cloned().collect::<Vec<_>>();
    let responding = pick(|row| row.get("Error").is_none());
    let noted = pick(|row| row["Note"].is_string());

    let region = [REGION, if verbose { REGION_DETAILS } else { &[] }].concat();
    let mut tables = vec![narrow::record(best, &region), narrow::list(&rows, NODES)];
    if !noted.is_empty() {
        tables.push(narrow::list(&noted, NOTES));
    }
    if verbose {
        tables.push(narrow::list(&responding, LOGS));
        tables.push(narrow::list(&responding, STATES));
        tables.push(members(best));
    } else {
        tables.push(narrow::list(pages::rows(best, "Members"), ADDRESSES));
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
        match status["NotServingReason"].as_str() {
            Some(reason) => reasons.push(format!("node {}: {reason}", status["NodeId"])),
            None => return Ok(None),
        }
    }
    Ok(Some(reasons).filter(|reasons| !reasons.is_empty()))
}

/// Queries all nodes concurrently, so that one that hangs does not delay the others. The results keep the
/// order of the configuration.
pub(super) async fn query_all_nodes(connection: Connection) -> Vec<(String, Result<Value, Failure>)> {
    let queries = connection
        .split()
        .into_iter()
        .map(|(url, connection)| async move {
            let response = query_node(&connection).await;
            (url, response.map(|response| message::of(&response)))
        });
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
    let found: Vec<Value> = responses
        .into_iter()
        .filter_map(|(url, response)| {
            let mut status = response.ok()?;
            status["Endpoint"] = json!(url);
            Some(status)
        })
        .collect();
    let leader = best_informed(&found).filter(|node| is_leader(node));
    let of_leader = leader.and_then(|node| node["Endpoint"].as_str());
    for (url, connection) in session.admin(TIMEOUT)?.split() {
        if of_leader == Some(url.as_str()) {
            return Ok(connection);
        }
    }
    session.admin(TIMEOUT)
}

/// Returns the status of the leader of the highest term, or else that of the node that has applied the most.
/// Returns `None` if no node responded.
fn best_informed(nodes: &[Value]) -> Option<&Value> {
    nodes
        .iter()
        .filter(|node| node.get("Error").is_none())
        .max_by_key(|node| {
            (
                node["Term"].as_u64(),
                is_leader(node),
                node["AppliedIndex"].as_u64(),
            )
        })
}

fn is_leader(node: &Value) -> bool {
    node["LeaderId"].is_u64() && node["LeaderId"] == node["NodeId"]
}

/// Adds the derived members that the tables show to a node's status.
pub(in crate::commands) fn with_summary(node: &Value, best: &Value) -> Value {
    let mut row = node.clone();
    row["Role"] = json!(role(node, best));
    if let (Some(applied), Some(newest)) = (node["AppliedIndex"].as_u64(), best["AppliedIndex"].as_u64()) {
        row["Behind"] = json!(newest.saturating_sub(applied));
    }
    if let Some(hash) = node["StateHash"].as_str().filter(|hash| !hash.is_empty()) {
        let short: String = hash.chars().take(HASH_DIGITS).collect();
        row["ShortStateHash"] = json!(format!("{short}@{}", node["StateHashIndex"]));
    }
    let error = node["Error"]
        .as_str()
        .map(|error| error.lines().last().unwrap_or_default().trim().to_owned());
    let reason = || node["NotServingReason"].as_str().map(str::to_owned);
    row["Note"] = json!(error.or_else(reason).or_else(|| clock_warning(node)));
    row
}

/// Returns a warning if the node's clock is a second or more off, so that it uses the region's time instead.
fn clock_warning(node: &Value) -> Option<String> {
    let offset_ms = node["ClockOffsetMs"].as_i64()?;
    let side = if offset_ms < 0 { "behind" } else { "ahead of" };
    let seconds = offset_ms.unsigned_abs() / 1_000;
    (seconds > 0).then(|| format!("its clock is {seconds} s {side} the region's time: check NTP"))
}

/// Returns the node's role according to the membership of `best`. The node's own view would be wrong if it
/// was removed or has lost its disk.
fn role(node: &Value, best: &Value) -> &'static str {
    let own = pages::rows(best, "Members")
        .iter()
        .find(|member| member["NodeId"] == node["NodeId"] && member["StoreId"] == node["StoreId"]);
    if node.get("Error").is_some() {
        "unreachable"
    } else if node["Seals"]["Sealed"] == true {
        "sealed"
    } else if is_leader(node) {
        "leader"
    } else {
        match own {
            Some(member) if member["Voter"] == true => "follower",
            Some(_) => "learner",
            None => "not a member",
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{best_informed, role, tables, with_summary};

    #[test]
    fn best_informed_node_is_leader_of_highest_term() {
        let nodes = [
            json!({"Endpoint": "a", "Error": "no node could be reached\n  a: connection refused"}),
            json!({"NodeId": 1, "LeaderId": 1, "Term": 3, "AppliedIndex": 90}),
            json!({"NodeId": 2, "LeaderId": 2, "Term": 4, "AppliedIndex": 80}),
            json!({"NodeId": 3, "LeaderId": 2, "Term": 4, "AppliedIndex": 81}),
        ];
        assert_eq!(best_informed(&nodes).unwrap()["NodeId"], 2);
        assert!(best_informed(&nodes[..1]).is_none());
        assert_eq!(
            with_summary(&nodes[0], &nodes[1])["Note"],
            "a: connection refused"
        );
    }

    #[test]
    fn role_follows_the_membership_of_the_best_node() {
        let members = json!([
            {"NodeId": 1, "StoreId": "a", "Voter": true},
            {"NodeId": 2, "StoreId": "b", "Voter": false},
        ]);
        let best = json!({"Members": members});
        for (node, expected) in [
            (json!({"NodeId": 1, "StoreId": "a", "LeaderId": 1}), "leader"),
            (json!({"NodeId": 1, "StoreId": "a", "LeaderId": 3}), "follower"),
            (json!({"NodeId": 1, "StoreId": "a"}), "follower"),
            (json!({"NodeId": 1, "StoreId": "emptied"}), "not a member"),
            (json!({"NodeId": 2, "StoreId": "b", "LeaderId": 1}), "learner"),
            (
                json!({"NodeId": 9, "StoreId": "c", "Members": [{"NodeId": 9, "StoreId": "c"}]}),
                "not a member",
            ),
            (json!({"NodeId": 1, "Seals": {"Sealed": true}}), "sealed"),
            (json!({"Error": "x"}), "unreachable"),
        ] {
            assert_eq!(role(&node, &best), expected, "{node}");
        }
    }

    #[test]
    fn large_region_with_long_addresses_fits_80_columns() {
        let member = |id: u64| {
            json!({
                "NodeId": id, "StoreId": "0123456789abcdef".repeat(2), "Voter": true, "Leader": false,
                "MatchedIndex": 9_999_999_999_u64, "LastHeardMs": 99,
                "RaftAddress": format!("kms-{id}.a-data-centre.{}.example.com:7103", "long".repeat(12)),
            })
        };
        let node = |id: u64| {
            json!({
                "Cluster": "concord-production", "Region": "ap-southeast-1", "NodeId": id, "LeaderId": 1,
                "StoreId": "0123456789abcdef".repeat(2), "Incarnation": "0123456789abcdef".repeat(2),
                "Term": 99_999, "BootCount": 5_256_000, "UptimeS": 315_360_000_u64,
                "LastLogIndex": 9_999_999_999_u64, "CommittedIndex": 9_999_999_999_u64,
                "AppliedIndex": 9_999_999_999_u64, "SnapshotIndex": 9_999_999_999_u64,
                "PurgedIndex": 9_999_999_999_u64, "StateHash": "ab".repeat(32), "StateHashIndex": 9_999_999_999_u64,
                "Storage": {"LogBytes": 99_999_999_999_u64, "ImageBytes": 99_999_999_999_u64, "SnapshotBytes": 99_999_999_999_u64},
                "ClockOffsetMs": -3_600_000, "SoftwareVersion": "0.10.0",
                "Endpoint": format!("https://kms-{id}.a-data-centre.example.com:7102"),
                "NotServingReason": "the leader is silent, and this reason has many more words than fit on a line",
                "Members": (1..=7).map(member).collect::<Vec<_>>(),
            })
        };
        let mut nodes: Vec<_> = (1..=7).map(node).collect();
        nodes.push(json!({
            "Endpoint": "https://gone.example.com:7102",
            "Error": format!("no node could be reached\n  https://gone.example.com:7102: {}", "because ".repeat(20)),
        }));
        let brief = tables(&nodes[0], &nodes, false);
        assert!(
            brief.contains("many more") && !brief.contains("9999999999"),
            "{brief}"
        );
        let shown = tables(&nodes[0], &nodes, true);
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
