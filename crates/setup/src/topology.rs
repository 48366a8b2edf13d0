//! The topology file, which lists the regions, nodes and operators of an installation.

mod defaults;
mod endpoints;
mod failover;
mod kubernetes;
mod listen;
mod settings;
mod storage;
mod validate;
mod witnesses;

#[cfg(test)]
mod tests;

pub(crate) use endpoints::{Balancer, Endpoint};
pub use kubernetes::{Kubernetes, Pod};
pub(crate) use settings::merge;

use crate::files::read_text;
use anyhow::Context;
use kms_text::stamp::Sections;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::Ipv6Addr;
use std::path::Path;

/// The base port of a node whose address has no port.
const PORT_BASE: u16 = 7_100;

/// The standard port of KMIP.
const KMIP_PORT: u16 = 5_696;

/// The highest base port that leaves a port for every listener but the optional ones.
const PORT_BASE_MAX: u16 = u16::MAX - Listener::Http as u16;

/// The role that may make every admin call, as certificates name it.
pub(crate) const OPERATOR: &str = "operator";

/// A valid topology that describes every field. The help prints it.
pub const EXAMPLE: &str = r#"cluster = "prod"                # Name of the installation: 1 to 63 of a-z, 0-9 and hyphen
account = "111122223333"        # Id of the first account: 12 digits
operators = ["alice", "bob"]    # Each operator gets certificates and a kmsctl.toml
viewers = []                    # Optional: people who may only read the status
auditors = []                   # Optional: viewers who may also read the audit trail
approvals = false               # Optional: true makes dangerous calls need a second operator
kmip = false                    # Optional: true serves KMIP on port 5696, or on PORT+8 if PORT is not 7100
kmip_rsa = false                # Optional: true gives the KMIP listeners RSA keys, which some appliances need
home_region = "us-east-1"       # Optional: manages the first account [default: first site by name]
mode = "production"             # Optional: "development" listens on loopback only [default: production]
data_dir = "/var/lib/concord"   # Optional: each node's data folder [default: /var/lib/concord]
# listen = "host"               # Optional: the nodes' IP address, or "host" for each one's HOST [default: all]
valid_days = 365                # Optional: lifetime of certificates [default: 365]

[backup]                        # Required in a new production installation; `backup = false` above declines
folder = "/mnt/backups"         # The leader of each region writes here, so every node needs it
every_h = 24                    # Optional: hours between backups [default: 24]
keep = 7                        # Optional: backups kept per region [default: 7]
required = true                 # Optional: new keys wait for the backup [default: true in new production installations]
create_folder = false           # Optional: false fails while the folder is missing [default: false there, or if required]

[audit]                         # Required in a new production installation
archive = "/mnt/audit"          # The nodes copy their audit records to this folder or s3://BUCKET/PREFIX; false declines

[seal]                          # Required in a new production installation: what protects each site's root key
provider = "file"               # Setup writes a plain root.key for each node. For other seals, see below

# [object_store]                # Optional: the S3 server, as in kmsd.toml. With it, [backup] can have
# region = "us-east-1"          # url = "s3://BUCKET/PREFIX" instead of folder and create_folder
# endpoint = "https://s3.example.com"
# credentials_file = "/etc/concord/s3-credentials"

# [endpoints.us-east-1]         # Optional: the host name that a region's nodes share
# host = "kms.us.example.com"
# port = 7106                   # Optional: for AWS clients and the console [default: 7106]
# grpc_port = 7101              # Optional: HAProxy's port for gRPC callers [default: 7101]
# kmip_port = 5696              # Optional: for KMIP clients, with kmip = true [default: 5696]
# bind = "0.0.0.0"              # Optional: the address on which HAProxy listens [default: all]
# machines = ["lb.example.com"] # Optional: where the Ansible playbook installs HAProxy [default: host]
# [balancer]                    # Optional: writes REGION/haproxy.cfg for each endpoint
# networks = ["10.0.9.0/28"]    # Connections from these networks must use the PROXY protocol
# source = "10.0.9.1"           # Optional: the address from which HAProxy connects
# [stand_in]                    # Optional: these regions serve each other's endpoints during an outage
# regions = ["us-east-1", "eu-west-1"]
# protected_accounts = ["*"]    # Optional: whose ordinary keys get copies there [default: "*", or all, in new installations]
# retired = []                  # Optional: those of the regions that have no site any more, but keep their callers
# guest_sessions = false        # Optional: true makes them accept each other's sessions
# forward_plaintexts = false    # Optional: true forwards the calls that a stand-in cannot serve
# [failover]                    # Optional, and recommended with three regions or more: fail over and back automatically
# automatic_after_s = 300       # How long a site must be down first: at least 30

