//! An installation from `kmsctl setup` behind HAProxy, in which eu-west-1 stands in for us-east-1.
//!
//! It runs in a network namespace of its own, so its ports are fixed and its packet filter affects nothing else.

use super::WITHIN;
use super::applications::{Program, python_command};
use anyhow::{Context, ensure};
use kms_harness::haproxy::Haproxy;
use kms_harness::namespace;
use kms_harness::process::NodeFiles;
use kms_harness::programs::shell;
use kms_harness::scratch::Scratch;
use kms_harness::test_cluster::binaries;
use kms_harness::wait::until;
use nix::sys::signal::Signal;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::ops::RangeInclusive;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

pub(super) const ENDPOINT_PORT: u16 = 8443;
const ISSUER_PORT: u16 = 9443;
pub(super) const STAND_IN_BASE: u16 = 7210;
const THIRD_REGION_BASE: u16 = 7310;
/// The group id of each region's nodes, by which the packet filter recognizes their connections.
const GROUPS: [(&str, u32); 3] = [("us-east-1", 7100), ("eu-west-1", 7200), ("ap-southeast-1", 7300)];

// The listeners' offsets from a node's base port.
const ADMIN: u16 = 2;
const RAFT: u16 = 3;
const REPLICATION: u16 = 4;
const METRICS: u16 = 5;
pub(super) const HTTP: u16 = 6;
pub(super) const PROBES: u16 = 7;

#[derive(Clone, Copy)]
pub(super) struct Layout {
    /// The number of nodes of us-east-1.
    pub(super) nodes: u16,
    /// Whether a third region provides a majority.
    pub(super) has_third_region: bool,
    /// The setting `forward_plaintexts`.
    pub(super) forwards: bool,
}

impl Layout {
    pub(super) const TWO_SITES: Self = Self {
        nodes: 1,
        has_third_region: false,
        forwards: false,
    };
    pub(super) const THREE_SITES: Self = Self {
        has_third_region: true,
        ..Self::TWO_SITES
    };
    pub(super) const THREE_NODES: Self = Self {
        nodes: 3,
        has_third_region: true,
        forwards: true,
    };
}

pub(super) struct Site {
    forwards: bool,
    protects: bool,
    /// Further lines of the topology.
    settings: String,
    /// The program with which nodes start.
    pub(super) kmsd: PathBuf,
    /// The node ids of us-east-1.
    ids: RangeInclusive<u16>,
    /// The other regions, each with the base port of its only node.
    peers: Vec<(&'static str, u16)>,
    pub(super) key_arn: String,
    account: Program,
    pub(super) haproxy: Haproxy,
    /// The number of HAProxy processes so far. Each has its own log.
    haproxy_starts: u32,
    scratch: Scratch,
}

impl Site {
    pub(super) async fn start(layout: Layout) -> anyhow::Result<Self> {
        let mut site = Self::generate_for(layout).await?;
        site.apply().await?;
        site.key_arn = site.create_linked_key().await?;
        site.start_haproxy("prod")?;
        site.account.run(&format!("create {}", site.key_arn)).await?;
        site.heal().await?;
        Ok(site)
    }

    /// Writes the files, but starts no node.
    pub(super) async fn generate_for(layout: Layout) -> anyhow::Result<Self> {
        ensure!(namespace::is_inside(), "the site needs its own network namespace");
        let scratch = Scratch::new("one-endpoint")?;
        let haproxy = std::env::var("CONCORD_HAPROXY")?;
        let mut account = python_command("one_endpoint_account.py")?;
        account
            .arg(ISSUER_PORT.to_string())
            .env("AWS_CONFIG_FILE", "prod/aws/config")
            .env("AWS_SHARED_CREDENTIALS_FILE", "prod/aws/credentials");
        let mut site = Self {
            forwards: layout.forwards,
            protects: false,
            settings: String::new(),
            kmsd: binaries()?.kmsd,
            ids: 1..=layout.nodes,
            peers: vec![("eu-west-1", STAND_IN_BASE)],
            key_arn: String::new(),
            account: Program::start(&mut account, scratch.path())?,
            haproxy: Haproxy::new(&haproxy, scratch.path()),
            haproxy_starts: 0,
            scratch,
        };
        if layout.has_third_region {
            site.peers.push(("ap-southeast-1", THIRD_REGION_BASE));
        }
        site.account.run("ready").await?;
        site.generate().await?;
        site.run(&format!("'{haproxy}' -c -dW -f prod/us-east-1/haproxy.cfg"))
            .await?;
        Ok(site)
    }

