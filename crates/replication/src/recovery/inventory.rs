//! Asks the sites what would be lost if one of them left the installation now.

use std::sync::Arc;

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
const LISTED_KEYS_MAX: usize = 100;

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
    /// Fetches the inventory of a paired region, and adds the keys whose remaining copies are unusable.
    ///
    /// # Errors
    /// [`CouncilError::Refused`] if a site that is not lost does not respond.
    pub async fn inventory_of(
        &self,
        state: &Arc<State>,
        site: &RegionName,
    ) -> Result<SiteInventory, CouncilError> {
        let mut inventory = self.request_inventory(state, site, site).await?;

        let mut parts = vec![
            scan(Arc::clone(state), site.clone(), site.clone())
                .await
                .map_err(CouncilError::Refused)?,
        ];
        let others: Vec<RegionName> = state.sites().map(|peer| peer.name.clone()).collect();
        for other in &others {
            if other != site && state.is_member(other) && !state.is_lost(other) {
                parts.push(self.request_inventory(state, other, site).await?);
            }
        }
        for part in parts {
            inventory.stranded_keys.extend(part.stranded_keys);
            inventory.stranded_key_count = inventory
                .stranded_key_count
                .saturating_add(part.stranded_key_count);
        }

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

        let listed = inventory.stranded_keys.into_iter().take(LISTED_KEYS_MAX);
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

    async fn request_inventory(
        &self,
        state: &State,
        responder: &RegionName,
        site: &RegionName,
    ) -> Result<pb::SiteInventory, CouncilError> {
        let failed = |problem: String| CouncilError::Refused(format!("{responder}: {problem}"));
        let member = pinned_member(state, responder).map_err(failed)?;

        let response = call(
            &self.shared,
            state,
            &member,
            Question::Inventory(site.to_string()),
        )
        .await;
        let response = response.map_err(|error| failed(error.to_string()))?;
        response
            .inventory
            .ok_or_else(|| failed("its response has no inventory".to_owned()))
    }
}

/// Builds this region's part of the inventory of `site`, for the region `caller`. Scans all keys.
pub(crate) async fn scan(
    state: Arc<State>,
    site: RegionName,
    caller: RegionName,
) -> Result<pb::SiteInventory, String> {
    let scanned = tokio::task::spawn_blocking(move || match state.region() {
        Some(own) if own.name != site => unusable_copies(&state, &own.name, &site),
        _ => own_inventory(&state, &caller),
    });
    scanned.await.map_err(|error| error.to_string())
}

fn own_inventory(state: &State, caller: &RegionName) -> pb::SiteInventory {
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
            add_stranded_key(&mut inventory, &key.name, stranded.as_str());
        } else if key.owner().is_none() {
            inventory.shared_keys += 1;
        } else if !state.is_partner_copy(key) {
            inventory.protected_keys += 1;
        }
    }
    inventory
}

fn unusable_copies(state: &State, own: &RegionName, site: &RegionName) -> pb::SiteInventory {
    let reason = format!("pending deletion or import in {own}");
    let mut inventory = pb::SiteInventory::default();
    for key in state.keys().filter(|key| state.has_unusable_copy(key, site)) {
        add_stranded_key(&mut inventory, &key.name, &reason);
    }
    inventory
}

fn add_stranded_key(inventory: &mut pb::SiteInventory, key: &KeyName, reason: &str) {
    inventory.stranded_key_count += 1;
    if inventory.stranded_keys.len() < LISTED_KEYS_MAX {
        inventory.stranded_keys.push(StrandedKey {
            key: Some(encode_key_name(key)),
            reason: reason.to_owned(),
        });
    }
}
