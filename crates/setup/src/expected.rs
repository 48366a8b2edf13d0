//! What the nodes should report once a topology is in force.
//!
//! Setup gives every person a copy for `kmsctl status`, so it contains no secret. The copy is a file of its
//! own, because `kmsctl.toml` allows no unknown fields.

use crate::files::read_toml;
use crate::haproxy::balancer_file;
use crate::seals::RegionSeals;
use crate::topology::{Backup, Listener, Topology};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;

/// The name of the file beside `kmsctl.toml`.
pub const FILE: &str = "expected.toml";

/// The expected state of an installation.
#[derive(Debug, Default, Clone, PartialEq, Eq, Deserialize, Serialize)]
pub struct Expected {
    /// A number that grows whenever any other field changes.
    pub revision: u64,
    /// The name of the installation.
    pub cluster: String,
    /// Whether every node must require approvals.
    pub approvals: bool,
    /// The revision of each `haproxy.cfg`, by the region whose callers it serves. That region may be retired.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub balancers: BTreeMap<String, String>,
    /// The regions, ordered by name.
    pub regions: Vec<ExpectedRegion>,
}

/// The expected state of a region.
#[derive(Debug, Default, Clone, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct ExpectedRegion {
    /// The region's name.
    pub name: String,
    /// Whether the topology's `[backup]` section applies to it.
    pub has_backups: bool,
    /// Whether new keys wait for the backup store. `None` leaves that to the operators.
    pub backup_required: Option<bool>,
    /// Whether setup generates a load balancer for it.
    pub has_balancer: bool,
    /// The shared DNS names for which its nodes need certificates.
    pub shared_names: Vec<String>,
    /// Whether its KMIP listeners need RSA keys.
    pub kmip_rsa: bool,
    /// Its stand-in partners, ordered by name.
    pub partners: Vec<String>,
    /// The accounts whose keys it copies to those partners.
    pub protected_accounts: Vec<String>,
    /// The seals that have left the topology, but keep their settings.
    pub former_seals: Vec<String>,
    /// The declared seals.
    pub seals: Vec<ExpectedSeal>,
    /// The nodes, ordered by id.
    pub nodes: Vec<ExpectedNode>,
}

/// A declared seal.
#[derive(Debug, Default, Clone, PartialEq, Eq, Deserialize, Serialize)]
pub struct ExpectedSeal {
    /// The seal's name.
    pub name: String,
    /// Its provider.
    pub provider: String,
    /// The options of `kmsctl seal add`, each after a space, if only an operator may add the seal.
    pub manual_options: Option<String>,
}

/// The expected state of a node.
#[derive(Debug, Default, Clone, PartialEq, Eq, Deserialize, Serialize)]
pub struct ExpectedNode {
    /// The node's id.
    pub id: u64,
    /// The DNS name or IP address of its machine.
    pub host: String,
    /// The `HOST:PORT` of its Raft listener.
    pub raft_address: String,
    /// The digest of each section of its `kmsd.toml`, if setup has generated that file from this topology.
    pub digests: Option<BTreeMap<String, String>>,
}

impl Expected {
    /// Derives everything but the revision and the digests, which only generating the files yields.
    pub(crate) fn new(topology: &Topology, out: &Path) -> anyhow::Result<Self> {
        let mut regions = Vec::new();
        for name in topology.regions.keys() {
            regions.push(ExpectedRegion::new(topology, out, name)?);
        }

        let mut balancers = BTreeMap::new();
        for name in topology.endpoints.keys() {
            balancers.extend(balancer_file(topology, name)?.map(|file| (name.clone(), file.revision)));
        }

        Ok(Self {
            revision: 0,
            cluster: topology.cluster.clone(),
            approvals: topology.approvals,
            balancers,
            regions,
        })
    }

    /// Reads the copy beside a `kmsctl.toml`, if there is one.
    ///
    /// # Errors
    /// If the copy is unreadable or malformed.
    pub fn read_beside(config: &Path) -> anyhow::Result<Option<Self>> {
        let path = config.with_file_name(FILE);
        path.exists().then(|| read_toml(&path)).transpose()
    }
}

impl ExpectedRegion {
    fn new(topology: &Topology, out: &Path, name: &str) -> anyhow::Result<Self> {
        let seals = RegionSeals::read(topology, out, name)?;
        let declared = seals.declared().map(|(seal, provider)| ExpectedSeal {
            name: seal.to_owned(),
            provider: provider.to_string(),
            manual_options: seals.manual_options(name, seal, provider),
        });
        let declared: Vec<ExpectedSeal> = declared.collect();

        let nodes = topology.nodes_of(name)?.into_iter().map(|node| ExpectedNode {
            id: node.id,
            raft_address: node.address(Listener::Raft),
            host: node.host,
            digests: None,
        });

        let mut partners: Vec<String> = topology
            .stand_ins_of(name)
            .into_iter()
            .map(str::to_owned)
            .collect();
        partners.sort();
        let protected_accounts = if topology.partners_of(name).is_empty() {
            Vec::new()
        } else {
            topology.protected_accounts().to_vec()
        };

        let mut shared_names = topology.shared_hosts_of(name);
        shared_names.retain(|host| host.parse::<IpAddr>().is_err());

        let backup = topology.backup_of(name);
        Ok(Self {
            name: name.to_owned(),
            has_backups: backup.is_some(),
            backup_required: backup.and_then(Backup::is_required),
            has_balancer: topology.balancer.is_some() && topology.endpoints.contains_key(name),
            shared_names,
            kmip_rsa: topology.kmip_rsa && !topology.is_witness(name),
            partners,
            protected_accounts,
            former_seals: seals.retained().map(str::to_owned).collect(),
            seals: declared,
            nodes: nodes.collect(),
        })
    }
}
