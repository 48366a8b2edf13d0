//! The settings that are laid over a node's basic configuration: those of optional features, and the operator's
//! own.

use super::{Node, Topology};
use anyhow::ensure;
use toml::{Table, Value};

/// The keys of `kmsd.toml` that other generated files depend on, each with the topology's field that sets it.
const RESERVED: [(&str, &str); 12] = [
    ("cluster", "cluster"),
    ("region", "[regions.NAME]"),
    ("node_id", "[regions.NAME]"),
    ("witness", "[regions.NAME]"),
    ("mode", "mode"),
    ("seal", "[seal] or [region_seal.NAME]"),
    ("stand_in", "[stand_in]"),
    ("failover", "[failover]"),
    ("admin.approvals", "approvals"),
    ("http.proxy_protocol_from", "balancer.networks"),
    ("kmip.proxy_protocol_from", "balancer.networks"),
    ("client.proxy_protocol_from", "balancer.networks"),
];

/// Copies `overlay` into `base`. Tables are merged key by key, and other values are replaced.
pub(crate) fn merge(base: &mut Table, overlay: &Table) {
    for (key, value) in overlay {
        if let (Some(Value::Table(inner)), Value::Table(table)) = (base.get_mut(key), value) {
            merge(inner, table);
        } else {
            base.insert(key.clone(), value.clone());
        }
    }
}

fn section(key: &str, value: impl Into<Value>) -> Value {
    let value: Value = value.into();
    Value::Table(Table::from_iter([(key.to_owned(), value)]))
}

fn check_unreserved(name: &str, settings: &Table) -> anyhow::Result<()> {
    for (path, field) in RESERVED {
        let value = match path.split_once('.') {
            Some((table, key)) => settings.get(table).and_then(|table| table.get(key)),
            None => settings.get(path),
        };
        ensure!(
            value.is_none(),
            "{name} cannot set {path}. Use the topology's {field} instead"
        );
    }
    Ok(())
}

impl Topology {
    /// Checks where the operator's settings apply. Only `kmsd` can check their keys and values.
    pub(super) fn validate_settings(&self) -> anyhow::Result<()> {
        if let Some(settings) = &self.settings {
            check_unreserved("settings", settings)?;
        }
        for (region, settings) in &self.region_settings {
            let name = format!("region_settings.{region}");
            ensure!(
                self.regions.contains_key(region),
                "{name} has no [regions.NAME] section"
            );
            check_unreserved(&name, settings)?;
        }
        for (region, by_id) in &self.node_settings {
            let nodes = self.nodes_of(region)?;
            for (id, settings) in by_id {
                let name = format!("node_settings.{region}.{id}");
                ensure!(
                    nodes.iter().any(|node| node.id.to_string() == *id),
                    "{name} names no node of the topology"
                );
                ensure!(
                    !self.kubernetes.contains_key(region),
                    "{name} has no effect, because all pods share their settings. Use region_settings.{region}"
                );
                check_unreserved(&name, settings)?;
            }
        }
        Ok(())
    }

    /// Returns the overlay that all nodes of a region share.
    pub(crate) fn region_overlay(&self, region: &str) -> anyhow::Result<Table> {
        let mut overlay = Table::new();
        if self.is_witness(region) {
            overlay.insert("witness".to_owned(), true.into());
        }
        if self.approvals {
            overlay.insert("admin".to_owned(), section("approvals", true));
        }
        if let Some(stand_in) = &self.stand_in
            && !self.partners_of(region).is_empty()
        {
            overlay.insert("stand_in".to_owned(), Table::try_from(stand_in)?.into());
        }
        if let Some(failover) = &self.failover
            && !self.is_witness(region)
        {
            overlay.insert("failover".to_owned(), Table::try_from(failover)?.into());
        }

        if let Some(balancer) = &self.balancer {
            let listener = section("proxy_protocol_from", balancer.networks.clone());
            if self.endpoints.contains_key(region) {
                overlay.insert("client".to_owned(), listener.clone());
                if self.kmip {
                    overlay.insert("kmip".to_owned(), listener.clone());
                }
            }
            if self.serves_shared_host(region) {
                overlay.insert("http".to_owned(), listener);
            }
        }

        // Explicit settings replace the derived ones, and the region's own replace those of all regions.
        if let Some(settings) = &self.settings {
            merge(&mut overlay, settings);
        }
        if let Some(settings) = self.region_settings.get(region) {
            merge(&mut overlay, settings);
        }
        Ok(overlay)
    }

    /// Returns the overlay of one node.
    pub(crate) fn node_overlay(&self, node: &Node) -> anyhow::Result<Table> {
        let mut overlay = self.region_overlay(&node.region)?;
        if let Some(by_id) = self.node_settings.get(&node.region)
            && let Some(settings) = by_id.get(&node.id.to_string())
        {
            merge(&mut overlay, settings);
        }
        Ok(overlay)
    }
}
