//! Rejects topologies that cannot run, and warns about those that are risky.

use super::defaults::EVERY_ACCOUNT;
use super::{Listener, Node, RegionSection, Topology, host_and_port, is_generated_file};
use anyhow::Context;
use kms_seal::SealConfig;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// `kmsd` advertises at most this many replication endpoints per region.
const NODES_PER_REGION_MAX: usize = 16;

impl Topology {
    pub(super) fn validate(&self) -> anyhow::Result<()> {
        check_name("cluster", &self.cluster, 63)?;
        let listed = self.protected_accounts().iter().filter(|id| *id != EVERY_ACCOUNT);
        for account in listed.chain([&self.account]) {
            anyhow::ensure!(
                account.len() == 12 && account.bytes().all(|byte| byte.is_ascii_digit()),
                "account {account:?} must be 12 digits"
            );
        }

        anyhow::ensure!(
            !self.operators.is_empty(),
            "operators must list at least one name"
        );
        self.validate_people()?;

        anyhow::ensure!(
            ["production", "development"].contains(&self.mode.as_str()),
            "mode {:?} must be \"production\" or \"development\"",
            self.mode
        );
        let days_min = if self.is_development() { 0.00001 } else { 1.0 };
        anyhow::ensure!(
            (days_min..=65_535.0).contains(&self.valid_days),
            "valid_days must be at least {days_min} and at most 65535"
        );

        self.check_storage()?;
        self.validate_regions()?;
        self.validate_seals()?;
        self.validate_kubernetes()?;
        self.validate_endpoints()?;
        self.validate_failover()?;
        self.validate_settings()?;
        self.validate_listen()?;
        self.validate_listeners()
    }

    fn validate_regions(&self) -> anyhow::Result<()> {
        anyhow::ensure!(
            !self.regions.is_empty(),
            "add at least one [regions.NAME] section"
        );
        for (region, RegionSection { nodes, .. }) in &self.regions {
            check_name("region", region, 32)?;
            anyhow::ensure!(
                (1..=NODES_PER_REGION_MAX).contains(&nodes.len()),
                "region {region} must have 1 to {NODES_PER_REGION_MAX} nodes, but has {}",
                nodes.len()
            );
        }

        self.validate_witnesses()?;
        anyhow::ensure!(
            self.regions.contains_key(self.home_region()),
            "home_region {:?} has no [regions.NAME] section",
            self.home_region()
        );
        Ok(())
    }

    /// Checks that the nodes' listeners do not collide, and that KMIP is on if it has a setting.
    fn validate_listeners(&self) -> anyhow::Result<()> {
        let nodes = self.nodes()?;
        pairs(&nodes).try_for_each(|(first, second)| check_distinct(first, second))?;
        for node in nodes.iter().filter(|node| self.serves_shared_host(&node.region)) {
            check_probes_port(node, &nodes)?;
        }

        anyhow::ensure!(self.kmip || !self.kmip_rsa, "kmip_rsa needs kmip = true");
        if self.kmip {
            nodes.iter().try_for_each(|node| check_kmip_port(node, &nodes))?;
        }
        Ok(())
    }

    fn validate_people(&self) -> anyhow::Result<()> {
        let mut roles = BTreeMap::new();
        for (role, name) in self.people() {
            check_name(role, name, 63)?;
            if let Some(other) = roles.insert(name, role) {
                anyhow::ensure!(
                    other == role,
                    "{name} is in both {other}s and {role}s. Choose one role"
                );
            }
        }
        Ok(())
    }

    fn validate_seals(&self) -> anyhow::Result<()> {
        if let Some(section) = &self.seal {
            check_seals(section)?;
        }
        for (region, section) in &self.region_seal {
            anyhow::ensure!(
                self.regions.contains_key(region),
                "region_seal.{region} has no [regions.NAME] section"
            );
            check_seals(section).with_context(|| format!("in region_seal.{region}"))?;
        }
        Ok(())
    }

