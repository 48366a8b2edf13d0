//! The description of a local cluster, which is stored as `cluster.json`.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A local cluster's regions, nodes, ports and settings.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Plan {
    /// The cluster's name, which is part of every certificate.
    pub cluster: String,
    /// Regions, and the ids of their nodes.
    pub regions: BTreeMap<String, BTreeSet<u64>>,
    /// The order of the regions, which determines their ports.
    pub region_order: Vec<String>,
    /// The account of the cluster's caller certificate and first AWS profile.
    #[serde(default = "default_account")]
    pub account: String,
    /// First port.
    pub port_base: u16,
    /// `development` or `production`.
    pub mode: String,
    /// Overrides `consensus.snapshot_every_entries`.
    pub snapshot_every_entries: Option<u64>,
    /// Overrides `consensus.boot_count_interval_ms`.
    #[serde(default)]
    pub boot_count_interval_ms: Option<u64>,
    /// Overrides `limits.on_demand_rotations_max`.
    #[serde(default)]
    pub on_demand_rotations_max: Option<u32>,
    /// Whether the listener for AWS clients uses TLS, with the client listener's certificate.
    #[serde(default)]
    pub http_tls: bool,
    /// The nodes' `log.filter`.
    #[serde(default = "default_log_filter")]
    pub log_filter: String,
}

fn default_account() -> String {
    crate::cluster::ACCOUNT.to_owned()
}

fn default_log_filter() -> String {
    "info".to_owned()
}

impl Plan {
    /// A development cluster of `nodes` nodes in each region.
    pub fn new(cluster: &str, regions: &[&str], nodes: u64, port_base: u16) -> Self {
        Self {
            cluster: cluster.to_owned(),
            regions: regions
                .iter()
                .map(|r| ((*r).to_owned(), (1..=nodes).collect()))
                .collect(),
            region_order: regions.iter().map(|r| (*r).to_owned()).collect(),
            account: default_account(),
            port_base,
            mode: "development".to_owned(),
            snapshot_every_entries: None,
            boot_count_interval_ms: None,
            on_demand_rotations_max: None,
            http_tls: false,
            log_filter: default_log_filter(),
        }
    }

    /// Checks that an existing cluster matches this plan. It compares node counts rather than ids, because a
    /// replacement node has a new id.
    ///
    /// # Errors
    /// Lists each difference, with the requested and the existing value.
    pub fn check_matches(&self, existing: &Self) -> anyhow::Result<()> {
        let mut differences = Vec::new();
        let mut compare = |what: &str, requested: String, found: String| {
            if requested != found {
                differences.push(format!("{what}: requested {requested}, found {found}"));
            }
        };

        compare("cluster", self.cluster.clone(), existing.cluster.clone());
        compare(
            "--regions",
            self.region_order.join(","),
            existing.region_order.join(","),
        );
        compare("--account", self.account.clone(), existing.account.clone());
        compare("--nodes", self.node_counts(), existing.node_counts());
        compare(
            "--port-base",
            self.port_base.to_string(),
            existing.port_base.to_string(),
        );
        compare("mode", self.mode.clone(), existing.mode.clone());
        let interval = |plan: &Self| {
            plan.snapshot_every_entries
                .map_or("the default".to_owned(), |entries| entries.to_string())
        };
        compare("snapshot_every_entries", interval(self), interval(existing));

        anyhow::ensure!(differences.is_empty(), "{}", differences.join("; "));
        Ok(())
    }

    /// Formats the number of nodes in each region, as a single number if all regions have the same size.
    fn node_counts(&self) -> String {
        let counts: Vec<usize> = self.regions.values().map(BTreeSet::len).collect();
        match counts.as_slice() {
            [first, rest @ ..] if rest.iter().all(|count| count == first) => first.to_string(),
            _ => format!("{counts:?}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Plan;

    #[test]
    fn mismatched_plan_is_rejected_with_both_values() {
        let existing = Plan::new("local", &["us-east-1", "eu-west-1"], 3, 7_100);
        let refused = |requested: Plan| format!("{:#}", requested.check_matches(&existing).unwrap_err());
        let regions = refused(Plan::new("local", &["us-east-1"], 3, 7_100));
        assert_eq!(
            regions,
            "--regions: requested us-east-1, found us-east-1,eu-west-1"
        );
        let nodes = refused(Plan::new("local", &["us-east-1", "eu-west-1"], 1, 7_100));
        assert_eq!(nodes, "--nodes: requested 1, found 3");
        let ports = refused(Plan::new("local", &["us-east-1", "eu-west-1"], 3, 8_100));
        assert_eq!(ports, "--port-base: requested 8100, found 7100");
    }

    #[test]
    fn plan_with_a_replaced_node_still_matches() {
        let mut existing = Plan::new("local", &["us-east-1"], 3, 7_100);
        existing.regions.insert("us-east-1".to_owned(), [2, 3, 4].into());
        assert!(
            Plan::new("local", &["us-east-1"], 3, 7_100)
                .check_matches(&existing)
                .is_ok()
        );
    }
}
