//! Chooses the `[seal]` section of a region's nodes.
//!
//! Declaring a seal does not create it, and a node cannot open an automatic seal without its settings. So a
//! seal that leaves the topology keeps its settings until `kmsctl setup apply` has seen that no node has it.

use crate::files::{read_text, read_toml};
use crate::record::RegionRecord;
use crate::revocation::{entries, file_name};
use crate::topology::Topology;
use anyhow::Context;
use kms_seal::Provider;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use toml::{Table, Value};

/// The name of the seal that a topology without a `[seal]` section has.
pub const DEFAULT_SEAL: &str = "file";

const ALLOW_NEW_SECRETS: &str = "allow_new_secrets";

/// The settings that say where a seal's key is. With another value, an existing seal may not open.
const KEY_SETTINGS: [&str; 5] = ["provider", "path", "token_label", "key_id", "region"];

/// The settings of each seal, by name.
type Entries = BTreeMap<String, Table>;

/// The seals that a region's topology declares, and those that its nodes may still need.
pub struct RegionSeals {
    section: Option<Table>,
    declared: Entries,
    retained: Entries,
    previous: Vec<Previous>,
    record: RegionRecord,
}

/// The seals in a file that an earlier run wrote.
struct Previous {
    path: PathBuf,
    entries: Entries,
    /// Whether setup would replace the file, rather than write a `.new` file beside it.
    is_replaced: bool,
}

impl RegionSeals {
    /// Compares the topology with the region's files in `out`.
    ///
    /// # Errors
    /// If such a file is unreadable, because it may name the only seal that opens.
    pub fn read(topology: &Topology, out: &Path, region: &str) -> anyhow::Result<Self> {
        let section = topology.seal_section(region).cloned();
        let declared = entries_of(&section.clone().unwrap_or_else(default_settings));
        let record = RegionRecord::read(out, region)?;
        let previous = read_previous(topology, &out.join(region), region)?;

        let mut retained: Entries = previous.iter().flat_map(|file| file.entries.clone()).collect();
        retained.retain(|name, settings| {
            is_automatic(settings) && !declared.contains_key(name) && !record.unused_seals.contains(name)
        });
        Ok(Self {
            section,
            declared,
            retained,
            previous,
            record,
        })
    }

    /// Iterates over the names and providers of the declared seals.
    pub fn declared(&self) -> impl Iterator<Item = (&str, Provider)> {
        self.declared
            .iter()
            .filter_map(|(name, settings)| Some((name.as_str(), provider_of(settings)?)))
    }

    /// Returns the options of `kmsctl seal add`, each after a space, if only an operator may add the seal.
    pub(crate) fn manual_options(&self, region: &str, name: &str, provider: Provider) -> Option<String> {
        match provider {
            Provider::Shamir => Some(format!(
                " --provider shamir{} --shares-out {region}-shares",
                self.quorum_options(name)
            )),
            Provider::Passphrase => Some(" --provider passphrase".to_owned()),
            // A topology without a section has not asked for a plain file on nodes that have other seals.
            _ => self.section.is_none().then(String::new),
        }
    }

    fn quorum_options(&self, name: &str) -> String {
        let option = |key: &str| Some(format!(" --{key} {}", self.declared.get(name)?.get(key)?));
        ["shares", "threshold"].into_iter().filter_map(option).collect()
    }

    /// Whether the topology has a seal of this name.
    pub fn declares(&self, name: &str) -> bool {
        self.declared.contains_key(name)
    }

    /// Iterates over the names of the seals that have left the topology, but keep their settings.
    pub fn retained(&self) -> impl Iterator<Item = &str> {
        self.retained.keys().map(String::as_str)
    }

    /// Whether the nodes still read the generated `root.key`, although the topology has other seals.
    pub fn retains_root_key_file(&self) -> bool {
        self.retained.get(DEFAULT_SEAL) == Some(&default_settings())
    }

    /// Whether the nodes are configured with any root key file.
    pub fn has_file_seal(&self) -> bool {
        let mut all = self.declared.values().chain(self.retained.values());
        all.any(|settings| provider_of(settings) == Some(Provider::File))
    }

    /// Whether `kmsctl setup apply` has seen that every node starts without the generated `root.key`.
    pub fn is_root_key_file_unused(&self) -> bool {
        self.record.unused_seals.contains(DEFAULT_SEAL)
    }

    /// Returns the nodes' `[seal]` section, or `None` if they have only the default seal.
    pub(crate) fn section(&self) -> Option<Table> {
        if self.retained.is_empty() {
            return self.section.clone();
        }

        let mut section = self.section.clone().unwrap_or_else(default_settings);
        for (name, settings) in &self.retained {
            section.insert(name.clone(), settings.clone().into());
        }
        Some(section)
    }

