//! Adds an HPKE key pair to this region.

use crate::commands::Outcome;
use crate::model::key_hierarchy::wrapping_root;
use crate::model::rows::{HpkeKeyRow, Region, Row};
use crate::rules::region::current_region;
use crate::{Changes, KmsError, Proposal, Reply, State};
use std::sync::Arc;

/// Makes the new key pair current. Earlier pairs are kept, because shipments in flight may be encrypted to
/// them.
pub(crate) fn handle(state: &State, _proposal: &Proposal, hpke_key: &HpkeKeyRow) -> Outcome {
    let region = current_region(state)?;
    if let Some(known) = state.hpke_key(hpke_key.id)
        && **known == *hpke_key
    {
        return Ok((Reply::Done, Changes::none()));
    }
    if hpke_key.id <= region.hpke_key {
        return Err(KmsError::Validation(format!(
            "HPKE key {} is not newer than key {}",
            hpke_key.id, region.hpke_key
        )));
    }
    // The root key may have been replaced since the proposer wrapped the private key.
    if state.key_hierarchy().is_some() && wrapping_root(&hpke_key.private_wrapped) != state.root_key_id() {
        return Err(KmsError::StaleGuard);
    }
    let mut changes = Changes::none();
    changes.put(Row::HpkeKey(Arc::new(hpke_key.clone())));
    changes.put(Row::Region(Arc::new(Region {
        hpke_key: hpke_key.id,
        ..region.clone()
    })));
    Ok((Reply::Done, changes))
}
