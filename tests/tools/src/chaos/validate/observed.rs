//! The state that each region reported at the end of a run.

use crate::chaos::history::Name;
use std::collections::BTreeMap;

/// One key as one region reports it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ObservedKey {
    /// KeyState.
    pub state: String,
    /// Enabled.
    pub enabled: bool,
    /// Description.
    pub description: String,
    /// The primary's region; absent for single-Region keys.
    pub primary: Option<String>,
    /// Whether this region reports itself as the primary.
    pub is_primary: bool,
    /// The id of the current key material.
    pub current_material: Option<String>,
    /// The id and state of each material from ListKeyRotations, oldest first, including the first and pending
    /// ones.
    pub materials: Vec<(String, String)>,
    /// The epoch's counter, region and incarnation, and the shared revision. `None` for single-Region keys.
    pub shared_at: Option<(u64, String, String, u64)>,
}

/// Every key in every region at the end, by region and key id.
pub type Observed = BTreeMap<(Name, Name), ObservedKey>;
