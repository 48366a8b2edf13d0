//! The health checks that a load balancer and an operator use: `/readyz` and `kmsctl status`.

use crate::cluster::{Cluster, Endpoint};
use crate::names::NodeName;
use crate::programs;
use std::fs;
use std::net::Ipv4Addr;
use std::process::Output;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// The probes use the last port of a node's range.
const PORT_OFFSET: u16 = 9;

const STATUS_WITHIN: Duration = Duration::from_secs(60);

/// The readiness probe of one node.
#[derive(Debug, Clone, Copy)]
pub struct Probe {
    port: u16,
}

impl Probe {
    /// Returns the probe of a node. It responds only after [`enable_probes`].
    pub fn of(cluster: &Cluster, node: &NodeName) -> Self {
        Self {
            port: cluster.port(node, Endpoint::Client) + PORT_OFFSET,
        }
    }

    /// Returns whether the node is ready, or `None` if it does not respond in time.
    pub async fn is_ready(self, within: Duration) -> Option<bool> {
        self.succeeds("/readyz", within).await
    }

    /// Like [`Self::is_ready`], but a starting node waits up to `seconds` until its peers reach it.
    pub async fn is_ready_for_peers(self, seconds: u32, within: Duration) -> Option<bool> {
        self.succeeds(&format!("/readyz?wait_for_peers={seconds}"), within)
            .await
    }

    /// Like [`Self::is_ready`], for `/readyz/keys`.
    pub async fn serves_keys(self, within: Duration) -> Option<bool> {
        self.succeeds("/readyz/keys", within).await
    }

    async fn succeeds(self, path: &str, within: Duration) -> Option<bool> {
        let request = format!("GET {path} HTTP/1.0\r\n\r\n");
        let query = async {
            let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).await.ok()?;
            stream.write_all(request.as_bytes()).await.ok()?;
            let mut response = String::new();
            stream.read_to_string(&mut response).await.ok()?;
            Some(response.split(' ').nth(1)? == "200")
        };
        tokio::time::timeout(within, query).await.ok()?
    }

    fn section(self) -> String {
        format!("\n[probes]\nlisten = \"127.0.0.1:{}\"\n", self.port)
    }
}

/// Adds the probes to the configuration of each node that lacks them.
///
/// # Errors
/// Returns any I/O error.
pub fn enable_probes(cluster: &Cluster) -> anyhow::Result<()> {
    for node in cluster.nodes().iter().filter(|node| !has_probes(cluster, node)) {
        let path = cluster.node(node).config();
        fs::write(
            &path,
            fs::read_to_string(&path)? + &Probe::of(cluster, node).section(),
        )?;
    }
    Ok(())
}

/// Returns whether [`enable_probes`] has configured the node.
pub fn has_probes(cluster: &Cluster, node: &NodeName) -> bool {
    let config = fs::read_to_string(cluster.node(node).config());
    config.is_ok_and(|text| text.contains(&Probe::of(cluster, node).section()))
}

/// Runs `kmsctl status`.
///
/// # Errors
/// Fails if the program cannot be started or does not exit.
pub async fn kmsctl_status(cluster: &Cluster) -> anyhow::Result<Output> {
    let mut command = programs::command(&cluster.binaries().kmsctl);
    command.arg("--config").arg(cluster.kmsctl_config()).arg("status");
    Ok(tokio::time::timeout(STATUS_WITHIN, command.output()).await??)
}