# [settings]                    # Optional: your own settings for every kmsd.toml
# log.format = "json"
# [region_settings.us-east-1]   # Optional: the same for one region
# audit.keep_days = 400
# [node_settings.us-east-1.1]   # Optional: the same for one node
# log.filter = "debug"

# [seal.hsm]                    # Instead of [seal] above: the [seal] section of every kmsd.toml. `kmsd seal init` then
# provider = "pkcs11"           # creates the root key on a node, and setup writes no root key file
# module = "/usr/lib/vendor/libpkcs11.so"
# token_label = "concord"
# pin_file = "/etc/concord/hsm.pin"
# [region_seal.us-east-1]       # Optional: replaces the whole [seal] section in one region
# provider = "shamir"

[regions.us-east-1]             # One section per region, with NODE_ID = "HOST" or "HOST:PORT"
1 = "kms-1.example.com"         # HOST is a DNS name, an IPv4 address or an [IPv6] address
2 = "kms-2.example.com"         # PORT is a base: the node listens on PORT+1 to PORT+6 [default: 7100]
3 = "kms-3.example.com:7100"
# witness = false               # Optional: whether the region only votes, and holds no keys
"#;

/// The sections of a region that runs on Kubernetes, with every field. The help prints them.
pub const KUBERNETES_EXAMPLE: &str = r#"[regions.eu-west-1]               # NODE_ID = "POD", where POD is the Helm release's name and a number from 0
1 = "kms-eu-0"
2 = "kms-eu-1"
3 = "kms-eu-2"

[kubernetes.eu-west-1]
namespace = "concord"
cluster_domain = "cluster.local"  # Optional [default: cluster.local]
client_host = "kms.example.com"   # Optional: the name at which callers outside the cluster reach the region
port_forward = 17100              # Optional: operators use local ports from here up, not the pods' DNS names
"#;

