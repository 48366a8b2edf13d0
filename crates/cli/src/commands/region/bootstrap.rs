//! `kmsctl region bootstrap`: creates a region. With `--if-needed` it can run unattended and repeatedly, as the
//! Helm chart's Job does.

use std::time::Duration;

use clap::Args;
use kms_proto::admin::v1::{BootstrapRequest, BootstrapResponse, NodeAddress, RequireBackupRequest};
use serde_json::json;
use tokio::time::{Instant, sleep};
use tonic::Code;

use super::LONG_TIMEOUT;
use crate::actions::accounts::{create_account, find_account};
use crate::actions::unseal::copy_seals_to_new_nodes;
use crate::connection::{Connection, Repeat};
use crate::exit_code::ExitCode;
use crate::failure::Failure;
use crate::output::{self, notices};
use crate::session::{Session, TIMEOUT};
use crate::sites::seals::{Node, Nodes};
use crate::{json as message, parse};

/// The pause between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Arguments of `kmsctl region bootstrap`.
#[derive(Args, Debug)]
#[command(after_help = "\
To rebuild a region that has existed before, run `kmsctl recover` instead. Its empty nodes look like
new ones, also to --if-needed.

Example:
  kmsctl -c us-east-1 region bootstrap --member 1=kms-1:7103 --member 2=kms-2:7103 --member 3=kms-3:7103")]
pub(crate) struct Bootstrap {
    /// Initial voter: node ID and Raft address, optionally followed by ,STORE_ID to require a specific
    /// disk; repeat for each node
    #[arg(long = "member", required = true, value_name = "ID=HOST:PORT", value_parser = parse::member)]
    members: Vec<NodeAddress>,
    /// Name of the region [default: the context's name]
    #[arg(long)]
    region: Option<String>,
    /// Succeed if the region exists already. Otherwise wait until all nodes run and are unsealed, and give
    /// the seals of one node to those that have none
    #[arg(long)]
    if_needed: bool,
    /// With --if-needed: how long to wait
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = parse::duration, requires = "if_needed")]
    wait: Duration,
    /// With --if-needed: also create this account, unless it exists. This region becomes its home
    #[arg(long, value_name = "ACCOUNT_ID", value_parser = account_id, requires = "if_needed")]
    first_account: Option<String>,
    /// With --if-needed: also make new keys wait for the backup store, before the account is created
    #[arg(long, requires = "if_needed")]
    require_backups: bool,
}

/// What `--if-needed` has done so far.
#[derive(Default)]
struct Progress {
    bootstrapped: bool,
    account_created: bool,
}

