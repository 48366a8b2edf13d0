//! `kmsd dev --listen` and `--kmip-listen`: forwards TCP connections to the nodes' listeners.
//!
//! Nodes in development mode listen on loopback only, and that rule stays intact: only the listeners for
//! clients are exposed. The ports are bound first and served last, so a client that connects during startup
//! waits until the access key and the seeded keys exist.

use super::any_credentials::SigningProxy;
use super::{FixedAccessKey, Options};
use crate::cluster::Cluster;
use crate::names::NodeName;
use anyhow::Context;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// The pause after a failed `accept`, such as when the process is out of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// One listener for each region, in the regions' order. Empty without the flag.
pub(super) struct Forwarder(Vec<Arc<TcpListener>>);

impl Forwarder {
    pub(super) async fn bind(
        options: &Options,
        flag: &str,
        first: Option<SocketAddr>,
    ) -> anyhow::Result<Self> {
        let mut listeners = Vec::new();
        let Some(first) = first else {
            return Ok(Self(listeners));
        };

        for index in 0..u16::try_from(options.regions.len())? {
            // Port 0 lets the system choose a port for every region.
            let port = first
                .port()
                .checked_add(if first.port() == 0 { 0 } else { index });
            let port =
                port.with_context(|| format!("the port of {flag} is too high: each region takes one port"))?;

            let is_node_port = port.checked_sub(options.port_base).is_some_and(|offset| {
                usize::from(offset / 100) < options.regions.len()
                    && (10..=options.last_port_offset()).contains(&(offset % 100))
            });
            anyhow::ensure!(
                !is_node_port,
                "{flag} needs port {port}, which a node uses: choose another port, or another --port-base"
            );

            let address = SocketAddr::new(first.ip(), port);
            let listener = TcpListener::bind(address).await;
            listeners.push(Arc::new(
                listener.with_context(|| format!("cannot listen on {address}"))?,
            ));
        }
        Ok(Self(listeners))
    }

    /// Returns the address at which a client on this machine reaches the region with this index.
    pub(super) fn address(&self, index: usize) -> Option<SocketAddr> {
        let mut address = self.0.get(index)?.local_addr().ok()?;
        if address.ip().is_unspecified() {
            address.set_ip(match address {
                SocketAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
                SocketAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
            });
        }
        Some(address)
    }

    pub(super) fn url(&self, index: usize) -> Option<String> {
        self.address(index).map(|address| format!("http://{address}"))
    }

    /// Returns the URL of each of `regions` that is reachable on loopback. The console needs that, because
    /// browsers cannot sign requests on other addresses without TLS.
    pub(super) fn loopback_urls(&self, regions: &[String]) -> BTreeMap<String, String> {
        let url = |index: usize| {
            let ip = self.0.get(index)?.local_addr().ok()?.ip();
            if ip.is_loopback() || ip.is_unspecified() {
                self.url(index)
            } else {
                None
            }
        };
        let regions = regions.iter().enumerate();
        regions
            .filter_map(|(index, region)| Some((region.clone(), url(index)?)))
            .collect()
    }

    /// Forwards connections until the result is dropped. With a `substitute`, they pass through a [`SigningProxy`].
    pub(super) fn serve(
        &self,
        cluster: &Cluster,
        port: impl Fn(&NodeName) -> u16,
        substitute: Option<&FixedAccessKey>,
    ) -> anyhow::Result<JoinSet<()>> {
        let mut tasks = JoinSet::new();
        for (listener, node) in self.0.iter().zip(cluster.nodes()) {
            let proxy = substitute
                .map(|key| SigningProxy::new(cluster, &node.region, key))
                .transpose()?;
            tasks.spawn(accept(Arc::clone(listener), port(&node), proxy));
        }
        Ok(tasks)
    }
}

async fn accept(listener: Arc<TcpListener>, node_port: u16, proxy: Option<Arc<SigningProxy>>) {
    loop {
        match listener.accept().await {
            // A failed connection concerns only its client, which sees it close.
            Ok((client, _)) => match &proxy {
                Some(proxy) => drop(tokio::spawn(Arc::clone(proxy).serve(client))),
                None => drop(tokio::spawn(forward(client, node_port))),
            },
            Err(_) => tokio::time::sleep(ACCEPT_BACKOFF).await,
        }
    }
}

async fn forward(mut client: TcpStream, node_port: u16) -> std::io::Result<()> {
    let mut node = TcpStream::connect((Ipv4Addr::LOCALHOST, node_port)).await?;
    client.set_nodelay(true)?;
    node.set_nodelay(true)?;
    tokio::io::copy_bidirectional(&mut client, &mut node)
        .await
        .map(drop)
}
