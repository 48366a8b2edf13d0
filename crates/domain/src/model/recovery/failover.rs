//! The record of a lost region, and an orphan's progress towards a new primary.

use crate::vocabulary::{Incarnation, RegionName};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A region that the council has named lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loss {
    /// Its name.
    pub region: RegionName,
    /// The resolutions that did, ascending.
    pub resolutions: Vec<u64>,
    /// It has not been heard of since. Nothing waits for what it holds.
    pub away: bool,
    /// Its place was given to another life, which does not know all that the former one did.
    pub renewed: bool,
}

/// Where an orphaned copy stands in finding a new primary for its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Succession {
    /// The resolution under which the rest counts; under a newer one it begins anew.
    pub resolution: u64,
    /// This copy asks the others for the role. One that does not take it finds out so who has it.
    pub claims: bool,
    /// Its state did not allow it the role when it began to ask.
    pub abstains: bool,
    /// Regions to which it has yielded.
    pub yielded_to: BTreeSet<RegionName>,
    /// Regions that have yielded to it.
    pub yielded_by: BTreeMap<RegionName, Yield>,
    /// Regions that have claimed the role and know less of the key than this copy, each with the life of its copy: they are
    /// shipped its record.
    pub behind: BTreeMap<RegionName, Incarnation>,
    /// The newest earlier resolution under which it has yielded, to one that may have taken the role then; zero if there is none.
    pub yielded_before: u64,
}

/// A region's word that it does not take the role.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Yield {
    /// The life of its copy; [`Incarnation::UNKNOWN`] where there is none.
    pub incarnation: Incarnation,
    /// Under the step to the claimant's epoch, as under a hand-over.
    pub signature: Arc<[u8]>,
}

impl Succession {
    /// Whether this copy would take the role. It does not once it has yielded to another one, unless that is gone: a copy that is
    /// destroyed does not come back under the same resolution.
    pub fn would_take(&self) -> bool {
        !self.abstains && self.is_free()
    }

    /// Whether nobody to whom this copy has yielded has one.
    pub(crate) fn is_free(&self) -> bool {
        let is_gone = |region| {
            let yielded = self.yielded_by.get(region);
            yielded.is_some_and(|yielded| yielded.incarnation == Incarnation::UNKNOWN)
        };
        self.yielded_to.iter().all(is_gone)
    }
}