/// The contents of a topology file.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Topology {
    /// The hashes of the file's sections, by which a later change is noticed.
    #[serde(skip)]
    pub(crate) sections: Sections,
    /// The name of the installation: 1 to 63 characters of a-z, 0-9 and hyphen.
    pub cluster: String,
    /// The id of the first account, 12 digits. Without approvals, operators get caller certificates for it.
    pub account: String,
    /// The names of the operators.
    pub operators: Vec<String>,
    /// The names of the people who may only read the status.
    #[serde(default)]
    viewers: Vec<String>,
    /// The names of the people who may also read the audit trail.
    #[serde(default)]
    auditors: Vec<String>,
    /// Whether dangerous admin calls need a second operator's approval.
    #[serde(default)]
    pub approvals: bool,
    /// Whether the nodes serve KMIP.
    #[serde(default)]
    pub(crate) kmip: bool,
    /// Whether the KMIP listeners have RSA keys.
    #[serde(default)]
    pub(crate) kmip_rsa: bool,
    /// See [`Topology::home_region`].
    home_region: Option<String>,
    /// The data folder of every node. A relative path starts at the node's `kmsd.toml`.
    #[serde(default = "default_data_dir")]
    pub data_dir: String,
    /// `production` or `development`.
    #[serde(default = "default_mode")]
    pub mode: String,
    /// See [`Topology::listen_address`].
    listen: Option<listen::Listen>,
    /// The lifetime of node and operator certificates, in days. Development mode allows less than one.
    #[serde(default = "default_valid_days")]
    pub valid_days: f64,
    /// Scheduled backups, if any.
    #[serde(default, deserialize_with = "storage::section_or_false")]
    pub backup: Option<Backup>,
    /// Whether the file has `backup = false`.
    #[serde(skip)]
    declines_backups: bool,
    /// The `[object_store]` section of every node, if any.
    pub object_store: Option<toml::Table>,
    /// See [`Topology::audit_section`]. It sets only `archive`.
    audit: Option<toml::Table>,
    /// See [`Topology::seal_section`].
    seal: Option<toml::Table>,
    /// The `[seal]` sections of individual regions.
    #[serde(default)]
    region_seal: BTreeMap<String, toml::Table>,
    /// The shared host names, by region.
    #[serde(default)]
    pub(crate) endpoints: BTreeMap<String, Endpoint>,
    /// The load balancers behind those names, if they use the PROXY protocol.
    pub(crate) balancer: Option<Balancer>,
    /// The regions that stand in for each other, if any.
    stand_in: Option<endpoints::StandIn>,
    /// Automatic failover, if any.
    failover: Option<failover::Failover>,
    /// The operator's own settings for every `kmsd.toml`. Even if empty, they let setup update the unedited files
    /// of an earlier release.
    pub(crate) settings: Option<toml::Table>,
    /// Settings that override those, by region.
    #[serde(default)]
    region_settings: BTreeMap<String, toml::Table>,
    /// Settings that override both, by region and then by node id.
    #[serde(default)]
    node_settings: BTreeMap<String, BTreeMap<String, toml::Table>>,
    /// The regions that run on Kubernetes.
    #[serde(default)]
    pub kubernetes: BTreeMap<String, Kubernetes>,
    /// The regions by name.
    pub regions: BTreeMap<String, RegionSection>,
}

/// A `[regions.NAME]` section.
#[derive(Debug, Deserialize)]
pub struct RegionSection {
    /// Whether the region only votes.
    #[serde(default)]
    witness: bool,
    /// Each node's `HOST`, `HOST:PORT` or pod, by node id.
    #[serde(flatten)]
    pub nodes: BTreeMap<String, String>,
}

/// The `[backup]` section, which is copied into every node's configuration. `kmsd` supplies the defaults.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Backup {
    folder: Option<String>,
    url: Option<String>,
    every_h: Option<u32>,
    keep: Option<u32>,
    rehearse_every_s: Option<u32>,
    create_folder: Option<bool>,
    /// The declared value of [`Backup::is_required`], which the regions store in their state.
    #[serde(skip_serializing)]
    pub required: Option<bool>,
    #[serde(skip)]
    is_required_by_default: bool,
}

/// Whether a `[seal]` section has `provider = "file"` without a path, which chooses the root key file that setup generates.
fn is_generated_file(section: &toml::Table) -> bool {
    !section.contains_key("path") && section.get("provider").and_then(toml::Value::as_str) == Some("file")
}

fn default_data_dir() -> String {
    "/var/lib/concord".to_owned()
}

fn default_mode() -> String {
    "production".to_owned()
}

const fn default_valid_days() -> f64 {
    365.0
}

/// A node of the topology.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// The node's region.
    pub region: String,
    /// The node's id within its region.
    pub id: u64,
    /// The DNS name or IP address at which clients and other nodes reach it, without brackets.
    pub host: String,
    /// The base port. The listeners use the ports above it.
    pub port_base: u16,
    /// The node's pod, if its region runs on Kubernetes.
    pub pod: Option<Pod>,
}

/// A listener of a node. The discriminant is its offset from the base port.
#[derive(Debug, Clone, Copy)]
pub enum Listener {
    /// The public gRPC API.
    Client = 1,
    /// The operators' gRPC API.
    Admin = 2,
    /// Nodes of the same region.
    Raft = 3,
    /// Nodes of other regions.
    Replication = 4,
    /// Prometheus metrics.
    Metrics = 5,
    /// AWS clients.
    Http = 6,
    /// Health checks. On machines, only nodes that serve a shared host name have this listener.
    Probes = 7,
    /// KMIP clients. With the default base port, it uses the standard port instead.
    Kmip = 8,
}

