//! The machines of an episode, and their faults: one node for each member, HAProxy, and a folder as the backup store.

use super::super::installation::{SITES, balancer_port, start_balancer};
use super::episode::{Condition, Episode, Member};
use anyhow::Context;
use kms_harness::block_device::{BlockDevice, Filler, Stall, Stalled};
use kms_harness::cluster::{ACCOUNT, Binaries};
use kms_harness::haproxy::Haproxy;
use kms_harness::packet_filter::{self, Route};
use kms_harness::process::NodeFiles;
use kms_harness::scratch::{Scratch, copy_folder};
use kms_harness::summary::skipped;
use kms_harness::test_cluster::binaries;
use kms_harness::{faults, namespace, programs};
use nix::sys::signal::Signal;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::task::{JoinSet, block_in_place};
use tokio::time::sleep;

/// The shortest delay that development mode allows.
pub(super) const FAILOVER_DELAY: Duration = Duration::from_secs(5);

const TEST: &str = "the failure test";
const EXIT_WITHIN: Duration = Duration::from_secs(60);

/// Large enough that status does not warn of a disk that is nearly full.
const DISK_MIB: u64 = 3_072;
const CLOCK_AHEAD_MS: i64 = 6 * 3_600_000;

/// How long a restarting node runs, and how long it then stays down.
const RUNS_FOR: Duration = Duration::from_secs(2);
const RESTARTS_AFTER: Duration = Duration::from_secs(7);

/// The offsets of a node's listeners from its base port.
const REPLICATION: u16 = 4;
const HTTP: u16 = 6;
const LISTENERS: std::ops::RangeInclusive<u16> = 1..=7;

/// The ports are fixed, because the network namespace has no other users.
const fn base_port(member: Member) -> u16 {
    7_200 + 10 * member as u16
}

pub(super) const fn http_port(member: Member) -> u16 {
    base_port(member) + HTTP
}

/// The ids differ, because the packet filter recognizes a node by its id.
const fn node_id(member: Member) -> u64 {
    member as u64 + 1
}

/// The node of a member.
#[derive(Clone)]
pub(super) struct Node {
    member: Member,
    files: NodeFiles,
    kmsd: PathBuf,
}

impl Node {
    /// The mount point of the disk that holds the data folder and the audit trail.
    fn disk(&self) -> PathBuf {
        self.files.folder.join("disk")
    }

    fn data(&self) -> PathBuf {
        self.disk().join("data")
    }

    fn snapshot(&self) -> PathBuf {
        self.files.folder.join("snapshot")
    }

    /// Starts the node unless it runs.
    pub(super) fn start(&self) -> anyhow::Result<()> {
        block_in_place(|| packet_filter::start_marked(&self.files, node_id(self.member), &self.kmsd, &[]))
    }

    pub(super) fn is_running(&self) -> bool {
        self.files.running().is_some()
    }

    pub(super) fn kill(&self) -> anyhow::Result<()> {
        self.files.signal(Signal::SIGKILL)?;
        block_in_place(|| self.files.wait_gone(EXIT_WITHIN))
    }

    /// Stops the node, and deletes its data.
    pub(super) fn lose_disk(&self) -> anyhow::Result<()> {
        self.kill()?;
        Ok(fs::remove_dir_all(self.data())?)
    }

    /// Copies the data of one moment, as a snapshot of the disk does.
    pub(super) fn take_snapshot(&self) -> anyhow::Result<()> {
        self.files.signal(Signal::SIGSTOP)?;
        block_in_place(|| copy_folder(&self.data(), &self.snapshot()))?;
        self.files.signal(Signal::SIGCONT)
    }

    pub(super) async fn await_listener(&self) {
        let address = ("127.0.0.1", base_port(self.member) + REPLICATION);
        while self.is_running() && TcpStream::connect(address).await.is_err() {
            sleep(Duration::from_millis(100)).await;
        }
    }

    async fn keep_restarting(self) -> anyhow::Result<()> {
        loop {
            self.start()?;
            self.await_listener().await;
            sleep(RUNS_FOR).await;
            self.kill()?;
            sleep(RESTARTS_AFTER).await;
        }
    }
}

