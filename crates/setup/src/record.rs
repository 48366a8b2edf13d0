//! What `kmsctl setup apply` remembers about a region, in `OUT/<region>/applied.toml`.
//!
//! Nodes with empty disks look the same whether the region is new or has lost its data. The record
//! distinguishes the two even when the region has no peers. It also shows which pairings and council seats an
//! operator has removed on purpose.

use crate::files::{read_toml, write_private};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// The record of one region. Unknown fields are ignored, so that an older `kmsctl` can read a newer record.
#[derive(Debug, Default, Clone, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct RegionRecord {
    /// The region's incarnation, once it is known to be bootstrapped.
    pub incarnation: Option<String>,
    /// The store ids of the disks that a bootstrap was sent to, while its outcome is unknown.
    pub bootstrap_stores: Vec<String>,
    /// Whether the region is new, and backups are still to be required in it. It counts only if the topology
    /// leaves `backup.required` open.
    pub must_require_backup: bool,
    /// Whether this incarnation has been a council member.
    pub joined_council: bool,
    /// The seals that the nodes have, and the declared seals that they may have had. `None` if that is
    /// unknown.
    pub seals: Option<BTreeSet<String>>,
    /// The seals that have left the topology, and without which every node was seen to have a tested seal.
    pub unused_seals: BTreeSet<String>,
    /// The incarnation of each peer that this region has pinned.
    pub peers: BTreeMap<String, String>,
}

impl RegionRecord {
    /// Returns the path of a region's record.
    pub fn path(out: &Path, region: &str) -> PathBuf {
        out.join(region).join("applied.toml")
    }

    /// Reads a region's record. A missing file is an empty record.
    ///
    /// # Errors
    /// If the file exists but is unreadable or malformed.
    pub fn read(out: &Path, region: &str) -> anyhow::Result<Self> {
        let path = Self::path(out, region);
        if path.try_exists()? {
            read_toml(&path)
        } else {
            Ok(Self::default())
        }
    }

    /// Replaces a region's record atomically and durably.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn write(&self, out: &Path, region: &str) -> anyhow::Result<()> {
        let text = format!(
            "# Written by `kmsctl setup apply`. Keep this file: it prevents a second bootstrap of {region}.\n{}",
            toml::to_string(self)?
        );
        write_private(&Self::path(out, region), text.as_bytes())
    }

    /// Returns whether the region exists, and is not known to lack this seal.
    pub fn may_have_seal(&self, name: &str) -> bool {
        self.incarnation.is_some() && self.seals.as_ref().is_none_or(|seals| seals.contains(name))
    }

    /// Returns whether the region may have existed on other disks than the empty ones with these store ids.
    pub fn predates(&self, stores: &[String]) -> bool {
        let is_same_attempt = self.bootstrap_stores.iter().any(|store| stores.contains(store));
        self.incarnation.is_some() || !(self.bootstrap_stores.is_empty() || is_same_attempt)
    }
}

#[cfg(test)]
mod tests {
    use super::RegionRecord;

    #[test]
    fn interrupted_bootstrap_resumes_only_on_the_same_disks() {
        let (old, new) = (["old".to_owned()], ["new".to_owned()]);
        let mut record = RegionRecord::default();
        assert!(!record.predates(&new));
        record.bootstrap_stores = old.to_vec();
        assert!(!record.predates(&old) && record.predates(&new));
        record.incarnation = Some("1".to_owned());
        assert!(record.predates(&old));
    }
}
