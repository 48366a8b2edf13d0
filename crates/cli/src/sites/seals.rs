//! Reaches every node of a region through its admin listener, and reads its seals.

use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use kms_proto::admin::v1::{ExportSealsRequest, NodeSeals, RegionStatusResponse, SealStatus};

use super::last_line;
use super::nodes::{none_responded, query_node};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::floor::require_release;
use crate::session::{Session, TIMEOUT};

/// The time limit of a seal call. It allows for an HSM that generates an RSA key.
pub(crate) const SEAL_TIMEOUT: Duration = Duration::from_secs(90);

/// A node that responded.
pub(crate) struct Node {
    pub(crate) id: u64,
    pub(crate) connection: Connection,
    pub(crate) status: RegionStatusResponse,
    pub(crate) seals: NodeSeals,
}

/// The nodes of the selected context, or the node of `--endpoint`.
pub(crate) struct Nodes {
    /// The nodes that responded, ordered by id.
    pub(crate) nodes: Vec<Rc<Node>>,
    /// One line for each endpoint or member that cannot take part.
    pub(crate) missing: Vec<String>,
}

impl Node {
    /// Returns the seals of the root key in use, or all seals if the node is sealed.
    pub(crate) fn current_seals(&self) -> impl Iterator<Item = &SealStatus> {
        let in_use = self.seals.root_key_id.as_ref();
        let seals = self.seals.seals.iter();
        seals.filter(move |seal| in_use.is_none_or(|id| *id == seal.root_key_id))
    }

    pub(crate) fn seal(&self, name: &str) -> Option<&SealStatus> {
        self.current_seals().find(|seal| seal.name == name)
    }

    /// Whether the node's seal file has a seal. A root key file is not recorded there.
    pub(crate) fn has_stored_seals(&self) -> bool {
        self.current_seals().any(|seal| seal.provider != "file")
    }

    pub(crate) async fn export_seals(&self) -> Result<Vec<u8>, Failure> {
        Ok(self.connection.call(ExportSealsRequest {}).await?.seals)
    }
}

fn seals_of(status: &RegionStatusResponse) -> Result<NodeSeals, Failure> {
    // An old node that reports its seals can still be unsealed, which its upgrade may need.
    if status.seals.is_none() {
        require_release(status)?;
    }
    status.seals.clone().ok_or(Failure::Incomplete("Seals"))
}

impl Nodes {
    /// Queries all nodes. Fails only if none responds.
    pub(crate) async fn survey(session: &Session) -> Result<Self, Failure> {
        let connections = session.admin(TIMEOUT)?.split().into_iter();
        let connections = connections.zip(session.admin(SEAL_TIMEOUT)?.split());
        let queries =
            connections.map(|((url, quick), (_, slow))| async move { (url, query_node(&quick).await, slow) });
        let mut nodes = Vec::<Rc<Node>>::new();
        let mut missing = Vec::new();
        let mut first_failure = None;
        for (url, response, connection) in join_all(queries).await {
            match response.and_then(|status| Ok((seals_of(&status)?, status))) {
                Ok((seals, status)) => nodes.push(Rc::new(Node {
                    id: status.node_id,
                    connection,
                    status,
                    seals,
                })),
                Err(failure) => {
                    let reason = last_line(&failure);
                    missing.push(format!(
                        "{url}: {}",
                        reason.trim_start_matches(&format!("{url}: "))
                    ));
                    first_failure.get_or_insert(failure);
                }
            }
        }
        let Some(best) = nodes.iter().max_by_key(|node| node.status.applied_index).cloned() else {
            return Err(none_responded(first_failure));
        };
        let place = |node: &Node| format!("{}/{}", node.status.cluster, node.status.region);
        if let Some(stranger) = nodes.iter().find(|node| place(node) != place(&best)) {
            let one = place(&best);
            let other = place(stranger);
            return Err(Failure::Usage(format!(
                "the admin_endpoints of this context lead to both {one} and {other}"
            )));
        }
        nodes.sort_by_key(|node| node.id);
        nodes.dedup_by_key(|node| node.id);
        if !session.has_endpoint() {
            let members = best.status.members.iter().map(|member| member.node_id);
            let absent = members.filter(|id| nodes.iter().all(|node| node.id != *id));
            missing
                .extend(absent.map(|id| format!("node {id}: it is down, or missing from admin_endpoints")));
        }
        Ok(Self { nodes, missing })
    }

    /// Moves the sealed nodes to `missing`. Fails if no node is left.
    pub(crate) fn take_unsealed(mut self) -> Result<Self, Failure> {
        for node in self.nodes.extract_if(.., |node| node.seals.sealed) {
            let reason = node.status.not_serving_reason.as_deref().unwrap_or("sealed");
            self.missing.push(format!("node {}: {reason}", node.id));
        }
        if self.nodes.is_empty() {
            Err(incomplete(
                "nothing was done, because no node is unsealed",
                &self.missing,
                "",
            ))
        } else {
            Ok(self)
        }
    }
}

/// Runs `call` on the nodes concurrently, and returns each node's id and result.
pub(crate) async fn each<T, F: Future<Output = Result<T, Failure>>>(
    nodes: &[Rc<Node>],
    call: impl Fn(Rc<Node>) -> F,
) -> Vec<(u64, Result<T, Failure>)> {
    let calls = nodes.iter().map(|node| {
        let id = node.id;
        let calling = call(Rc::clone(node));
        async move { (id, calling.await) }
    });
    join_all(calls).await
}

/// Returns the failure that lists `problems` below `heading`.
pub(crate) fn incomplete(heading: &str, problems: &[String], advice: &str) -> Failure {
    // Text from a node must not be able to start a line of its own.
    let lines: Vec<String> = problems
        .iter()
        .map(|line| line.replace(char::is_control, " "))
        .collect();
    Failure::PartlyDone(
        format!("{heading}:\n  {}\n{advice}", lines.join("\n  "))
            .trim_end()
            .to_owned(),
    )
}
