//! The binary behind `scripts/local-cluster`, which runs a multi-region cluster on this machine.

use anyhow::Context;
use clap::{Parser, Subcommand};
use kms_local_cluster::cluster::THREE_REGIONS;
use kms_local_cluster::cluster::{Binaries, Cluster, Endpoint, Plan};
use kms_local_cluster::forming::READY_WITHIN;
use kms_local_cluster::names::NodeName;
use kms_local_cluster::wait::until;
use kms_local_cluster::{demo, hsm};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// The default number of nodes in each region.
const NODES: u64 = 3;
/// The default first port.
const PORT_BASE: u16 = 7_100;

/// Run a Concord KMS cluster on this machine: by default, three regions of three nodes
#[derive(Parser)]
#[command(name = "local-cluster", version)]
struct Arguments {
    /// The cluster's folder, which holds its certificates, root keys, data and logs
    #[arg(long, global = true, default_value = ".state/local-cluster")]
    state: PathBuf,
    /// The folder that contains the kmsd and kmsctl binaries
    #[arg(long, global = true, hide = true)]
    binaries: Option<PathBuf>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Create and start the cluster, then run the failover demo
    ///
    /// Safe to repeat: an existing cluster is reused, unless the options request another shape.
    Up {
        #[command(flatten)]
        shape: Shape,
        /// Skip the demo
        #[arg(long)]
        no_demo: bool,
        /// Add two SoftHSM tokens and a connected key store to the first region. This needs SoftHSM
        #[arg(long)]
        hsm: bool,
    },
    /// List every node with its process id and Raft state
    Status,
    /// Print the last lines of a node's log
    Logs {
        /// The node, such as us-east-1/1
        node: NodeName,
        /// The number of lines
        #[arg(long, default_value_t = 40)]
        lines: usize,
    },
    /// Kill a node with SIGKILL
    Kill {
        /// The node, such as us-east-1/1
        node: NodeName,
    },
    /// Stop a node gracefully. A leader transfers leadership first
    Stop {
        /// The node, such as us-east-1/1
        node: NodeName,
    },
    /// Start a node
    Start {
        /// The node, such as us-east-1/1
        node: NodeName,
    },
    /// Make the token of an HSM disappear
    StopHsm {
        /// hsm-a or hsm-b
        name: String,
    },
    /// Bring the token of an HSM back
    StartHsm {
        /// hsm-a or hsm-b
        name: String,
    },
    /// Run the demo on an existing cluster
    Demo,
    /// Stop every node and keep the data. Delete the folder to start over
    Down,
}

/// The options that choose a cluster's regions, nodes and ports.
#[derive(clap::Args)]
struct Shape {
    /// Regions, comma-separated. The first is the accounts' home region [default: those of the existing
    /// cluster, or us-east-1,eu-west-1,ap-southeast-1]
    #[arg(long, value_delimiter = ',')]
    regions: Option<Vec<String>>,
    /// Nodes in each region, 1 to 9 [default: as in the existing cluster, or 3]
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=9))]
    nodes: Option<u64>,
    /// First port; each region takes 100 [default: as in the existing cluster, or 7100]
    #[arg(long)]
    port_base: Option<u16>,
}

impl Shape {
    /// Builds the requested plan. Omitted options are taken from the existing cluster, if there is one.
    fn plan(self, state: &Path, binaries: &Binaries) -> anyhow::Result<Plan> {
        let mut plan = if Cluster::is_in(state) {
            Cluster::open(state, binaries.clone())?.plan().clone()
        } else {
            Plan::new("local", &THREE_REGIONS, NODES, PORT_BASE)
        };
        if self.regions.is_none() && self.nodes.is_none() {
            plan.port_base = self.port_base.unwrap_or(plan.port_base);
            return Ok(plan);
        }

        let existing = plan.regions.values().map(BTreeSet::len).max();
        let nodes = match self.nodes {
            Some(nodes) => nodes,
            None => u64::try_from(existing.unwrap_or_default())?,
        };
        let regions = self.regions.unwrap_or(plan.region_order);
        let names: Vec<&str> = regions.iter().map(String::as_str).collect();
        let port_base = self.port_base.unwrap_or(plan.port_base);
        Ok(Plan::new("local", &names, nodes, port_base))
    }
}

fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    runtime.block_on(run(arguments))
}

async fn run(arguments: Arguments) -> anyhow::Result<()> {
    let binaries = binaries(arguments.binaries)?;
    let state = arguments.state;

    match arguments.command {
        Command::Up { shape, no_demo, hsm } => {
            let cluster = prepare(&state, binaries, shape, hsm)?;
            up(&cluster, !no_demo).await
        }
        Command::Status => status(&Cluster::open(&state, binaries)?).await,
        Command::Logs { node, lines } => logs(&Cluster::open(&state, binaries)?, &node, lines),
        Command::Kill { node } => {
            let cluster = Cluster::open(&state, binaries)?;
            check_node_exists(&cluster, &node)?;
            cluster.kill(&node)?;
            print_line(&format!(
                "Killed {node}. To restart it, run: scripts/local-cluster start {node}"
            ))
        }
        Command::Stop { node } => {
            let cluster = Cluster::open(&state, binaries)?;
            check_node_exists(&cluster, &node)?;
            cluster.stop(&node)?;
            print_line(&format!(
                "Stopped {node}. To restart it, run: scripts/local-cluster start {node}"
            ))
        }
        Command::Start { node } => {
            let cluster = Cluster::open(&state, binaries)?;
            check_node_exists(&cluster, &node)?;
            let has_data = cluster
                .node(&node)
                .data()
                .read_dir()
                .is_ok_and(|mut files| files.next().is_some());
            cluster.start(&node)?;
            if !has_data {
                return print_line(&format!(
                    "Started {node} without data. To restore it, run: kmsctl recover"
                ));
            }
            cluster.region_ready(&node.region).await?;
            print_line(&format!("{node} is serving."))
        }
        Command::StopHsm { name } => {
            Cluster::open(&state, binaries)?.stop_hsm(&name)?;
            print_line(&format!(
                "Stopped {name}. To restart it, run: scripts/local-cluster start-hsm {name}"
            ))
        }
        Command::StartHsm { name } => {
            Cluster::open(&state, binaries)?.start_hsm(&name)?;
            print_line(&format!(
                "Started {name}. The nodes use it again within a few seconds."
            ))
        }
        Command::Demo => demo::run(&Cluster::open(&state, binaries)?, &mut Output).await,
        Command::Down => {
            let cluster = Cluster::open(&state, binaries)?;
            cluster.stop_all()?;
            print_line(&format!(
                "Stopped all nodes. Their data is kept in {}",
                cluster.folder().display()
            ))
        }
    }
}

/// Opens or creates the cluster in `state`, and adds HSMs to it if `hsm` is set.
fn prepare(state: &Path, binaries: Binaries, shape: Shape, hsm: bool) -> anyhow::Result<Cluster> {
    if hsm {
        hsm::require_softhsm()?;
    }

    let plan = shape.plan(state, &binaries)?;
    let is_new = !Cluster::is_in(state);
    let cluster = Cluster::open_or_create(state, binaries, plan)?;
    if is_new {
        demo::configure(&cluster)?;
        cluster.enable_console(&BTreeMap::new(), None)?;
    }

    if hsm && !cluster.has_hsms() {
        print_line("Preparing two SoftHSM tokens")?;
        cluster.add_hsms()?;
    }
    Ok(cluster)
}

