//! `kmsctl region status`: queries every node of one region, and shows what each reports about itself.

use kms_proto::admin::v1::RegionStatusResponse;
use serde_json::{Value, json};

use super::narrow;
use crate::failure::Failure;
use crate::output::Column;
use crate::output::nodes::{note, with_summary};
use crate::session::{Session, TIMEOUT};
use crate::sites::last_line;
use crate::sites::nodes::{QueriedNode, best_informed, none_responded, query_all_nodes};
use crate::{json as message, output, pages};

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
    let nodes = query_all_nodes(session.admin(TIMEOUT)?).await;
    let Some((_, best)) = best_informed(&nodes) else {
        let first_failure = nodes.into_iter().find_map(|(_, response)| response.err());
        return Err(none_responded(first_failure));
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

/// Returns the row of a node that has not responded.
fn unreachable_row(failure: &Failure) -> Value {
    json!({ "Role": "unreachable", "Note": last_line(failure) })
}

#[cfg(test)]
mod tests {
    use kms_proto::admin::v1::{Member, RegionStatusResponse, StorageSizes};

    use super::{tables, unreachable_row};
    use crate::failure::Failure;
    use crate::node_status::examples::{member, node};

    fn failure(cause: &str) -> Failure {
        Failure::Usage(format!("no node could be reached\n  {cause}"))
    }

    #[test]
    fn row_of_an_unreachable_node_has_the_cause() {
        let row = unreachable_row(&failure("a: connection refused"));
        assert_eq!(row["Role"], "unreachable");
        assert_eq!(row["Note"], "a: connection refused");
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