/// Dropping this kills its processes. Its folder is kept unless [`Machines::passed`] was called.
pub(super) struct Machines {
    binaries: Binaries,
    restarts: JoinSet<anyhow::Result<()>>,
    stalls: Vec<Stalled>,
    fillers: Vec<Filler>,
    /// The files and folders that a fault has taken away.
    hidden: Vec<PathBuf>,
    clock_files: Vec<PathBuf>,
    disks: Vec<BlockDevice>,
    haproxy: Haproxy,
    scratch: Scratch,
}

impl Machines {
    /// Runs `kmsctl setup`, and starts the nodes and HAProxy. Returns `None`, and reports a skip, if a tool is missing.
    pub(super) async fn create(episode: &Episode) -> anyhow::Result<Option<Self>> {
        if !namespace::is_inside() {
            skipped(TEST, namespace::REQUIREMENTS);
            return Ok(None);
        }
        let Some(haproxy_program) = std::env::var_os("CONCORD_HAPROXY") else {
            skipped(TEST, "CONCORD_HAPROXY names no program");
            return Ok(None);
        };
        packet_filter::install()?;

        let scratch = Scratch::new("failures")?;
        let folder = scratch.path().to_owned();
        fs::write(folder.join("topology.toml"), topology(&folder, episode))?;
        programs::shell(
            &folder,
            "mkdir backups archive; kmsctl setup topology.toml --out prod",
        )
        .await?;

        let mut machines = Self {
            binaries: binaries()?,
            restarts: JoinSet::new(),
            stalls: Vec::new(),
            fillers: Vec::new(),
            hidden: Vec::new(),
            clock_files: Vec::new(),
            disks: Vec::new(),
            haproxy: Haproxy::new(haproxy_program, &folder),
            scratch,
        };
        for member in Member::ALL {
            let node = machines.node(member);
            let image = node.files.folder.join("disk.ext4");
            machines
                .disks
                .push(BlockDevice::with_size(DISK_MIB, image, node.disk())?);
            node.start()?;
        }
        start_balancer(&mut machines.haproxy, &folder)?;
        Ok(Some(machines))
    }

    pub(super) fn passed(&mut self) {
        self.scratch.passed();
    }

    pub(super) fn folder(&self) -> &Path {
        self.scratch.path()
    }

    pub(super) const fn binaries(&self) -> &Binaries {
        &self.binaries
    }

    pub(super) fn node(&self, member: Member) -> Node {
        let folder = format!("prod/{}/node-{}", member.region(), node_id(member));
        Node {
            member,
            files: NodeFiles {
                folder: self.folder().join(folder),
            },
            kmsd: self.binaries.kmsd.clone(),
        }
    }

