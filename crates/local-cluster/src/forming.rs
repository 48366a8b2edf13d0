//! Turns started processes into a serving cluster: bootstraps each region, pairs the regions and waits.

use crate::client::within;
use crate::cluster::{Cluster, Endpoint};
use crate::names::NodeName;
use crate::wait::until;
use anyhow::Context;
use kms_proto::admin::v1::{
    BootstrapRequest, GetRegionIdentityRequest, ListRegionPairsRequest, NodeAddress, PairRegionRequest,
    RegionStatusRequest, RegionStatusResponse,
};
use kms_proto::kms::v1::ListKeysRequest;
use std::time::Duration;

/// How long a node may take to respond to a probe. It allows for a busy machine.
const PROBE_WITHIN: Duration = Duration::from_secs(5);

/// The time limit for a newly started region to serve.
pub const READY_WITHIN: Duration = Duration::from_secs(60);

impl Cluster {
    /// Starts every node, bootstraps and pairs the regions that need it, and waits until every node serves.
    /// Safe to repeat. It does not form a council.
    ///
    /// # Errors
    /// If a step fails or times out.
    pub async fn bring_up(&self) -> anyhow::Result<()> {
        self.start_all()?;
        for region in self.regions() {
            self.form_region(region)
                .await
                .with_context(|| format!("region {region}"))?;
        }
        for region in self.regions() {
            self.region_ready(region).await?;
            self.wait_for_first_pulse(region).await?;
        }
        self.pair_regions().await?;
        self.write_endpoints()
    }

    /// Starts one region, bootstraps it if necessary, and waits until its nodes serve.
    ///
    /// # Errors
    /// If a step fails or times out.
    pub async fn bring_up_region(&self, region: &str) -> anyhow::Result<()> {
        for node in self.nodes_of(region) {
            self.start(&node)?;
        }
        self.form_region(region)
            .await
            .with_context(|| format!("region {region}"))?;
        self.region_ready(region).await
    }

    /// Bootstraps a region unless it is bootstrapped already.
    ///
    /// # Errors
    /// If a node does not respond or rejects the request.
    pub async fn form_region(&self, region: &str) -> anyhow::Result<()> {
        self.form_region_at(region, |node| self.port(node, Endpoint::Raft))
            .await
    }

    /// Like [`Cluster::form_region`], with the ports at which the nodes reach each other's Raft listeners.
    ///
    /// # Errors
    /// If a node does not respond or rejects the request.
    pub async fn form_region_at(&self, region: &str, port: impl Fn(&NodeName) -> u16) -> anyhow::Result<()> {
        let nodes = self.nodes_of(region);
        for node in &nodes {
            until(&format!("the admin API of node {node}"), READY_WITHIN, || {
                self.status(node)
            })
            .await?;
        }
        let first = nodes.first().context("the region has no node")?;
        if !self.status(first).await?.incarnation.is_empty() || self.leader(region).await.is_ok() {
            return Ok(());
        }
        let members = nodes.iter().map(|node| NodeAddress {
            node_id: node.id,
            raft_address: format!("127.0.0.1:{}", port(node)),
            ..Default::default()
        });
        let request = BootstrapRequest {
            region: region.to_owned(),
            members: members.collect(),
        };
        let request = within(request, READY_WITHIN);
        self.admin(first)?.bootstrap(request).await?;
        Ok(())
    }

    /// Waits until every running node of a region serves requests.
    ///
    /// # Errors
    /// If a node does not serve in time.
    pub async fn region_ready(&self, region: &str) -> anyhow::Result<()> {
        for node in self.nodes_of(region) {
            if self.node(&node).running().is_some() {
                until(&format!("node {node} to serve requests"), READY_WITHIN, || {
                    self.answers(&node)
                })
                .await?;
            }
        }
        Ok(())
    }

    /// Waits for a new region's first pulse. Nothing that depends on log time can be scheduled before it.
    async fn wait_for_first_pulse(&self, region: &str) -> anyhow::Result<()> {
        let node = self
            .nodes_of(region)
            .into_iter()
            .find(|node| self.node(node).running().is_some());
        let node = node.with_context(|| format!("no node of {region} is running"))?;
        until(&format!("the first pulse in {region}"), READY_WITHIN, || async {
            let log_time = self.status(&node).await?.log_time.unwrap_or_default();
            anyhow::ensure!(log_time.seconds > 0, "log time is not set yet");
            Ok(())
        })
        .await
    }

