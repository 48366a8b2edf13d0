//! `kmsd dev --kmip-listen`: the nodes' KMIP listeners, and one client.

use super::forwarder::Forwarder;
use crate::certificates::{Subject, VALID_FOR};
use crate::cluster::{Cluster, Endpoint};
use crate::console::without_tables;
use crate::files::{read_text, write_private};
use crate::forming::READY_WITHIN;
use crate::names::NodeName;
use crate::wait::until;
use anyhow::Context;
use kms_proto::admin::v1::{AddKmipClientRequest, DescribeReplicationRequest};
use std::net::SocketAddr;
use std::path::Path;

const SCOPE: &str = "dev";

pub(super) fn port(cluster: &Cluster, node: &NodeName) -> u16 {
    cluster.port(node, Endpoint::Http) + 1
}

/// Writes `[kmip]` into every node's configuration. Without an address, it removes that of an earlier run.
pub(super) fn configure(cluster: &Cluster, address: Option<SocketAddr>) -> anyhow::Result<()> {
    for node in cluster.nodes() {
        let files = cluster.node(&node);
        let mut config = without_tables(&read_text(&files.config())?, &["[kmip]"]);
        if let Some(address) = address {
            let authority = cluster.authority("kmip")?;
            let subject = Subject {
                dns: "localhost",
                uri: format!(
                    "spiffe://{}/region/{}/node/{}",
                    cluster.plan().cluster,
                    node.region,
                    node.id
                ),
                valid_for: VALID_FOR,
            };
            authority.issue_with_aliases(
                &files.folder.join("tls"),
                "kmip",
                &subject,
                &[address.ip().to_string()],
            )?;
            config += &format!(
                "\n[kmip]\nlisten = \"127.0.0.1:{}\"\ncertificate = \"tls/kmip.pem\"\n\
                 key = \"tls/kmip-key.pem\"\nca = {}\n",
                port(cluster, &node),
                serde_json::to_string(authority.certificate())?
            );
        }
        write_private(&files.config(), config.as_bytes())?;
    }
    Ok(())
}

/// Creates the client if KMIP is enabled, and returns the banner's lines about it.
pub(super) async fn add_client(cluster: &Cluster, forwarder: &Forwarder) -> anyhow::Result<String> {
    let Some(address) = forwarder.address(0) else {
        return Ok(String::new());
    };
    let home = cluster
        .nodes()
        .into_iter()
        .next()
        .context("the cluster has no node")?;
    let uri = until("the KMIP client's user", READY_WITHIN, || async {
        let request = AddKmipClientRequest {
            account_id: cluster.plan().account.clone(),
            scope: SCOPE.to_owned(),
            user_name: "kmip-dev".to_owned(),
        };
        Ok(cluster
            .admin(&home)?
            .add_kmip_client(request)
            .await?
            .into_inner()
            .uri)
    })
    .await?;
    until("that user to reach every region", READY_WITHIN, || async {
        let request = DescribeReplicationRequest::default();
        let peers = cluster
            .admin(&home)?
            .describe_replication(request)
            .await?
            .into_inner()
            .peers;
        anyhow::ensure!(peers.iter().all(|peer| peer.outbox_depth == 0), "{peers:?}");
        Ok(())
    })
    .await?;
    let subject = Subject {
        dns: "client.invalid",
        uri,
        valid_for: VALID_FOR,
    };
    let authority = cluster.authority("kmip")?;
    let files = authority.issue(&cluster.folder().join("kmip"), "kmip", &subject)?;

    let mut text = format!("KMIP, in the scope {SCOPE}:\n");
    for (region, address) in cluster
        .regions()
        .iter()
        .zip((0..).map_while(|index| forwarder.address(index)))
    {
        text += &format!("  {region:<16} {address}\n");
    }
    text += &format!(
        "export KMIP_HOST={} KMIP_PORT={}\nexport KMIP_CA={}\nexport KMIP_CERT={}\nexport KMIP_KEY={}\n\n",
        address.ip(),
        address.port(),
        quoted(authority.certificate()),
        quoted(&files.certificate),
        quoted(&files.key)
    );
    Ok(text)
}

fn quoted(path: &Path) -> String {
    format!("'{}'", path.display().to_string().replace('\'', r"'\''"))
}