    pub(super) async fn apply(&self) -> anyhow::Result<String> {
        self.start_nodes()?;
        self.run("kmsctl setup apply topology.toml --out prod 2>&1").await
    }

    /// Adds a witness to the files of two sites, and protects the account.
    pub(super) async fn add_protection(&mut self) -> anyhow::Result<()> {
        self.peers.push(("ap-southeast-1", THIRD_REGION_BASE));
        self.protects = true;
        self.generate().await
    }

    /// Adds a line to the topology, and writes the files again. Running nodes need a restart.
    pub(super) async fn add_setting(&mut self, line: &str) -> anyhow::Result<()> {
        self.settings += &format!("{line}\n");
        self.generate().await
    }

    async fn generate(&self) -> anyhow::Result<()> {
        let mut topology = format!(
            "cluster = 'prod'
            account = '111122223333'
            operators = ['alice', 'bob']
            home_region = 'us-east-1'
            mode = 'development'
            data_dir = 'data'
            endpoints.us-east-1 = {{ host = 'localhost', port = {ENDPOINT_PORT} }}
            balancer = {{ networks = ['127.0.0.2/32'], source = '127.0.0.2' }}
            stand_in.regions = ['us-east-1', 'eu-west-1']
            stand_in.guest_sessions = true
            settings.web_identity = {{ hosts = ['localhost:{ISSUER_PORT}'], ca = '{}/ca.pem' }}\n",
            self.folder().display()
        );
        if self.protects {
            topology +=
                "stand_in.protected_accounts = ['111122223333']\nregions.ap-southeast-1.witness = true\n";
        } else {
            topology += "stand_in.protected_accounts = []\n";
        }
        topology += &self.settings;
        if self.forwards {
            topology += "stand_in.forward_plaintexts = true\n";
        }
        for id in self.ids.clone() {
            topology += &format!("regions.us-east-1.{id} = '127.0.0.1:{}'\n", self.base(id));
        }
        for (region, base) in &self.peers {
            topology += &format!("regions.{region}.1 = '127.0.0.1:{base}'\n");
        }
        fs::write(self.folder().join("topology.toml"), topology)?;
        self.run("kmsctl setup topology.toml --out prod").await.map(drop)
    }

    /// Starts or reloads HAProxy with the file in an output folder of `kmsctl setup`.
    pub(super) fn start_haproxy(&mut self, out: &str) -> anyhow::Result<()> {
        self.haproxy_starts += 1;
        let log = File::create(self.haproxy_log())?;
        let file = format!("{out}/us-east-1/haproxy.cfg");
        self.haproxy
            .start(|command| command.args(["-f", &file]).stdout(log))
    }

    pub(super) fn haproxy_log(&self) -> PathBuf {
        self.folder().join(format!("haproxy-{}.log", self.haproxy_starts))
    }

    /// Waits until only the current HAProxy process is left.
    pub(super) async fn await_reload(&mut self) -> anyhow::Result<()> {
        tokio::time::timeout(WITHIN, self.haproxy.await_reload()).await?
    }

