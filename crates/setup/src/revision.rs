//! The versions of each node's files, by which the playbook recognizes an older copy of the output folder.
//!
//! A stamp's revision follows only the topology, because `kmsctl status` compares it with each person's
//! `expected.toml`. A counter could not order the files anyway, since two copies can each raise theirs. The stamp
//! therefore also names a version, and the playbook installs only from a folder that has had the node's version.

use crate::ansible::root_key_files;
use crate::files::{read_toml, write_public};
use crate::generated::Generated;
use crate::revocation::{entries, file_name};
use crate::signer::Signer;
use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use kms_text::stamp::{self, Stamp};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::path::Path;
use zeroize::Zeroizing;

/// The most versions that are remembered for one node.
const VERSIONS_MAX: usize = 1_000;

const VERSION_BYTES: usize = 16;

/// A larger file is not recorded, so the playbook never replaces it.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// The known state of one node's folder. `examples/ansible/tasks/files.yml` searches the record for these values.
#[derive(Debug, Default, Clone, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct NodeFiles {
    /// The versions that the folder has had, ending with the current one.
    versions: Vec<String>,
    /// A checksum of each file of the current version.
    checksums: Vec<String>,
}

impl Generated {
    /// Records the files of the node's folder `name` in `out`, and returns the text of its `stamp.toml`.
    pub(crate) fn stamp_files(&mut self, out: &Path, name: &str, stamp: &Stamp) -> anyhow::Result<String> {
        let settings = toml::Table::try_from(stamp)?;
        let key = settings.get("key").and_then(toml::Value::as_str);
        let checksums = checksums(&out.join(name), key.unwrap_or_default())?;

        let files = self.files.entry(name.to_owned()).or_default();
        let mut version = files.versions.last().cloned().unwrap_or_default();
        if version.is_empty() || files.checksums != checksums {
            // With the previous version in the digest, a return to earlier files is a new version too.
            let hash = digest(&SHA256, (version + &checksums.concat()).as_bytes());
            version = base16ct::lower::encode_string(&hash.as_ref()[..VERSION_BYTES]);
            if files.versions.len() >= VERSIONS_MAX {
                files.versions.remove(0);
            }
            files.versions.push(version.clone());
            files.checksums = checksums;
        }

        Ok(format!(
            "# Written by `kmsctl setup`. Install it beside kmsd.toml, and keep it as private as that file.\n\
             {}version = \"{version}\"\n",
            toml::to_string(stamp)?
        ))
    }
}

/// Returns a checksum of each file that the playbook may replace. The stamp's `key` keeps them from revealing a PIN.
fn checksums(folder: &Path, key: &str) -> anyhow::Result<Vec<String>> {
    let config: Value = read_toml(&folder.join("kmsd.toml")).unwrap_or_default();
    let root_keys = root_key_files(&config["seal"]);
    let is_excluded = |name: &str| {
        name == stamp::FILE
            || name.starts_with('.')
            || name.starts_with("kmsd.toml.")
            || root_keys.contains(name)
    };

    let mut checksums = Vec::new();
    for prefix in ["", "tls/"] {
        if !folder.join(prefix).is_dir() {
            continue;
        }
        for path in entries(&folder.join(prefix))? {
            let name = file_name(&path);
            let fits = path
                .metadata()
                .is_ok_and(|file| file.is_file() && file.len() <= FILE_BYTES_MAX);

            // A file that only the node's user can read is not for the playbook.
            if fits
                && !is_excluded(name)
                && let Ok(bytes) = std::fs::read(&path).map(Zeroizing::new)
            {
                checksums.push(sha1(format!("{key}{prefix}{name}{}", sha1(&bytes)).as_bytes()));
            }
        }
    }
    Ok(checksums)
}

/// Returns the checksum that Ansible computes. It only detects changes.
fn sha1(bytes: &[u8]) -> String {
    base16ct::lower::encode_string(digest(&SHA1_FOR_LEGACY_USE_ONLY, bytes).as_ref())
}

impl Signer<'_> {
    /// Gives each node's folder in `out` a new version if its files have changed. Every command that can change them
    /// outside `kmsctl setup` must call this.
    ///
    /// # Errors
    /// If a file cannot be read or written. Repeating the call completes it.
    pub fn update_stamps(&self, out: &Path) -> anyhow::Result<()> {
        let mut record = Generated::read(out)?;
        let Some(expected) = record.expected.clone() else {
            return Ok(());
        };

        // The topology file may have been edited since the last run, so the record names the nodes.
        for region in &expected.regions {
            for node in &region.nodes {
                let name = format!("{}/node-{}", region.name, node.id);
                let Some(stamp) = Stamp::read(&out.join(&name)) else {
                    continue;
                };

                let text = record.stamp_files(out, &name, &stamp)?;
                let path = out.join(&name).join(stamp::FILE);
                if !kms_text::read(&path).is_ok_and(|existing| existing == text) {
                    write_public(&path, text.as_bytes())?;
                }
            }
        }
        record.write(out)
    }
}
