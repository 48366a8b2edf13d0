//! The short file that says what there is to be.

use anyhow::Context;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::Path;

/// First port of a node whose address names none.
const PORT_BASE: u16 = 7_100;

/// Shown where a file cannot be read.
pub const EXAMPLE: &str = "\
cluster = \"prod\"
account = \"111122223333\"
operators = [\"alice\", \"bob\"]

[regions.us-east-1]
1 = \"kms-1.example.com\"
2 = \"kms-2.example.com\"
3 = \"kms-3.example.com\"
";

/// What there is to be.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// Names the whole installation: 1 to 63 of a-z, 0-9 and hyphen.
    pub cluster: String,
    /// The first account, 12 decimal digits; its administrator gets a certificate.
    pub account: String,
    /// Who may run the regions.
    pub operators: Vec<String>,
    /// Where nodes keep their data.
    #[serde(default = "usual_data_dir")]
    pub data_dir: String,
    /// `production` or `development`.
    #[serde(default = "usual_mode")]
    pub mode: String,
    /// Days for which certificates are valid.
    #[serde(default = "usual_days")]
    pub valid_days: u16,
    /// By region, then by node id: a host, or `HOST:FIRST_PORT`. An id is never used again.
    pub regions: BTreeMap<String, BTreeMap<String, String>>,
}

fn usual_data_dir() -> String {
    "/var/lib/concord".to_owned()
}

fn usual_mode() -> String {
    "production".to_owned()
}

const fn usual_days() -> u16 {
    365
}

/// One node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// Its region.
    pub region: String,
    /// Its id there.
    pub id: u64,
    /// Where it is found.
    pub host: String,
    /// Its listeners have the ports after this one.
    pub port_base: u16,
}

/// A listener's place among the ports of a node.
#[derive(Debug, Clone, Copy)]
pub enum Listener {
    /// Callers.
    Client = 1,
    /// Operators.
    Admin = 2,
    /// Nodes of the same region.
    Raft = 3,
    /// Nodes of other regions.
    Replication = 4,
    /// Prometheus.
    Metrics = 5,
    /// AWS clients.
    Http = 6,
}

impl Node {
    /// `HOST:PORT` of a listener.
    pub fn address(&self, listener: Listener) -> String {
        format!("{}:{}", self.host, self.port(listener))
    }

    /// Its port.
    pub const fn port(&self, listener: Listener) -> u16 {
        self.port_base.saturating_add(listener as u16)
    }
}

impl Plan {
    /// Reads and checks it.
    ///
    /// # Errors
    /// What is wrong, in words.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let text = kms_text::read(path).with_context(|| {
            format!(
                "{} cannot be read; it looks like this:\n\n{EXAMPLE}",
                path.display()
            )
        })?;
        let plan: Self = toml::from_str(&text).with_context(|| format!("{} is wrong", path.display()))?;
        plan.check()?;
        Ok(plan)
    }

    fn check(&self) -> anyhow::Result<()> {
        let is_name = |text: &str| {
            (1..=63).contains(&text.len())
                && text
                    .bytes()
                    .all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-')
        };
        anyhow::ensure!(
            is_name(&self.cluster),
            "cluster is 1 to 63 of a-z, 0-9 and hyphen"
        );
        let is_account = self.account.len() == 12 && self.account.bytes().all(|b| b.is_ascii_digit());
        anyhow::ensure!(is_account, "account is 12 decimal digits");
        anyhow::ensure!(!self.operators.is_empty(), "operators names nobody");
        for operator in &self.operators {
            anyhow::ensure!(
                is_name(operator),
                "operator {operator:?} is not 1 to 63 of a-z, 0-9 and hyphen"
            );
        }
        let is_mode = ["production", "development"].contains(&self.mode.as_str());
        anyhow::ensure!(is_mode, "mode is \"production\" or \"development\"");
        anyhow::ensure!(self.valid_days > 0, "valid_days is 1 or more");
        anyhow::ensure!(!self.regions.is_empty(), "there is no region");
        for region in self.regions.keys() {
            anyhow::ensure!(
                is_name(region) && region.len() <= 32,
                "region {region:?} is not 1 to 32 of a-z, 0-9 and hyphen"
            );
            anyhow::ensure!(!self.nodes_of(region)?.is_empty(), "region {region} has no node");
        }
        Ok(())
    }

    /// The nodes of a region, by id.
    ///
    /// # Errors
    /// When an id or an address is none.
    pub fn nodes_of(&self, region: &str) -> anyhow::Result<Vec<Node>> {
        let nodes = self.regions.get(region).into_iter().flatten();
        let mut nodes: Vec<Node> = nodes
            .map(|(id, address)| {
                let id: u64 = id
                    .parse()
                    .with_context(|| format!("node {id:?} of {region} has no number"))?;
                anyhow::ensure!(id > 0, "node ids begin with 1");
                let (host, port_base) = match address.rsplit_once(':') {
                    None => (address.as_str(), PORT_BASE),
                    Some((host, port)) => {
                        let port = port
                            .parse()
                            .with_context(|| format!("{address:?} names no port"))?;
                        (host, port)
                    }
                };
                let is_host = !host.is_empty()
                    && host
                        .bytes()
                        .all(|b| b.is_ascii_alphanumeric() || b"-.".contains(&b));
                anyhow::ensure!(is_host, "{address:?} is no HOST or HOST:FIRST_PORT");
                Ok(Node {
                    region: region.to_owned(),
                    id,
                    host: host.to_owned(),
                    port_base,
                })
            })
            .collect::<anyhow::Result<_>>()?;
        nodes.sort_by_key(|node| node.id);
        Ok(nodes)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn the_example_is_right_and_wrong_plans_are_named() {
        let plan: Plan = toml::from_str(EXAMPLE).unwrap();
        plan.check().unwrap();
        assert_eq!(
            plan.nodes_of("us-east-1").unwrap()[2].address(Listener::Raft),
            "kms-3.example.com:7103"
        );
        for (right, wrong, reason) in [
            ("prod", "Prod", "cluster is"),
            ("111122223333", "1", "12 decimal digits"),
            ("\"alice\"", "\"a/b\"", "operator"),
            ("us-east-1", "a-region-with-a-name-beyond-measure", "1 to 32"),
            ("1 = ", "one = ", "has no number"),
            ("kms-1.example.com", "kms-1:x", "names no port"),
            ("kms-1.example.com", "a b", "is no HOST"),
        ] {
            let plan: Plan = toml::from_str(&EXAMPLE.replacen(right, wrong, 1)).unwrap();
            let refusal = format!("{:#}", plan.check().unwrap_err());
            assert!(refusal.contains(reason), "{refusal}");
        }
    }
}