impl Bootstrap {
    pub(super) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let region = self
            .region
            .as_deref()
            .map_or_else(|| session.context_name(), Ok)?;
        if self.if_needed {
            return self.run_if_needed(session, region).await;
        }
        let response = send(&session.admin(LONG_TIMEOUT)?, region, self.members.clone()).await?;
        let value = message::of(&response);
        output::print(session.format(), &value, || {
            let lines = [
                ("cluster", "/Cluster"),
                ("incarnation", "/Incarnation"),
                ("leader", "/LeaderId"),
                ("wrapping key", "/WrappingKeyId"),
            ];
            format!(
                "region {region} is bootstrapped\n{}",
                output::record(&value, &lines)
            )
        })
    }

    async fn run_if_needed(&self, session: &Session, region: &str) -> Result<(), Failure> {
        let deadline = Instant::now() + self.wait;
        let mut progress = Progress::default();
        let mut reported = String::new();
        let incarnation = loop {
            let reason = match Box::pin(self.attempt(session, region, &mut progress)).await {
                Ok(incarnation) => break incarnation,
                Err(failure) if failure.exit_code() == ExitCode::Unavailable => failure.to_string(),
                Err(failure) => return Err(failure),
            };

            if Instant::now() >= deadline {
                return Err(Failure::SetupTimedOut(format!(
                    "timed out after {:?}: {reason}\nFix this and run the command again.",
                    self.wait
                )));
            }
            if reason != reported {
                output::print_stderr(&format!("Waiting: {reason}"));
                reported = reason;
            }
            sleep(RETRY_INTERVAL).await;
        };

        let value = json!({
            "Region": region,
            "Incarnation": incarnation,
            "Bootstrapped": progress.bootstrapped,
            "AccountCreated": progress.account_created,
        });
        output::print(session.format(), &value, || {
            let region = if progress.bootstrapped {
                format!("region {region} is bootstrapped")
            } else {
                format!("region {region} exists already")
            };
            match (&self.first_account, progress.account_created) {
                (Some(id), true) => format!("{region}\naccount {id} is created"),
                (Some(id), false) => format!("{region}\naccount {id} exists already"),
                (None, _) => region,
            }
        })
    }

    /// Does what is missing, and returns the region's incarnation. Fails as unavailable if waiting may help.
    async fn attempt(
        &self,
        session: &Session,
        region: &str,
        progress: &mut Progress,
    ) -> Result<String, Failure> {
        let nodes = Nodes::survey(session).await?;
        if let Some(node) = nodes.nodes.iter().find(|node| node.status.region != region) {
            return Err(Failure::Usage(format!(
                "node {} belongs to {}, not to {region}: pass --region",
                node.id, node.status.region
            )));
        }
        let member = nodes
            .nodes
            .iter()
            .find(|node| !node.status.incarnation.is_empty());
        let (cluster, incarnation) = match member {
            Some(node) => (node.status.cluster.clone(), node.status.incarnation.clone()),
            None => {
                let response = self.bootstrap_empty_nodes(&nodes, region).await?;
                progress.bootstrapped = true;
                (response.cluster, response.incarnation)
            }
        };
        if self.require_backups {
            let request = RequireBackupRequest { required: true };
            session
                .admin(LONG_TIMEOUT)?
                .call_with(Repeat::Unsafe, request)
                .await?;
        }
        if let Some(id) = &self.first_account {
            let admin = session.admin(TIMEOUT)?;
            if find_account(&admin, id).await?.is_none() {
                create_account(&admin, id, &cluster).await?;
                progress.account_created = true;
            }
        }
        Ok(incarnation)
    }

    /// Bootstraps the region once every node has shown that it has no data. A node that is silent or sealed
    /// might hold the only copy of the region.
    async fn bootstrap_empty_nodes(&self, nodes: &Nodes, region: &str) -> Result<BootstrapResponse, Failure> {
        copy_seals_to_new_nodes(nodes, &mut notices::printer()).await?;
        let sealed = nodes.nodes.iter().filter(|node| node.seals.sealed);
        let sealed = sealed.map(|node| format!("node {}: {}", node.id, node.status.not_serving_reason()));
        let reasons: Vec<String> = nodes.missing.iter().cloned().chain(sealed).collect();
        if !reasons.is_empty() {
            return Err(Failure::NotYet(format!(
                "not all nodes are running and unsealed\n  {}",
                reasons.join("\n  ")
            )));
        }

        let mut listed = Vec::<&Node>::new();
        let mut members = Vec::new();
        for member in &self.members {
            let node = nodes.nodes.iter().find(|node| node.id == member.node_id);
            let node = node.ok_or_else(|| {
                Failure::Usage(format!(
                    "none of the context's admin_endpoints leads to node {}",
                    member.node_id
                ))
            })?;
            listed.push(node);
            // The store id restricts the bootstrap to the disk that was just seen to be empty.
            members.push(NodeAddress {
                store_id: member.store_id.clone().or(Some(node.status.store_id.clone())),
                ..member.clone()
            });
        }

        // An interrupted bootstrap must be resumed on a node that has already joined the Raft group.
        let target = listed.iter().min_by_key(|node| node.status.members.is_empty());
        let target = target.ok_or(Failure::Incomplete("Members"))?;
        send(&target.connection, region, members)
            .await
            .map_err(|failure| {
                // The nodes' DNS names may not resolve yet, or another run may be bootstrapping the region.
                match failure {
                    Failure::Service {
                        code: Code::FailedPrecondition,
                        message,
                        ..
                    } => Failure::NotYet(message),
                    _ => failure,
                }
            })
    }
}

async fn send(
    admin: &Connection,
    region: &str,
    members: Vec<NodeAddress>,
) -> Result<BootstrapResponse, Failure> {
    let request = BootstrapRequest {
        region: region.to_owned(),
        members,
    };
    admin.call_with(Repeat::Unsafe, request).await
}

/// Validates the account's id before the region is created, which cannot be undone.
fn account_id(text: &str) -> Result<String, String> {
    if text.len() == 12 && text.bytes().all(|byte| byte.is_ascii_digit()) {
        Ok(text.to_owned())
    } else {
        Err("expected 12 digits".to_owned())
    }
}
