//! Witness regions, which give two sites a majority without receiving their secrets.

use super::{Backup, Topology, merge};
use anyhow::ensure;

impl Topology {
    /// Returns whether a region only votes.
    pub fn is_witness(&self, region: &str) -> bool {
        self.regions.get(region).is_some_and(|section| section.witness)
    }

    /// Returns the regions that are not witnesses, sorted by name.
    pub fn sites(&self) -> impl Iterator<Item = &String> {
        self.regions.keys().filter(|region| !self.is_witness(region))
    }

    pub(crate) fn witnesses(&self) -> impl Iterator<Item = &String> {
        self.regions.keys().filter(|region| self.is_witness(region))
    }

    /// Returns the `[backup]` section if it applies to a region, which it does not for a witness.
    pub fn backup_of(&self, region: &str) -> Option<&Backup> {
        if self.is_witness(region) {
            return None;
        }
        self.backup.as_ref()
    }

    /// Returns the settings that the topology gives by name to a region, and to its node `id`.
    pub(crate) fn own_settings(&self, region: &str, id: Option<u64>) -> toml::Table {
        let mut own = self.region_settings.get(region).cloned().unwrap_or_default();
        if let Some(settings) = id.and_then(|id| self.node_settings.get(region)?.get(&id.to_string())) {
            merge(&mut own, settings);
        }
        own
    }

    pub(super) fn validate_witnesses(&self) -> anyhow::Result<()> {
        ensure!(
            self.sites().count() * 2 > self.regions.len(),
            "witnesses must be fewer than half of the regions"
        );
        for region in self.witnesses() {
            ensure!(
                self.home_region() != region
                    && !self.endpoints.contains_key(region)
                    && self.partners_of(region).is_empty(),
                "the witness {region} serves no callers, so it cannot be in home_region, [endpoints] or [stand_in]"
            );
        }
        Ok(())
    }
}
