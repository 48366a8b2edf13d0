//! Validates the sections that say where backups and the audit archive go.

use super::{Backup, Topology};
use anyhow::{Context, bail, ensure};
use kms_object_store::{Location, Settings};
use serde::de::value::MapAccessDeserializer;
use serde::de::{self, MapAccess, Unexpected, Visitor};
use serde::{Deserialize, Deserializer};
use std::fmt;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Audit {
    archive: Location,
}

/// Reads a `[backup]` section, or `backup = false`. An untagged enum would hide the errors within the section.
pub(super) fn section_or_false<'de, D: Deserializer<'de>>(value: D) -> Result<Option<Backup>, D::Error> {
    struct Choice;

    impl<'de> Visitor<'de> for Choice {
        type Value = Option<Backup>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a [backup] section, or false")
        }

        fn visit_bool<E: de::Error>(self, is_wanted: bool) -> Result<Self::Value, E> {
            if is_wanted {
                return Err(E::invalid_value(Unexpected::Bool(true), &self));
            }
            Ok(None)
        }

        fn visit_map<M: MapAccess<'de>>(self, section: M) -> Result<Self::Value, M::Error> {
            Backup::deserialize(MapAccessDeserializer::new(section)).map(Some)
        }
    }

    value.deserialize_any(Choice)
}

impl Topology {
    /// Returns the nodes' `[audit]` section, unless the topology has none or declines an archive.
    pub(crate) fn audit_section(&self) -> Option<&toml::Table> {
        let declined = toml::Table::from_iter([("archive".to_owned(), false.into())]);
        self.audit.as_ref().filter(|section| **section != declined)
    }

    /// Returns whether the operator's own settings give a region another store than `[backup]` names.
    pub fn overrides_backup_store(&self, region: &str) -> bool {
        let nodes = self.nodes_of(region).unwrap_or_default();
        let mut sections = nodes
            .iter()
            .filter_map(|node| self.node_overlay(node).ok()?.remove("backup"));
        sections.any(|backup| backup.get("folder").is_some() || backup.get("url").is_some())
    }

    /// Checks `[backup]`, `[audit]` and `[object_store]`.
    pub(super) fn check_storage(&self) -> anyhow::Result<()> {
        let backups = self.backup.as_ref().map(Backup::checked_location).transpose()?;
        let audit = self.audit_section().cloned().map(toml::Table::try_into::<Audit>);
        let archive = audit
            .transpose()
            .context("[audit] is invalid")?
            .map(|audit| audit.archive);
        let bucket = backups.into_iter().chain(archive).find(Location::is_bucket);
        match (self.object_store.clone(), bucket) {
            (None, None) => Ok(()),
            (None, Some(bucket)) => {
                bail!("{bucket} is a bucket, so the topology needs an [object_store] section")
            }
            (Some(_), None) => {
                bail!("[object_store] has no effect unless backup.url or audit.archive is a bucket")
            }
            (Some(section), Some(_)) => {
                let settings: Settings = section.try_into().context("[object_store] is invalid")?;
                settings
                    .problem()
                    .map_or(Ok(()), |(setting, problem)| bail!("{setting} {problem}"))
            }
        }
    }
}

impl Backup {
    /// Returns whether new keys wait for the backup store, or `None` if the regions keep their state.
    pub fn is_required(&self) -> Option<bool> {
        self.required.or(self.is_required_by_default.then_some(true))
    }

    /// Returns the folder or the bucket.
    ///
    /// # Errors
    /// Fails if the section is invalid.
    pub fn checked_location(&self) -> anyhow::Result<Location> {
        ensure!(self.every_h != Some(0), "backup.every_h must be at least 1");
        ensure!(self.keep != Some(0), "backup.keep must be at least 1");
        ensure!(
            self.rehearse_every_s != Some(0),
            "backup.rehearse_every_s must be at least 1"
        );
        ensure!(
            self.required != Some(true) || self.create_folder != Some(true),
            "backup.required needs create_folder = false, because a node might create the folder on its own disk"
        );

        match (&self.folder, &self.url) {
            (Some(folder), None) => {
                ensure!(!folder.is_empty(), "backup.folder must not be empty");
                ensure!(
                    !folder.contains("s3://"),
                    "backup.folder must be a path; for a bucket, set backup.url"
                );
                Ok(Location::Folder(folder.into()))
            }
            (None, Some(url)) => {
                ensure!(
                    self.create_folder.is_none(),
                    "backup.create_folder has no effect with backup.url"
                );
                let url: Location = url.parse().context("backup.url is invalid")?;
                ensure!(
                    url.is_bucket(),
                    "backup.url must have the form s3://BUCKET/PREFIX"
                );
                Ok(url)
            }
            _ => bail!("set exactly one of backup.folder and backup.url"),
        }
    }
}
