//! Checks on the region in which a command is applied.

use crate::model::key::WrappedMaterial;
use crate::model::rows::Region;
use crate::{KmsError, State};
use std::sync::Arc;

/// Returns the region's row. Apply has already checked that it exists.
pub(crate) fn current_region(state: &State) -> Result<&Region, KmsError> {
    let region = state.region().map(Arc::as_ref);
    region.ok_or_else(|| KmsError::Bootstrap("the region is not bootstrapped".into()))
}

/// Checks that `wrapped` uses the current wrapping key. If not, [`KmsError::StaleGuard`] makes the proposer
/// wrap it again.
pub(crate) fn check_wrapping_key(state: &State, wrapped: &WrappedMaterial) -> Result<(), KmsError> {
    let present = state.region().map(|region| region.wrapping_key);
    if present == Some(wrapped.wrapping_key) {
        Ok(())
    } else {
        Err(KmsError::StaleGuard)
    }
}