impl Node {
    fn parse(region: &str, id: u64, address: &str) -> anyhow::Result<Self> {
        let (host, port_base) = match address.rsplit_once(':') {
            Some((host, port)) if !address.ends_with(']') => {
                (host, port.parse().ok().filter(|port| *port <= PORT_BASE_MAX))
            }
            _ => (address, Some(PORT_BASE)),
        };
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-.".contains(&byte);
        anyhow::ensure!(
            parse_ipv6(host).is_some() || (!host.is_empty() && host.bytes().all(is_allowed)),
            "the address {address:?} of node {id} in {region} must be HOST or HOST:PORT, where HOST is a DNS \
             name, an IPv4 address, or an IPv6 address in brackets such as [2001:db8::1]"
        );
        let port_base = port_base.with_context(|| {
            format!(
                "the port in {address:?} (node {id} in {region}) must be a number up to {PORT_BASE_MAX}, \
                 because the node listens on the six ports above it"
            )
        })?;
        Ok(Self {
            region: region.to_owned(),
            id,
            host: without_brackets(host),
            port_base,
            pod: None,
        })
    }

    /// Returns the `HOST:PORT` of a listener.
    pub fn address(&self, listener: Listener) -> String {
        host_and_port(&self.host, self.port(listener))
    }

    /// Returns the `https://HOST:PORT` at which operators reach a listener.
    pub fn url(&self, listener: Listener) -> String {
        let host = self.forwarded_base().map_or(self.host.as_str(), |_| "localhost");
        format!("https://{}", host_and_port(host, self.operator_port(listener)))
    }

    /// Returns the port of [`Self::url`].
    pub(crate) fn operator_port(&self, listener: Listener) -> u16 {
        let base = self.forwarded_base().unwrap_or(self.port_base);
        base.saturating_add(listener as u16)
    }

    fn forwarded_base(&self) -> Option<u16> {
        self.pod.as_ref()?.forwarded_base
    }

    /// Returns the port of a listener.
    pub const fn port(&self, listener: Listener) -> u16 {
        match listener {
            Listener::Kmip if self.port_base == PORT_BASE => KMIP_PORT,
            _ => self.port_base.saturating_add(listener as u16),
        }
    }
}

/// Parses an IPv6 address in brackets. Without them, its last group could be mistaken for a port.
fn parse_ipv6(host: &str) -> Option<Ipv6Addr> {
    host.strip_prefix('[')?.strip_suffix(']')?.parse().ok()
}

/// Returns a host as certificates name it. An IPv6 address gets its canonical form, for comparisons.
fn without_brackets(host: &str) -> String {
    parse_ipv6(host).map_or_else(|| host.to_owned(), |address| address.to_canonical().to_string())
}

pub(crate) fn host_and_port(host: &str, port: u16) -> String {
    match host.parse::<Ipv6Addr>() {
        Ok(address) => format!("[{address}]:{port}"),
        Err(_) => format!("{host}:{port}"),
    }
}

impl std::fmt::Display for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "node {} in {}", self.id, self.region)
    }
}

