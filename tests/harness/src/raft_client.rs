//! Calls a Raft listener as one of the cluster's nodes, with that node's certificate.

use crate::client::Credentials;
use crate::cluster::{Cluster, Endpoint};
use crate::names::NodeName;
use anyhow::Context;
use kms_proto::admin::v1::RegionStatusResponse;
use kms_proto::internal::raft::v1::CallHeader;
use kms_proto::internal::raft::v1::raft_internal_client::RaftInternalClient;
use tonic::transport::Channel;

/// The node, store id and boot count that the test presents to peers.
pub struct RaftCaller<'a> {
    pub cluster: &'a Cluster,
    pub node: &'a NodeName,
    /// 16 bytes.
    pub store_id: Vec<u8>,
    pub boot_count: u64,
}

impl RaftCaller<'_> {
    /// Builds the header of a call to a peer.
    pub fn header(&self, to: &NodeName) -> CallHeader {
        CallHeader {
            cluster_id: self.cluster.plan().cluster.clone(),
            region: self.node.region.clone(),
            node_id: self.node.id,
            store_id: self.store_id.clone().into(),
            boot_count: self.boot_count,
            boot_nonce: vec![9; 16].into(),
            target_node_id: to.id,
            generation: 0,
        }
    }

    /// Returns a client of a peer's Raft listener.
    pub fn raft(&self, to: &NodeName) -> anyhow::Result<RaftInternalClient<Channel>> {
        let files = self.cluster.listener_files(self.node, "raft");
        let server_ca = self.cluster.region_ca(&to.region, "raft");
        let cluster = &self.cluster.plan().cluster;
        let server_name = format!("node-{}.{}.{cluster}.concord.internal", to.id, to.region);
        let credentials = Credentials {
            identity: Some((&files.certificate, &files.key)),
            server_ca: &server_ca,
            server_name: &server_name,
        };
        Ok(RaftInternalClient::new(
            credentials.lazy_channel(&self.cluster.address(to, Endpoint::Raft))?,
        ))
    }
}

/// Decodes the hexadecimal store id in a node's status.
pub fn store_id_of(status: &RegionStatusResponse) -> anyhow::Result<Vec<u8>> {
    let text = &status.store_id;
    let digits = |i| text.get(i..i + 2).context("a store id is hexadecimal");
    let bytes: Vec<u8> = (0..text.len())
        .step_by(2)
        .map(|i| Ok(u8::from_str_radix(digits(i)?, 16)?))
        .collect::<anyhow::Result<_>>()?;
    anyhow::ensure!(bytes.len() == 16, "{text} is not a store id");
    Ok(bytes)
}
