//! The `kmsctl region` commands for membership, leadership, snapshots and wrapping keys.

use std::time::Duration;

use kms_proto::admin::v1::{
    AddNodeRequest, ListWrappingKeysRequest, NodeAddress, RaiseFeatureLevelRequest, RemoveNodeRequest,
    SetNodeAddressRequest, TransferLeaderRequest, TriggerSnapshotRequest,
};
use serde_json::{Value, json};
use tokio::time::Instant;
use tonic::Code;

use super::LONG_TIMEOUT;
use super::{narrow, status};
use crate::actions::audit::copying::TrailCopy;
use crate::confirm::confirm;
use crate::connection::Repeat;
use crate::failure::Failure;
use crate::output::{self, notices};
use crate::session::{Session, TIMEOUT};
use crate::sites::nodes::query_all_nodes;
use crate::sites::peers::CALL_TIMEOUT;
use crate::{json as message, pages};

/// How long a membership change waits for a leader election before it fails.
const ELECTION_WAIT: Duration = Duration::from_secs(5);

/// The pause between status queries during that wait.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Fails early if no node serves, because a membership change needs a leader with a quorum. Waits up to
/// `ELECTION_WAIT` for an election that is under way.
async fn require_serving_node(session: &Session) -> Result<(), Failure> {
    let until = Instant::now() + ELECTION_WAIT;
    loop {
        let Some(reasons) = status::not_serving_reasons(session).await? else {
            return Ok(());
        };
        if Instant::now() >= until {
            return Err(Failure::Service {
                exception: format!("{:?}", Code::FailedPrecondition),
                message: format!(
                    "no node of the region serves, so nothing was changed:\n  {}",
                    reasons.join("\n  ")
                ),
                details: Box::default(),
                code: Code::FailedPrecondition,
                endpoint: "every reachable node".to_owned(),
                invocation_id: "not sent".to_owned(),
                repeat: Repeat::Reads,
            });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

pub(super) async fn add(session: &Session, node: &NodeAddress) -> Result<(), Failure> {
    require_serving_node(session).await?;
    let request = AddNodeRequest {
        node: Some(node.clone()),
    };
    let value = message::of(
        &session
            .admin(LONG_TIMEOUT)?
            .call_with_progress(request, output::print_stderr)
            .await?,
    );
    print_members(session, &value)
}

pub(super) async fn set_address(session: &Session, node: &NodeAddress) -> Result<(), Failure> {
    require_serving_node(session).await?;
    let request = SetNodeAddressRequest {
        node: Some(node.clone()),
    };
    // The call is idempotent.
    let value = message::of(&session.admin(LONG_TIMEOUT)?.call(request).await?);
    print_members(session, &value)
}

pub(super) async fn remove(session: &Session, node_id: u64, yes: bool) -> Result<(), Failure> {
    confirm(
        &format!("Node {node_id} will be removed permanently. Its disk can never rejoin the region."),
        yes,
    )?;
    require_serving_node(session).await?;
    let copy = TrailCopy::start(session.admin(CALL_TIMEOUT)?, node_id, &mut notices::printer()).await?;
    let request = RemoveNodeRequest {
        node_id,
        store_id: None,
    };
    let value = message::of(
        &session
            .admin(LONG_TIMEOUT)?
            .call_with(Repeat::Unsafe, request)
            .await?,
    );
    if let Some(copy) = copy {
        copy.finish(&mut notices::printer()).await;
    }
    print_members(session, &value)
}

pub(super) async fn raise_feature_level(
    session: &Session,
    feature_level: Option<u32>,
    yes: bool,
) -> Result<(), Failure> {
    confirm(
        "After this, the region's nodes cannot return to an older release.",
        yes,
    )?;
    let request = RaiseFeatureLevelRequest { feature_level };
    // The call is idempotent: raising to the current level changes nothing.
    let response = session.admin(TIMEOUT)?.call(request).await?;
    if feature_level.is_none() {
        let nodes = query_all_nodes(session.admin(TIMEOUT)?).await;
        let newest = nodes
            .iter()
            .filter_map(|(_, node)| Some(node.as_ref().ok()?.newest_feature_level))
            .max();
        if let Some(newest) = newest.filter(|newest| *newest > response.feature_level) {
            return Err(Failure::PartlyDone(format!(
                "the region has feature level {}, because a node does not support level {newest}: upgrade every node first",
                response.feature_level
            )));
        }
    }
    output::print(session.format(), &message::of(&response), || {
        format!("the region has feature level {}", response.feature_level)
    })
}

pub(super) async fn transfer_leader(session: &Session, target_node_id: Option<u64>) -> Result<(), Failure> {
    let request = TransferLeaderRequest { target_node_id };
    let value = message::of(&session.admin(TIMEOUT)?.call_with(Repeat::Unsafe, request).await?);
    output::print(session.format(), &value, || {
        output::record(&value, &[("leader", "/LeaderId")])
    })
}

/// Triggers a snapshot on every node. An unreachable node is reported but tolerated, unless no node succeeds.
/// Any other error fails the command after all nodes have been tried.
pub(super) async fn snapshot(session: &Session) -> Result<(), Failure> {
    let mut rows = Vec::new();
    let mut unreachable = None;
    let mut failed = None;
    let mut done = 0;
    for (url, connection) in session.admin(LONG_TIMEOUT)?.split() {
        match connection.call(TriggerSnapshotRequest {}).await {
            Ok(response) => {
                let mut row = message::of(&response);
                row["Endpoint"] = json!(url);
                rows.push(row);
                done += 1;
            }
            Err(failure) => {
                rows.push(json!({ "Endpoint": url, "Error": failure.to_string() }));
                match failure {
                    Failure::Unreachable { .. } => unreachable.get_or_insert(failure),
                    failure => failed.get_or_insert(failure),
                };
            }
        }
    }

    output::print(session.format(), &json!({ "Nodes": rows }), || {
        let columns = [
            ("NODE", "/Endpoint"),
            ("SNAPSHOT", "/SnapshotIndex"),
            ("PURGED", "/PurgedIndex"),
            ("SIZE (B)", "/SnapshotBytes"),
            ("ERROR", "/Error"),
        ];
        narrow::list(&rows, &columns)
    })?;

    match (failed, unreachable) {
        (Some(failure), _) => Err(failure),
        (None, Some(failure)) if done == 0 => Err(failure),
        _ => Ok(()),
    }
}

pub(super) async fn wrapping_keys(session: &Session) -> Result<(), Failure> {
    let response = session.admin(TIMEOUT)?.call(ListWrappingKeysRequest {}).await?;
    let value = message::of(&response);
    output::print(session.format(), &value, || {
        let columns = [
            ("WRAPPING KEY", "/Id"),
            ("STATE", "/State"),
            ("ROOT KEY", "/RootKeyId"),
            ("REFERENCES", "/ReferenceCount"),
        ];
        output::list(pages::rows(&value, "WrappingKeys"), &columns)
    })
}

fn print_members(session: &Session, value: &Value) -> Result<(), Failure> {
    output::print(session.format(), value, || status::members(value))
}
