//! Reaches every node of a region through its admin listener, and reports the outcome for each.

use std::rc::Rc;
use std::time::Duration;

use kms_proto::admin::v1::{
    ExportSealsRequest, InstallSealsRequest, NodeSeals, RegionStatusResponse, SealStatus,
};
use serde_json::{Value, json};
use tokio::task::LocalSet;

use crate::commands::region::status::query_node;
use crate::commands::status::in_parallel;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::floor::require_release;
use crate::output;
use crate::session::{Session, TIMEOUT};

/// The time limit of a seal call. It allows for an HSM that generates an RSA key.
pub(in crate::commands) const SEAL_TIMEOUT: Duration = Duration::from_secs(90);

/// A node that responded.
pub(in crate::commands) struct Node {
    pub(in crate::commands) id: u64,
    pub(in crate::commands) connection: Connection,
    pub(in crate::commands) status: RegionStatusResponse,
    pub(in crate::commands) seals: NodeSeals,
}

/// The nodes of the selected context, or the node of `--endpoint`.
pub(in crate::commands) struct Nodes {
    /// The nodes that responded, ordered by id.
    pub(in crate::commands) nodes: Vec<Rc<Node>>,
    /// One line for each endpoint or member that cannot take part.
    pub(in crate::commands) missing: Vec<String>,
}

impl Node {
    /// Returns the seals of the root key in use, or all seals if the node is sealed.
    pub(in crate::commands) fn current_seals(&self) -> impl Iterator<Item = &SealStatus> {
        let in_use = self.seals.root_key_id.as_ref();
        let seals = self.seals.seals.iter();
        seals.filter(move |seal| in_use.is_none_or(|id| *id == seal.root_key_id))
    }

    pub(super) fn seal(&self, name: &str) -> Option<&SealStatus> {
        self.current_seals().find(|seal| seal.name == name)
    }

    /// Whether the node's seal file has a seal. A root key file is not recorded there.
    fn has_stored_seals(&self) -> bool {
        self.current_seals().any(|seal| seal.provider != "file")
    }

    pub(super) async fn export_seals(&self) -> Result<Vec<u8>, Failure> {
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
    pub(in crate::commands) async fn survey(session: &Session) -> Result<Self, Failure> {
        let connections = session.admin(TIMEOUT)?.split().into_iter();
        let connections = connections.zip(session.admin(SEAL_TIMEOUT)?.split());
        let queries =
            connections.map(|((url, quick), (_, slow))| async move { (url, query_node(&quick).await, slow) });
        let mut nodes = Vec::<Rc<Node>>::new();
        let mut missing = Vec::new();
        let mut first_failure = None;
        for (url, response, connection) in LocalSet::new().run_until(in_parallel(queries)).await {
            match response.and_then(|status| Ok((seals_of(&status)?, status))) {
                Ok((seals, status)) => nodes.push(Rc::new(Node {
                    id: status.node_id,
                    connection,
                    status,
                    seals,
                })),
                Err(failure) => {
                    let text = failure.to_string();
                    let reason = text.lines().last().unwrap_or_default().trim();
                    missing.push(format!(
                        "{url}: {}",
                        reason.trim_start_matches(&format!("{url}: "))
                    ));
                    first_failure.get_or_insert(failure);
                }
            }
        }
        let Some(best) = nodes.iter().max_by_key(|node| node.status.applied_index).cloned() else {
            return Err(first_failure.unwrap_or_else(|| {
                Failure::Usage("the context has no admin_endpoints in kmsctl.toml".to_owned())
            }));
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
    pub(in crate::commands) fn take_unsealed(mut self) -> Result<Self, Failure> {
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

    /// Gives the sealed nodes that have no stored seals those of another node. Returns their ids.
    pub(in crate::commands) async fn copy_seals_to_new_nodes(&self) -> Result<Vec<u64>, Failure> {
        let is_new =
            |node: &&Rc<Node>| node.seals.sealed && node.seals.problem.is_none() && !node.has_stored_seals();
        let new: Vec<&Rc<Node>> = self.nodes.iter().filter(is_new).collect();
        let sources = self.nodes.iter().filter(|node| node.has_stored_seals());
        let source = sources.max_by_key(|node| (!node.seals.sealed, node.status.applied_index));
        let Some(source) = source else {
            return Ok(Vec::new());
        };
        if new.is_empty() {
            return Ok(Vec::new());
        }

        let request = InstallSealsRequest {
            seals: source.export_seals().await?,
        };
        for node in &new {
            node.connection.call(request.clone()).await?;
            output::print_stderr(&format!(
                "Copied the seals of node {} to node {}.",
                source.id, node.id
            ));
        }
        Ok(new.iter().map(|node| node.id).collect())
    }
}

/// Runs `call` on the nodes concurrently, and returns each node's id and result.
pub(in crate::commands) async fn each<T: 'static, F: Future<Output = Result<T, Failure>> + 'static>(
    nodes: &[Rc<Node>],
    call: impl Fn(Rc<Node>) -> F,
) -> Vec<(u64, Result<T, Failure>)> {
    let calls = nodes.iter().map(|node| {
        let id = node.id;
        let calling = call(Rc::clone(node));
        async move { (id, calling.await) }
    });
    LocalSet::new().run_until(in_parallel(calls)).await
}

/// Prints what a command did on each node. Fails if it failed on any node, or if any is `missing`.
pub(super) fn report(
    session: &Session,
    mut outcomes: Vec<(u64, Result<String, Failure>)>,
    missing: &[String],
) -> Result<(), Failure> {
    outcomes.sort_by_key(|(id, _)| *id);
    let mut rows = Vec::<Value>::new();
    let mut lines = Vec::new();
    let mut failures = Vec::new();
    for (id, outcome) in outcomes {
        match outcome {
            Ok(text) => {
                lines.push(format!("node {id}: {text}"));
                rows.push(json!({ "NodeId": id, "Outcome": text }));
            }
            Err(failure) => {
                rows.push(json!({ "NodeId": id, "Error": failure.to_string() }));
                failures.push((id, failure));
            }
        }
    }

    if !lines.is_empty() {
        output::print(
            session.format(),
            &json!({ "Nodes": rows, "Missing": missing }),
            || lines.join("\n"),
        )?;
    }

    let is_one_error = failures
        .windows(2)
        .all(|pair| pair[0].1.to_string() == pair[1].1.to_string());
    if lines.is_empty() && is_one_error {
        let last = failures.pop();
        if let Some((_, failure)) = last {
            return Err(failure);
        }
    }

    let failed = failures
        .iter()
        .map(|(id, failure)| format!("node {id}: {failure}"));
    let problems: Vec<String> = failed.chain(missing.iter().cloned()).collect();
    if problems.is_empty() {
        Ok(())
    } else {
        Err(incomplete(
            "the command did not succeed on every node",
            &problems,
            REPEAT,
        ))
    }
}

const REPEAT: &str = "Fix this, and run the same command again.";

/// Returns the failure that lists `problems` below `heading`.
pub(in crate::commands) fn incomplete(heading: &str, problems: &[String], advice: &str) -> Failure {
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
