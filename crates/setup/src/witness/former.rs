//! Keeps an existing witness's storage settings, and lists the credentials of its earlier configuration.
//!
//! Release 0.5.0 gave a witness the sites' settings. Its backups and its audit archive are protections, so
//! they continue until the topology replaces them or turns them off. It loses the other settings at once.

use super::{copy, get, is_off, restrict};
use crate::files::{read_text, read_toml, write_public};
use crate::revocation::{entries, file_name};
use crate::topology::{Topology, merge};
use anyhow::Context;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use toml::{Table, Value};

/// The file in a witness's folder that lists credentials. Setup warns until an operator deletes it.
const CREDENTIALS_FILE: &str = "credentials-to-change.txt";

const MANUAL: &str = "docs/reference/topology.md#witnesses";

/// The configurations that an earlier run generated for a witness, by node id. Helm values have the id 0.
pub(crate) struct FormerSettings(BTreeMap<u64, Table>);

impl FormerSettings {
    pub(crate) fn read(topology: &Topology, out: &Path, region: &str) -> anyhow::Result<Self> {
        let folder = out.join(region);
        let values = folder.join("values.yaml");

        let mut configs = BTreeMap::new();
        if topology.kubernetes.contains_key(region) && values.exists() {
            configs.insert(0, read_values(&values)?);
        } else if folder.exists() {
            configs.extend(entries(&folder)?.iter().filter_map(|node| read_node(node)));
        }
        Ok(Self(configs))
    }

    /// Returns a node's former configuration. A new node, or a whole region, gets that of the newest node.
    fn of(&self, id: Option<u64>) -> Option<&Table> {
        id.and_then(|id| self.0.get(&id))
            .or_else(|| self.0.values().next_back())
    }

    /// Returns the former storage settings that the witness's `own` settings neither replace nor turn off.
    fn kept(&self, id: Option<u64>, own: &Table) -> Table {
        let mut kept = Table::new();
        let Some(former) = self.of(id) else {
            return kept;
        };
        let declares = |path: &str| get(own, path).is_some();

        let replaces_backup = declares("backup.folder") || declares("backup.url") || is_off(own, "backup");
        if !replaces_backup {
            copy(former, &mut kept, "backup");
        }
        if !declares("audit.archive") {
            copy(former, &mut kept, "audit.archive");
            copy(former, &mut kept, "audit.archive_every_s");
        }

        let needs_store = uses_bucket(own) || uses_bucket(&kept);
        if needs_store && !declares("object_store.credentials_file") {
            copy(former, &mut kept, "object_store");
        }
        kept
    }

    /// Returns `config`, which the topology declares, with the storage settings that the witness keeps.
    pub(crate) fn complete(
        &self,
        topology: &Topology,
        region: &str,
        id: Option<u64>,
        config: &Table,
    ) -> anyhow::Result<Table> {
        let mut complete = config.clone();
        merge(&mut complete, &self.kept(id, &topology.own_settings(region, id)));
        merge(&mut complete, config);

        anyhow::ensure!(
            !uses_bucket(&complete) || get(&complete, "object_store.credentials_file").is_some(),
            "the witness {region} uses a bucket, but does not get the sites' credentials. Create a credential \
             for it, and set object_store.credentials_file under [region_settings.{region}]"
        );
        Ok(complete)
    }

    /// Lists the credentials that the witness had beyond its own, before its new files stop naming them.
    pub(crate) fn record_credentials(
        &self,
        topology: &Topology,
        out: &Path,
        region: &str,
    ) -> anyhow::Result<()> {
        let path = out.join(region).join(CREDENTIALS_FILE);
        let recorded = read_lines(&path)?;

        let mut lines = recorded.clone();
        for node in topology.nodes_of(region)? {
            let Some(former) = self.of(Some(node.id)) else {
                continue;
            };
            let mut own = credentials(&restrict(former, &Table::new()), "");
            own.extend(credentials(&topology.own_settings(region, Some(node.id)), ""));
            lines.extend(
                credentials(former, "")
                    .into_iter()
                    .filter(|line| !own.contains(line)),
            );
        }

        if lines == recorded {
            return Ok(());
        }
        write_public(&path, (Vec::from_iter(lines).join("\n") + "\n").as_bytes())
    }
}

