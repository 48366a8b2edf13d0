//! A cluster on one machine: its folder, and starting and stopping its nodes.
//!
//! ```text
//! DIR/cluster.json        the cluster's plan
//! DIR/endpoints.json      addresses and process ids, updated when a node starts or stops
//! DIR/kmsctl.toml         one context for each region
//! DIR/ca/                 certificate authorities (CAs)
//! DIR/callers/            certificates of the account's administrator and of the operator
//! DIR/aws-config          AWS profiles, whose access keys are in DIR/aws-credentials
//! DIR/<region>/root.key   the region's root key
//! DIR/<region>/node-<id>/ kmsd.toml, tls/, data/, kmsd.log
//! ```

use crate::certificates::{self, Authority, CertificateFiles, DEVELOPMENT_MARK, Subject, VALID_FOR};
use crate::files::{private_folder, write_private, write_public};
use crate::names::NodeName;
pub use crate::plan::Plan;
use crate::process::NodeFiles;
use anyhow::Context;
use kms_setup::generate_root_key;
use nix::sys::signal::Signal;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

/// The default regions.
pub const THREE_REGIONS: [&str; 3] = ["us-east-1", "eu-west-1", "ap-southeast-1"];

/// The account that the local cluster's administrator belongs to.
pub const ACCOUNT: &str = "111122223333";

/// The time limit for a node to transfer leadership, drain its requests and exit. The systemd unit has the
/// same one.
pub const STOP_WITHIN: Duration = Duration::from_secs(30);

/// The size of each node's port range.
const PORTS_PER_NODE: u16 = 10;

/// The size of each region's port range.
const PORTS_PER_REGION: u16 = 100;

/// The paths of the binaries that a cluster runs.
#[derive(Debug, Clone)]
pub struct Binaries {
    /// The server.
    pub kmsd: PathBuf,
    /// The command-line client.
    pub kmsctl: PathBuf,
}

/// A listener of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Endpoint {
    /// Public gRPC API.
    Client = 0,
    /// Operators' gRPC API.
    Admin = 1,
    /// Nodes of the same region.
    Raft = 2,
    /// Nodes of other regions.
    Replication = 3,
    /// Prometheus.
    Metrics = 4,
    /// AWS clients. Plain HTTP unless the plan sets `http_tls`.
    Http = 5,
}

/// A cluster in a folder.
#[derive(Debug, Clone)]
pub struct Cluster {
    folder: PathBuf,
    binaries: Binaries,
    plan: Plan,
    environment: BTreeMap<NodeName, Vec<(String, String)>>,
}

impl Cluster {
    /// Opens the cluster in `folder`, or creates its certificates, root keys and configurations there.
    ///
    /// # Errors
    /// If the folder holds a cluster with a different plan, or cannot be written.
    pub fn open_or_create(folder: &Path, binaries: Binaries, plan: Plan) -> anyhow::Result<Self> {
        if Self::is_in(folder) {
            let existing = Self::open(folder, binaries)?;
            plan.check_matches(&existing.plan).with_context(|| {
                format!(
                    "{} holds a cluster with other settings; use those settings, or another folder",
                    folder.display()
                )
            })?;
            existing.renew_certificates()?;
            return Ok(existing);
        }

        private_folder(folder)?;
        let cluster = Self::of_files(&folder.canonicalize()?, binaries, plan);
        cluster.issue_caller_certificates()?;
        for region in &cluster.plan.region_order {
            private_folder(&cluster.folder.join(region))?;
            cluster.generate_root_key(region)?;
        }
        for node in cluster.nodes() {
            cluster.create_node_files(&node)?;
        }
        cluster.write_kmsctl_config()?;
        cluster.write_endpoints()?;

        // Written last, so that the file's existence implies that all other files exist.
        cluster.save_plan()?;
        Ok(cluster)
    }

    /// Returns whether `folder` holds a completely created cluster.
    pub fn is_in(folder: &Path) -> bool {
        folder.join("cluster.json").exists()
    }

