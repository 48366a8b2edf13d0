//! Checks configuration files, and updates them without losing an operator's edits.

use super::Writer;
use crate::files::{remove_if_present, write_private, write_public};
use crate::node_config::{config_text, node_config};
use crate::topology::Node;
use anyhow::Context;
use std::path::Path;
use std::process::Command;
use toml::Table;

/// The key of `kmsctl.toml` that `kmsctl context use` changes. That change does not count as an edit.
const DEFAULT_CONTEXT: &str = "default_context";

impl Writer<'_> {
    /// Returns a node's `kmsd.toml`, with the seals and the storage that it keeps from earlier runs.
    pub(super) fn config_of(&self, node: &Node, with_crl: &[&str]) -> anyhow::Result<String> {
        let text = node_config(self.topology, node, self.seal_section(&node.region), with_crl)?;
        let Some(former) = self.witnesses.get(&node.region) else {
            return Ok(text);
        };

        let declared: Table = toml::from_str(&text)?;
        config_text(&former.complete(self.topology, &node.region, Some(node.id), &declared)?)
    }

    /// Has `kmsd` check a node's configuration, unless it has only the basic settings.
    pub(super) fn check_config(&self, node: &Node) -> anyhow::Result<()> {
        if self.topology.node_overlay(node)?.is_empty() {
            return Ok(());
        }
        let path = self.paths.out.join(".kmsd.toml");
        write_private(&path, self.config_of(node, &[])?.as_bytes())?;
        let kmsd = &self.paths.kmsd;
        let output = Command::new(kmsd)
            .args(["check-config", "--config"])
            .arg(&path)
            .output();
        remove_if_present(&path)?;
        let output =
            output.with_context(|| format!("cannot run {} to check the settings", kmsd.display()))?;
        anyhow::ensure!(
            output.status.success(),
            "kmsd rejects the topology's settings for {node}, so no file was changed:\n{}",
            String::from_utf8_lossy(&output.stderr).trim_end()
        );
        Ok(())
    }

    /// Writes a configuration file, and a hidden copy by which the next run recognizes edits. If the file was
    /// edited, or has no such copy, different settings go to `<name>.new` instead.
    pub(super) fn write_config(&mut self, folder: &Path, name: &str, text: &str) -> anyhow::Result<()> {
        let path = folder.join(name);
        let proposal = folder.join(format!("{name}.new"));
        let copy = folder.join(format!(".{name}.generated"));
        let exists = path
            .try_exists()
            .with_context(|| format!("cannot read {}", path.display()))?;
        let generated: Table = toml::from_str(text)?;
        let existing = read_settings(&path);
        let previous = read_settings(&copy);

        let mut wanted = generated.clone();
        let mut is_unedited = !exists;
        if let (Some(mut existing), Some(mut previous)) = (existing.clone(), previous.clone()) {
            let default = previous.remove(DEFAULT_CONTEXT);
            let chosen = existing.remove(DEFAULT_CONTEXT);
            if let Some(chosen) = chosen
                && Some(&chosen) != default.as_ref()
                && chosen
                    .as_str()
                    .is_some_and(|region| self.topology.regions.contains_key(region))
            {
                wanted.insert(DEFAULT_CONTEXT.to_owned(), chosen);
            }
            is_unedited = existing == previous;
        }
        let wanted_text = if wanted == generated {
            text.to_owned()
        } else {
            toml::to_string(&wanted)?
        };

        if existing == Some(wanted) {
            remove_if_present(&proposal)?;
        } else if is_unedited {
            self.write_if_changed(&path, &wanted_text)?;
            remove_if_present(&proposal)?;
        } else {
            self.write_if_changed(&proposal, &wanted_text)?;
        }

        // Scripts for an earlier release expect the `.new` file, so its files get a copy only on request.
        let is_tracked = !exists || previous.is_some() || self.topology.settings.is_some();
        if is_tracked && previous != Some(generated) {
            write_public(&copy, text.as_bytes())?;
        }
        Ok(())
    }
}

/// Reads a TOML file for a comparison that ignores comments, layout and encoding.
fn read_settings(path: &Path) -> Option<Table> {
    crate::files::read_toml(path).ok()
}