    /// Waits until HAProxy has marked the servers whose names contain `part` as `UP` or `DOWN`.
    pub(super) async fn await_balancer(&self, part: &str, wanted: &str) -> anyhow::Result<()> {
        until(&format!("HAProxy to mark {part:?} {wanted}"), WITHIN, || async {
            let log = fs::read_to_string(self.haproxy_log())?;
            let states: BTreeMap<&str, &str> = log
                .lines()
                .filter_map(|line| line.split_once("Server ")?.1.split_once(" is "))
                .filter(|(server, _)| server.contains(part))
                .collect();
            // Servers start as UP, which is not logged.
            let is_known = wanted == "UP" || !states.is_empty();
            ensure!(
                is_known && states.values().all(|state| state.starts_with(wanted)),
                "{states:#?}"
            );
            Ok(())
        })
        .await
    }

    /// Returns a node's base port. Restored nodes take over the ports of the lost ones.
    pub(super) fn base(&self, id: u16) -> u16 {
        7110 + 10 * (id - self.ids.start())
    }

    pub(super) fn node(&self, region: &str, id: u16) -> NodeFiles {
        NodeFiles {
            folder: self.folder().join(format!("prod/{region}/node-{id}")),
        }
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = NodeFiles> {
        let peers = self.peers.iter().map(|(region, _)| self.node(region, 1));
        self.ids.clone().map(|id| self.node("us-east-1", id)).chain(peers)
    }

    pub(super) fn start_nodes(&self) -> anyhow::Result<()> {
        for node in self.nodes() {
            node.signal(Signal::SIGCONT)?;
            if node.running().is_none() {
                start_node(&node, &self.kmsd)?;
            }
        }
        Ok(())
    }

    pub(super) fn folder(&self) -> &Path {
        self.scratch.path()
    }

    pub(super) fn key_arn(&self) -> &str {
        &self.key_arn
    }

    pub(super) fn passed(&mut self) {
        self.scratch.passed();
    }

    pub(super) async fn run(&self, script: &str) -> anyhow::Result<String> {
        let script = format!("export KMSCTL_CONFIG=prod/operators/alice/kmsctl.toml\n{script}");
        shell(self.folder(), &script).await
    }

    pub(super) async fn retry(&self, script: &str) -> anyhow::Result<String> {
        until(script, WITHIN, || self.run(script)).await
    }

    /// Waits until `kmsctl status` prints the text.
    pub(super) async fn reports(&self, text: &str) -> anyhow::Result<()> {
        self.retry(&format!(
            "kmsctl status > status || true; cat status >&2; grep -F '{text}' status"
        ))
        .await
        .map(drop)
    }

    /// Creates a key in us-east-1, and returns its ARN.
    pub(super) async fn create_key(&self, options: &str) -> anyhow::Result<String> {
        let created = self
            .run(&format!(
                "kmsctl --timeout 60s --output json keys create {options}"
            ))
            .await?;
        let key: serde_json::Value = serde_json::from_str(&created)?;
        Ok(key["KeyMetadata"]["Arn"].as_str().context(created)?.to_owned())
    }

    pub(super) async fn create_linked_key(&self) -> anyhow::Result<String> {
        let arn = self.create_key("--replica eu-west-1").await?;
        self.retry(&format!("kmsctl replication link {arn} --yes"))
            .await?;
        Ok(arn)
    }

    /// Stops a node of us-east-1 if it runs, starts it, and waits until it is ready.
    pub(super) async fn restart(&self, id: u16) -> anyhow::Result<()> {
        self.start_again(&self.node("us-east-1", id))?;
        until("the node", WITHIN, || http_get(self.base(id) + PROBES, "/readyz"))
            .await
            .map(drop)
    }

    /// Like [`Site::restart`], for the only node of another region. A witness has no probes, so this asks `kmsctl`.
    pub(super) async fn restart_peer(&self, region: &str) -> anyhow::Result<()> {
        self.start_again(&self.node(region, 1))?;
        self.retry(&format!("kmsctl -c {region} region wait-for-node 1"))
            .await
            .map(drop)
    }

    fn start_again(&self, node: &NodeFiles) -> anyhow::Result<()> {
        node.signal(Signal::SIGTERM)?;
        node.wait_gone(WITHIN)?;
        start_node(node, &self.kmsd)?;
        Ok(())
    }

    pub(super) async fn serves_keys(&self, id: u16) -> bool {
        http_get(self.base(id) + PROBES, "/readyz/keys").await.is_ok()
    }

    /// Checks that a Deny on the caller's address fails a call with `code`, and one on the balancer's does not.
    pub(super) async fn check_source_ip(&mut self, code: &str) -> anyhow::Result<()> {
        self.account
            .run(&format!("check_source_ip {code}"))
            .await
            .map(drop)
    }

    /// Returns how many requests eu-west-1 has served for us-east-1.
    pub(super) async fn stand_in_requests(&self) -> anyhow::Result<u64> {
        self.stand_in_metric("kms_stand_in_requests_total").await
    }

    /// Returns the sum of the series of eu-west-1 that start with `prefix`.
    pub(super) async fn stand_in_metric(&self, prefix: &str) -> anyhow::Result<u64> {
        let metrics = http_get(STAND_IN_BASE + METRICS, "/metrics").await?;
        let mut sum = 0;
        for line in metrics.lines().filter(|line| line.starts_with(prefix)) {
            sum += line.rsplit_once(' ').context("no value")?.1.parse::<u64>()?;
        }
        Ok(sum)
    }

    /// Returns the node ids of us-east-1, starting with the node that has the most callers.
    pub(super) async fn nodes_by_connections(&self) -> anyhow::Result<Vec<u16>> {
        let connections = self
            .run("ss --tcp --numeric state established src 127.0.0.2")
            .await?;
        let mut ids: Vec<u16> = self.ids.clone().collect();
        ids.sort_by_key(|id| {
            connections
                .matches(&format!("127.0.0.1:{}", self.base(*id) + HTTP))
                .count()
        });
        ids.reverse();
        Ok(ids)
    }

    pub(super) fn signal(&self, ids: &[u16], signal: Signal) -> anyhow::Result<()> {
        ids.iter()
            .try_for_each(|id| self.node("us-east-1", *id).signal(signal))
    }

    /// Drops the packets between us-east-1 and everything else. It keeps its quorum.
    pub(super) async fn cut_off(&self) -> anyhow::Result<()> {
        let own = self
            .ids
            .clone()
            .flat_map(|id| [ADMIN, HTTP, PROBES].map(|offset| self.base(id) + offset));
        self.drop_packets(own).await?;
        self.cut_links().await
    }

    /// Drops the packets between us-east-1 and its peers.
    pub(super) async fn cut_links(&self) -> anyhow::Result<()> {
        for (peer, _) in &self.peers {
            self.cut_link("us-east-1", peer).await?;
            self.cut_link(peer, "us-east-1").await?;
        }
        Ok(())
    }

    /// Drops the packets of the connections that one region opens to another.
    pub(super) async fn cut_link(&self, from: &str, to: &str) -> anyhow::Result<()> {
        let (_, group) = GROUPS
            .iter()
            .find(|(region, _)| *region == from)
            .context("no such region")?;
        let bases = match self.peers.iter().find(|(region, _)| *region == to) {
            Some((_, base)) => vec![*base],
            None => self.ids.clone().map(|id| self.base(id)).collect(),
        };

        for port in bases.into_iter().map(|base| base + REPLICATION) {
            self.run(&format!(
                "nft 'add table inet site; add chain inet site links {{ type filter hook output priority 0; }}; \
                 add rule inet site links meta skgid {group} tcp dport {port} drop'"
            ))
            .await?;
        }
        Ok(())
    }

    /// Drops the packets between the nodes of us-east-1.
    pub(super) async fn partition(&self) -> anyhow::Result<()> {
        self.drop_packets(self.ids.clone().map(|id| self.base(id) + RAFT))
            .await
    }

    pub(super) async fn drop_packets(&self, ports: impl IntoIterator<Item = u16>) -> anyhow::Result<()> {
        let ports = ports
            .into_iter()
            .map(|port| port.to_string())
            .collect::<Vec<_>>()
            .join(", ");
        self.drop_matching(&[
            &format!("tcp dport {{ {ports} }}"),
            &format!("tcp sport {{ {ports} }}"),
        ])
        .await
    }

    /// Drops the packets that match any of these nftables expressions.
    pub(super) async fn drop_matching(&self, expressions: &[&str]) -> anyhow::Result<()> {
        let mut script = "add chain inet site drops { type filter hook input priority 0; }".to_owned();
        for expression in expressions {
            script += &format!("; add rule inet site drops {expression} drop");
        }
        self.run(&format!("nft '{script}'")).await.map(drop)
    }

    /// Ends all faults, and waits until HAProxy uses every node.
    pub(super) async fn heal(&self) -> anyhow::Result<()> {
        self.run("nft 'add table inet site; flush table inet site'")
            .await?;
        self.start_nodes()?;
        for base in self.ids.clone().map(|id| self.base(id)).chain([STAND_IN_BASE]) {
            until("the node", WITHIN, || http_get(base + PROBES, "/readyz/keys")).await?;
        }
        self.await_balancer("", "UP").await
    }

    /// Follows docs/operations/recovery-steps.md until us-east-1 runs on new nodes, and is fenced.
    pub(super) async fn restore(&mut self, backup: &str) -> anyhow::Result<()> {
        self.retry(
            "kmsctl -c eu-west-1 disaster promote --lost us-east-1 --to eu-west-1 --reason test --yes",
        )
        .await?;
        let first = self.ids.end() + 1;
        self.ids = first..=first + self.ids.end() - self.ids.start();
        self.generate().await?;
        self.run(&format!(
            "kmsd restore --config prod/us-east-1/node-{first}/kmsd.toml --from {backup} \
             --raft-address 127.0.0.1:{}",
            self.base(first) + RAFT
        ))
        .await?;
        self.start_nodes()?;
        for id in self.ids.clone().skip(1) {
            self.retry(&format!(
                "kmsctl region add-node {id}=127.0.0.1:{}",
                self.base(id) + RAFT
            ))
            .await?;
        }
        Ok(())
    }

    pub(super) async fn readmit(&self) -> anyhow::Result<()> {
        for (region, _) in &self.peers {
            self.retry(&format!(
                "kmsctl -c {region} region pair --with us-east-1 --mutual --yes"
            ))
            .await?;
        }
        self.retry("kmsctl -c eu-west-1 disaster readmit us-east-1 --reason test --yes")
            .await
            .map(drop)
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        for node in self.nodes() {
            // The node may have exited already.
            drop(node.signal(Signal::SIGKILL).and_then(|()| node.wait_gone(WITHIN)));
        }
    }
}

fn start_node(node: &NodeFiles, kmsd: &Path) -> anyhow::Result<()> {
    let mut command = std::process::Command::new(kmsd);
    let folder = node.folder.parent().context("the node has no region")?;
    if let Some((_, group)) = GROUPS.iter().find(|(region, _)| folder.ends_with(region)) {
        command.gid(*group);
    }
    let log = File::options().create(true).append(true).open(node.log())?;
    command.stdout(log.try_clone()?).stderr(log);
    node.start_by(command).map(drop)
}

/// Returns the whole response, or fails unless its status is 200.
async fn http_get(port: u16, path: &str) -> anyhow::Result<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await?;
    let headers = "X-Concord-Nodes-In-Use: 1\r\nX-Concord-Lost-At: us-east-1=0,eu-west-1=0\r\n\
                   X-Concord-Ready-At: us-east-1=0,eu-west-1=0";
    stream
        .write_all(format!("GET {path} HTTP/1.0\r\n{headers}\r\n\r\n").as_bytes())
        .await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    ensure!(
        response.split(' ').nth(1) == Some("200"),
        "{path} at port {port}: {response}"
    );
    Ok(response)
}
