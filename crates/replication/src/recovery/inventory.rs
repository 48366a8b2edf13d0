//! Asks a site what would be lost if it left the installation now.

use kms_domain::State;
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::RegionName;
use kms_proto::internal::replication::v1 as pb;
use pb::council_request::Question;
use pb::site_inventory::StrandedKey;

use crate::driver::Handle;
use crate::driver::council::{CouncilError, call, pinned_member};
use crate::key_name::{decode_key_name, encode_key_name};

/// The most keys that an inventory lists individually.
const LISTED_KEYS_MAX: u32 = 100;

/// What exists only in another site.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SiteInventory {
    /// The first of the keys that exist only there, each with the part that would be lost.
    pub stranded_keys: Vec<(KeyName, String)>,
    /// The number of such keys.
    pub stranded_key_count: u64,
    /// The changes that are still on their way between that site and the others.
    pub pending_changes: u64,
    /// The protected keys that have its name in their ARN.
    pub protected_keys: u64,
    /// Its copies of multi-Region keys and KMIP objects that other sites have too.
    pub shared_keys: u64,
}

impl Handle {
    /// Fetches the inventory of a paired region.
    ///
    /// # Errors
    /// [`CouncilError::Refused`] if the region does not respond, or runs a release before 0.6.0.
    pub async fn inventory_of(
        &self,
        state: &State,
        site: &RegionName,
    ) -> Result<SiteInventory, CouncilError> {
        let member = pinned_member(state, site).map_err(CouncilError::Refused)?;
        let response = call(&self.shared, state, &member, Question::Inventory(LISTED_KEYS_MAX)).await;
        let response = response.map_err(|error| CouncilError::Refused(error.to_string()))?;
        let Some(inventory) = response.inventory else {
            return Err(CouncilError::Refused("its response has no inventory".into()));
        };

        // A site reports its last changes only once it knows of the failover, and some of them only in its
        // receipts for this region's records.
        let newest = state.newest_resolution().map_or(0, |newest| newest.number);
        let lacks_resolution = inventory.newest_resolution < newest;
        let has_uncopied_blocks = self.is_partner(site)
            && state
                .peer(site)
                .is_some_and(|peer| !state.has_copies_of_blocks(peer, inventory.blocks_checksum));
        let pending_here = state.pending_record_count(site) as u64
            + u64::from(lacks_resolution)
            + u64::from(has_uncopied_blocks);

        let listed = inventory.stranded_keys.into_iter().take(LISTED_KEYS_MAX as usize);
        Ok(SiteInventory {
            stranded_keys: listed
                .filter_map(|stranded| Some((decode_key_name(stranded.key.as_ref())?, stranded.reason)))
                .collect(),
            stranded_key_count: inventory.stranded_key_count,
            pending_changes: inventory.undelivered_changes.saturating_add(pending_here),
            protected_keys: inventory.protected_keys,
            shared_keys: inventory.shared_keys,
        })
    }
}

/// Builds this site's inventory for the region `caller`. Scans all keys.
pub(crate) fn own_inventory(state: &State, caller: &RegionName, keys_max: u32) -> pb::SiteInventory {
    let undelivered = state.undelivered_changes()
        + state.orphans_to_claim().count()
        + state.pending_disables(caller, None).count();
    let mut inventory = pb::SiteInventory {
        undelivered_changes: undelivered as u64,
        newest_resolution: state.newest_resolution().map_or(0, |newest| newest.number),
        blocks_checksum: state.blocks_checksum(),
        ..Default::default()
    };

    for key in state.keys() {
        if let Some(stranded) = state.stranded(key) {
            inventory.stranded_key_count += 1;
            if inventory.stranded_key_count <= u64::from(keys_max.min(LISTED_KEYS_MAX)) {
                inventory.stranded_keys.push(StrandedKey {
                    key: Some(encode_key_name(&key.name)),
                    reason: stranded.as_str().to_owned(),
                });
            }
        } else if key.owner().is_none() {
            inventory.shared_keys += 1;
        } else if !state.is_partner_copy(key) {
            inventory.protected_keys += 1;
        }
    }
    inventory
}
