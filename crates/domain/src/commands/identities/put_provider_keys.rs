//! A node has heard from a provider of web identities with which keys it signs. All nodes of the region know them from then on, also while the
//! provider is out of reach.

use crate::commands::Outcome;
use crate::limits::KEY_SET_BYTES_MAX;
use crate::model::iam::ProviderKeys;
use crate::model::rows::{Row, RowKey};
use crate::rules::region::current_region;
use crate::vocabulary::{IamId, IamKind};
use crate::{Changes, KmsError, Reply, State};
use std::sync::Arc;

/// Keeps the newest keys of each provider that there is.
pub(crate) fn handle(state: &State, fetched: &ProviderKeys) -> Outcome {
    current_region(state)?;
    let exists = |id: &IamId| state.iam_resource(id).is_some_and(|row| !row.deleted);
    if fetched.id.kind() != IamKind::Provider || !exists(&fetched.id) {
        return Err(KmsError::NotFound(format!(
            "The provider with id {} cannot be found.",
            fetched.id
        )));
    }
    if fetched.key_set.len() > KEY_SET_BYTES_MAX {
        return Err(KmsError::LimitExceeded(format!(
            "Cannot exceed quota for BytesPerKeySet: {KEY_SET_BYTES_MAX}"
        )));
    }
    let mut changes = Changes::none();
    for gone in state.provider_keys.keys().filter(|id| !exists(id)) {
        changes.remove(RowKey::ProviderKeys(*gone));
    }
    changes.put(Row::ProviderKeys(Arc::new(fetched.clone())));
    Ok((Reply::Done, changes))
}
