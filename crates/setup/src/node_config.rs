//! Generates a node's `kmsd.toml`. Its paths are relative to the node's folder.

use crate::topology::{Listener, Node, Topology, merge};
use crate::witness::restrict;
use std::collections::BTreeMap;
use std::net::IpAddr;

const HEADER: &str = "# Written by `kmsctl setup`. Put your own settings under [settings] in the topology.\n\
                      # docs/reference/configuration.md describes every setting.\n";

/// Returns the configuration of `node`. The listeners in `with_crl` have a revocation list. Without a `seal`
/// section, the node reads `root.key`.
pub(crate) fn node_config(
    topology: &Topology,
    node: &Node,
    seal: Option<toml::Table>,
    with_crl: &[&str],
) -> anyhow::Result<String> {
    let basic = basic_config(topology, node, seal, with_crl)?;
    let overlay = topology.node_overlay(node)?;
    if overlay.is_empty() {
        return Ok(format!("{HEADER}{basic}"));
    }
    let mut settings: toml::Table = toml::from_str(&basic)?;
    merge(&mut settings, &overlay);
    if topology.is_witness(&node.region) {
        settings = restrict(&settings, &topology.own_settings(&node.region, Some(node.id)));
    }
    config_text(&settings)
}

pub(crate) fn config_text(settings: &toml::Table) -> anyhow::Result<String> {
    Ok(format!("{HEADER}{}", toml::to_string(settings)?))
}

fn basic_config(
    topology: &Topology,
    node: &Node,
    seal: Option<toml::Table>,
    with_crl: &[&str],
) -> anyhow::Result<String> {
    let seal = match seal {
        Some(section) => toml::to_string(&BTreeMap::from([("seal", section)]))?,
        None => "[seal]\nprovider = \"file\"\npath = \"root.key\"\n".to_owned(),
    };
    let mut text = format!(
        "cluster = \"{}\"\nregion = \"{}\"\nnode_id = {}\nmode = \"{}\"\ndata_dir = {}\n\n{seal}\n",
        topology.cluster,
        node.region,
        node.id,
        topology.mode,
        toml::Value::from(topology.data_dir.as_str())
    );

    text += &listener_sections(topology, node, with_crl)?;
    text += &console_section(topology, node)?;
    text += &storage_sections(topology)?;
    Ok(text)
}

fn listener_sections(topology: &Topology, node: &Node, with_crl: &[&str]) -> anyhow::Result<String> {
    let address = match topology.listen_address(node)? {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => format!("[{address}]"),
    };

    let mut text = String::new();
    for (name, listener) in [
        ("client", Listener::Client),
        ("admin", Listener::Admin),
        ("raft", Listener::Raft),
        ("replication", Listener::Replication),
        ("kmip", Listener::Kmip),
    ] {
        if name == "kmip" && !topology.kmip {
            continue;
        }
        text += &format!(
            "[{name}]\nlisten = \"{address}:{}\"\ncertificate = \"tls/{name}.pem\"\nkey = \"tls/{name}-key.pem\"\nca = \
             \"tls/{name}-ca.pem\"\n",
            node.port(listener)
        );
        if with_crl.contains(&name) {
            text += &format!("crl = \"tls/{name}-crl.pem\"\n");
        }
        if name == "replication" {
            text += &format!("advertise = \"https://{}\"\n", node.address(listener));
        }
        text += "\n";
    }

    text += &format!(
        "# AWS clients must trust tls/client-ca.pem (set AWS_CA_BUNDLE).\n[http]\nlisten = \"{address}:{}\"\ncertificate = \
         \"tls/client.pem\"\nkey = \"tls/client-key.pem\"\n\n[metrics]\nlisten = \"127.0.0.1:{}\"\n",
        node.port(Listener::Http),
        node.port(Listener::Metrics)
    );
    if topology.serves_shared_host(&node.region) {
        text += &format!(
            "\n[probes]\nlisten = \"{address}:{}\"\n",
            node.port(Listener::Probes)
        );
    }
    Ok(text)
}

/// Returns the sections for backups, the object store and the audit trail.
fn storage_sections(topology: &Topology) -> anyhow::Result<String> {
    let mut text = String::new();
    match &topology.backup {
        Some(backup) => text += &format!("\n[backup]\n{}", toml::to_string(backup)?),
        None => {
            text += "\n# Scheduled backups are off. To enable them, see docs/operations/backups.md.\n# [backup]\n\
                     # folder = \"/mnt/backups\"\n";
        }
    }

    for (name, section) in [
        ("object_store", topology.object_store.as_ref()),
        ("audit", topology.audit_section()),
    ] {
        if let Some(section) = section {
            text += &format!("\n[{name}]\n{}", toml::to_string(section)?);
        }
    }
    Ok(text)
}

/// Returns the `[console]` section, with a link to each other region.
fn console_section(topology: &Topology, node: &Node) -> anyhow::Result<String> {
    let own = node.url(Listener::Http);
    let urls = match topology.endpoints.get(&node.region) {
        Some(endpoint) => format!("url = \"{}\"\nother_urls = [\"{own}\"]", endpoint.url()),
        None => format!("url = \"{own}\""),
    };
    let mut text = format!("\n# The web console, at /console/.\n[console]\n{urls}\n\n[console.regions]\n");
    for region in topology.sites().filter(|region| **region != node.region) {
        text += &format!("{region} = \"{}\"\n", topology.aws_endpoint_of(region)?);
    }
    Ok(text)
}