/// Returns warnings about the storage that witnesses keep, and about the credentials that they have had.
///
/// # Errors
/// If a witness's files cannot be read.
pub fn warnings(topology: &Topology, out: &Path) -> anyhow::Result<Vec<String>> {
    let mut warnings = Vec::new();
    for region in topology.witnesses() {
        let former = FormerSettings::read(topology, out, region)?;
        let mut kept = Table::new();
        for node in topology.nodes_of(region)? {
            let id = Some(node.id);
            merge(&mut kept, &former.kept(id, &topology.own_settings(region, id)));
        }
        warnings.extend(storage_warning(region, &kept));

        let path = out.join(region).join(CREDENTIALS_FILE);
        let listed = Vec::from_iter(read_lines(&path)?);
        if !listed.is_empty() {
            warnings.push(format!(
                "the witness {region} has been configured with credentials that may be the sites': {}. Once it \
                 runs without them, remove them from its machines, and change those that the sites also use. \
                 Then delete {} to end this warning ({MANUAL}).",
                listed.join(", "),
                path.display()
            ));
        }
    }
    Ok(warnings)
}

fn storage_warning(region: &str, kept: &Table) -> Option<String> {
    let mut settings = Vec::new();
    let mut remedies = Vec::new();
    for (path, remedy) in [
        ("backup.folder", "`backup = false`"),
        ("backup.url", "`backup = false`"),
        ("audit.archive", "`audit.archive = false`"),
    ] {
        if let Some(location) = get(kept, path) {
            settings.push(format!("{path} = {location}"));
            remedies.push(remedy);
        }
    }
    if kept.contains_key("object_store") && !uses_bucket(kept) {
        settings.push("[object_store]".to_owned());
        remedies.push("object_store.credentials_file");
    }
    if settings.is_empty() {
        return None;
    }

    Some(format!(
        "the witness {region} keeps {} from its earlier files. If the sites share that storage, whoever controls \
         the witness can read or delete their files there. Under [region_settings.{region}], set {}, or give it \
         other storage. Install its new files, restart it, and end its former access ({MANUAL}).",
        settings.join(" and "),
        remedies.join(" and ")
    ))
}

fn uses_bucket(config: &Table) -> bool {
    ["backup.url", "audit.archive"]
        .into_iter()
        .filter_map(|path| get(config, path)?.as_str())
        .any(|location| location.starts_with("s3://"))
}

/// Returns `SETTING = "FILE"` for each private key and each file of credentials, at any depth.
fn credentials(config: &Table, prefix: &str) -> Vec<String> {
    let mut found = Vec::new();
    for (key, value) in config {
        let inner = |table: &Table| credentials(table, &format!("{prefix}{key}."));
        match value {
            Value::Table(table) => found.extend(inner(table)),
            Value::Array(items) => found.extend(items.iter().filter_map(Value::as_table).flat_map(inner)),
            Value::String(file) if key == "key" || key.ends_with("_file") => {
                found.push(format!("{prefix}{key} = {file:?}"));
            }
            _ => {}
        }
    }
    found
}

fn read_lines(path: &Path) -> anyhow::Result<BTreeSet<String>> {
    if !path.exists() {
        return Ok(BTreeSet::new());
    }
    let text = read_text(path)?;
    Ok(text
        .lines()
        .filter(|line| !line.trim().is_empty())
        .map(str::to_owned)
        .collect())
}

/// Reads the id and the generated configuration in a node's folder. `RegionSeals` reports unreadable files.
fn read_node(folder: &Path) -> Option<(u64, Table)> {
    let id: u64 = file_name(folder).strip_prefix("node-")?.parse().ok()?;
    let config = [".kmsd.toml.generated", "kmsd.toml"]
        .into_iter()
        .find_map(|name| read_toml::<Table>(&folder.join(name)).ok())?;
    Some((id, config))
}

/// Reads generated Helm values, which have each section of the configuration as JSON on an indented line.
fn read_values(path: &Path) -> anyhow::Result<Table> {
    let text = read_text(path)?;
    let mut config = Table::new();
    for (key, json) in text
        .lines()
        .filter_map(|line| line.strip_prefix("  ")?.split_once(": "))
    {
        let value: Value =
            serde_json::from_str(json).with_context(|| format!("cannot read {key} in {}", path.display()))?;
        config.insert(key.to_owned(), value);
    }
    Ok(config)
}
