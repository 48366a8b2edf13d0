//! Regions that run as a release of the Helm chart, and the names that the chart gives their pods and Services.

use super::{
    Listener, Node, PORT_BASE, Topology, default_data_dir, host_and_port, parse_ipv6, without_brackets,
};
use anyhow::{Context, ensure};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};

/// The most pods in a release, which is the most voters that a new region can have.
const PODS_MAX: u16 = 7;

/// The distance between the forwarded base ports of two pods.
const PORTS_PER_POD: u16 = 10;

/// The number of local ports that a region's `port_forward` reserves.
const FORWARDED_PORTS: u16 = PODS_MAX * PORTS_PER_POD;

/// The longest release name that the chart accepts.
const RELEASE_CHARS_MAX: usize = 40;
const LABEL_CHARS_MAX: usize = 63;

/// A `[kubernetes.REGION]` section.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Kubernetes {
    /// The namespace of the release.
    pub namespace: String,
    /// The DNS domain of the Kubernetes cluster.
    #[serde(default = "default_cluster_domain")]
    pub cluster_domain: String,
    /// The DNS name or IP address at which callers outside the cluster reach the client Service.
    pub client_host: Option<String>,
    /// The local base port at which operators reach pod 0 through `kubectl port-forward`. Without it, they
    /// use the pods' DNS names.
    pub port_forward: Option<u16>,
}

fn default_cluster_domain() -> String {
    "cluster.local".to_owned()
}

/// The pod that runs a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pod {
    /// The name of the Helm release, and of its StatefulSet.
    pub release: String,
    /// The pod's number in the StatefulSet, from 0.
    pub ordinal: u16,
    /// The local base port to which `kubectl port-forward` maps the pod's listeners.
    pub forwarded_base: Option<u16>,
}

impl std::fmt::Display for Pod {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.release, self.ordinal)
    }
}

impl Kubernetes {
    /// Returns the node that runs in the pod called `name`.
    pub(super) fn node(&self, region: &str, id: u64, name: &str) -> anyhow::Result<Node> {
        let pod = name.rsplit_once('-').and_then(|(release, ordinal)| {
            let ordinal = ordinal.parse().ok().filter(|ordinal| *ordinal < PODS_MAX)?;
            let forwarded = |base: u16| base.saturating_add(ordinal * PORTS_PER_POD);
            Some(Pod {
                release: release.to_owned(),
                ordinal,
                forwarded_base: self.port_forward.map(forwarded),
            })
        });
        let is_valid = |pod: &Pod| {
            is_label(&pod.release, RELEASE_CHARS_MAX)
                && pod.release.starts_with(|first: char| first.is_ascii_lowercase())
                && pod.to_string() == name
        };
        let pod = pod.filter(is_valid).with_context(|| {
            format!(
                "{region} runs on Kubernetes, so {name:?} (node {id}) must be a pod's name, such as \"kms-0\": the \
                 name of the Helm release, which has at most {RELEASE_CHARS_MAX} characters, and a number below \
                 {PODS_MAX}"
            )
        })?;
        Ok(Node {
            region: region.to_owned(),
            id,
            host: format!("{pod}.{}-nodes.{}", pod.release, self.service_domain()),
            port_base: PORT_BASE,
            pod: Some(pod),
        })
    }

    fn service_domain(&self) -> String {
        format!("{}.svc.{}", self.namespace, self.cluster_domain)
    }

    /// Returns the names at which callers reach the client Service, starting with the most widely valid one.
    pub(crate) fn client_names(&self, release: &str) -> Vec<String> {
        let in_cluster = [
            format!("{release}.{}", self.service_domain()),
            format!("{release}.{}.svc", self.namespace),
            format!("{release}.{}", self.namespace),
            release.to_owned(),
        ];
        self.client_host
            .iter()
            .map(|host| without_brackets(host))
            .chain(in_cluster)
            .collect()
    }