    /// Fails if the topology points an existing seal to another key, since one name cannot have both
    /// settings.
    pub(crate) fn check_keys_are_unchanged(&self) -> anyhow::Result<()> {
        for file in self.previous.iter().filter(|file| file.is_replaced) {
            for (name, old) in &file.entries {
                let Some(new) = self.declared.get(name) else {
                    continue;
                };
                if !is_automatic(old) || !self.record.may_have_seal(name) {
                    continue;
                }

                if let Some(setting) = KEY_SETTINGS
                    .into_iter()
                    .find(|key| old.get(*key) != new.get(*key))
                {
                    anyhow::bail!(
                        "the topology changes `{setting}` of the existing seal {name:?}, after which the nodes might \
                         not start, so no file was changed. Give the new seal another name. If the new value leads \
                         to the same key, make the same change in {} first",
                        file.path.display()
                    );
                }
            }
        }
        Ok(())
    }

    /// Forgets that a seal was unused once it is declared again, because an operator may then add it at any
    /// time. If an existing region's seals are unknown, records those of its files, so that apply can tell
    /// which are new.
    pub(crate) fn update_record(&self, out: &Path, region: &str) -> anyhow::Result<()> {
        let mut record = self.record.clone();
        record.unused_seals.retain(|name| !self.declares(name));
        if record.incarnation.is_some() && record.seals.is_none() && !self.previous.is_empty() {
            let names = self.previous.iter().flat_map(|file| file.entries.keys());
            record.seals = Some(names.cloned().collect());
        }

        if record == self.record {
            return Ok(());
        }
        record.write(out, region)
    }
}

fn default_settings() -> Table {
    let settings = [("provider", "file"), ("path", "root.key")];
    Table::from_iter(settings.map(|(key, value)| (key.to_owned(), Value::from(value))))
}

fn provider_of(settings: &Table) -> Option<Provider> {
    settings.get("provider")?.as_str()?.parse().ok()
}

fn is_automatic(settings: &Table) -> bool {
    provider_of(settings).is_some_and(Provider::is_automatic)
}

/// Splits a `[seal]` section as `kmsd` does: settings outside a named table form a seal named after its
/// provider.
fn entries_of(section: &Table) -> Entries {
    let mut named = Entries::new();
    let mut unnamed = Table::new();
    for (key, value) in section.clone() {
        match value {
            Value::Table(settings) if key != "environment" => drop(named.insert(key, settings)),
            _ if key == ALLOW_NEW_SECRETS => {}
            value => drop(unnamed.insert(key, value)),
        }
    }

    if let Some(provider) = provider_of(&unnamed) {
        named.insert(provider.to_string(), unnamed);
    }
    named
}

/// Reads the seals in the Helm values or the node folders of a region. The folders of former nodes count only
/// if no current node has one, as when all nodes are replaced.
fn read_previous(topology: &Topology, folder: &Path, region: &str) -> anyhow::Result<Vec<Previous>> {
    if !folder.exists() {
        return Ok(Vec::new());
    }
    if topology.kubernetes.contains_key(region) {
        return Ok(Vec::from_iter(read_values(folder.join("values.yaml"))?));
    }

    let mut previous = Vec::new();
    for node in topology.nodes_of(region)? {
        previous.extend(read_node(&folder.join(format!("node-{}", node.id)))?);
    }
    if !previous.is_empty() {
        return Ok(previous);
    }

    for node in entries(folder)?
        .iter()
        .filter(|path| file_name(path).starts_with("node-"))
    {
        previous.extend(read_node(node)?.map(|file| Previous {
            is_replaced: false,
            ..file
        }));
    }
    Ok(previous)
}

fn read_node(folder: &Path) -> anyhow::Result<Option<Previous>> {
    let read = |path: &Path| -> anyhow::Result<Entries> {
        let config: Table = read_toml(path)?;
        Ok(config
            .get("seal")
            .and_then(Value::as_table)
            .map(entries_of)
            .unwrap_or_default())
    };
    let path = folder.join("kmsd.toml");
    let copy = folder.join(".kmsd.toml.generated");
    if !path.exists() && !copy.exists() {
        return Ok(None);
    }

    let (entries, is_replaced) = match (read(&path), read(&copy)) {
        (Ok(current), Ok(mut generated)) => {
            let is_unedited = current == generated;
            generated.extend(current);
            (generated, is_unedited)
        }
        (Ok(entries), Err(_)) => (entries, false),
        (Err(_), Ok(generated)) => (generated, !path.exists()),
        (Err(error), Err(_)) => return Err(error.context("cannot tell which seals the node needs")),
    };
    Ok(Some(Previous {
        path,
        entries,
        is_replaced,
    }))
}

/// Reads generated Helm values, which have each section of the configuration as JSON on one line.
fn read_values(path: PathBuf) -> anyhow::Result<Option<Previous>> {
    if !path.exists() {
        return Ok(None);
    }

    let text = read_text(&path)?;
    let section: Table = match text.lines().find_map(|line| line.strip_prefix("  seal:")) {
        Some(json) => serde_json::from_str(json)
            .with_context(|| format!("cannot read the seals in {}", path.display()))?,
        None => default_settings(),
    };
    Ok(Some(Previous {
        path,
        entries: entries_of(&section),
        is_replaced: true,
    }))
}

#[cfg(test)]
mod tests;
