//! Routes traffic between regions through proxies, so that a test can inject faults into each link
//! separately.
//!
//! This module pairs the regions again so that they connect only to pinned addresses, and pins
//! [`FaultProxy`]s: one for each pair of calling region and target node.

use crate::cluster::{Cluster, Endpoint};
use crate::fault_proxy::FaultProxy;
use crate::ledger::within;
use crate::replacement::wait_for_leader;
use anyhow::Context;
use kms_proto::admin::v1::{GetRegionIdentityRequest, PairRegionRequest};
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

const CALL_WITHIN: Duration = Duration::from_secs(10);

/// The proxied links between all regions of a cluster. Once this is dropped, the regions cannot reach each
/// other.
#[derive(Debug, Default)]
pub struct RegionLinks {
    /// Keyed by calling region and target region.
    links: BTreeMap<(String, String), Vec<FaultProxy>>,
}

impl RegionLinks {
    /// Inserts proxies between the regions of a running cluster. The regions must already be paired.
    ///
    /// # Errors
    /// Fails if a region rejects the new addresses.
    pub async fn between(cluster: &Cluster) -> anyhow::Result<Self> {
        let mut links = BTreeMap::new();
        for from in cluster.regions() {
            for to in cluster.regions().iter().filter(|to| *to != from) {
                let link = link(cluster, from, to).await;
                let link = link.with_context(|| format!("cannot set up the link from {from} to {to}"))?;
                links.insert((from.clone(), to.clone()), link);
            }
        }
        Ok(Self { links })
    }

    /// Returns the links that `from` uses to call `to`, one for each node of `to`.
    ///
    /// # Errors
    /// Fails if either region is unknown.
    pub fn from_to(&self, from: &str, to: &str) -> anyhow::Result<&[FaultProxy]> {
        let link = self.links.get(&(from.to_owned(), to.to_owned()));
        link.map(Vec::as_slice)
            .with_context(|| format!("there is no link from {from} to {to}"))
    }

    /// Cuts all links between a region and all others.
    pub fn cut_off(&self, region: &str) {
        self.of(region).for_each(FaultProxy::cut);
    }

    /// Repairs all links between a region and all others.
    pub fn repair(&self, region: &str) {
        self.of(region).for_each(FaultProxy::repair);
    }

    /// Returns all links to or from a region.
    pub fn of(&self, region: &str) -> impl Iterator<Item = &FaultProxy> {
        let links = self.links.iter();
        let touching = links.filter(move |((from, to), _)| from == region || to == region);
        touching.flat_map(|(_, link)| link)
    }
}

/// Opens a proxy to each node of `to`, and pairs `from` again with the proxies' addresses.
async fn link(cluster: &Cluster, from: &str, to: &str) -> anyhow::Result<Vec<FaultProxy>> {
    let mut link = Vec::new();
    for node in cluster.nodes_of(to) {
        let port = cluster.port(&node, Endpoint::Replication);
        link.push(FaultProxy::open(SocketAddr::from((Ipv4Addr::LOCALHOST, port))).await?);
    }
    let caller = wait_for_leader(cluster, from).await?;
    let called = wait_for_leader(cluster, to).await?;
    let request = within(GetRegionIdentityRequest {}, CALL_WITHIN);
    let identity = cluster.admin(&called)?.get_region_identity(request).await?;
    let request = PairRegionRequest {
        identity: identity.into_inner().identity,
        endpoints: link.iter().map(|proxy| proxy.address().to_string()).collect(),
        pinned_only: true,
    };
    cluster
        .admin(&caller)?
        .pair_region(within(request, CALL_WITHIN))
        .await?;
    Ok(link)
}
