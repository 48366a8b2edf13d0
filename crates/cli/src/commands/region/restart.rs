//! `kmsctl region check-restart` and `wait-for-node`, which a script runs before and after it restarts a node.

mod floor;
pub(in crate::commands) mod rules;

use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;
use kms_proto::admin::v1::{RegionStatusResponse, TestSealRequest};
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::connection::Connection;
use crate::exit_code::ExitCode;
use crate::failure::Failure;
use crate::node_status::is_sealed;
use crate::session::{Session, TIMEOUT};
use crate::sites::nodes::query_node;
use crate::{output, parse};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Arguments of `kmsctl region check-restart`.
#[derive(Args, Debug)]
#[command(after_help = "\
A restart is safe if the node's files would start it, one of its seals opens unattended, and the other voters
form a working majority. The command restarts nothing and holds no lock, so check one node at a time.
It refuses if the region or one of its peers is too old for this kmsctl, and says how to upgrade it.

It exits with status 5 if the restart needs a repair or an option, and with 6 if nodes are not ready.
In the JSON output, Restart is false if --if-outdated finds no reason for a restart.")]
pub(crate) struct CheckRestart {
    /// ID of the node
    node_id: u64,
    /// Check only if the node runs with older settings, or differs from this output of `kmsd --version`
    #[arg(long, value_name = "VERSION", value_parser = rules::parse_build)]
    if_outdated: Option<String>,
    /// Accept that a region of one or two voters stops during the restart
    #[arg(long)]
    allow_outage: bool,
    /// Accept that the node will need shares or a passphrase
    #[arg(long)]
    allow_sealed: bool,
    /// How long to wait for nodes that are not ready
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse::duration)]
    wait: Duration,
}

/// Arguments of `kmsctl region wait-for-node`.
#[derive(Args, Debug)]
pub(crate) struct WaitForNode {
    /// ID of the node
    node_id: u64,
    /// How long to wait before exiting with status 6
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = parse::duration)]
    wait: Duration,
}

impl CheckRestart {
    pub(super) async fn run(&self, session: &Session) -> Result<(), Failure> {
        if session.has_endpoint() {
            return Err(Failure::Usage(
                "check-restart queries all nodes of the region, so it takes no --endpoint".to_owned(),
            ));
        }

        let deadline = Instant::now() + self.wait;
        loop {
            match Box::pin(self.attempt(session)).await {
                Err(Failure::NodeNotReady(_)) if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
                result => return result,
            }
        }
    }

    async fn attempt(&self, session: &Session) -> Result<(), Failure> {
        let Responses {
            node,
            connection,
            others,
        } = query(session, self.node_id).await?;

        let mut nodes = Vec::from_iter(others.iter().chain([&node]));
        nodes.sort_by_key(|node| node.node_id);
        floor::check(self.node_id, &nodes)?;

        let needs_restart = match &self.if_outdated {
            Some(installed) => rules::is_outdated(&node, installed)?,
            None => true,
        };

        // A sealed node has no root key to lose, and does not vote.
        if needs_restart && !is_sealed(&node) {
            rules::check_files(&node)?;
            rules::check_quorum(&node, &others, self.allow_outage)?;
            self.check_seals(&node, &connection).await?;
        }

        let verdict = if needs_restart {
            "can be restarted"
        } else if is_sealed(&node) {
            "is sealed, and reports changed settings only once it is unsealed"
        } else {
            "needs no restart"
        };
        let value = json!({ "Restart": needs_restart, "Member": rules::is_member(&node) });
        output::print(session.format(), &value, || {
            format!("node {} {verdict}", self.node_id)
        })
    }

    /// Opens a seal with the settings on the node's disk, because the status can be ten minutes old.
    async fn check_seals(&self, node: &RegionStatusResponse, connection: &Connection) -> Result<(), Failure> {
        let mut failures = String::new();
        for seal in rules::current_seals(node).filter(|seal| seal.automatic) {
            let request = TestSealRequest {
                name: seal.name.clone(),
                secret: None,
            };
            match connection.call(request).await {
                Ok(_) => return Ok(()),
                Err(failure) if failure.exit_code() == ExitCode::Denied => return Err(failure),
                Err(failure) => failures += &format!("\n  {}: {failure}", seal.name),
            }
        }
        rules::check_manual_seals(node, self.allow_sealed, &failures)
    }
}

impl WaitForNode {
    pub(super) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let deadline = Instant::now() + self.wait;
        loop {
            match Box::pin(self.attempt(session)).await {
                Err(Failure::NodeNotReady(_)) if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
                result => return result,
            }
        }
    }

    async fn attempt(&self, session: &Session) -> Result<(), Failure> {
        let id = self.node_id;
        let responses = query(session, id).await?;
        match rules::fault(&responses.node) {
            Some(fault) => Err(Failure::NodeNotReady(format!("node {id} is not ready: {fault}"))),
            None => output::done(session.format(), &format!("node {id} is ready")),
        }
    }
}

/// The statuses of one node and of the others that responded.
struct Responses {
    node: RegionStatusResponse,
    /// Connects only to `node`.
    connection: Connection,
    others: Vec<RegionStatusResponse>,
}

/// Queries all nodes of the context. Fails unless the node `id` responds.
async fn query(session: &Session, id: u64) -> Result<Responses, Failure> {
    let connections = session.admin(TIMEOUT)?.split();
    let queries = connections.into_iter().map(|(_, connection)| async move {
        let response = query_node(&connection).await;
        (connection, response)
    });
    let results = join_all(queries).await;

    let mut found = None;
    let mut others = Vec::new();
    let mut failures = Vec::new();
    for (connection, response) in results {
        match response {
            Ok(status) if status.node_id == id => found = Some((status, connection)),
            Ok(status) => others.push(status),
            Err(failure) => failures.push(failure),
        }
    }

    if let Some((node, connection)) = found {
        return Ok(Responses {
            node,
            connection,
            others,
        });
    }
    if failures.is_empty() {
        return Err(Failure::Usage(format!(
            "none of the context's admin_endpoints is node {id}. Check the ID, and that your kmsctl.toml is current"
        )));
    }

    let mut message = format!("node {id} does not respond");
    for failure in failures {
        match failure {
            other if other.exit_code() != ExitCode::Unavailable => return Err(other),
            Failure::Unreachable { attempts, .. } => message += &format!("\n{}", attempts.join("\n")),
            other => message += &format!("\n  {other}"),
        }
    }
    Err(Failure::NodeNotReady(message))
}