    /// Stops the nodes whose conditions need that, and takes the store and the routes away. Nothing starts yet, so no
    /// member sees only some of the faults.
    pub(super) fn take_away(&mut self, episode: &Episode) -> anyhow::Result<()> {
        if episode.lacks_store {
            self.hide(self.folder().join("backups"))?;
        }
        packet_filter::drop_routes(&Vec::from_iter(
            Member::ALL
                .into_iter()
                .flat_map(|member| lost_routes(episode, member)),
        ))?;

        for member in Member::ALL {
            let node = self.node(member);
            match episode.condition(member) {
                Some(Condition::Down) => node.kill()?,
                Some(Condition::Empty) => node.lose_disk()?,
                Some(Condition::Old) => {
                    node.lose_disk()?;
                    copy_folder(&node.snapshot(), &node.data())?;
                }
                Some(Condition::Sealed) => {
                    node.kill()?;
                    self.hide(node.files.folder.join("root.key"))?;
                }
                Some(Condition::Clock) => {
                    let file = node.data().join(faults::CLOCK_OFFSET);
                    // Clocks that were all wrong alike could be told only from the callers' side.
                    fs::write(&file, (CLOCK_AHEAD_MS * (member as i64 + 1)).to_string())?;
                    self.clock_files.push(file);
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Starts each member that should run, and gives it the rest of its condition.
    pub(super) async fn start_in_conditions(&mut self, episode: &Episode) -> anyhow::Result<()> {
        for member in Member::ALL {
            let node = self.node(member);
            match episode.condition(member) {
                Some(Condition::Down) => {}
                Some(Condition::Restarting) => drop(self.restarts.spawn(node.keep_restarting())),
                _ => node.start()?,
            }
        }

        for (member, disk) in Member::ALL.into_iter().zip(&self.disks) {
            let node = self.node(member);
            match episode.condition(member) {
                Some(Condition::Hung) => {
                    node.await_listener().await;
                    self.stalls.push(disk.stall(Stall::Frozen)?);
                }
                Some(Condition::Full) => {
                    node.await_listener().await;
                    self.fillers.push(Filler::start(&node.disk())?);
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Ends every fault but the loss of disks. A node that has exited stays down, unless that was its condition.
    pub(super) async fn end_faults(&mut self) -> anyhow::Result<()> {
        if let Some(ended) = self.restarts.try_join_next() {
            ended?.context("a restarting node")?;
        }
        self.restarts.shutdown().await;
        self.stalls.clear();
        self.fillers.clear();

        for path in self.hidden.drain(..) {
            fs::rename(path.with_extension("hidden"), path)?;
        }
        for file in self.clock_files.drain(..) {
            fs::remove_file(file)?;
        }
        packet_filter::heal()
    }

    fn hide(&mut self, path: PathBuf) -> anyhow::Result<()> {
        fs::rename(&path, path.with_extension("hidden"))?;
        self.hidden.push(path);
        Ok(())
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        // A process cannot exit while it writes to a frozen disk. One that is missed here ends with the namespace.
        self.restarts.abort_all();
        self.stalls.clear();
        for member in Member::ALL {
            drop(self.node(member).kill());
        }
    }
}

/// The connections that a member's condition prevents.
fn lost_routes(episode: &Episode, member: Member) -> Vec<Route> {
    let others = || Member::ALL.into_iter().filter(|other| *other != member);
    let between = |from: Member, to: Member| Route {
        from_node: Some(node_id(from)),
        port: base_port(to) + REPLICATION,
    };
    let outgoing = others().map(|other| between(member, other));

    match episode.condition(member) {
        Some(Condition::Deaf) => others().map(|other| between(other, member)).collect(),
        Some(Condition::Mute) => outgoing.collect(),
        Some(Condition::CutOff) => {
            let incoming = LISTENERS.map(|offset| Route {
                from_node: None,
                port: base_port(member) + offset,
            });
            incoming.chain(outgoing).collect()
        }
        _ => Vec::new(),
    }
}

/// The topology of the guide for two sites, in development mode so that the delay can be short.
fn topology(folder: &Path, episode: &Episode) -> String {
    let folder = folder.display();
    let mut text = format!(
        "cluster = 'prod'
        account = '{ACCOUNT}'
        operators = ['alice', 'bob', 'carol']
        home_region = '{}'
        mode = 'development'
        approvals = {}
        data_dir = 'disk/data'
        backup = {{ folder = '{folder}/backups', required = true }}
        audit.archive = '{folder}/archive'
        settings.audit.archive_every_s = 2
        stand_in = {{ regions = {SITES:?}, guest_sessions = true, forward_plaintexts = true }}
        failover.automatic_after_s = {}
        balancer = {{ networks = ['127.0.0.2/32'], source = '127.0.0.2' }}
        regions.{}.witness = true\n",
        SITES[0],
        episode.has_approvals,
        FAILOVER_DELAY.as_secs(),
        Member::W.region(),
    );

    for member in Member::ALL {
        let (region, id, port) = (member.region(), node_id(member), base_port(member));
        text += &format!("regions.{region}.{id} = '127.0.0.1:{port}'\n");
    }
    for site in SITES {
        let port = balancer_port(site);
        text += &format!(
            "endpoints.{site} = {{ host = 'localhost', port = {port}, grpc_port = {} }}\n",
            port + 1
        );
    }
    text
}