    fn validate(&self, nodes: &[Node]) -> anyhow::Result<()> {
        ensure!(
            is_label(&self.namespace, LABEL_CHARS_MAX),
            "namespace {:?} must be 1 to {LABEL_CHARS_MAX} characters of a-z, 0-9 and hyphen",
            self.namespace
        );
        ensure!(
            is_name(&self.cluster_domain),
            "cluster_domain must be a DNS name in lower case, without a scheme or port"
        );
        ensure!(
            self.client_host.as_deref().is_none_or(is_host),
            "client_host must be a DNS name in lower case, an IPv4 address or an IPv6 address in brackets, \
             without a scheme or port"
        );
        let ports = 1_024..=u16::MAX - FORWARDED_PORTS;
        ensure!(
            self.port_forward.is_none_or(|port| ports.contains(&port)),
            "port_forward must be between {} and {}",
            ports.start(),
            ports.end()
        );
        let pods = || nodes.iter().filter_map(|node| node.pod.as_ref());
        let release = pods().next().map_or("", |pod| &pod.release);
        let listed: BTreeSet<String> = pods().map(Pod::to_string).collect();
        let mut expected = (0..nodes.len()).map(|ordinal| format!("{release}-{ordinal}"));
        match expected.find(|name| !listed.contains(name)) {
            Some(missing) => anyhow::bail!(
                "no node runs in the pod {missing}. The pods of a region have one name and the numbers from 0 up. \
                 A replacement node takes the pod of the node that it replaces"
            ),
            None => Ok(()),
        }
    }
}

impl Topology {
    pub(super) fn validate_kubernetes(&self) -> anyhow::Result<()> {
        let mut releases = BTreeMap::new();
        let mut forwarded = Vec::<(u16, &String)>::new();
        for (region, section) in &self.kubernetes {
            ensure!(
                self.regions.contains_key(region),
                "kubernetes.{region} has no [regions.NAME] section"
            );
            let nodes = self.nodes_of(region)?;
            let validated = section.validate(&nodes);
            validated.with_context(|| format!("in kubernetes.{region}"))?;

            // With equal names, kubectl would act on another region if it had the wrong context.
            let release = self.release_of(region)?;
            let previous = releases.insert((&section.namespace, release.clone()), region);
            if let Some(other) = previous {
                anyhow::bail!("{other} and {region} both use the release name {release}. Give each its own");
            }

            let Some(port) = section.port_forward else {
                continue;
            };
            let overlapping = forwarded
                .iter()
                .find(|(other, _)| other.abs_diff(port) < FORWARDED_PORTS);
            if let Some((_, other)) = overlapping {
                anyhow::bail!(
                    "port_forward of {other} and {region} must be at least {FORWARDED_PORTS} apart"
                );
            }
            forwarded.push((port, region));
        }

        ensure!(
            self.kubernetes.is_empty() || !self.is_development(),
            "the Helm chart runs only in production mode: remove mode"
        );
        ensure!(
            self.kubernetes.len() < self.regions.len() || self.data_dir == default_data_dir(),
            "data_dir has no effect on Kubernetes, where each pod has a volume: remove it"
        );
        Ok(())
    }

    /// Returns the name of the Helm release that runs a region.
    ///
    /// # Errors
    /// If the region does not run on Kubernetes.
    pub fn release_of(&self, region: &str) -> anyhow::Result<String> {
        let pod = self.nodes_of(region)?.into_iter().find_map(|node| node.pod);
        Ok(pod.with_context(|| format!("{region} has no pods"))?.release)
    }

    /// Returns the most widely valid name of the client Service, if the node runs on Kubernetes.
    pub(crate) fn service_host_of(&self, node: &Node) -> Option<String> {
        let section = self.kubernetes.get(&node.region)?;
        section
            .client_names(&node.pod.as_ref()?.release)
            .into_iter()
            .next()
    }

    /// Returns the URL at which browsers and AWS clients reach a region.
    pub(crate) fn http_url_of(&self, region: &str) -> anyhow::Result<String> {
        if let Some(endpoint) = self.endpoints.get(region) {
            return Ok(endpoint.url());
        }
        let nodes = self.nodes_of(region)?;
        let first = nodes.first().with_context(|| format!("{region} has no nodes"))?;
        let host = self.service_host_of(first);
        let address = host_and_port(host.as_ref().unwrap_or(&first.host), first.port(Listener::Http));
        Ok(format!("https://{address}"))
    }
}

/// Returns whether `text` is a DNS name in lower case, an IPv4 address, or an IPv6 address in brackets.
pub(super) fn is_host(text: &str) -> bool {
    is_name(text) || parse_ipv6(text).is_some()
}

fn is_name(text: &str) -> bool {
    text.split('.').all(|label| is_label(label, LABEL_CHARS_MAX))
}

/// Returns whether `text` is a DNS label in lower case.
fn is_label(text: &str, chars_max: usize) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    (1..=chars_max).contains(&text.len()) && text.bytes().all(is_allowed) && text.trim_matches('-') == text
}
