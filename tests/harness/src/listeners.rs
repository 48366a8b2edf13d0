//! A node's gRPC listeners.

use crate::cluster::{Cluster, Endpoint};
use crate::names::NodeName;
use std::path::PathBuf;

/// A node's listener, with the CA and name that verify its server certificate.
pub struct Listener {
    pub endpoint: Endpoint,
    pub server_ca: PathBuf,
    pub server_name: String,
}

pub fn listeners(cluster: &Cluster, node: &NodeName) -> Vec<Listener> {
    let (region, name) = (&node.region, &cluster.plan().cluster);
    let listener = |endpoint, server_ca, server_name: &str| Listener {
        endpoint,
        server_ca,
        server_name: server_name.to_owned(),
    };
    vec![
        listener(Endpoint::Client, cluster.client_ca(), "localhost"),
        listener(Endpoint::Admin, cluster.admin_ca(), "localhost"),
        listener(
            Endpoint::Raft,
            cluster.region_ca(region, "raft"),
            &format!("node-{}.{region}.{name}.concord.internal", node.id),
        ),
        listener(
            Endpoint::Replication,
            cluster.region_ca(region, "replication"),
            &format!("{region}.{name}.concord.internal"),
        ),
    ]
}