    /// Opens the cluster in `folder`.
    ///
    /// # Errors
    /// If the folder holds no cluster.
    pub fn open(folder: &Path, binaries: Binaries) -> anyhow::Result<Self> {
        let path = folder.join("cluster.json");
        let text = std::fs::read(&path).with_context(|| {
            format!(
                "there is no cluster in {}: run `scripts/local-cluster up`",
                folder.display()
            )
        })?;
        let plan =
            serde_json::from_slice(&text).with_context(|| format!("cannot read {}", path.display()))?;
        Ok(Self::of_files(&folder.canonicalize()?, binaries, plan))
    }

    /// Returns the cluster whose files the caller puts in `folder`, which must be an absolute path.
    pub fn of_files(folder: &Path, binaries: Binaries, plan: Plan) -> Self {
        Self {
            folder: folder.to_owned(),
            binaries,
            plan,
            environment: BTreeMap::new(),
        }
    }

    /// The cluster's folder.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// The cluster's regions, nodes and settings.
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// The binaries that the cluster runs.
    pub fn binaries(&self) -> &Binaries {
        &self.binaries
    }

    /// The regions, in the plan's order.
    pub fn regions(&self) -> &[String] {
        &self.plan.region_order
    }

    /// Nodes of one region.
    pub fn nodes_of(&self, region: &str) -> Vec<NodeName> {
        let ids = self.plan.regions.get(region).into_iter().flatten();
        ids.map(|id| NodeName::new(region, *id)).collect()
    }

    /// All nodes.
    pub fn nodes(&self) -> Vec<NodeName> {
        self.regions()
            .iter()
            .flat_map(|region| self.nodes_of(region))
            .collect()
    }

    /// A node's folder and process.
    pub fn node(&self, node: &NodeName) -> NodeFiles {
        NodeFiles {
            folder: self.folder.join(&node.region).join(format!("node-{}", node.id)),
        }
    }

    /// A node's port.
    pub fn port(&self, node: &NodeName, endpoint: Endpoint) -> u16 {
        let region = self
            .plan
            .region_order
            .iter()
            .position(|r| *r == node.region)
            .unwrap_or(0);
        let region = u16::try_from(region).unwrap_or(0);
        let mut id = u16::try_from(node.id).unwrap_or(0);
        // Wrap high node ids around, so that a replacement node reuses its region's ports instead of the next
        // region's.
        if self.plan.region_order.len() > 1 {
            id %= PORTS_PER_REGION / PORTS_PER_NODE;
        }
        self.plan.port_base + region * PORTS_PER_REGION + id * PORTS_PER_NODE + endpoint as u16
    }

    /// Returns the URL of a node's listener.
    pub fn address(&self, node: &NodeName, endpoint: Endpoint) -> String {
        let port = self.port(node, endpoint);
        match endpoint {
            Endpoint::Http if self.plan.http_tls => format!("https://localhost:{port}"),
            Endpoint::Metrics | Endpoint::Http => format!("http://127.0.0.1:{port}"),
            Endpoint::Client | Endpoint::Admin => format!("https://localhost:{port}"),
            Endpoint::Raft | Endpoint::Replication => format!("https://127.0.0.1:{port}"),
        }
    }

    /// Sets the environment variables for future starts of a node.
    pub fn set_environment(&mut self, node: &NodeName, variables: Vec<(String, String)>) {
        self.environment.insert(node.clone(), variables);
    }

    /// The variables that [`Cluster::set_environment`] has set for a node.
    pub fn environment(&self, node: &NodeName) -> &[(String, String)] {
        self.environment.get(node).map(Vec::as_slice).unwrap_or_default()
    }

