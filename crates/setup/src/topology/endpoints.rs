//! The regions' shared host names, the regions that stand in for each other, and the load balancers.

use super::kubernetes::is_host;
use super::validate::check_name;
use super::{KMIP_PORT, Listener, PORT_BASE, Topology, host_and_port, without_brackets};
use anyhow::{Context, ensure};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// An `[endpoints.REGION]` section: the address that all nodes of a region share.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Endpoint {
    host: String,
    port: Option<u16>,
    grpc_port: Option<u16>,
    kmip_port: Option<u16>,
    /// The local address on which HAProxy listens.
    pub(crate) bind: Option<IpAddr>,
    /// See [`Endpoint::machines`].
    pub(crate) machines: Option<Vec<String>>,
}

/// The `[stand_in]` section, which is copied into the configuration of the listed regions' nodes.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct StandIn {
    regions: Vec<String>,
    #[serde(default)]
    guest_sessions: bool,
    /// Omitted unless it is set, so that the files which were generated without it stay the same.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    forward_plaintexts: bool,
    /// The regions store this setting in their state. Its default depends on the installation.
    #[serde(skip_serializing)]
    pub(super) protected_accounts: Option<Vec<String>>,
    /// Those of `regions` that have no site. The nodes know them from the council's resolutions.
    #[serde(default, skip_serializing)]
    retired: Vec<String>,
}

/// The `[balancer]` section.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Balancer {
    /// The networks whose connections must start with a PROXY header.
    pub(crate) networks: Vec<String>,
    /// The local address from which HAProxy connects to the nodes.
    pub(crate) source: Option<IpAddr>,
}

impl Endpoint {
    /// Returns the host as certificates name it.
    pub(crate) fn host(&self) -> String {
        without_brackets(&self.host)
    }

    /// Returns the machines that run the region's HAProxy.
    pub(crate) fn machines(&self) -> BTreeSet<String> {
        let machines = self
            .machines
            .as_deref()
            .unwrap_or(std::slice::from_ref(&self.host));
        machines.iter().map(|machine| without_brackets(machine)).collect()
    }

    pub(crate) fn port(&self) -> u16 {
        self.port.unwrap_or(PORT_BASE + Listener::Http as u16)
    }

    pub(crate) fn grpc_port(&self) -> u16 {
        self.grpc_port.unwrap_or(PORT_BASE + Listener::Client as u16)
    }

    pub(crate) fn kmip_port(&self) -> u16 {
        self.kmip_port.unwrap_or(KMIP_PORT)
    }

    pub(crate) fn url(&self) -> String {
        format!("https://{}", host_and_port(&self.host(), self.port()))
    }
}

impl Balancer {
    fn validate(&self) -> anyhow::Result<()> {
        ensure!(
            !self.networks.is_empty(),
            "balancer.networks must list at least one network"
        );
        let mut networks = Vec::new();
        for text in &self.networks {
            let network: IpNet = text.parse().with_context(|| {
                format!("{text:?} in balancer.networks must be a network, such as 10.0.0.0/24 or 10.0.0.5/32")
            })?;
            ensure!(
                network.prefix_len() > 0,
                "{text} in balancer.networks would let every caller forge its address. List only the balancers"
            );
            networks.push(network);
        }
        ensure!(
            self.source
                .is_none_or(|source| networks.iter().any(|network| network.contains(&source))),
            "balancer.source must be in balancer.networks, or the nodes would reject the balancer's connections"
        );
        Ok(())
    }
}

