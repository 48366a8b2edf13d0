//! The optional `[stand_in]` section: the regions that serve each other's callers.

use super::Config;
use kms_domain::vocabulary::RegionName;
use serde::{Deserialize, Deserializer};

/// The regions for which this node stands in. The default lists none.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StandIn {
    /// The regions, which may include the node's own.
    #[serde(deserialize_with = "region_names")]
    pub regions: Vec<RegionName>,
    /// Whether these regions accept each other's sessions for accounts whose home is elsewhere.
    #[serde(default)]
    pub guest_sessions: bool,
    /// Whether a stand-in forwards the cryptographic operations that it cannot serve, and so sees their plaintexts.
    #[serde(default)]
    pub forward_plaintexts: bool,
}

impl StandIn {
    /// The regions with which this one exchanges guest sessions.
    pub fn guest_regions(&self) -> &[RegionName] {
        if self.guest_sessions {
            self.regions.as_slice()
        } else {
            &[]
        }
    }
}

fn region_names<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<RegionName>, D::Error> {
    Vec::<String>::deserialize(deserializer)?
        .iter()
        .map(|name| name.parse::<RegionName>().map_err(serde::de::Error::custom))
        .collect()
}

impl Config {
    /// The other regions in `stand_in.regions`.
    pub fn stand_in_partners(&self) -> impl Iterator<Item = &RegionName> {
        let listed = self.stand_in.iter().flat_map(|section| &section.regions);
        listed.filter(|region| **region != self.region)
    }

    pub(super) fn stand_in_problem(&self) -> Option<(&'static str, String)> {
        self.stand_in.as_ref()?;
        if self.stand_in_partners().next().is_none() {
            return Some((
                "stand_in.regions",
                format!("must list a region other than {}", self.region),
            ));
        }
        let forwards = self.http.as_ref().is_some_and(|http| http.hand_on);
        (!forwards).then(|| {
            (
                "stand_in",
                "requires an [http] section with hand_on = true".to_owned(),
            )
        })
    }
}
