//! An installation whose nodes run apart from the output folder, so that files have to be installed.

use super::super::{HEADER, Nodes, WITHIN};
use anyhow::{Context, bail};
use kms_harness::ports::PortBlock;
use kms_harness::programs::shell;
use kms_harness::scratch::Scratch;
use kms_harness::test_cluster::binaries;
use kms_harness::wait::until;
use serde_json::Value;
use std::fs;
use std::path::Path;
use toml::Table;

pub(super) const SETUP: &str = "kmsctl setup topology.toml --out prod";
pub(super) const APPLY: &str = "kmsctl setup apply topology.toml --out prod";

/// Defines `install_node REGION/node-ID`. Only a new machine gets the root key file.
const PRELUDE: &str = r#"
export KMSCTL_CONFIG=$PWD/prod/operators/alice/kmsctl.toml
install_node() {
    if [ -d "machines/$1" ]; then
        cp -Rp "prod/$1"/{kmsd.toml,stamp.toml,tls} "machines/$1"
    else
        mkdir -p "machines/$1" && cp -Rp "prod/$1/." "machines/$1"
    fi
}
"#;

pub(super) struct Site {
    pub(super) topology: Table,
    nodes: Nodes,
    scratch: Scratch,
    ports: PortBlock,
}

impl Site {
    pub(super) fn new() -> anyhow::Result<Self> {
        let site = Self {
            topology: toml::from_str(HEADER)?,
            nodes: Nodes::default(),
            scratch: Scratch::new("setup-changes")?,
            ports: PortBlock::take()?,
        };
        fs::create_dir(site.folder().join("backups"))?;
        Ok(site)
    }

    /// Sets up the installation with these fields.
    pub(super) async fn start(fields: &str) -> anyhow::Result<Self> {
        let mut site = Self::new()?;
        site.change(fields).await?;
        site.start_new_nodes().await?;
        site.run(APPLY).await?;
        Ok(site)
    }

    pub(super) fn folder(&self) -> &Path {
        self.scratch.path()
    }

    /// Merges fields into the topology. `PORT1` to `PORT9` stand for free base ports, and `HERE` for the folder.
    pub(super) fn edit(&mut self, fields: &str) -> anyhow::Result<()> {
        let mut fields = fields.replace("HERE", &self.folder().display().to_string());
        for index in 1..=9_u16 {
            fields = fields.replace(
                &format!("PORT{index}"),
                &(self.ports.base() + 10 * index).to_string(),
            );
        }

        merge(&mut self.topology, toml::from_str(&fields)?);
        Ok(fs::write(
            self.folder().join("topology.toml"),
            toml::to_string(&self.topology)?,
        )?)
    }

    /// Edits the topology, and runs `kmsctl setup`.
    pub(super) async fn change(&mut self, fields: &str) -> anyhow::Result<String> {
        self.edit(fields)?;
        self.run(SETUP).await
    }

    pub(super) async fn run(&self, script: &str) -> anyhow::Result<String> {
        Box::pin(shell(self.folder(), &format!("{PRELUDE}{script}"))).await
    }

    pub(super) async fn retry(&self, script: &str) -> anyhow::Result<String> {
        until(script, WITHIN, || self.run(script)).await
    }

    pub(super) async fn start_new_nodes(&mut self) -> anyhow::Result<()> {
        self.run(
            "for node in $(cd prod; echo */node-*); do [ -d machines/$node ] || install_node $node; done",
        )
        .await?;
        self.start_nodes()
    }

    fn start_nodes(&mut self) -> anyhow::Result<()> {
        let machines = self.folder().join("machines");
        self.nodes.start_all(&binaries()?, &machines)
    }

    /// Kills every node, and starts it again.
    pub(super) fn restart(&mut self) -> anyhow::Result<()> {
        self.nodes = Nodes::default();
        self.start_nodes()
    }

    /// Returns the differences of a dry run in which every node has read its files.
    pub(super) async fn differences(&self) -> anyhow::Result<Vec<Value>> {
        for _ in 0..5 {
            let printed = self.run(&format!("{APPLY} --dry-run -o json")).await?;
            let report: Value = serde_json::from_str(&printed)?;
            assert_eq!(report["Changed"], false);
            if !printed.contains("did not read its files in time") {
                return report["Differences"]
                    .as_array()
                    .cloned()
                    .context("no differences");
            }
        }
        bail!("a node never read its files in time")
    }

    pub(super) async fn expect_actions(&self, actions: &[&str]) -> anyhow::Result<()> {
        let differences = self.differences().await?;
        let found: Vec<&str> = differences
            .iter()
            .filter_map(|found| found["Action"].as_str())
            .collect();
        assert_eq!(found, actions, "{differences:#?}");
        Ok(())
    }

    pub(super) fn passed(mut self) {
        self.nodes = Nodes::default();
        self.scratch.passed();
    }
}

fn merge(base: &mut Table, fields: Table) {
    for (key, value) in fields {
        if let (Some(toml::Value::Table(inner)), toml::Value::Table(table)) = (base.get_mut(&key), &value) {
            merge(inner, table.clone());
        } else {
            base.insert(key, value);
        }
    }
}