impl Topology {
    pub(super) fn validate_endpoints(&self) -> anyhow::Result<()> {
        let mut addresses = BTreeSet::new();
        for (region, endpoint) in &self.endpoints {
            ensure!(
                self.regions.contains_key(region) || self.retired().contains(region),
                "endpoints.{region} has no [regions.NAME] section"
            );
            ensure!(
                is_host(&endpoint.host),
                "endpoints.{region}.host must be a DNS name in lower case, an IPv4 address or an IPv6 address in \
                 brackets, without a scheme or port"
            );
            ensure!(
                self.balancer.is_some() || (endpoint.bind.is_none() && endpoint.grpc_port.is_none()),
                "bind and grpc_port in endpoints.{region} have no effect without a [balancer] section"
            );
            ensure!(
                self.kmip || endpoint.kmip_port.is_none(),
                "endpoints.{region}.kmip_port has no effect without kmip = true"
            );
            if let Some(machines) = &endpoint.machines {
                ensure!(
                    self.balancer.is_some(),
                    "endpoints.{region}.machines has no effect without a [balancer] section"
                );
                ensure!(
                    !machines.is_empty() && machines.iter().all(|machine| is_host(machine)),
                    "endpoints.{region}.machines must list at least one machine, each in the same format as host"
                );
            }

            let kmip_port = self.kmip.then(|| endpoint.kmip_port());
            let grpc_port = self.balancer.as_ref().map(|_| endpoint.grpc_port());
            for port in [endpoint.port()].into_iter().chain(grpc_port).chain(kmip_port) {
                ensure!(port > 0, "the ports in endpoints.{region} must not be 0");
                let address = host_and_port(&endpoint.host(), port);
                let is_new = addresses.insert(address.clone());
                ensure!(
                    is_new,
                    "{address} is used twice. Give endpoints.{region} another host, port, grpc_port or kmip_port"
                );
            }

            let service = self
                .kubernetes
                .get(region)
                .and_then(|section| section.client_host.as_ref());
            ensure!(
                self.balancer.is_none() || service != Some(&endpoint.host),
                "the balancer at endpoints.{region}.host connects to kubernetes.{region}.client_host, so they \
                 must differ"
            );
        }

        if let Some(StandIn { regions, retired, .. }) = &self.stand_in {
            ensure!(
                regions.len() >= 2 && BTreeSet::from_iter(regions).len() == regions.len(),
                "stand_in.regions must list at least two regions, each of them once"
            );
            for region in regions {
                ensure!(
                    self.regions.contains_key(region) || retired.contains(region),
                    "{region:?} in stand_in.regions has no [regions.NAME] section. If you are retiring its site, \
                     also list it in stand_in.retired"
                );
            }

            for region in retired {
                check_name("region", region, 32)?;
                ensure!(
                    regions.contains(region) && !self.regions.contains_key(region),
                    "{region:?} in stand_in.retired must be in stand_in.regions, and have no [regions.NAME] section"
                );
            }
            ensure!(
                regions.iter().any(|region| !retired.contains(region)),
                "stand_in.regions must list a region that is not retired"
            );
        }

        ensure!(
            self.balancer.is_none() || !self.endpoints.is_empty(),
            "[balancer] has no effect without an [endpoints.REGION] section"
        );
        self.balancer.as_ref().map_or(Ok(()), Balancer::validate)
    }

    /// Returns the accounts whose ordinary keys the stand-in regions copy to each other. `*` stands for every account.
    pub fn protected_accounts(&self) -> &[String] {
        self.stand_in
            .as_ref()
            .and_then(|section| section.protected_accounts.as_deref())
            .unwrap_or_default()
    }

    /// Returns the regions that have no site, and whose callers the stand-in regions serve.
    pub fn retired(&self) -> &[String] {
        self.stand_in.as_ref().map_or(&[], |section| &section.retired)
    }

    /// Returns the site that takes over from a region which has left the topology: the home region, unless only
    /// other sites serve its callers.
    pub fn successor_of(&self, region: &str) -> &str {
        let stand_ins = self.stand_ins_of(region);
        match stand_ins.first() {
            Some(first) if !stand_ins.contains(&self.home_region()) => first,
            _ => self.home_region(),
        }
    }

    /// Returns the other sites that stand in for a region.
    pub fn stand_ins_of(&self, region: &str) -> Vec<&str> {
        let mut partners = self.partners_of(region);
        partners.retain(|partner| self.regions.contains_key(*partner));
        partners
    }

    /// Returns the other regions for which a region stands in, including the retired ones.
    pub(crate) fn partners_of(&self, region: &str) -> Vec<&str> {
        match &self.stand_in {
            Some(StandIn { regions, .. }) if regions.iter().any(|listed| listed == region) => regions
                .iter()
                .map(String::as_str)
                .filter(|other| *other != region)
                .collect(),
            _ => Vec::new(),
        }
    }

    /// Returns the shared host names at which callers may reach a region's nodes.
    pub(crate) fn shared_hosts_of(&self, region: &str) -> Vec<String> {
        std::iter::once(region)
            .chain(self.partners_of(region))
            .filter_map(|served| self.endpoints.get(served))
            .map(Endpoint::host)
            .collect()
    }

    /// Returns whether a region's nodes serve a shared host name, and therefore need the probes listener.
    pub(crate) fn serves_shared_host(&self, region: &str) -> bool {
        !self.shared_hosts_of(region).is_empty()
    }

    /// Returns the URL for operators' AWS clients: the region's shared host name, or else its first node.
    ///
    /// # Errors
    /// If the topology has no such region.
    pub fn aws_endpoint_of(&self, region: &str) -> anyhow::Result<String> {
        if let Some(endpoint) = self.endpoints.get(region) {
            return Ok(endpoint.url());
        }
        let nodes = self.nodes_by_pod(region)?;
        let first = nodes.first().with_context(|| format!("{region} has no nodes"))?;
        Ok(first.url(Listener::Http))
    }
}