    /// Starts a node unless it is running.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn start(&self, node: &NodeName) -> anyhow::Result<()> {
        let files = self.node(node);
        if files.running().is_none() {
            files
                .start(&self.binaries.kmsd, self.environment(node))
                .with_context(|| format!("node {node}"))?;
        }
        self.write_endpoints()
    }

    /// Starts every node.
    ///
    /// # Errors
    /// When a process cannot be started.
    pub fn start_all(&self) -> anyhow::Result<()> {
        self.nodes().iter().try_for_each(|node| self.start(node))
    }

    /// Sends SIGKILL to a node and waits until it has exited.
    ///
    /// # Errors
    /// If the signal cannot be sent or the process does not exit.
    pub fn kill(&self, node: &NodeName) -> anyhow::Result<()> {
        self.kill_all(std::slice::from_ref(node))
    }

    /// Sends SIGKILL to several nodes at once and waits until they have exited.
    ///
    /// # Errors
    /// As [`Cluster::kill`].
    pub fn kill_all(&self, nodes: &[NodeName]) -> anyhow::Result<()> {
        nodes
            .iter()
            .try_for_each(|node| self.node(node).signal(Signal::SIGKILL))?;
        nodes
            .iter()
            .try_for_each(|node| self.node(node).wait_gone(STOP_WITHIN))?;
        self.write_endpoints()
    }

    /// Sends SIGTERM to a node and waits until it has transferred leadership and exited.
    ///
    /// # Errors
    /// If it does not exit in time.
    pub fn stop(&self, node: &NodeName) -> anyhow::Result<()> {
        self.node(node).signal(Signal::SIGTERM)?;
        self.node(node).wait_gone(STOP_WITHIN)?;
        self.write_endpoints()
    }

    /// Sends SIGTERM to every node, then SIGKILL to those that do not exit in time.
    ///
    /// # Errors
    /// If a process survives SIGKILL.
    pub fn stop_all(&self) -> anyhow::Result<()> {
        for node in self.nodes() {
            self.node(&node).signal(Signal::SIGTERM)?;
        }
        for node in self.nodes() {
            if self.node(&node).wait_gone(STOP_WITHIN).is_err() {
                self.kill(&node)?;
            }
        }
        self.write_endpoints()
    }

    /// Adds a node with the next id to the plan and creates its files. It does not start the node.
    ///
    /// # Errors
    /// If the region is unknown or a file cannot be written.
    pub fn plan_node(&mut self, region: &str) -> anyhow::Result<NodeName> {
        let ids = self
            .plan
            .regions
            .get_mut(region)
            .with_context(|| format!("there is no region {region}"))?;
        let id = ids.last().copied().unwrap_or(0) + 1;
        ids.insert(id);
        let node = NodeName::new(region, id);
        self.create_node_files(&node)?;
        self.save_plan()?;
        self.write_kmsctl_config()?;
        Ok(node)
    }

    /// Removes a node from the plan, but keeps its files.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn forget_node(&mut self, node: &NodeName) -> anyhow::Result<()> {
        if let Some(ids) = self.plan.regions.get_mut(&node.region) {
            ids.remove(&node.id);
        }
        self.save_plan()?;
        self.write_kmsctl_config()?;
        self.write_endpoints()
    }

    /// Runs `kmsctl` with the cluster's configuration and returns its standard output.
    ///
    /// # Errors
    /// If it fails. The error includes its arguments and its standard error.
    pub fn kmsctl(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let output = Command::new(&self.binaries.kmsctl)
            .arg("--config")
            .arg(self.kmsctl_config())
            .args(arguments)
            .output()
            .with_context(|| format!("cannot run {}", self.binaries.kmsctl.display()))?;
        if !output.status.success() {
            let errors = String::from_utf8_lossy(&output.stderr);
            anyhow::bail!(
                "kmsctl {} failed ({}): {errors}",
                arguments.join(" "),
                output.status
            );
        }
        Ok(String::from_utf8(output.stdout)?)
    }

    /// `DIR/kmsctl.toml`.
    pub fn kmsctl_config(&self) -> PathBuf {
        self.folder.join("kmsctl.toml")
    }

    /// Certificate of the account's administrator.
    pub fn caller_files(&self) -> CertificateFiles {
        CertificateFiles::in_folder(&self.folder.join("callers"), "administrator")
    }

    /// Certificate of the operator.
    pub fn operator_files(&self) -> CertificateFiles {
        CertificateFiles::in_folder(&self.folder.join("callers"), "operator")
    }

    /// Certificates of a node's listener: `client`, `admin`, `raft` or `replication`.
    pub fn listener_files(&self, node: &NodeName, listener: &str) -> CertificateFiles {
        CertificateFiles::in_folder(&self.node(node).folder.join("tls"), listener)
    }

    /// The CA of callers and of client listeners.
    pub fn client_ca(&self) -> PathBuf {
        self.folder.join("ca/client-ca.pem")
    }

    /// The CA of operators and of admin listeners.
    pub fn admin_ca(&self) -> PathBuf {
        self.folder.join("ca/admin-ca.pem")
    }

    /// The CA of a region's `raft` or `replication` listeners.
    pub fn region_ca(&self, region: &str, purpose: &str) -> PathBuf {
        self.folder.join(format!("ca/{region}-{purpose}-ca.pem"))
    }

    /// Opens one of the cluster's CAs, to issue further certificates.
    ///
    /// # Errors
    /// If its files cannot be read.
    pub fn authority(&self, name: &str) -> anyhow::Result<Authority> {
        let mark = if self.plan.mode == "production" {
            "Concord KMS"
        } else {
            DEVELOPMENT_MARK
        };
        Authority::open_or_create(&self.folder.join("ca"), name, mark)
    }

    fn save_plan(&self) -> anyhow::Result<()> {
        write_private(
            &self.folder.join("cluster.json"),
            &serde_json::to_vec_pretty(&self.plan)?,
        )
    }

    /// Reissues all certificates once they have less than a third of their lifetime left. Running nodes
    /// reload them.
    fn renew_certificates(&self) -> anyhow::Result<()> {
        let end = certificates::expiry(&self.caller_files().certificate);
        if end.is_some_and(|end| end > SystemTime::now() + VALID_FOR / 3) {
            return Ok(());
        }
        for node in self.nodes() {
            self.issue_listeners(&node)?;
        }
        // Issued last, because the caller certificate's expiry stands for that of all certificates.
        self.issue_caller_certificates()
    }

    fn issue_caller_certificates(&self) -> anyhow::Result<()> {
        let cluster = &self.plan.cluster;
        let folder = self.folder.join("callers");
        let issue = |authority: &str, name: &str, uri: String| -> anyhow::Result<()> {
            let subject = Subject {
                dns: "localhost",
                uri,
                valid_for: VALID_FOR,
            };
            self.authority(authority)?.issue(&folder, name, &subject)?;
            Ok(())
        };
        issue(
            "client",
            "administrator",
            format!(
                "spiffe://{cluster}/account/{}/user/administrator",
                self.plan.account
            ),
        )?;
        issue(
            "admin",
            "operator",
            format!("spiffe://{cluster}/operator/operator"),
        )
    }

    fn generate_root_key(&self, region: &str) -> anyhow::Result<()> {
        let path = self.folder.join(region).join("root.key");
        if path.exists() {
            return Ok(());
        }
        generate_root_key(&self.binaries.kmsd, &path, self.plan.mode != "production")
    }

    fn create_node_files(&self, node: &NodeName) -> anyhow::Result<()> {
        self.issue_listeners(node)?;
        write_private(&self.node(node).config(), self.node_config(node).as_bytes())
    }

    fn issue_listeners(&self, node: &NodeName) -> anyhow::Result<()> {
        let tls = self.node(node).folder.join("tls");
        private_folder(&tls)?;

        let cluster = &self.plan.cluster;
        let region = &node.region;
        let id = node.id;
        let uri = || format!("spiffe://{cluster}/region/{region}/node/{id}");
        let raft_dns = format!("node-{id}.{region}.{cluster}.concord.internal");
        let replication_dns = format!("{region}.{cluster}.concord.internal");
        let listeners = [
            ("client", "client".to_owned(), "localhost"),
            ("admin", "admin".to_owned(), "localhost"),
            ("raft", format!("{region}-raft"), raft_dns.as_str()),
            (
                "replication",
                format!("{region}-replication"),
                replication_dns.as_str(),
            ),
        ];

        for (listener, authority, dns) in listeners {
            let subject = Subject {
                dns,
                uri: uri(),
                valid_for: VALID_FOR,
            };
            self.authority(&authority)?.issue(&tls, listener, &subject)?;
        }
        self.write_replication_bundle(&tls)
    }

    /// Writes the bundle of all regions' replication CAs. Each pinned identity names the only CA that is
    /// accepted for that region.
    fn write_replication_bundle(&self, tls: &Path) -> anyhow::Result<()> {
        let mut bundle = String::new();
        for region in self.regions() {
            let authority = self.authority(&format!("{region}-replication"))?;
            bundle.push_str(&std::fs::read_to_string(authority.certificate())?);
        }
        write_public(&tls.join("replication-regions-ca.pem"), bundle.as_bytes())
    }
}
