//! Stores the signing keys that a node fetched from an OIDC provider, so that all nodes of the region can
//! verify its tokens even while it is unreachable.

use crate::commands::Outcome;
use crate::limits::KEY_SET_BYTES_MAX;
use crate::model::iam::ProviderKeys;
use crate::model::rows::{Row, RowKey};
use crate::rules::region::current_region;
use crate::vocabulary::{IamId, IamKind};
use crate::{Changes, KmsError, Reply, State};
use std::sync::Arc;

/// Replaces the provider's keys, and removes the keys of deleted providers.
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
