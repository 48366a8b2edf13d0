//! The topology's `listen` setting, which chooses one address for all listeners of each node.

use super::{Node, Topology};
use anyhow::{Context, ensure};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The value that makes each node listen on its own `HOST`.
const HOST: &str = "host";

/// The two forms of the setting.
#[derive(Debug, Deserialize)]
#[serde(
    untagged,
    expecting = "an IP address, \"host\", or a table with an IP address for each HOST"
)]
pub(super) enum Listen {
    /// An IP address for all nodes, or [`HOST`].
    All(String),
    /// The addresses of some hosts. The others keep the default.
    ByHost(BTreeMap<String, String>),
}

/// Parses an address, with or without the brackets of IPv6.
fn parse_address(text: &str) -> Option<IpAddr> {
    super::without_brackets(text).parse().ok()
}

impl Topology {
    /// Returns the address of a node's listeners, except the one for metrics.
    pub(crate) fn listen_address(&self, node: &Node) -> anyhow::Result<IpAddr> {
        let chosen = match &self.listen {
            Some(Listen::All(text)) if text == HOST => {
                return parse_address(&node.host).with_context(|| {
                    format!(
                        "listen = \"host\" needs IP addresses, but {node} has the name {0}. Give each name its address \
                         instead, as in listen = {{ \"{0}\" = \"10.0.1.1\" }}",
                        node.host
                    )
                });
            }
            Some(Listen::All(text)) => Some(text),
            Some(Listen::ByHost(addresses)) => addresses.get(&node.host),
            None => None,
        };

        match chosen {
            Some(text) => parse_address(text)
                .with_context(|| format!("listen has {text:?}, which is not an IP address")),
            None => Ok(self.default_listen_address(node)),
        }
    }

    /// `kmsd` accepts only loopback addresses in development mode.
    fn default_listen_address(&self, node: &Node) -> IpAddr {
        // The others connect to the host, and a listener on 127.0.0.1 does not answer at 127.0.0.2.
        if let Some(host) = parse_address(&node.host).filter(IpAddr::is_loopback)
            && self.is_development()
        {
            return host;
        }

        match (node.host.parse::<Ipv6Addr>(), self.is_development()) {
            (Ok(_), true) => Ipv6Addr::LOCALHOST.into(),
            (Ok(_), false) => Ipv6Addr::UNSPECIFIED.into(),
            (Err(_), true) => Ipv4Addr::LOCALHOST.into(),
            (Err(_), false) => Ipv4Addr::UNSPECIFIED.into(),
        }
    }

    /// Checks the setting for the nodes on machines. Pods always listen on all their addresses.
    pub(super) fn validate_listen(&self) -> anyhow::Result<()> {
        let mut nodes = self.nodes()?;
        nodes.retain(|node| node.pod.is_none());

        // A mistyped name would leave that node listening on all its addresses.
        if let Some(Listen::ByHost(addresses)) = &self.listen {
            for host in addresses.keys() {
                ensure!(
                    nodes.iter().any(|node| node.host == *host),
                    "listen names {host:?}, which is not the HOST of a node"
                );
            }
        }

        for node in &nodes {
            let address = self.listen_address(node)?;
            ensure!(
                address.is_loopback() || !self.is_development(),
                "listen gives {node} the address {address}, but development mode allows only loopback"
            );
        }
        Ok(())
    }
}
