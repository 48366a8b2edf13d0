//! Drops or slows packets between the nodes of a region, with nftables. Works only inside a
//! [namespace].
//!
//! All nodes have the same address, so each runs under a group id of its own. One rule marks every connection
//! with the id of the node that opened it. Others drop packets by that mark and the Raft port. They do so on
//! arrival, because the kernel would report a drop on departure to the sender. Clients are never affected.

use crate::cluster::{Cluster, Endpoint};
use crate::names::NodeName;
use crate::namespace;
use crate::pattern::Pattern;
use crate::process::NodeFiles;
use anyhow::Context;
use std::ffi::OsStr;
use std::fs::{self, OpenOptions};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

/// A node's group id is this plus its node id.
const GROUP_BASE: u64 = 61_000;
const NODE_ID_MAX: u64 = 100;

const FLUSH: &str = "flush chain inet faults drops;";

/// Starts marking connections. Call it before any node starts.
///
/// # Errors
/// Fails outside a namespace, or if `nft` fails.
pub fn install() -> anyhow::Result<()> {
    let marks: Vec<_> = (1..=NODE_ID_MAX)
        .map(|id| format!("{} : {id}", GROUP_BASE + id))
        .collect();
    let rules = format!(
        "add table inet faults; flush table inet faults; \
         add chain inet faults marks {{ type filter hook output priority 0; }}; \
         add chain inet faults drops {{ type filter hook input priority 0; }}; \
         add rule inet faults marks ct state new ct mark set meta skgid map {{ {} }}",
        marks.join(", ")
    );
    run_inside("nft", &[&rules])
}

/// Like [`Cluster::start`], but inside a namespace the node runs under its own group id.
///
/// # Errors
/// Fails if the process cannot be started.
pub fn start_node(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    start_node_with(cluster, node, &cluster.binaries().kmsd)
}

/// Calls [`start_node`] for every node.
///
/// # Errors
/// Fails if a process cannot be started.
pub fn start_all_nodes(cluster: &Cluster) -> anyhow::Result<()> {
    cluster
        .nodes()
        .iter()
        .try_for_each(|node| start_node(cluster, node))
}

/// Like [`start_node`], with the given binary.
///
/// # Errors
/// Fails if the process cannot be started.
pub fn start_node_with(cluster: &Cluster, node: &NodeName, kmsd: &Path) -> anyhow::Result<()> {
    start_marked(&cluster.node(node), node.id, kmsd, cluster.environment(node))
        .with_context(|| format!("node {node}"))?;
    cluster.write_endpoints()
}

/// Starts a node that belongs to no [`Cluster`], unless it runs. Its connections get the mark `id`.
///
/// # Errors
/// Fails if the process cannot be started.
pub fn start_marked(
    files: &NodeFiles,
    id: u64,
    kmsd: &Path,
    environment: &[(String, String)],
) -> anyhow::Result<()> {
    if files.running().is_some() {
        return Ok(());
    }

    let log = OpenOptions::new().create(true).append(true).open(files.log())?;
    let mut command = Command::new(kmsd);
    command.envs(environment.iter().cloned());
    command.stdout(log.try_clone()?).stderr(log);
    if namespace::is_inside() {
        command.gid(u32::try_from(GROUP_BASE + id)?);
    }
    files.start_by(command).map(drop)
}

/// The connections to a port.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    /// The id of the node that opens them. `None` stands for any program.
    pub from_node: Option<u64>,
    pub port: u16,
}

/// Drops all packets of these connections, and of no others.
///
/// # Errors
/// Fails outside a namespace, or if `nft` fails.
pub fn drop_routes(routes: &[Route]) -> anyhow::Result<()> {
    let mut rules = FLUSH.to_owned();
    for Route { from_node, port } in routes {
        let from = from_node.map(|id| format!("ct mark {id}")).unwrap_or_default();
        for field in ["dport", "sport"] {
            rules += &format!("add rule inet faults drops {from} tcp {field} {port} drop;");
        }
    }
    run_inside("nft", &[&rules])
}

/// Atomically replaces the current pattern, also for existing connections. `nodes` are in the pattern's
/// order.
///
/// # Errors
/// Fails outside a namespace, if a node was not started by [`start_node`], or if `nft` fails.
pub fn apply(cluster: &Cluster, nodes: &[NodeName], pattern: &Pattern) -> anyhow::Result<()> {
    anyhow::ensure!(
        nodes.len() == pattern.nodes(),
        "{pattern} is not a pattern of {nodes:?}"
    );
    nodes.iter().try_for_each(|node| ensure_marked(cluster, node))?;
    let routes = pattern.blocked().map(|(from, to)| Route {
        from_node: Some(nodes[from].id),
        port: cluster.port(&nodes[to], Endpoint::Raft),
    });
    drop_routes(&Vec::from_iter(routes))
}

