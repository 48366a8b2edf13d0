//! Unseals the nodes of a region, and gives new nodes the region's seals.

use std::rc::Rc;
use std::time::Duration;

use kms_proto::admin::v1::{InstallSealsRequest, NodeSeals, RegionStatusResponse, SealSecret, UnsealRequest};
use tokio::time::{Instant, sleep, timeout_at};

use super::{Notice, Notify};
use crate::failure::Failure;
use crate::node_status::is_sealed;
use crate::session::Session;
use crate::sites::nodes::query_node;
use crate::sites::seals::{Node, Nodes, each, incomplete};

/// How long to wait for a node to open its data folder, or to try the seals that it has just received.
const START_TIMEOUT: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The outcome on each node.
pub(crate) type Outcomes = Vec<(u64, Result<String, Failure>)>;

/// Unseals every sealed node. `read_secret` is given a provider, and is called only if a node needs a secret. Also
/// returns a line for each node that did not respond.
pub(crate) async fn unseal_all(
    session: &Session,
    prefers_passphrase: bool,
    read_secret: impl FnOnce(&str) -> Result<SealSecret, Failure>,
    notify: Notify<'_>,
) -> Result<(Outcomes, Vec<String>), Failure> {
    let mut nodes = Nodes::survey(session).await?;
    let copied = copy_seals_to_new_nodes(&nodes, notify).await?;
    if !copied.is_empty() {
        nodes.nodes.retain(|node| copied.contains(&node.id));
        each(&nodes.nodes, |node| async move {
            Ok(poll(&node, has_tried_its_seals).await)
        })
        .await;
        nodes = Nodes::survey(session).await?;
    }

    let (sealed, unsealed): (Vec<_>, Vec<_>) = nodes.nodes.into_iter().partition(|node| node.seals.sealed);
    let mut outcomes = Vec::new();
    for node in &unsealed {
        let text = if copied.contains(&node.id) {
            "unsealed automatically"
        } else {
            "was not sealed"
        };
        outcomes.push((node.id, Ok(text.to_owned())));
    }

    if !sealed.is_empty() {
        let provider = choose_provider(&sealed, prefers_passphrase)?;
        notify(Notice::SealedNodes {
            region: sealed[0].status.region.clone(),
            node_ids: sealed.iter().map(|node| node.id).collect(),
        });

        let secret = read_secret(provider)?;
        let results = each(&sealed, |node| unseal(node, secret.clone())).await;
        // If the secret opened nothing, its error is the whole result.
        if results.iter().all(|(_, result)| result.is_err()) {
            outcomes.clear();
        }
        outcomes.extend(results);
    }
    Ok((outcomes, nodes.missing))
}

fn choose_provider(sealed: &[Rc<Node>], prefers_passphrase: bool) -> Result<&'static str, Failure> {
    let accepts = |provider| {
        sealed
            .iter()
            .any(|node| node.current_seals().any(|seal| seal.provider == provider))
    };
    Ok(match (accepts("shamir"), accepts("passphrase")) {
        (false, false) => {
            // A node without any seal advises this command, which has found none to copy.
            let reason = |node: &Rc<Node>| {
                let advice = "To copy the seals of another node, run: kmsctl seal unseal";
                let reason = node.status.not_serving_reason();
                let reason = reason.replace(advice, "No other node that responded has seals to copy.");
                format!("node {}: {reason}", node.id)
            };
            let reasons: Vec<String> = sealed.iter().map(reason).collect();
            let heading = "the sealed nodes have no seal that shares or a passphrase could open";
            return Err(incomplete(heading, &reasons, "See docs/runbooks/sealed-node.md."));
        }
        (true, _) if !prefers_passphrase => "shamir",
        _ => "passphrase",
    })
}

/// Submits the secret, and waits until the node has opened its data folder with it.
async fn unseal(node: Rc<Node>, secret: SealSecret) -> Result<String, Failure> {
    let request = UnsealRequest { secret: Some(secret) };
    let Some(name) = node.connection.call(request).await?.name else {
        return Ok("unsealed meanwhile".to_owned());
    };
    match poll(&node, |seals| !seals.sealed).await {
        Some(status) if is_sealed(&status) => Err(Failure::PartlyDone(format!(
            "seal \"{name}\" opened, but the node is still {}",
            status.not_serving_reason()
        ))),
        Some(_) => Ok(format!("unsealed with seal \"{name}\"")),
        None => Err(Failure::PartlyDone(format!(
            "seal \"{name}\" opened, but the node has not responded since. It may still be loading its data: \
             run `kmsctl status`, and read its log"
        ))),
    }
}

fn has_tried_its_seals(node: &NodeSeals) -> bool {
    let mut automatic = node.seals.iter().filter(|seal| seal.automatic);
    !node.sealed || automatic.all(|seal| seal.problem.is_some())
}

/// Queries the node until its seals satisfy `is_done` or `START_TIMEOUT` has passed. Returns the last status,
/// or `None` if the node has stopped responding.
async fn poll(node: &Node, is_done: impl Fn(&NodeSeals) -> bool) -> Option<RegionStatusResponse> {
    let deadline = Instant::now() + START_TIMEOUT;
    loop {
        let limit = deadline.max(Instant::now() + crate::session::TIMEOUT);
        let status = timeout_at(limit, query_node(&node.connection))
            .await
            .ok()
            .and_then(Result::ok);
        let seals = status.as_ref().and_then(|status| status.seals.as_ref());
        if seals.is_some_and(&is_done) || Instant::now() >= deadline {
            return status;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Gives the sealed nodes that have no stored seals those of another node. Returns their ids.
pub(crate) async fn copy_seals_to_new_nodes(nodes: &Nodes, notify: Notify<'_>) -> Result<Vec<u64>, Failure> {
    let is_new =
        |node: &&Rc<Node>| node.seals.sealed && node.seals.problem.is_none() && !node.has_stored_seals();
    let new: Vec<&Rc<Node>> = nodes.nodes.iter().filter(is_new).collect();
    let sources = nodes.nodes.iter().filter(|node| node.has_stored_seals());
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
        notify(Notice::SealsCopied {
            from: source.id,
            to: node.id,
        });
    }
    Ok(new.iter().map(|node| node.id).collect())
}
