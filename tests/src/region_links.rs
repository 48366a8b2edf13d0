//! Links between the regions of a cluster that can be hurt, each by itself.
//!
//! A region calls another at the addresses that were pinned for it. So each region gets addresses of its own for each of
//! the others: those of [`FaultProxy`]s, one for each node that is called.

use crate::cluster::{Cluster, Endpoint};
use crate::fault_proxy::FaultProxy;
use crate::ledger::within;
use anyhow::Context;
use kms_proto::admin::v1::{GetRegionIdentityRequest, PairRegionRequest};
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

const CALL_WITHIN: Duration = Duration::from_secs(10);

/// The links between all regions of a cluster. Without them its regions reach each other no more, so they must live as
/// long as that is wanted.
#[derive(Debug)]
pub struct RegionLinks {
    /// By who calls and who is called.
    links: BTreeMap<(String, String), Vec<FaultProxy>>,
}

impl RegionLinks {
    /// Puts links between the regions of a cluster that runs, and whose regions are paired.
    ///
    /// # Errors
    /// When a region refuses its new addresses.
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

    /// The links by which one region calls another: one for each node of that region.
    ///
    /// # Errors
    /// When there are no such regions.
    pub fn from_to(&self, from: &str, to: &str) -> anyhow::Result<&[FaultProxy]> {
        let link = self.links.get(&(from.to_owned(), to.to_owned()));
        link.map(Vec::as_slice)
            .with_context(|| format!("there is no link from {from} to {to}"))
    }

    /// Cuts all links between a region and all others.
    pub fn cut_off(&self, region: &str) {
        self.of(region).for_each(FaultProxy::cut);
    }

    /// Mends all links between a region and all others.
    pub fn mend(&self, region: &str) {
        self.of(region).for_each(FaultProxy::mend);
    }

    /// All links that begin or end in a region.
    pub fn of(&self, region: &str) -> impl Iterator<Item = &FaultProxy> {
        let links = self.links.iter();
        let touching = links.filter(move |((from, to), _)| from == region || to == region);
        touching.flat_map(|(_, link)| link)
    }
}

/// Makes a link, and tells the calling region that the other is reached by it.
async fn link(cluster: &Cluster, from: &str, to: &str) -> anyhow::Result<Vec<FaultProxy>> {
    let mut link = Vec::new();
    for node in cluster.nodes_of(to) {
        let port = cluster.port(&node, Endpoint::Replication);
        link.push(FaultProxy::open(SocketAddr::from((Ipv4Addr::LOCALHOST, port))).await?);
    }
    let (caller, called) = (cluster.leader(from).await?, cluster.leader(to).await?);
    let request = within(GetRegionIdentityRequest {}, CALL_WITHIN);
    let identity = cluster.admin(&called)?.get_region_identity(request).await?;
    let request = PairRegionRequest {
        identity: identity.into_inner().identity,
        endpoints: link.iter().map(|proxy| proxy.address().to_string()).collect(),
    };
    cluster
        .admin(&caller)?
        .pair_region(within(request, CALL_WITHIN))
        .await?;
    Ok(link)
}