    /// Returns the risks of a valid topology, each with its remedy.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.backup.is_none() {
            warnings.push(
                "the topology schedules no backups, so a region that loses its disks loses every key that has \
                 no replica. Add a [backup] section (docs/operations/backups.md)."
                    .to_owned(),
            );
        }
        if !self.region_seal.is_empty() {
            for region in self.sites().filter(|region| self.chosen_seal(region).is_none()) {
                warnings.push(format!(
                    "unlike other regions, {region} keeps its root key in a plain file. Add [region_seal.{region}]."
                ));
            }
        }

        if self.regions.len() == 2 {
            warnings.push(
                "two regions have no majority once one is lost, so failover needs --break-glass. Add a third \
                 region, such as one node with witness = true."
                    .to_owned(),
            );
        }
        if self.approvals && BTreeSet::from_iter(&self.operators).len() < 2 {
            warnings.push("approvals need two operators, so no request can be approved. Add a second name to operators.".to_owned());
        }
        if self.regions.len() > 1 && self.operators.len() == 1 {
            warnings
                .push("break-glass recovery needs two operators. Add a second name to operators.".to_owned());
        }

        let nodes = self.nodes().unwrap_or_default();
        if self.is_development() {
            warnings.extend(nodes.iter().find(|node| !is_loopback(&node.host)).map(|node| {
                format!(
                    "development mode listens on loopback only, so {node} is unreachable unless {} resolves \
                     to 127.0.0.1. Use mode = \"production\" for nodes on other machines.",
                    node.host
                )
            }));
        } else {
            let small = self
                .regions
                .iter()
                .filter(|(_, section)| section.nodes.len() < 3 && !section.witness);
            warnings.extend(small.map(|(region, _)| {
                format!("{region} loses quorum when a single node fails. Give it three nodes.")
            }));
        }

        // Only a warning: containers on one host have separate file systems.
        if self.data_dir.starts_with('/') {
            let shared = pairs(&nodes).find(|(first, second)| is_same_host(first, second));
            warnings.extend(shared.map(|(first, second)| {
                format!(
                    "{first} and {second} are on one host and would both use {}. Set data_dir = \"data\" to \
                     give each node a folder beside its kmsd.toml.",
                    self.data_dir
                )
            }));
        }
        warnings
    }
}

fn check_seals(section: &toml::Table) -> anyhow::Result<()> {
    if is_generated_file(section) {
        anyhow::ensure!(
            section.len() == 1,
            "provider = \"file\" without a path chooses the generated root.key, and must be alone in its section. To \
             move to other seals, delete that line: the nodes keep the file until you remove its seal"
        );
    } else {
        SealConfig::try_from(section.clone())?;
    }
    Ok(())
}

pub(super) fn check_name(field: &str, name: &str, length_max: usize) -> anyhow::Result<()> {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    anyhow::ensure!(
        (1..=length_max).contains(&name.len()) && name.bytes().all(is_allowed),
        "{field} {name:?} must be 1 to {length_max} characters of a-z, 0-9 and hyphen"
    );
    Ok(())
}

fn check_distinct(first: &Node, second: &Node) -> anyhow::Result<()> {
    anyhow::ensure!(
        (&first.region, first.id) != (&second.region, second.id),
        "{first} is listed twice"
    );
    let ports_overlap = first.port_base.abs_diff(second.port_base) < Listener::Http as u16;
    anyhow::ensure!(
        !(is_same_host(first, second) && ports_overlap),
        "{first} and {second} would both listen on {}. A node uses the six ports above its base port: give \
         them different hosts, or base ports at least 6 apart, such as HOST:7100 and HOST:7110",
        host_and_port(
            &second.host,
            first.port(Listener::Client).max(second.port(Listener::Client))
        )
    );
    Ok(())
}

fn check_probes_port(node: &Node, nodes: &[Node]) -> anyhow::Result<()> {
    let is_free = |port: u16| {
        !nodes
            .iter()
            .any(|other| is_same_host(node, other) && other.port(Listener::Client) == port)
    };
    anyhow::ensure!(
        node.port_base
            .checked_add(Listener::Probes as u16)
            .is_some_and(is_free),
        "{node} serves a shared host name, so its probes need the seventh port above its base port, which is not \
         available. Give the nodes of one host base ports that are at least 7 apart"
    );
    Ok(())
}

fn check_kmip_port(node: &Node, nodes: &[Node]) -> anyhow::Result<()> {
    let port = node.port(Listener::Kmip);
    let is_taken = nodes
        .iter()
        .filter(|other| is_same_host(node, other))
        .any(|other| {
            (other.port(Listener::Client)..=other.port(Listener::Probes)).contains(&port)
                || (other != node && other.port(Listener::Kmip) == port)
        });
    anyhow::ensure!(
        !is_taken,
        "{node} needs port {port} for KMIP, which another listener uses. Give the nodes of one host base ports \
         that are at least 8 apart"
    );
    Ok(())
}

/// Iterates over every unordered pair of nodes.
fn pairs(nodes: &[Node]) -> impl Iterator<Item = (&Node, &Node)> {
    let indexed = nodes.iter().enumerate();
    indexed.flat_map(move |(index, first)| nodes[index + 1..].iter().map(move |second| (first, second)))
}

/// Compares hosts without DNS, because the names need not resolve on the operator's machine.
fn is_same_host(first: &Node, second: &Node) -> bool {
    let [first, second] = [first, second].map(|node| node.host.trim_end_matches('.'));
    first.eq_ignore_ascii_case(second) || (is_loopback(first) && is_loopback(second))
}

fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}