    /// Pins every region in every other region.
    ///
    /// # Errors
    /// If a region rejects a request.
    pub async fn pair_regions(&self) -> anyhow::Result<()> {
        for (i, here) in self.regions().iter().enumerate() {
            let first = self
                .nodes_of(here)
                .into_iter()
                .next()
                .context("the region has no node")?;
            let pairs = self
                .admin(&first)?
                .list_region_pairs(ListRegionPairsRequest {})
                .await?
                .into_inner()
                .pairs;
            let known = |name: &String| {
                pairs
                    .iter()
                    .any(|p| p.identity.as_ref().is_some_and(|identity| identity.name == *name))
            };
            for there in self.regions().iter().skip(i + 1).filter(|name| !known(name)) {
                self.pin(here, there).await?;
                self.pin(there, here).await?;
            }
        }
        Ok(())
    }

    /// Pins the identity of region `there` in region `here`.
    async fn pin(&self, here: &str, there: &str) -> anyhow::Result<()> {
        let first = |region| self.nodes_of(region).into_iter().next();
        let (here, there) = first(here).zip(first(there)).context("the region has no node")?;
        let mut peer = self.admin(&there)?;
        let identity = peer.get_region_identity(GetRegionIdentityRequest {}).await?;
        let identity = identity.into_inner();
        let request = PairRegionRequest {
            identity: identity.identity,
            endpoints: identity.endpoints,
            pinned_only: false,
        };
        self.admin(&here)?
            .pair_region(within(request, READY_WITHIN))
            .await?;
        Ok(())
    }

    /// Queries a node's view of its region.
    ///
    /// # Errors
    /// If the node does not respond.
    pub async fn status(&self, node: &NodeName) -> anyhow::Result<RegionStatusResponse> {
        let mut request = tonic::Request::new(RegionStatusRequest {});
        request.set_timeout(PROBE_WITHIN);
        Ok(self.admin(node)?.region_status(request).await?.into_inner())
    }

    /// Returns the running leader that a majority of the region's nodes report.
    ///
    /// # Errors
    /// If there is no such leader.
    pub async fn leader(&self, region: &str) -> anyhow::Result<NodeName> {
        let nodes = self.nodes_of(region);
        let mut leaders = Vec::new();
        for node in &nodes {
            if self.node(node).running().is_some()
                && let Ok(status) = self.status(node).await
                && let Some(leader) = status.leader_id
            {
                leaders.push((status.term, leader));
            }
        }
        leaders.sort_unstable();
        let (term, leader) = leaders
            .last()
            .copied()
            .with_context(|| format!("{region} has no leader"))?;
        let agreed = leaders.iter().filter(|seen| **seen == (term, leader)).count();
        anyhow::ensure!(
            2 * agreed > nodes.len(),
            "{region} does not agree on a leader: {leaders:?}"
        );
        let name = NodeName::new(region, leader);
        anyhow::ensure!(
            self.node(&name).running().is_some(),
            "{region} still names {name}, which is not running, as its leader"
        );
        Ok(name)
    }

    /// Checks that a node serves a caller's linearizable read. A witness has no listener for callers, so its own report
    /// counts instead.
    ///
    /// # Errors
    /// If the read fails.
    pub async fn answers(&self, node: &NodeName) -> anyhow::Result<()> {
        let mut request = tonic::Request::new(ListKeysRequest {
            limit: Some(1),
            ..Default::default()
        });
        request.set_timeout(PROBE_WITHIN);
        match self.kms(node)?.list_keys(request).await {
            Ok(_) => Ok(()),
            Err(_) if self.is_serving_witness(node).await => Ok(()),
            Err(refusal) => Err(refusal.into()),
        }
    }

    async fn is_serving_witness(&self, node: &NodeName) -> bool {
        // Only a witness is asked, because tests expect a prompt error from a node that hangs.
        let config = std::fs::read_to_string(self.node(node).config()).unwrap_or_default();
        if !config.lines().any(|line| line == "witness = true") {
            return false;
        }

        let Ok(status) = Box::pin(self.status(node)).await else {
            return false;
        };
        status.not_serving_reason.is_none() && status.health.is_some_and(|health| health.has_quorum)
    }
}
