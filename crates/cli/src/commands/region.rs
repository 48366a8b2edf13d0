//! `kmsctl region`: manages a region's nodes and its pairing with other regions.

mod bootstrap;
mod hierarchy;
mod narrow;
mod nodes;
mod pair;
mod restart;
mod status;
mod unfence;

use std::time::Duration;

use clap::Subcommand;
use kms_proto::admin::v1::NodeAddress;

use crate::failure::Failure;
use crate::parse;
use crate::rotation::progress::Patience;
use crate::session::Session;

/// The time limit for requests that wait for nodes to catch up.
const LONG_TIMEOUT: Duration = Duration::from_secs(60);

/// Commands on a region.
#[derive(Debug, Subcommand)]
pub(crate) enum RegionCommand {
    /// Show the state of the region and of each node
    Status {
        /// Also show internal counters: Raft terms and log indexes, state hashes and file sizes
        #[arg(long, short)]
        verbose: bool,
    },
    /// Create a region from new, empty nodes
    Bootstrap(bootstrap::Bootstrap),
    /// Trust another region by pinning its identity in this region
    #[command(after_help = "\
Keys and accounts replicate only between regions that have pinned each other.

Example:
  kmsctl -c us-east-1 region pair --with eu-west-1 --mutual")]
    Pair {
        /// Context of the other region, through which its identity is fetched
        #[arg(long, value_name = "CONTEXT")]
        with: String,
        /// Also pin this region's identity in the other region
        #[arg(long)]
        mutual: bool,
        /// Connect only to the pinned endpoints, such as a proxy, and ignore those that the peer publishes
        #[arg(long)]
        pinned_only: bool,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Stop trusting another region
    Unpair {
        /// Name of the paired region
        region: String,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Show this region's identity and its fingerprints
    Identity,
    /// List the paired regions and whether they are reachable
    Peers,
    /// Add a node; it joins as a learner and becomes a voter when it has caught up
    #[command(after_help = "\
Example:
  kmsctl region add-node 4=kms-4:7103")]
    AddNode {
        /// Node ID and Raft address, optionally followed by ,STORE_ID to require a specific disk
        #[arg(value_name = "ID=HOST:PORT", value_parser = parse::member)]
        node: NodeAddress,
    },
    /// Change the Raft address of a node; the node must already be running at the new address
    SetAddress {
        /// Node ID and the new Raft address, as the other nodes reach it
        #[arg(value_name = "ID=HOST:PORT", value_parser = parse::member)]
        node: NodeAddress,
    },
    /// Remove a node; its disk can never rejoin, and its ID only through `kmsctl recover`
    RemoveNode {
        /// ID of the node to remove
        node_id: u64,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Transfer Raft leadership to another voter
    TransferLeader {
        /// ID of the new leader [default: the most up-to-date voter]
        #[arg(long = "to", value_name = "NODE_ID")]
        target_node_id: Option<u64>,
    },
    /// Check that a node can be restarted safely
    CheckRestart(restart::CheckRestart),
    /// Wait until a node has caught up with its region, such as after a restart
    WaitForNode(restart::WaitForNode),
    /// Finish an upgrade by enabling the features of the new version
    #[command(after_help = "\
All nodes must be reachable and run the new version. This cannot be undone: the previous version cannot read
what the region writes afterwards. Without this command, the region raises the level after one day.")]
    RaiseFeatureLevel {
        /// Feature level to enable [default: the highest level that all nodes support]
        #[arg(long = "to", value_name = "LEVEL")]
        feature_level: Option<u32>,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Let a fenced (restored or rolled-back) region use its keys again
    Unfence(unfence::Unfence),
    /// Take a snapshot and purge the Raft log on every running node, or only on --endpoint
    Snapshot,
    /// List the wrapping keys, which encrypt key material at rest
    WrappingKeys,
    /// Show the root key and the wrapping key, the progress of their rotation, and what has been destroyed
    KeyHierarchy,
    /// Replace the wrapping key, now or on a schedule
    RotateWrappingKey(hierarchy::RotateWrappingKey),
    /// End the sessions from before the last wrapping key rotation, so that the old keys can retire
    EndSessions {
        #[command(flatten)]
        patience: Patience,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Make the material of deleted keys unrecoverable from the nodes' disks
    DestroyDeletedKeys(hierarchy::DestroyDeletedKeys),
}

impl RegionCommand {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Status { verbose } => status::run(session, *verbose).await,
            Self::Bootstrap(command) => command.run(session).await,
            Self::Pair {
                with,
                mutual,
                pinned_only,
                yes,
            } => pair::pair(session, with, *mutual, *pinned_only, *yes).await,
            Self::Unpair { region, yes } => pair::unpair(session, region, *yes).await,
            Self::Identity => pair::identity(session).await,
            Self::Peers => pair::peers(session).await,
            Self::AddNode { node } => nodes::add(session, node).await,
            Self::SetAddress { node } => nodes::set_address(session, node).await,
            Self::RemoveNode { node_id, yes } => nodes::remove(session, *node_id, *yes).await,
            Self::TransferLeader { target_node_id } => nodes::transfer_leader(session, *target_node_id).await,
            Self::CheckRestart(command) => command.run(session).await,
            Self::WaitForNode(command) => command.run(session).await,
            Self::RaiseFeatureLevel { feature_level, yes } => {
                nodes::raise_feature_level(session, *feature_level, *yes).await
            }
            Self::Unfence(unfence) => unfence.run(session).await,
            Self::Snapshot => nodes::snapshot(session).await,
            Self::WrappingKeys => nodes::wrapping_keys(session).await,
            Self::KeyHierarchy => hierarchy::show(session).await,
            Self::RotateWrappingKey(command) => command.run(session).await,
            Self::EndSessions { patience, yes } => hierarchy::end_sessions(session, *yes, patience).await,
            Self::DestroyDeletedKeys(command) => command.run(session).await,
        }
    }
}
