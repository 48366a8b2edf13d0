//! Queries the nodes of one region for their status.

use futures_util::future::join_all;
use kms_proto::admin::v1::{RegionStatusRequest, RegionStatusResponse};

use crate::connection::Connection;
use crate::failure::Failure;
use crate::node_status::is_leader;
use crate::session::{Session, TIMEOUT};

/// A node's endpoint, and its response.
pub(crate) type QueriedNode = (String, Result<RegionStatusResponse, Failure>);

/// Calls RegionStatus.
pub(crate) async fn query_node(connection: &Connection) -> Result<RegionStatusResponse, Failure> {
    connection.call(RegionStatusRequest {}).await
}

/// Queries all nodes concurrently, so that one that hangs does not delay the others. The results keep the
/// order of the configuration.
pub(crate) async fn query_all_nodes(connection: Connection) -> Vec<QueriedNode> {
    let queries = connection
        .split()
        .into_iter()
        .map(|(url, connection)| async move { (url, query_node(&connection).await) });
    join_all(queries).await
}

/// Returns a connection to the leader's admin listener, for queries that only the leader can answer in full.
/// If no leader responds, it returns a connection to all nodes of the context, or to the node of
/// `--endpoint`.
pub(crate) async fn connect_to_leader(session: &Session) -> Result<Connection, Failure> {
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
pub(crate) fn best_informed(nodes: &[QueriedNode]) -> Option<(&str, &RegionStatusResponse)> {
    nodes
        .iter()
        .filter_map(|(endpoint, response)| Some((endpoint.as_str(), response.as_ref().ok()?)))
        .max_by_key(|(_, node)| (node.term, is_leader(node), node.applied_index))
}

/// Returns the accounts for which a node reads through, each as `ACCOUNT in REGION`.
pub(crate) async fn previous_services(admin: &Connection) -> Result<Vec<String>, Failure> {
    Ok(query_node(admin).await?.health.unwrap_or_default().previous_kms)
}

/// The failure of a command for which no node has responded. `first` is the failure of one of them.
pub(crate) fn none_responded(first: Option<Failure>) -> Failure {
    first.unwrap_or_else(|| Failure::Usage("the context has no admin_endpoints in kmsctl.toml".to_owned()))
}

/// Fails unless `connection` leads to the site called `region` of `cluster`. A context's name alone does not
/// show that.
pub(crate) async fn require_site(
    connection: &Connection,
    cluster: &str,
    region: &str,
) -> Result<(), Failure> {
    let node = query_node(connection).await?;
    if node.cluster != cluster || node.region != region {
        return Err(Failure::Usage(format!(
            "that context belongs to {} of {}",
            node.region, node.cluster
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{Failure, RegionStatusResponse, best_informed};

    #[test]
    fn best_informed_node_is_leader_of_highest_term() {
        let responding = |id: u64, leader, term, applied_index| {
            let status = RegionStatusResponse {
                term,
                applied_index,
                node_id: id,
                leader_id: Some(leader),
                ..Default::default()
            };
            (id.to_string(), Ok(status))
        };
        let nodes = [
            (
                "a".to_owned(),
                Err(Failure::Usage("a: connection refused".to_owned())),
            ),
            responding(1, 1, 3, 90),
            responding(2, 2, 4, 80),
            responding(3, 2, 4, 81),
        ];

        assert_eq!(best_informed(&nodes).unwrap().1.node_id, 2);
        assert!(best_informed(&nodes[..1]).is_none());
    }
}