async fn up(cluster: &Cluster, with_demo: bool) -> anyhow::Result<()> {
    let regions = cluster.regions().len();
    let nodes = cluster.nodes().len();
    print_line(&format!(
        "Starting {nodes} node{} in {regions} region{}, in {}",
        if nodes == 1 { "" } else { "s" },
        if regions == 1 { "" } else { "s" },
        cluster.folder().display()
    ))?;
    cluster.bring_up().await.with_context(|| {
        format!(
            "the cluster did not start; see {}/*/node-*/kmsd.log",
            cluster.folder().display()
        )
    })?;

    form_council(cluster).await?;
    cluster.create_aws_profiles().await?;
    if cluster.has_hsms() {
        let store = cluster.connect_key_store().await?;
        print_line(&format!("The key store {store} is connected to both HSMs."))?;
    }
    print_line("All nodes are serving, and the AWS profiles are ready.\n")?;

    if with_demo {
        demo::run(cluster, &mut Output).await?;
    }
    print_line(&demo::next_steps(cluster))
}

/// Forms the council of a cluster that has several regions and none yet.
async fn form_council(cluster: &Cluster) -> anyhow::Result<()> {
    let [region, _, ..] = cluster.regions() else {
        return Ok(());
    };

    until("the council to form", READY_WITHIN, || async {
        let status = cluster.status(&cluster.leader(region).await?).await?;
        if status.health.context("no health report")?.council_resolution == 0 {
            cluster.kmsctl(&["-c", region, "council", "form"])?;
        }
        Ok(())
    })
    .await
}

async fn status(cluster: &Cluster) -> anyhow::Result<()> {
    let mut text = format!(
        "{:<20} {:>8} {:<9} {:>6} {:>10} {:<18} {}\n",
        "NODE", "PID", "ROLE", "TERM", "APPLIED", "STATE HASH", "AWS ENDPOINT"
    );
    for node in cluster.nodes() {
        let pid = cluster
            .node(&node)
            .running()
            .map_or("-".to_owned(), |pid| pid.to_string());
        let (role, term, applied, hash) = match cluster.status(&node).await {
            Err(_) => ("down", String::new(), String::new(), String::new()),
            Ok(status) => {
                let role = if status.leader_id == Some(node.id) {
                    "leader"
                } else {
                    "follower"
                };
                let hash = status.state_hash.chars().take(16).collect();
                (
                    role,
                    status.term.to_string(),
                    status.applied_index.to_string(),
                    hash,
                )
            }
        };
        let endpoint = cluster.address(&node, Endpoint::Http);
        text += &format!(
            "{:<20} {pid:>8} {role:<9} {term:>6} {applied:>10} {hash:<18} {endpoint}\n",
            node.to_string()
        );
    }
    print_line(text.trim_end())
}

fn logs(cluster: &Cluster, node: &NodeName, lines: usize) -> anyhow::Result<()> {
    check_node_exists(cluster, node)?;
    let path = cluster.node(node).log();
    let text = std::fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
    let all: Vec<&str> = text.lines().collect();
    print_line(&format!(
        "{}\n{}",
        path.display(),
        all[all.len().saturating_sub(lines)..].join("\n")
    ))
}

fn check_node_exists(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    let nodes = cluster.nodes();
    let names = nodes
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(", ");
    anyhow::ensure!(
        nodes.contains(node),
        "there is no node {node}; choose one of {names}"
    );
    Ok(())
}

/// Locates `kmsd` and `kmsctl`, by default beside this binary.
fn binaries(folder: Option<PathBuf>) -> anyhow::Result<Binaries> {
    let folder = match folder {
        Some(folder) => folder,
        None => {
            let own = std::env::current_exe()?;
            own.parent()
                .context("cannot find the folder of this binary")?
                .to_owned()
        }
    };
    Ok(Binaries {
        kmsd: folder.join("kmsd"),
        kmsctl: folder.join("kmsctl"),
    })
}

fn print_line(text: &str) -> anyhow::Result<()> {
    writeln!(Output, "{text}")?;
    Ok(())
}

/// Standard output. A reader that leaves early, such as `head`, must not leave the cluster half started.
struct Output;

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        ignore_closed_pipe(io::stdout().write_all(bytes)).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        ignore_closed_pipe(io::stdout().flush())
    }
}

fn ignore_closed_pipe(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        result => result,
    }
}
