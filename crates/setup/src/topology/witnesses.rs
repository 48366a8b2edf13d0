//! Witness regions, which give two sites a majority without receiving their secrets.

use super::Topology;
use anyhow::ensure;

impl Topology {
    /// Returns whether a region only votes.
    pub fn is_witness(&self, region: &str) -> bool {
        self.regions.get(region).is_some_and(|section| section.witness)
    }

    /// Returns the regions that are no witnesses, sorted by name.
    pub fn sites(&self) -> impl Iterator<Item = &String> {
        self.regions.keys().filter(|region| !self.is_witness(region))
    }

    pub(super) fn validate_witnesses(&self) -> anyhow::Result<()> {
        ensure!(
            self.sites().count() * 2 > self.regions.len(),
            "witnesses must be fewer than half of the regions"
        );
        for region in self.regions.keys().filter(|region| self.is_witness(region)) {
            ensure!(
                self.home_region() != region
                    && !self.endpoints.contains_key(region)
                    && self.stand_ins_of(region).is_empty(),
                "the witness {region} serves no callers, so it cannot be in home_region, [endpoints] or [stand_in]"
            );
            ensure!(
                self.seal.is_none() || self.region_seal.contains_key(region),
                "with the shared [seal], the witness {region} could open the other regions' backups. Add [region_seal.{region}]"
            );
        }
        Ok(())
    }
}
