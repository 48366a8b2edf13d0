//! Limits the changes of IAM resources in a fenced region to those that cannot add access.
//!
//! Such a region authorizes callers from an old state, in which a revoked administrator may still be valid.
//! That caller must not be able to lift a restriction, even by removing something.

use crate::IamOperation;
use kms_domain::model::iam::IamResource;
use kms_domain::{KmsError, State};
use kms_proto::revocations::AccessEffect;

impl IamOperation {
    /// Whether the region is fenced, and nevertheless runs this operation if its input only takes access
    /// away.
    pub fn passes_fence(self, state: &State) -> bool {
        state.check_fence().is_err()
            && matches!(
                AccessEffect::of(self.name),
                AccessEffect::Removes | AccessEffect::Switches
            )
    }
}

/// Fails if the region is fenced, and the operation or its change of tags could add access. The state machine
/// refuses the removal of a Deny statement.
pub(crate) fn check_fenced_change(
    state: &State,
    operation: IamOperation,
    new: &IamResource,
) -> Result<(), KmsError> {
    if state.check_fence().is_ok() {
        return Ok(());
    }

    let old = state.iam_resource(&new.id);
    let reason = if !operation.passes_fence(state) {
        "accepts only changes that can do nothing but take access away"
    } else if !new.deleted && old.is_some_and(|old| old.tags != new.tags) {
        "removing a tag can add access if a policy tests it"
    } else {
        return Ok(());
    };

    Err(KmsError::IdentityConflict(format!(
        "the region is fenced, and {reason}. Run `kmsctl blocks add` to stop a caller now, or `kmsctl status` \
         to see what the region is waiting for"
    )))
}
