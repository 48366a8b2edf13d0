//! The current list of nodes for `traffic` and `watch`. Only the fault injector updates it, when it replaces
//! a node.

use crate::chaos::history::Name;
use kms_harness::client::{Admin, Kms};
use kms_harness::cluster::Cluster;
use kms_harness::health::Probe;
use kms_harness::names::NodeName;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::watch;

/// The clients for one node.
#[derive(Debug, Clone)]
pub struct Node {
    /// The node's name.
    pub name: NodeName,
    /// Public API.
    pub kms: Kms,
    /// Admin API.
    pub admin: Admin,
    /// `/readyz`.
    pub probe: Probe,
    /// The port of the KMIP listener.
    pub kmip_port: u16,
    /// The port of the AWS API.
    pub http_port: u16,
}

type Lists = Arc<BTreeMap<Name, Vec<Node>>>;

/// Publishes the nodes of all regions.
#[derive(Debug, Clone, Default)]
pub struct Publisher {
    sender: watch::Sender<Lists>,
}

/// Reads the most recently published list.
#[derive(Debug, Clone)]
pub struct Roster {
    receiver: watch::Receiver<Lists>,
}

/// Creates a roster of all the cluster's nodes, whether or not they are running.
///
/// # Errors
/// Fails if the certificates cannot be read.
pub fn roster(cluster: &Cluster) -> anyhow::Result<(Publisher, Roster)> {
    let (sender, receiver) = watch::channel(lists(cluster)?);
    Ok((Publisher { sender }, Roster { receiver }))
}

impl Publisher {
    /// Publishes the cluster's current nodes.
    ///
    /// # Errors
    /// Fails if the certificates cannot be read.
    pub fn publish(&self, cluster: &Cluster) -> anyhow::Result<()> {
        self.sender.send_replace(lists(cluster)?);
        Ok(())
    }
}

impl Roster {
    /// A region's nodes.
    pub fn nodes(&self, region: &str) -> Vec<Node> {
        self.receiver.borrow().get(region).cloned().unwrap_or_default()
    }

    /// The regions.
    pub fn regions(&self) -> Vec<Name> {
        self.receiver.borrow().keys().cloned().collect()
    }
}

fn lists(cluster: &Cluster) -> anyhow::Result<Lists> {
    let mut lists = BTreeMap::new();
    for region in cluster.regions() {
        let nodes: anyhow::Result<Vec<Node>> = cluster
            .nodes_of(region)
            .into_iter()
            .map(|name| {
                Ok(Node {
                    kms: cluster.kms(&name)?,
                    admin: cluster.admin(&name)?,
                    probe: Probe::of(cluster, &name),
                    kmip_port: kms_harness::kmip::port(cluster, &name),
                    http_port: cluster.port(&name, kms_harness::cluster::Endpoint::Http),
                    name,
                })
            })
            .collect();
        lists.insert(Name::from(region.as_str()), nodes?);
    }
    Ok(Arc::new(lists))
}
