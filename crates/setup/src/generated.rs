//! What `kmsctl setup` remembers about its last run, in `OUT/generated.toml`.

use crate::expected::Expected;
use crate::files::{read_toml, write_private};
use crate::revision::NodeFiles;
use crate::topology::Topology;
use crate::write::Paths;
use kms_text::stamp::Sections;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::Path;

const FILE: &str = "generated.toml";

/// The record of an output folder. The folders of 0.5.0 and earlier have an empty one.
#[derive(Debug, Default, Clone, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct Generated {
    /// Whether `backup.required` defaults to true. The installation's first run decides that for good.
    pub requires_backups_by_default: bool,
    /// Whether `stand_in.protected_accounts` defaults to every account. The first run decides that too.
    pub(crate) protects_accounts_by_default: bool,
    /// Whether the topology must choose each site's seal and audit archive. The first run decides that too.
    pub(crate) requires_choices: bool,
    /// The topology of the last complete run.
    pub(crate) topology: Sections,
    /// What that run expects of the nodes.
    pub(crate) expected: Option<Expected>,
    /// The files of each node's folder, by `REGION/node-ID`.
    pub(crate) files: BTreeMap<String, NodeFiles>,
}

impl Generated {
    /// Reads the record. A missing file is an empty record.
    ///
    /// # Errors
    /// If the file is unreadable or malformed.
    pub fn read(out: &Path) -> anyhow::Result<Self> {
        let path = out.join(FILE);
        if path.exists() {
            read_toml(&path)
        } else {
            Ok(Self::default())
        }
    }

    /// Like [`Self::read`], but chooses the defaults if nothing shows that the installation exists.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn read_or_start(topology: &Topology, paths: &Paths) -> anyhow::Result<Self> {
        let mut traces = vec![paths.out.join(FILE), paths.authorities.join("admin-ca.pem")];
        traces.extend(topology.regions.keys().map(|region| paths.out.join(region)));
        if traces.iter().any(|path| path.exists()) {
            return Self::read(&paths.out);
        }

        Ok(Self {
            requires_backups_by_default: !topology.is_development(),
            protects_accounts_by_default: true,
            requires_choices: !topology.is_development(),
            ..Self::default()
        })
    }

    pub(crate) fn write(&self, out: &Path) -> anyhow::Result<()> {
        let path = out.join(FILE);
        if path.exists() && Self::read(out)? == *self {
            return Ok(());
        }

        let text = format!(
            "# Written by `kmsctl setup`. Keep this file.\n{}",
            toml::to_string(self)?
        );
        write_private(&path, text.as_bytes())
    }

    /// Whether the last complete run was that of a release which recorded nothing.
    pub fn is_from_earlier_release(&self) -> bool {
        self.expected.is_none()
    }

    /// Whether the files are known to come from another topology.
    pub fn is_outdated(&self, topology: &Topology) -> bool {
        self.expected.is_some() && self.topology != topology.sections
    }

    /// Returns what `topology` expects. It has digests only if the files were generated from it.
    ///
    /// # Errors
    /// If the files that name a region's seals are unreadable.
    pub fn expected(&self, topology: &Topology, out: &Path) -> anyhow::Result<Expected> {
        match &self.expected {
            Some(expected) if !self.is_outdated(topology) => Ok(expected.clone()),
            previous => Ok(Expected {
                revision: previous.as_ref().map_or(0, |expected| expected.revision),
                ..Expected::new(topology, out)?
            }),
        }
    }
}