impl Topology {
    /// Reads and validates a topology file.
    ///
    /// # Errors
    /// If the file is unreadable, is malformed, or describes nodes that cannot run.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        anyhow::ensure!(
            path.exists(),
            "the topology file {} does not exist. Create it from this example:\n\n{EXAMPLE}",
            path.display()
        );
        let text = read_text(path)?;
        let invalid = || format!("{} is invalid", path.display());
        let mut topology: Self = kms_text::parse_toml(&text).with_context(invalid)?;
        topology.sections = Sections::parse(&text).with_context(invalid)?;
        topology.declines_backups =
            topology.backup.is_none() && text.parse::<toml::Table>()?.contains_key("backup");
        topology.validate().with_context(invalid)?;
        Ok(topology)
    }

    /// Returns the region in which the first account is created. It is also the operators' default context.
    pub fn home_region(&self) -> &str {
        let first = self.sites().next();
        self.home_region.as_ref().or(first).map_or("", String::as_str)
    }

    /// Returns whether the file names the home region, whose default changes as regions are added.
    pub const fn declares_home_region(&self) -> bool {
        self.home_region.is_some()
    }

    /// Returns the role and the name of everyone who gets a certificate for the admin API.
    pub fn people(&self) -> Vec<(&'static str, &str)> {
        [
            (OPERATOR, &self.operators),
            ("auditor", &self.auditors),
            ("viewer", &self.viewers),
        ]
        .into_iter()
        .flat_map(|(role, names)| names.iter().map(move |name| (role, name.as_str())))
        .collect()
    }

    /// Returns whether the nodes run in development mode.
    pub fn is_development(&self) -> bool {
        self.mode == "development"
    }

    /// Returns the `[seal]` section of a region's nodes, or `None` if they use a root key file that `kmsctl
    /// setup` generates.
    pub fn seal_section(&self, region: &str) -> Option<&toml::Table> {
        self.chosen_seal(region)
            .filter(|section| !is_generated_file(section))
    }

    /// A witness never gets the shared section, with which it could open the sites' backups.
    fn chosen_seal(&self, region: &str) -> Option<&toml::Table> {
        if self.is_witness(region) {
            return self.region_seal.get(region);
        }
        self.region_seal.get(region).or(self.seal.as_ref())
    }

    /// Returns `seal` and the sections that the topology copies into the configuration of a region's nodes.
    pub(crate) fn shared_sections(&self, seal: Option<toml::Table>) -> anyhow::Result<toml::Table> {
        let sections = [
            ("seal", seal),
            ("object_store", self.object_store.clone()),
            ("audit", self.audit_section().cloned()),
            (
                "backup",
                self.backup.as_ref().map(toml::Table::try_from).transpose()?,
            ),
        ];
        let present = sections
            .into_iter()
            .filter_map(|(name, section)| Some((name.to_owned(), section?.into())));
        Ok(present.collect())
    }

    /// Returns the nodes of a region, ordered by id.
    ///
    /// # Errors
    /// If a node id or an address is malformed. [`Topology::read`] has ruled that out.
    pub fn nodes_of(&self, region: &str) -> anyhow::Result<Vec<Node>> {
        let entries = self
            .regions
            .get(region)
            .into_iter()
            .flat_map(|section| &section.nodes);
        let nodes = entries.map(|(id, place)| {
            let number = id.parse().ok().filter(|id| *id > 0);
            let id =
                number.with_context(|| format!("node id {id:?} in {region} must be a number from 1 up"))?;
            match self.kubernetes.get(region) {
                Some(section) => section.node(region, id, place),
                None => Node::parse(region, id, place),
            }
        });
        let mut nodes = nodes.collect::<anyhow::Result<Vec<_>>>()?;
        nodes.sort_by_key(|node| node.id);
        Ok(nodes)
    }

    /// Like [`Topology::nodes_of`], but on Kubernetes in the order of the pods, which a replacement keeps.
    pub(crate) fn nodes_by_pod(&self, region: &str) -> anyhow::Result<Vec<Node>> {
        let mut nodes = self.nodes_of(region)?;
        nodes.sort_by_key(|node| node.pod.as_ref().map(|pod| pod.ordinal));
        Ok(nodes)
    }

    /// Reconstructs a node that the topology no longer lists from its Raft address. Returns `None` if no
    /// topology could have given it that address.
    pub fn former_node(&self, region: &str, id: u64, raft_address: &str) -> Option<Node> {
        if let Some(section) = self.kubernetes.get(region) {
            return section.node(region, id, raft_address.split_once('.')?.0).ok();
        }
        let (host, port) = raft_address.rsplit_once(':')?;
        let port_base = port.parse::<u16>().ok()?.checked_sub(Listener::Raft as u16)?;
        Node::parse(region, id, &format!("{host}:{port_base}")).ok()
    }

    /// Returns all nodes, ordered by region and id.
    ///
    /// # Errors
    /// As [`Topology::nodes_of`].
    pub fn nodes(&self) -> anyhow::Result<Vec<Node>> {
        let regions = self.regions.keys().map(|region| self.nodes_of(region));
        Ok(regions.collect::<anyhow::Result<Vec<_>>>()?.concat())
    }
}
