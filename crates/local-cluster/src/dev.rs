//! `kmsd dev`: short-lived single-node regions for developing and testing applications.

mod adoption;
mod any_credentials;
mod banner;
mod fixed_key;
mod forwarder;
mod kmip;
mod material;
mod seed;

pub use fixed_key::{EXAMPLE_ACCESS_KEY_ID, EXAMPLE_SECRET_ACCESS_KEY, FixedAccessKey};
pub use seed::SEED_EXAMPLE;

use crate::cluster::{Binaries, Cluster, Endpoint, Plan};
use crate::forming::READY_WITHIN;
use crate::names::NodeName;
use crate::process::StopSignals;
use crate::temporary::TemporaryFolder;
use anyhow::Context;
use forwarder::Forwarder;
use seed::Seed;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ChildStdin;
use std::time::Duration;

/// How often the node processes are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The settings of `kmsd dev`.
pub struct Options {
    /// The `kmsd` binary that runs the nodes.
    pub kmsd: PathBuf,
    /// The regions. Each has one node, and the first is the account's home region.
    pub regions: Vec<String>,
    /// The first of the nodes' loopback ports.
    pub port_base: u16,
    /// The folder that keeps the data. Without it, the data is deleted on exit.
    pub folder: Option<PathBuf>,
    /// The address for AWS clients of the first region. Further regions use the following ports.
    pub listen: Option<SocketAddr>,
    /// The same for KMIP clients. Without it, the nodes do not serve KMIP.
    pub kmip_listen: Option<SocketAddr>,
    /// An access key to install and print instead of the random one.
    pub access_key: Option<FixedAccessKey>,
    /// Whether requests with credentials of another form act with `access_key`.
    pub any_credentials: bool,
    /// The account that owns the keys.
    pub account: String,
    /// A file of keys and aliases to create.
    pub seed: Option<PathBuf>,
    /// The absolute path of a folder with the console's pages, to serve instead of the embedded ones.
    pub console_folder: Option<PathBuf>,
}

impl Options {
    /// The offset of a node's last listener within its region's ports.
    fn last_port_offset(&self) -> u16 {
        15 + u16::from(self.kmip_listen.is_some())
    }
}

/// Starts the regions, prints how to reach them, and serves until Ctrl-C or SIGTERM.
///
/// # Errors
/// If an option is invalid, startup fails, or a node exits.
pub async fn run(options: Options) -> anyhow::Result<()> {
    // Install the handlers before there is anything to clean up.
    let mut signals = StopSignals::listen()?;
    check_regions(&options)?;
    let seed = options
        .seed
        .as_ref()
        .map(|path| Seed::read(path, &options.regions));
    let server = DevServer {
        seed: seed.transpose()?.unwrap_or_default(),
        forwarder: Forwarder::bind(&options, "--listen", options.listen).await?,
        kmip: Forwarder::bind(&options, "--kmip-listen", options.kmip_listen).await?,
        options,
    };
    let Some(folder) = &server.options.folder else {
        let folder = TemporaryFolder::create(server.options.regions.len())?;
        let result = server.run_in(&folder.path, &mut signals).await;
        return result.and(folder.remove());
    };
    server.run_in(folder, &mut signals).await
}

fn check_regions(options: &Options) -> anyhow::Result<()> {
    let regions = &options.regions;
    for (index, region) in regions.iter().enumerate() {
        anyhow::ensure!(
            !regions[..index].contains(region),
            "--regions lists {region} twice"
        );
    }
    anyhow::ensure!(
        usize::from(options.port_base)
            + 100 * regions.len().saturating_sub(1)
            + usize::from(options.last_port_offset())
            <= usize::from(u16::MAX),
        "--port-base {} is too high: each region takes 100 ports",
        options.port_base
    );
    Ok(())
}

struct DevServer {
    options: Options,
    seed: Seed,
    forwarder: Forwarder,
    kmip: Forwarder,
}

