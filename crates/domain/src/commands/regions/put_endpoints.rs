//! Stores a list of replication endpoints. See [`crate::model::endpoints`].

use crate::commands::Outcome;
use crate::model::endpoints::{PUBLISHED_ENDPOINTS_MAX, PublishedEndpoints};
use crate::model::rows::Row;
use crate::rules::region::current_region;
use crate::{Changes, KmsError, Reply, State};
use std::sync::Arc;

/// Stores the list unless an equal or higher version is stored, so that a repeated or delayed list changes
/// nothing. A fenced region does so too, because it must reach its peers to catch up.
pub(crate) fn handle(state: &State, list: &PublishedEndpoints) -> Outcome {
    let own = current_region(state)?;
    let expected = if list.region == own.name {
        Some(own.incarnation)
    } else {
        let peer = state.peer(&list.region).filter(|peer| !peer.pinned_only);
        peer.map(|peer| peer.incarnation)
    };
    if expected != Some(list.incarnation) {
        return Err(KmsError::Validation(format!(
            "endpoints are not accepted from this incarnation of region {}",
            list.region
        )));
    }
    if !list.is_well_formed() {
        return Err(KmsError::Validation(format!(
            "a region publishes 1 to {PUBLISHED_ENDPOINTS_MAX} endpoints of the form https://host:port"
        )));
    }
    let mut changes = Changes::none();
    let stored = state.published_endpoints(&list.region);
    if stored.is_none_or(|stored| stored.version < list.version) {
        changes.put(Row::Endpoints(Arc::new(list.clone())));
    }
    Ok((Reply::Done, changes))
}