/// Drops the packets above `bytes` on all Raft connections of `node`, as a link with a wrong MTU does.
///
/// # Errors
/// As [`apply`].
pub fn drop_large_packets(cluster: &Cluster, node: &NodeName, bytes: u16) -> anyhow::Result<()> {
    ensure_marked(cluster, node)?;
    let mut rules = FLUSH.to_owned();
    for to in cluster.nodes_of(&node.region) {
        let from = if to == *node {
            String::new()
        } else {
            format!("ct mark {}", node.id)
        };
        let port = cluster.port(&to, Endpoint::Raft);
        for field in ["dport", "sport"] {
            rules +=
                &format!("add rule inet faults drops {from} tcp {field} {port} meta length > {bytes} drop;");
        }
    }
    run_inside("nft", &[&rules])
}

/// Drops the packets of all connections to the replication listeners of these regions.
///
/// # Errors
/// Fails outside a namespace, or if `nft` fails.
pub fn drop_replication(cluster: &Cluster, regions: &[&str]) -> anyhow::Result<()> {
    let mut rules = FLUSH.to_owned();
    for node in regions.iter().flat_map(|region| cluster.nodes_of(region)) {
        let port = cluster.port(&node, Endpoint::Replication);
        rules += &format!("add rule inet faults drops tcp dport {port} drop;");
    }
    run_inside("nft", &[&rules])
}

/// A limit on the bandwidth towards one port. Dropping it removes the limit.
#[derive(Debug)]
pub struct BandwidthLimit(());

impl BandwidthLimit {
    /// Emulates an Ethernet link that queues packets for up to half a second.
    ///
    /// # Errors
    /// Fails outside a namespace, or if `ip` or `tc` fails.
    pub fn towards(port: u16, kbit_per_second: u32) -> anyhow::Result<Self> {
        let (limit, queue_bytes) = (Self(()), kbit_per_second * 1_000 / 8 / 2);
        run_script(&format!(
            "ip link set lo mtu 1500 gso_max_segs 1
             tc qdisc add dev lo root handle 1: htb direct_qlen 100000
             tc class add dev lo parent 1: classid 1:1 htb rate {kbit_per_second}kbit quantum 1514
             tc qdisc add dev lo parent 1:1 bfifo limit {queue_bytes}
             tc filter add dev lo parent 1: protocol ip u32 match ip dport {port} 0xffff flowid 1:1"
        ))?;
        Ok(limit)
    }
}

impl Drop for BandwidthLimit {
    fn drop(&mut self) {
        if let Err(error) =
            run_script("ip link set lo mtu 65536 gso_max_segs 65535; tc qdisc del dev lo root")
        {
            eprintln!("cannot remove the bandwidth limit: {error:#}");
        }
    }
}

fn run_script(script: &str) -> anyhow::Result<()> {
    run_inside("sh", &["-ec", script])
}

/// Stops dropping packets. A stalled connection resumes only at its next retransmission.
///
/// # Errors
/// Fails outside a namespace, or if `nft` fails.
pub fn heal() -> anyhow::Result<()> {
    run_inside("nft", &[FLUSH])
}

/// Resets all Raft connections, so that the nodes need not wait for retransmissions.
///
/// # Errors
/// Fails outside a namespace, or if `ss` fails.
pub fn reset_connections(cluster: &Cluster) -> anyhow::Result<()> {
    let condition = |node: &NodeName| format!("dport = :{}", cluster.port(node, Endpoint::Raft));
    let conditions: Vec<_> = cluster.nodes().iter().map(condition).collect();
    run_inside("ss", &["--kill", "--tcp", "--numeric", &conditions.join(" or ")])
}

/// Checks that the rules recognize the node's connections. A pattern would otherwise have no effect.
fn ensure_marked(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    if let Some(pid) = cluster.node(node).running() {
        let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
        anyhow::ensure!(
            node.id <= NODE_ID_MAX && status.contains(&format!("Gid:\t{}\t", GROUP_BASE + node.id)),
            "{node} has no group id of its own: start it with packet_filter::start_node"
        );
    }
    Ok(())
}

fn run_inside(program: &str, arguments: &[&str]) -> anyhow::Result<()> {
    anyhow::ensure!(
        namespace::is_inside(),
        "{program} may run only in a network namespace that the test created"
    );
    crate::block_device::run(program, &arguments.iter().map(OsStr::new).collect::<Vec<_>>())
}
