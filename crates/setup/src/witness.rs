//! Limits a witness's configuration, so that it names no secret of the sites.
//!
//! A witness inherits only the settings that are listed here. The lists filter the finished configuration, so
//! a new section of the topology or of `kmsd.toml` does not reach a witness until someone adds it.

mod former;

#[cfg(test)]
mod tests;

pub(crate) use former::FormerSettings;
pub use former::warnings;

use crate::topology::merge;
use toml::{Table, Value};

/// The sections and keys of `kmsd.toml` that every witness inherits.
const INHERITED: &[&str] = &[
    "cluster",
    "region",
    "node_id",
    "witness",
    "mode",
    "memory",
    "data_dir",
    // `Topology::seal_section` never gives a witness the shared section.
    "seal",
    "client",
    "admin",
    "raft",
    "replication",
    "kmip",
    "http.listen",
    "http.proxy_protocol_from",
    "http.hand_on",
    "console.url",
    "console.other_urls",
    "console.regions",
    "metrics",
    "probes",
    "log",
    "consensus",
    "limits",
    "rates",
    "audit.folder",
    "audit.keep_days",
    "audit.size_max_mib",
    "audit.reserve_mib",
];

/// A witness that sets the first key itself also inherits these other keys of the same section.
const INHERITED_WITH: [(&str, &str, &[&str]); 4] = [
    (
        "backup",
        "folder",
        &["every_h", "keep", "rehearse_every_s", "create_folder"],
    ),
    ("backup", "url", &["every_h", "keep", "rehearse_every_s"]),
    ("audit", "archive", &["archive_every_s"]),
    (
        "object_store",
        "credentials_file",
        &[
            "endpoint",
            "region",
            "profile",
            "ca",
            "path_style",
            "plain_beyond_loopback",
            "send_checksums",
            "timeout_s",
        ],
    ),
];

/// Turns the configuration that a site would get into that of a witness. `own` has the settings that the
/// topology gives to this witness by name.
pub(crate) fn restrict(config: &Table, own: &Table) -> Table {
    let mut restricted = Table::new();
    for path in INHERITED {
        copy(config, &mut restricted, path);
    }
    for (section, own_key, keys) in INHERITED_WITH {
        if get(own, &format!("{section}.{own_key}")).is_some_and(Value::is_str) {
            for key in keys {
                copy(config, &mut restricted, &format!("{section}.{key}"));
            }
        }
    }

    // The sites may share a certificate for their public name, so a witness uses that of its own node.
    for key in ["certificate", "key"] {
        if let Some(file) = get(config, &format!("client.{key}")) {
            set(&mut restricted, &format!("http.{key}"), file);
        }
    }

    merge(&mut restricted, own);
    if is_off(own, "backup") {
        restricted.remove("backup");
    }
    if is_off(own, "audit.archive")
        && let Some(Value::Table(audit)) = restricted.get_mut("audit")
    {
        audit.remove("archive");
    }
    restricted
}

/// Whether a setting is `false`, with which a witness gives up its backups or its audit archive.
fn is_off(own: &Table, path: &str) -> bool {
    get(own, path) == Some(&Value::Boolean(false))
}

/// Returns the value at `KEY` or `SECTION.KEY`.
fn get<'a>(config: &'a Table, path: &str) -> Option<&'a Value> {
    match path.split_once('.') {
        Some((section, key)) => config.get(section)?.get(key),
        None => config.get(path),
    }
}

fn set(config: &mut Table, path: &str, value: &Value) {
    let table = |key: &str, value: Value| Table::from_iter([(key.to_owned(), value)]);
    let addition = match path.split_once('.') {
        Some((section, key)) => table(section, Value::Table(table(key, value.clone()))),
        None => table(path, value.clone()),
    };
    merge(config, &addition);
}

fn copy(from: &Table, to: &mut Table, path: &str) {
    if let Some(value) = get(from, path) {
        set(to, path, value);
    }
}