impl DevServer {
    async fn run_in(&self, folder: &Path, signals: &mut StopSignals) -> anyhow::Result<()> {
        let options = &self.options;
        let names: Vec<&str> = options.regions.iter().map(String::as_str).collect();
        let binaries = Binaries {
            kmsd: options.kmsd.clone(),
            kmsctl: PathBuf::from("kmsctl"),
        };
        let cluster = Cluster::open_or_create(
            folder,
            binaries,
            Plan {
                account: options.account.clone(),
                ..Plan::new("dev", &names, 1, options.port_base)
            },
        )?;

        let forwarded = self.forwarder.loopback_urls(&options.regions);
        cluster.enable_console(&forwarded, options.console_folder.as_deref())?;
        kmip::configure(&cluster, self.kmip.address(0))?;

        // Each node exits when its pipe closes, even if this process is killed.
        let pipes: anyhow::Result<Vec<ChildStdin>> =
            cluster.nodes().iter().map(|node| start(&cluster, node)).collect();
        // On failure the folder may belong to another running `kmsd dev`, whose nodes must not be stopped.
        let mut pipes = pipes?;
        let result = tokio::select! {
            () = signals.received() => Ok(()),
            result = Box::pin(self.serve(&cluster, &mut pipes)) => result,
        };
        let result = result.map_err(|error| with_node_errors(error, &cluster));

        drop(pipes);
        result.and(cluster.stop_all())
    }

    /// Prepares the started nodes and serves. Returns only on failure.
    async fn serve(&self, cluster: &Cluster, pipes: &mut Vec<ChildStdin>) -> anyhow::Result<()> {
        while_nodes_run(cluster, async {
            cluster.form_and_pair().await?;
            cluster.create_aws_profiles().await
        })
        .await?;

        if let Some(key) = &self.options.access_key {
            let home = cluster
                .nodes()
                .into_iter()
                .next()
                .context("the cluster has no node")?;
            cluster.stop(&home)?;
            key.install(cluster, &home).await?;
            pipes.push(start(cluster, &home)?);
        }

        while_nodes_run(cluster, async {
            if let Some(key) = &self.options.access_key {
                key.wait_until_replicated(cluster).await?;
            }
            self.seed.apply(cluster).await?;
            let kmip_lines = Box::pin(kmip::add_client(cluster, &self.kmip)).await?;
            banner::print(cluster, &self.options, &self.forwarder, &kmip_lines)?;

            let substitute = if self.options.any_credentials {
                self.options.access_key.as_ref()
            } else {
                None
            };
            let _http =
                self.forwarder
                    .serve(cluster, |node| cluster.port(node, Endpoint::Http), substitute)?;
            let _kmip = self.kmip.serve(cluster, |node| kmip::port(cluster, node), None)?;
            std::future::pending().await
        })
        .await
    }
}

fn start(cluster: &Cluster, node: &NodeName) -> anyhow::Result<ChildStdin> {
    cluster.node(node).start_tied(&cluster.binaries().kmsd)
}

/// Runs `work`, but fails as soon as a node exits.
async fn while_nodes_run(
    cluster: &Cluster,
    work: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    let watch = async {
        loop {
            for node in cluster.nodes() {
                anyhow::ensure!(
                    cluster.node(&node).running().is_some(),
                    "the node of {} exited",
                    node.region
                );
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        result = work => result,
        result = watch => result,
    }
}

/// Adds the last logged error of each node that has exited, because the logs may be deleted next.
fn with_node_errors(error: anyhow::Error, cluster: &Cluster) -> anyhow::Error {
    let exited = cluster
        .nodes()
        .into_iter()
        .filter(|node| cluster.node(node).running().is_none());
    let lines = exited.filter_map(|node| {
        let log = std::fs::read_to_string(cluster.node(&node).log()).ok()?;
        let last = log
            .lines()
            .rfind(|line| line.contains("ERROR") || line.starts_with("error:"))?;
        Some(format!("{node}: {last}"))
    });
    let lines: Vec<String> = lines.collect();
    if lines.is_empty() {
        error
    } else {
        anyhow::anyhow!("{error:#} ({})", lines.join("; "))
    }
}

impl Cluster {
    /// Bootstraps and pairs the regions of started nodes, and waits until they serve.
    async fn form_and_pair(&self) -> anyhow::Result<()> {
        for region in self.regions() {
            self.form_region(region).await?;
        }
        for region in self.regions() {
            tokio::time::timeout(READY_WITHIN, self.region_ready(region)).await??;
        }
        self.pair_regions().await
    }
}
